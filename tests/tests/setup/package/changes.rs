//! Changes a host of the quick start under systemd, with commands that are killed and repeated.

use product_tests::hosts::Host;

use super::systemd::{ON_HOST, PACKAGE_PATH};
use crate::connect_run::assert_contains;

/// A `systemctl` that kills its caller after each request that it has not seen before.
const KILLING_SYSTEMCTL: &str = r#"#!/bin/sh
grep -sqxF -- "$*" /run/seen && exec /bin/systemctl "$@"
echo "$*" >> /run/seen
/bin/systemctl "$@"
kill -KILL $PPID
"#;

#[track_caller]
pub(super) fn sudo(host: &Host, line: &str) -> String {
    host.ok(&format!("{ON_HOST} sudo {line}"))
}

fn write(host: &Host, path: &str, text: &str) {
    host.write("upload", text);
    sudo(host, &format!("install -D -m 755 /dev/stdin {path} < upload"));
}

fn call(port: u16) -> String {
    format!("curl -sS -m 2 http://127.0.0.1:{port}/")
}

/// Repeats a command until it is no longer killed, and checks that one more run changes nothing.
#[track_caller]
fn interrupted(host: &Host, line: &str) {
    write(host, "/usr/local/bin/systemctl", KILLING_SYSTEMCTL);
    let mut outputs = (0..30).map(|_| host.run(&format!("{ON_HOST} sudo {line}")));
    let kills = outputs.position(|output| {
        assert!(matches!(output.code, None | Some(0 | 137)), "{line}: {}", output.text());
        output.code == Some(0)
    });
    assert!(kills.is_some_and(|kills| kills >= 3), "{line} was killed {kills:?} times");
    sudo(host, "rm /usr/local/bin/systemctl /run/seen");
    let repeated = sudo(host, line);
    assert!(!repeated.contains("done "), "{line}: {repeated}");
}

fn join_token(server: &Host, service: &str) -> String {
    let create = format!("{ON_HOST} consul cluster token create -service {service}");
    let output = server.run(&create);
    assert_contains(&output.stdout, &["  sudo consul cluster join "]);
    output.join_tokens().remove(0)
}

/// Adds `audit`, which calls the peer's `api` at port 9101.
pub(super) fn install_second_service(exporter: &Host, server: &Host, host: &Host) {
    exporter.ok(&format!("{ON_HOST} consul intention create -allow peer:west/audit api"));
    let token = join_token(server, "audit");
    let install = "consul connect install audit -upstream peer:east/api:9101";
    assert_contains(&host.fails(&format!("{ON_HOST} {install}")), &["sudo"]);
    interrupted(host, &format!("{install} -join-token {token}"));
    host.eventually(&call(9101), "Directory listing");

    host.fails(&format!("{ON_HOST} cat /opt/consul/sidecars/audit/token"));
    let visible = "sh -c 'cd /proc/$(systemctl show -P MainPID consul-proxy@audit)/root && find \
                   opt/consul etc/consul.d/ -type f | sort'";
    let files = "opt/consul/sidecars/audit/arguments\nopt/consul/sidecars/audit/token\n";
    assert_eq!(sudo(host, visible), files);
}

/// Rotates the host's tokens, which the running sidecars must follow without a restart.
pub(super) fn rotate_tokens(server: &Host, host: &Host) {
    let token = "cat /opt/consul/sidecars/web/token";
    let process = "systemctl show -P MainPID consul-proxy@web";
    let before = [token, process].map(|line| sudo(host, line));
    server.ok(&format!("{ON_HOST} consul cluster rotate-tokens {}", host.name));
    assert_ne!(sudo(host, token), before[0]);
    let repeated = sudo(host, "consul connect install web");
    assert!(!repeated.contains("done "), "{repeated}");
    host.eventually(&call(9100), "Directory listing");
    assert_eq!(sudo(host, process), before[1]);
    // The agent accepts the deleted token until its cache expires.
    host.eventually_exits(&format!("{ON_HOST} consul doctor 2>&1"), 2, "run it with sudo");
}

