//! The agent and the gateway that the set-up starts, and the management token that it saves.

use std::net::TcpListener;

use product_tests::hosts::{self, Host};
use product_tests::project;
use serde_json::{Value, json};

use crate::connect_run::assert_contains;

fn read_entry(host: &Host, kind: &str, name: &str) -> Value {
    host.run(&format!("consul config read -kind {kind} -name {name}")).json()
}

#[test]
fn gateway_extends_config_entries_and_ends_with_its_command() {
    hosts::test(|network| {
        let [server, edge] = network.hosts(["server", "edge"]);
        server.init("");
        for entry in [
            json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}}),
            json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": false}}),
        ] {
            server.ok(&format!("echo '{entry}' | consul config write -"));
        }
        let token = &server.run("consul cluster token create -gateway").join_tokens()[0];
        edge.add_interface("eth1", "192.168.0.2/24");
        let join = format!("consul cluster join {token} -gateway 192.168.0.2");
        let occupant = edge.inside(|| TcpListener::bind("0.0.0.0:8443")).unwrap();
        assert_contains(&edge.fails(&join), &["8443", "in use"]);
        assert_eq!(read_entry(&server, "proxy-defaults", "global")["MeshGateway"], json!({}));
        drop(occupant);

        let job = edge.start(&join);
        assert_contains(&job.wait_ready().text(), &["PeerThroughMeshGateways"]);
        assert_contains(&edge.ok("ss -Hltn"), &["10.0.0.2:8443", "192.168.0.2:8443"]);
        let defaults = read_entry(&server, "proxy-defaults", "global");
        assert_eq!(defaults["MeshGateway"]["Mode"], "local");
        assert_eq!(defaults["Config"]["protocol"], "http");
        assert_ne!(read_entry(&server, "mesh", "mesh")["Peering"]["PeerThroughMeshGateways"], true);

        server.ok("consul config delete -kind proxy-defaults -name global");
        let pid = job.process().id();
        edge.ok(&format!("kill -KILL {pid}"));
        edge.eventually("echo listeners: $(ss -Hltn | wc -l)", "listeners: 0");
        let job = edge.start(&join);
        job.wait_ready();
        server.connect(edge.address, 8443).unwrap();
        server.fails("consul config read -kind proxy-defaults -name global");
        assert_eq!(job.interrupt().code, Some(0));
        assert_eq!(edge.ok("ss -Hltn"), "");

        assert!(edge.join("-gateway none").stdout.contains("still registered here"));
        assert!(!edge.ok("ss -Hltn").contains(":8443"));
        let moved = "consul cluster join -gateway 10.0.0.2:9443";
        let refused = edge.run(moved).text();
        assert_contains(&refused, &["registered at another address"]);
        edge.ok(refused.split('`').find(|part| part.starts_with("consul services")).unwrap());
        edge.start(moved).wait_ready();
        server.connect(edge.address, 9443).unwrap();
    });
}

