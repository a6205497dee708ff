//! Installs the `.deb` on hosts that run systemd, and follows the quick start there.

mod changes;
mod portable;
mod reload;
mod systemd;

use product_tests::binary;
use product_tests::ecosystem::{self, PACKAGE_ENV};
use product_tests::hosts::Network;
use product_tests::namespace;
use product_tests::quick_start::{PAGE, QuickStart, Step, main_steps, steps};
use product_tests::scratch::Scratch;

use systemd::{Cgroup, ON_HOST};

const CALL: &str = "curl -sS -m 2 http://127.0.0.1:9100/";

#[test]
#[ignore = "release: package"]
fn quick_start_works_with_the_package_under_systemd() {
    let package = binary::required_path(PACKAGE_ENV);
    let root = ecosystem::prepare_host_root().unwrap();
    namespace::isolate(|| {
        let cgroup = Cgroup::create();
        // The hosts get their `consul` only from the package.
        let network = Network::new(Scratch::new("package").unwrap(), "/bin/false".as_ref());
        let mut setup = QuickStart::new(&network);
        for host in &setup.hosts {
            systemd::create_root(host, &root, &package);
            systemd::boot(host, &cgroup);
            host.ok(&format!("{ON_HOST} sudo apt-get install --yes {}", systemd::PACKAGE_PATH));
            host.fails(&format!("{ON_HOST} systemctl is-active consul"));
        }

        setup.run(&on_hosts(main_steps()));
        for host in &setup.hosts {
            assert_eq!(host.ok(&format!("{ON_HOST} systemctl is-enabled consul")), "enabled\n");
            let user = format!("{ON_HOST} sh -c 'ps -o user= $(systemctl show -P MainPID consul)'");
            assert_eq!(host.ok(&user), "consul\n", "{}", host.name);
        }
        verify_result(&setup, "");

        verify_repetition(&mut setup);

        let acceptor = setup.host("east-1");
        let server = setup.host("west-1");
        let caller = setup.host("west-2");
        reboot_all(&setup, &cgroup);
        verify_result(&setup, "");
        changes::install_second_service(acceptor, server, caller);
        changes::rotate_tokens(server, caller);
        changes::replace_a_manual_unit(caller);
        changes::change_address(server, caller);
        reboot_all(&setup, &cgroup);
        verify_result(&setup, "sudo ");
        caller.eventually(&CALL.replace("9100", "9101"), "Directory listing");
        changes::uninstall(server, caller);
        changes::verify_units(caller);
        changes::leave_and_join_again(server, caller);
        changes::purge_and_reinstall(server);

        let restarts = format!("{ON_HOST} systemctl show -P NRestarts consul");
        acceptor.ok(&format!("{ON_HOST} sudo systemctl kill --signal=KILL consul"));
        acceptor.eventually(&restarts, "1");
        verify_result(&setup, "sudo ");

        acceptor.ok(&format!("{ON_HOST} sudo apt-get remove --yes proconsul"));
        acceptor.fails(&format!("{ON_HOST} pgrep -x consul"));
        acceptor.ok(&format!("{ON_HOST} sudo test -s /opt/consul/raft/raft.db"));
    });
}

/// Runs the commands as a user of the host, with `sudo` where the quick start asks for it.
fn on_hosts(mut steps: Vec<Step>) -> Vec<Step> {
    for step in steps.iter_mut().filter(|step| !step.line.starts_with("curl ")) {
        let sudo = if step.uses_sudo { "sudo " } else { "" };
        step.line = format!("{ON_HOST} {sudo}{}", step.line);
    }
    steps
}

/// Repeats the quick start, which must not restart a sidecar.
fn verify_repetition(setup: &mut QuickStart) {
    let processes = |setup: &QuickStart| {
        let show = "systemctl show -P MainPID consul 'consul-proxy@*'";
        ["east-4", "west-2"].map(|name| changes::sudo(setup.host(name), show))
    };
    let before = processes(setup);
    setup.run(&on_hosts(main_steps()));
    assert_eq!(processes(setup), before);
}

/// Stops all hosts, and boots them with the callers first and the servers of `east` last.
fn reboot_all(setup: &QuickStart, cgroup: &Cgroup) {
    setup.hosts.iter().for_each(systemd::power_off);
    setup.host("west-2").fails(CALL);
    setup.hosts.iter().rev().for_each(|host| systemd::boot(host, cgroup));
}

/// Runs the quick start's checks with `prefix`, because a client needs `sudo` after a rotation.
fn verify_result(setup: &QuickStart, prefix: &str) {
    for step in steps(PAGE, "Check the result") {
        setup.host(&step.host).eventually(&format!("{ON_HOST} {prefix}{}", step.line), "");
    }
    let read = format!("{ON_HOST} consul peering read -name east");
    setup.host("west-1").eventually(&read, "ACTIVE");
    setup.host("west-2").eventually(CALL, "Directory listing");
}