pub(super) fn replace_a_manual_unit(host: &Host) {
    sudo(host, "systemctl disable --now consul-proxy@audit");
    sudo(
        host,
        "install -D -m 600 /opt/consul/sidecars/audit/token /etc/consul-sidecar/audit.token",
    );
    sudo(host, "systemctl enable --now consul-sidecar@audit");
    host.eventually(&call(9101), "Directory listing");
    interrupted(host, "consul connect install audit");
    host.fails(&format!("{ON_HOST} systemctl is-enabled consul-sidecar@audit"));
    host.eventually(&call(9101), "Directory listing");
}

pub(super) fn uninstall(server: &Host, host: &Host) {
    interrupted(host, "consul connect uninstall audit");
    host.fails(&call(9101));
    host.fails(&format!("{ON_HOST} systemctl is-enabled consul-proxy@audit"));
    let remaining = sudo(server, "sh -c 'consul acl token list; consul catalog services'");
    assert!(remaining.contains("web") && !remaining.contains("audit"), "{remaining}");
}

pub(super) fn change_address(server: &Host, host: &Host) {
    let old = host.address;
    host.ok(&format!("ip address del {old}/24 dev eth0 && ip address add 10.0.0.99/24 dev eth0"));
    interrupted(host, "consul cluster join -bind 10.0.0.99");
    assert_contains(&sudo(server, "consul catalog nodes"), &["10.0.0.99"]);
    host.eventually(&call(9100), "Directory listing");
}

pub(super) fn verify_units(host: &Host) {
    for unit in ["consul", "consul-gateway", "consul-proxy@web", "consul-sidecar@web"] {
        // The threshold is ten times the exposure level.
        sudo(host, &format!("systemd-analyze security --threshold=25 {unit}.service"));
    }
    write(host, "/etc/consul.d/broken.hcl", "a = {");
    host.fails(&format!("{ON_HOST} sudo systemctl restart consul"));
    host.eventually(&format!("{ON_HOST} systemctl status --lines=0 consul || true"), "broken.hcl");
    sudo(host, "sh -c 'rm /etc/consul.d/broken.hcl && systemctl restart consul'");
}

pub(super) fn leave_and_join_again(server: &Host, host: &Host) {
    assert_contains(&host.fails(&format!("{ON_HOST} consul leave")), &["use sudo"]);
    sudo(host, "consul leave");
    host.eventually(&format!("{ON_HOST} systemctl show -P ActiveState consul"), "inactive");
    sudo(host, "consul cluster join");

    interrupted(host, "consul cluster leave");
    assert_eq!(sudo(host, "find /opt/consul -type f -not -empty"), "");
    assert_eq!(sudo(host, "find /etc/systemd/system -name 'consul*'"), "");
    host.fails(&call(9100));
    assert!(!sudo(server, "consul acl token list").contains(&host.name));

    let join = format!("consul cluster join {}", join_token(server, "web"));
    let unit = "/etc/systemd/system/consul.service";
    write(host, unit, "[Service]\nExecStart=/bin/true\n");
    sudo(host, "systemctl daemon-reload");
    assert_contains(&host.fails(&format!("{ON_HOST} sudo {join}")), &[unit]);
    sudo(host, &format!("sh -c 'rm {unit} && systemctl daemon-reload'"));
    sudo(host, &join);
    sudo(host, "consul connect install web -upstream peer:east/api:9100");
    host.eventually(&call(9100), "Directory listing");
}

/// A purge names what it keeps, and that suffices to run the server again.
pub(super) fn purge_and_reinstall(server: &Host) {
    let purged = server.run(&format!("{ON_HOST} sudo apt-get purge --yes proconsul")).text();
    assert_contains(&purged, &["/etc/consul.d/cluster-secrets.hcl", "/opt/consul", "tokens"]);
    sudo(server, &format!("apt-get install --yes {PACKAGE_PATH}"));
    sudo(server, "consul cluster init");
    assert_contains(&server.ok("curl --fail --location http://127.0.0.1:8500/ui/"), &["<html"]);
    sudo(server, "systemd-analyze security --threshold=25 consul.service");
}