#[test]
fn reports_an_early_exit_and_limits_the_saved_token() {
    hosts::test(|network| {
        let [host] = network.hosts(["server"]);
        host.extra_hcl(r#"pid_file = "/proc/absent/pid""#);
        assert_contains(&host.fails("consul cluster init"), &["agent stopped", "/proc/absent/pid"]);
        host.extra_hcl(r#"addresses { http = "127.0.0.1 127.0.0.2" }"#);
        let job = host.start("consul cluster init");
        assert!(!job.wait_ready().text().contains("[INFO]"));

        host.ok("consul acl token list");
        for line in [
            "consul acl token list -token=",
            "CONSUL_HTTP_TOKEN= consul acl token list",
            "consul acl token list -token-file /dev/null",
            "consul acl token list -http-addr 127.0.0.2:8500",
            "consul connect proxy -gateway mesh -register",
            "consul connect envoy -gateway mesh -register -bootstrap -grpc-addr 127.0.0.1:8502",
        ] {
            assert_contains(&host.fails(line), &["Permission denied"]);
        }

        host.extra_hcl(r#"service { name = "reloaded" }"#);
        let pid = job.process().id();
        host.ok(&format!("kill -HUP {pid}"));
        host.eventually("consul catalog services", "reloaded");
    });
}

/// Installs the package's files on empty file systems in the host's mount namespace. A user
/// namespace may have no user besides root, which then stands in for `consul`.
const INSTALL: &str = r#"set -e
binary=$(readlink -f "$(command -v consul)")
for dir in /etc /opt /run; do mount -t tmpfs -o mode=755 scratch $dir; done
mkdir -p /run/systemd/system /etc/systemd/system /etc/consul.d /opt/consul
touch /opt/binary && mount --bind "$binary" /opt/binary
cp "$PACKAGE"/*.service /etc/systemd/system && cp "$PACKAGE"/consul.hcl /etc/consul.d
chown -R 999:999 /etc/consul.d /opt/consul || true
echo "consul:x:$(stat -c %u:%g /opt/consul)::/opt/consul:/bin/false" > /etc/passwd
chmod +x bin/systemctl
"#;

/// A mock that runs a unit's `ExecStart` as the owner of the data directory.
const SYSTEMCTL: &str = r#"#!/bin/sh
case $1 in
enable) echo "$2" >> enabled ;;
is-active) kill -0 "$(cat "$2.pid")" && echo active ;;
start)
  "$0" is-active "$2" && exit
  line=$(sed -n 's|/usr/bin/consul|/opt/binary|; s/\$\$/$/g; s/^ExecStart=//p' "/etc/systemd/system/$2")
  setsid setpriv --reuid "$(stat -c %u /opt/consul)" env -C / sh -c "exec $line" > "$2.log" 2>&1 &
  echo $! > "$2.pid" ;;
stop) [ ! -e "$2.pid" ] || kill -KILL "$(cat "$2.pid")"; rm -f "$2.pid" ;;
*) exit 1 ;;
esac
"#;

#[test]
fn starts_the_packaged_units_with_a_mock_systemctl() {
    hosts::test(|network| {
        let [host] = network.hosts(["server"]);
        host.write("bin/systemctl", SYSTEMCTL);
        host.ok(&format!("PACKAGE='{}'\n{INSTALL}", project::path("packaging/linux").display()));
        let init = "PATH=~/bin:$PATH consul cluster init -gateway 10.0.0.1";
        host.ok("mkdir elsewhere && ln -s ~/elsewhere /opt/consul/agent-tls");
        assert_contains(&host.fails(init), &["agent-tls"]);
        host.ok("rmdir elsewhere && rm /opt/consul/agent-tls");

        host.ok(init);
        assert_eq!(host.ok("cat enabled"), "consul.service\nconsul-gateway.service\n");
        host.connect(host.address, 8443).unwrap();
        assert_eq!(read_entry(&host, "mesh", "mesh")["Peering"]["PeerThroughMeshGateways"], true);
        host.ok(init);
    });
}

#[test]
fn gateway_unit_gets_the_saved_proxy_until_it_is_removed() {
    hosts::test(|network| {
        let [host] = network.hosts(["site"]);
        host.write("bin/systemctl", SYSTEMCTL);
        host.ok(&format!("PACKAGE='{}'\n{INSTALL}", project::path("packaging/linux").display()));
        let init = "PATH=~/bin:$PATH consul cluster init -gateway outbound";
        let error = host.fails(&format!("HTTPS_PROXY=http://user:1/secret@10.0.0.9 {init}"));
        assert!(error.contains("percent-encode") && !error.contains("secret"), "{error}");
        host.fails("test -e /opt/consul/cluster-setup.json");

        let environment = "tr '\\0' ' ' < /proc/$(cat consul-gateway.service.pid)/environ";
        let url = "http://user:a$b@10.0.0.9:3128";
        host.ok(&format!("https_proxy='{url}' no_proxy=.example {init}"));
        let started = host.eventually(environment, &format!("HTTPS_PROXY={url} "));
        assert_contains(&started, &["NO_PROXY=.example "]);
        assert_contains(
            &host.ok(init),
            &["unchanged  Reach peers through the proxy 10.0.0.9:3128"],
        );
        assert_contains(&host.ok(&format!("HTTPS_PROXY= {init}")), &["without a proxy"]);
        host.eventually(environment, "NO_PROXY= ");
        host.ok(&init.replace("outbound", "none"));
        host.fails("test -e /opt/consul/gateway/https-proxy");
    });
}
