//! Starts the hosts that release 0.4.0 set up. `tests/data/released/README.md` describes the
//! sample.

use product_tests::hosts::{self, Host};
use product_tests::project;

const SERVER: &str = "HOME=/srv/one consul";
const CLIENT: &str = "HOME=/srv/two CONSUL_HTTP_ADDR=127.0.0.1:8510 consul";
const THIRD_PORTS: &str = "ports { http = 8520 grpc = 8522 dns = 8620 }";

/// The sample's configuration names paths under `/srv`, and both of its agents use loopback
/// addresses, so they share one host.
fn unpack(host: &Host) {
    let archive = project::path("tests/data/released/4-beb8d39f/hosts.tar.gz");
    host.ok("mount -t tmpfs -o mode=755 sample /srv");
    host.ok(&format!("tar --no-same-owner -xzf '{}' -C /srv", archive.display()));
}

#[test]
fn hosts_of_format_4_start_again_and_admit_a_new_host() {
    hosts::test(|network| {
        let [host] = network.hosts(["sample"]);
        unpack(&host);
        let init = format!("{SERVER} cluster init -foreground -node one -bind 127.0.0.1");
        host.start(&init).wait_ready();
        assert_eq!(host.ok(&format!("{SERVER} kv get kept")), "yes\n");

        let join = format!("{CLIENT} cluster join -foreground -node two -bind 127.0.0.2");
        host.start(&join).wait_ready();
        host.start(&format!("{CLIENT} connect run api -port 8510")).wait_ready();
        let token = host.ok("cat /srv/one/.config/consul/tokens/management.token");
        let proxies = format!(
            "curl -sH 'X-Consul-Token: {}' '127.0.0.1:8500/v1/health/connect/api?passing'",
            token.trim()
        );
        host.eventually(&proxies, r#""Node":"two""#);

        let tokens = host.run(&format!("{SERVER} cluster token create")).join_tokens();
        host.extra_hcl(THIRD_PORTS);
        host.join(&format!("-foreground -node three -bind 127.0.0.3 {}", tokens[0]));
        host.eventually(&format!("{SERVER} members | grep -c alive"), "3");
    });
}

#[test]
fn scheduled_backup_of_format_4_restores_an_empty_host() {
    hosts::test(|network| {
        let [host] = network.hosts(["new"]);
        unpack(&host);
        host.ok("cp $(ls /srv/one/.local/share/consul/backups/*.snap | tail -1) backup.snap");
        host.init("-restore backup.snap");
        assert_eq!(host.ok("consul kv get kept"), "yes\n");
    });
}
