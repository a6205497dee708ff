//! Reloads the packaged units of one host while they carry a PostgreSQL session.

use product_tests::ecosystem::{self, PACKAGE_ENV};
use product_tests::hosts::{Host, Network};
use product_tests::scratch::Scratch;
use product_tests::{binary, namespace, prerequisite};

use super::changes::sudo;
use super::systemd::{self, Cgroup, ON_HOST, PACKAGE_PATH};
use crate::connect_run::assert_contains;

const UNITS: [&str; 3] = ["consul-proxy@db", "consul-sidecar@web", "consul-gateway"];
/// Runs the machine's PostgreSQL, which refuses to run as root, in the host's network.
const POSTGRES: &str = r#"set -e
install -d -o nobody /run/database
cd /run/database
export PATH="$(pg_config --bindir):$PATH"
exec setpriv --reuid nobody sh -c 'initdb -N -A trust -U postgres . && exec postgres -D . -k ""'
"#;
const PSQL: &str = "psql -XAt -h 127.0.0.1 -p 9100 -U postgres";

#[test]
#[ignore = "release: package"]
fn reload_keeps_a_postgresql_session_until_it_is_denied() {
    prerequisite::program("pg_config");
    let package = binary::required_path(PACKAGE_ENV);
    let root = ecosystem::prepare_host_root().unwrap();
    namespace::isolate(|| {
        let cgroup = Cgroup::create();
        let network = Network::new(Scratch::new("reload").unwrap(), "/bin/false".as_ref());
        let host = &network.host("host");
        systemd::create_root(host, &root, &package);
        systemd::boot(host, &cgroup);
        host.start(POSTGRES);
        install(host);

        // Without a terminal, `psql` exits instead of reconnecting.
        host.ok("mkfifo queries");
        let session = host.start(&format!("{PSQL} 0<>queries"));
        let query = |text: &str| {
            host.ok(&format!("echo \"select upper('{text}');\" > queries"));
            session.wait_for(&text.to_uppercase());
        };
        query("before the reload");
        let show = format!("systemctl show -P MainPID,ActiveState {}", UNITS.join(" "));
        let before = sudo(host, &show);
        reload_with_a_broken_binary(host);
        for unit in UNITS.repeat(2) {
            sudo(host, &format!("systemctl reload {unit}"));
            host.ok(&format!("{PSQL} -c 'select 1'"));
        }
        // Each unit keeps its first and its last process.
        host.eventually(&format!("{ON_HOST} pgrep -cf 'take-ove[r]'"), "3");
        query("after the reload");
        assert_eq!(sudo(host, &show), before);
        let as_user =
            "sh -c 'consul connect reload -pid $(systemctl show -P MainPID consul-gateway)'";
        assert_contains(&host.fails(&format!("{ON_HOST} {as_user}")), &["only root"]);

        host.ok("echo \"select pg_sleep(600);\" > queries");
        sudo(host, "consul intention create -replace -deny web db");
        session.wait_for("connection to server was lost");

        sudo(host, "sh -c 'kill -KILL $(pgrep -P $(systemctl show -P MainPID consul-gateway))'");
        host.eventually(&format!("{ON_HOST} systemctl show -P NRestarts consul-gateway"), "1");
        for unit in UNITS {
            sudo(host, &format!("systemctl stop {unit}"));
            assert_eq!(sudo(host, &format!("systemctl show -P Result {unit}")), "success\n");
        }
        reload_a_process_that_cannot(host);
    });
}

fn install(host: &Host) {
    sudo(host, &format!("apt-get install --yes {PACKAGE_PATH}"));
    for line in [
        "consul cluster init -gateway 10.0.0.1:443",
        "consul intention create web db",
        "consul connect install db -port 5432",
        "consul connect install web -upstream db:9100",
        "systemctl disable --now consul-proxy@web",
        "install -D -m 600 /opt/consul/sidecars/web/token /etc/consul-sidecar/web.token",
        "systemctl start consul-sidecar@web",
    ] {
        sudo(host, line);
    }
    host.eventually(&format!("{PSQL} -c 'select 1'"), "1");
}

/// Installs a `consul` that can request a reload, but cannot run a proxy.
fn reload_with_a_broken_binary(host: &Host) {
    host.write("broken", "#!/bin/sh\n[ $2 = reload ] && exec /usr/bin/consul-working \"$@\"\n");
    sudo(host, "mv /usr/bin/consul /usr/bin/consul-working");
    sudo(host, "install /dev/stdin /usr/bin/consul < broken");
    assert_reload_fails(host, "consul-proxy@db", "The old one keeps running");
    sudo(host, "mv /usr/bin/consul-working /usr/bin/consul");
}

/// Like a proxy of release 0.6.0, `sleep` takes no request and would die of SIGHUP.
fn reload_a_process_that_cannot(host: &Host) {
    host.write("old", "[Service]\nExecStart=\nExecStart=/bin/sleep infinity\n");
    sudo(host, "install -D /dev/stdin /etc/systemd/system/consul-gateway.service.d/a.conf < old");
    sudo(host, "sh -c 'systemctl daemon-reload && systemctl start consul-gateway'");
    assert_reload_fails(host, "consul-gateway", "needs one restart");
}

fn assert_reload_fails(host: &Host, unit: &str, remedy: &str) {
    host.fails(&format!("{ON_HOST} sudo systemctl reload {unit}"));
    host.eventually(&format!("{ON_HOST} sudo journalctl -u {unit}"), remedy);
    sudo(host, &format!("systemctl is-active {unit}"));
}
