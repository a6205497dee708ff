//! `consul doctor` without a token, on a joined host whose calls fail.

use std::net::{TcpListener, UdpSocket};
use std::sync::mpsc;
use std::time::Duration;

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host};
use product_tests::poll;

use crate::connect_run::{assert_contains, wait_for_call};

const TIMEOUT: Duration = Duration::from_secs(60);

/// Repeats `action` until the diagnosis has the exit code, and starts with `cause`.
#[track_caller]
fn expect(host: &Host, action: impl Fn(), exit_code: i32, cause: &str) -> String {
    let found = poll::until(TIMEOUT, || {
        action();
        let output = host.run("consul doctor");
        let is_expected = output.code == Some(exit_code)
            && output.stdout.lines().next().is_some_and(|line| line.contains(cause));
        if is_expected { Ok(output.stdout) } else { Err(output.text()) }
    });
    found.unwrap_or_else(|text| panic!("expected exit code {exit_code} and {cause:?}: {text}"))
}

#[track_caller]
fn expect_repair(host: &Host) {
    wait_for_call(host, 9100);
    let text = expect(host, || drop(host.get(9100, "/")), 0, "Server  Address");
    assert_contains(&text, &["OK: no problems found"]);
}

fn look_up_api(host: &Host) {
    host.inside(|| {
        let query = b"\0\x01\0\0\0\x01\0\0\0\0\0\0\x03api\x07service\x06consul\0\0\x01\0\x01";
        UdpSocket::bind("127.0.0.1:0").unwrap().send_to(query, "127.0.0.1:8600").unwrap();
    });
}

#[test]
fn joined_host_reads_the_cause_of_failing_calls_but_no_log() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["server", "client"]);
        let token = server.init("-service web").join_tokens().remove(0);
        client.start(&format!("consul cluster join {token}")).wait_ready();
        let application = server.inside(|| TcpListener::bind("127.0.0.1:9001")).unwrap();
        std::thread::spawn(move || product_tests::serve_http::serve(&application));
        server.ok("consul intention create -allow web api");
        let web = client.start("consul connect run web -upstream api:9100");
        web.wait_ready();
        expect(&client, || (), 0, "WARNING  an upstream without recent calls would fail");
        client.wait_for_finding(&format!("{DOCTOR} -strict"), 1, "upstream.unused", "");
        let text = expect(&client, || drop(client.get(9100, "/")), 1, "api");
        assert_contains(&text, &["Affects web -> api"]);

        server.start("consul connect run api -port 9001 -protocol http").wait_ready();
        expect_repair(&client);
        look_up_api(&client);

        server.ok("consul intention delete web api");
        for host in [&client, &server] {
            let text = expect(host, || drop(client.get(9100, "/")), 1, "no intention allows");
            assert_contains(&text, &["consul intention create"]);
        }
        server.ok("consul intention create -replace -allow web api");
        expect_repair(&client);

        client.ok(&format!("kill -STOP {}", web.process().id()));
        expect(&server, || (), 1, "web-sidecar-proxy on node client accepts connections, but");
        client.ok(&format!("kill -CONT {}", web.process().id()));
        expect_repair(&client);

        server.ok("consul maint -enable -service api");
        expect(&client, || look_up_api(&client), 1, "no answer for api.service.consul");
        server.ok("consul maint -disable -service api");
        expect_repair(&client);

        hides_logs_and_tokens(&server, &client);

        web.interrupt();
        client.eventually("consul doctor", "It was told to stop");
        let web = client.start("consul connect run web -upstream api:9100");
        wait_for_call(&client, 9100);
        client.ok(&format!("kill -KILL {}", web.process().id()));
        let text = expect(&client, || (), 1, "web-sidecar-proxy on node client is disconnected");
        assert_contains(&text, &["Affects web -> api"]);
    });
}

#[test]
fn joined_host_repairs_itself_with_saved_tokens_and_learns_of_its_removal() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["server", "client"]);
        let token = server.init("-service web").join_tokens().remove(0);
        client.start(&format!("consul cluster join {token}")).wait_ready();
        let web = client.start("consul connect run web -upstream api:9100");
        web.wait_ready();
        for flag in ["", "-service web"] {
            client.ok(&format!("consul maint -enable {flag}"));
            for is_repeated in [false, true] {
                let text = client.ok(&format!("consul maint -disable {flag} 2>&1"));
                assert_eq!(text.contains("nothing was changed"), is_repeated, "{text}");
            }
        }
        client.fails("consul maint -enable -token=");

        // No call has used the upstream, so the stop is planned work, whatever has the port.
        web.interrupt();
        let other = client.inside(|| TcpListener::bind("127.0.0.1:9100")).unwrap();
        client.wait_for_finding(
            DOCTOR,
            0,
            "upstream.port-taken",
            "another program listens on 127.0.0.1:9100",
        );
        drop(other);
        client.start("consul connect proxy -proxy-id web-sidecar-proxy");
        // The sidecar listens on 127.0.0.1:9100 only once it has a configuration.
        client.eventually("cat /proc/net/tcp", "0100007F:238C 00000000:0000 0A");

        server.ok("consul cluster remove -force -wait=0 client");
        expect(&client, || (), 2, "this host, client, was removed");
        client.wait_for_finding(DOCTOR, 2, "setup.removed", "");
    });
}

#[test]
fn server_dials_no_endpoint_for_the_token_of_another_host() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["server", "client"]);
        let token = server.init("-service web").join_tokens().remove(0);
        client.start(&format!("consul cluster join {token}")).wait_ready();
        let endpoint = client.inside(|| TcpListener::bind("0.0.0.0:9200")).unwrap();
        let (sender, callers) = mpsc::channel();
        std::thread::spawn(move || {
            while let Ok((_socket, caller)) = endpoint.accept() {
                let _ = sender.send(caller.ip());
            }
        });
        let has_server_dialed = || callers.try_iter().any(|ip| ip == server.address);
        let admin =
            server.run("consul acl token create -policy-name global-management -format=json");
        let admin = admin.json();
        let proxy = r#""Service": "api-sidecar-proxy", "Kind": "connect-proxy",
            "Proxy": {"DestinationServiceName": "api"}"#;
        for service in [r#""Service": "api""#, proxy] {
            let node = format!(r#""Node": "outside", "Address": "{}""#, client.address);
            let body = format!(r#"{{{node}, "Service": {{{service}, "Port": 9200}}}}"#);
            server.api(admin["SecretID"].as_str(), "PUT", "/v1/catalog/register", &body).unwrap();
        }
        server.ok("consul intention create -allow web api");
        let web = client.start("consul connect run web -upstream api:9100");
        web.wait_ready();

        expect(&client, || drop(client.get(9100, "/")), 1, "BROKEN");
        let secret = client.ok("cat .config/consul/tokens/service-web.token");
        let trace = format!("consul troubleshoot call -token {} web api", secret.trim());
        // Only a recent failure makes the trace broken.
        let trace_failed_call = |host: &Host, text: &str| {
            let traced = poll::until(TIMEOUT, || {
                drop(client.get(9100, "/"));
                let output = host.run(&trace);
                if output.code == Some(1) { Ok(output.stdout) } else { Err(output) }
            });
            assert_contains(&traced.unwrap(), &[text]);
        };
        trace_failed_call(&server, "api has endpoints");
        let direct = server.eventually_exits(&trace.replace("call", "call -dns"), 3, "");
        assert_contains(&direct, &["api was not dialed", "only a host's own agent dials"]);
        assert!(!has_server_dialed());

        // The host still dials from its own position, and the server for an operator.
        trace_failed_call(&client, "from node client");
        let dialed = poll::until(TIMEOUT, || {
            drop(client.get(9100, "/"));
            let output = server.run("consul doctor");
            if output.code == Some(1) && has_server_dialed() { Ok(()) } else { Err(output.text()) }
        });
        dialed.unwrap();
    });
}

fn hides_logs_and_tokens(server: &Host, client: &Host) {
    let token =
        server.run("consul acl token create -service-identity x -expires-ttl 1h -format=json");
    let token = token.json();
    let [accessor, secret] = ["AccessorID", "SecretID"].map(|key| token[key].as_str().unwrap());
    server.ok("echo 'private_key_name = 1' > .config/consul/consul.d/typo.hcl");
    server.fails("consul reload");
    assert_contains(&server.ok("consul doctor"), &[accessor, "private_key_name"]);
    for flag in ["", "-token-file .config/consul/tokens/service-web.token"] {
        let text = client.ok(&format!("consul doctor {flag}"));
        assert_contains(&text, &["server could not reload", "a host's token may not read"]);
        assert!(!text.contains(accessor) && !text.contains("private_key_name"), "{text}");
    }
    for token in ["", secret] {
        let output = client.run(&format!("consul doctor -token={token}"));
        assert!(output.code == Some(2) && output.stderr.contains("operator:read"), "{output:?}");
    }
    let with_host_token = "-token-file .config/consul/tokens/service-web.token";
    client.fails(&format!("consul operator raft list-peers {with_host_token}"));
}

const MAINTENANCE: &str = "CONSUL_NAMESPACE=billing consul maint -enable -service api \
    -token-file .config/consul/tokens/service-billing%2Fapi.token";
const SERVICE_RULES: &str = r#"service_prefix "" { policy = "write" }
node_prefix "" { policy = "read" }"#;

/// Creates a token, and returns the flag that passes it.
fn token_flag(server: &Host, tenancy: &str, rules: &str) -> String {
    server.ok(&format!("consul acl policy create {tenancy} -name team -rules '{rules}'"));
    let create = format!("consul acl token create {tenancy} -policy-name team -format=json");
    format!("-token={}", server.run(&create).json()["SecretID"].as_str().unwrap())
}

/// Repeats a call and `command` until that has the exit code and prints `text`.
#[track_caller]
fn diagnose(host: &Host, command: &str, exit_code: i32, text: &str) -> String {
    let found = poll::until(TIMEOUT, || {
        drop(host.get(9100, "/"));
        let output = host.run(&format!("consul {command}"));
        let is_expected = output.code == Some(exit_code) && output.text().contains(text);
        if is_expected { Ok(output.text()) } else { Err(output.text()) }
    });
    found.unwrap_or_else(|found| panic!("{command}: expected {exit_code} and {text:?}: {found}"))
}

#[test]
fn team_reads_its_own_causes_and_nothing_of_another_partition() {
    hosts::test(|network| {
        let [server, ledger, decoy] = network.hosts(["server", "ledger", "decoy"]);
        server.init("");
        server.ok("consul partition create -name finance");
        for (host, partition) in [(&ledger, "finance"), (&decoy, "default")] {
            let flag = format!("-partition {partition}");
            server.ok(&format!("consul namespace create {flag} -name billing"));
            server.ok(&format!("consul intention create {flag} -allow billing/web billing/api"));
            let services = "-service billing/web -service billing/api -service other";
            let created = server.run(&format!("consul cluster token create {flag} {services}"));
            host.join(&created.join_tokens().remove(0));
            host.serve(9001);
            for service in
                ["other -port 9001", "billing/api -port 9001", "billing/web -upstream api:9100"]
            {
                host.start(&format!("consul connect run {service}")).wait_ready();
            }
            wait_for_call(host, 9100);
        }
        let rules = format!(
            "mesh = \"write\"\npeering = \"write\"\nagent_prefix \"\" {{ policy = \"read\" }}\n\
             namespace_prefix \"\" {{\n{SERVICE_RULES}\n}}"
        );
        let administrator = token_flag(&server, "-partition finance", &rules);
        let billing = token_flag(&server, "-partition finance -namespace billing", SERVICE_RULES);
        let check = |command: &str, exit_code: i32, text: &str| {
            for token in ["", administrator.as_str(), billing.as_str()] {
                let found = diagnose(&ledger, &command.replace("TOKEN", token), exit_code, text);
                let address = decoy.address.to_string();
                assert!(!found.contains("decoy") && !found.contains(&address), "{found}");
            }
        };
        let trace = "troubleshoot call TOKEN billing/web billing/api";

        diagnose(&decoy, "doctor", 0, "partition default");
        decoy.ok(MAINTENANCE);
        server.ok("consul peering generate-token -name decoy");
        let text = diagnose(&decoy, "doctor", 1, "billing/api");
        assert!(!text.contains("finance") && !text.contains("ledger"), "{text}");
        diagnose(&decoy, "peering doctor", 1, "decoy  WAITING");
        check("doctor TOKEN -all", 0, "partition finance");
        check("troubleshoot traffic TOKEN", 0, "billing/api");
        check(trace, 0, "can call");
        check("peering doctor TOKEN -partition default", 2, "Permission denied");
        diagnose(&ledger, "peering doctor", 0, "no peering connections");

        decoy.kill();
        // The lost caller is only briefly a warning, so wait for the later verdict.
        server.wait_for_finding(DOCTOR, 1, "member.failed", "agent decoy does not respond");
        check("doctor TOKEN -all", 0, "partition finance");

        ledger.ok(MAINTENANCE);
        for command in ["doctor TOKEN -all", "troubleshoot traffic TOKEN", trace] {
            check(command, 1, "maintenance");
        }
    });
}

#[test]
fn deregistered_sidecar_of_a_caller_is_unknown_until_its_service_follows() {
    hosts::test(|network| {
        let [server] = network.hosts(["server"]);
        server.init("");
        server.serve(9001);
        server.ok("consul intention create -allow web api");
        server.start("consul connect run api -port 9001").wait_ready();
        let services = r#"{"services": [{"name": "web"}, {"name": "custom", "port": 21100,
            "kind": "connect-proxy", "proxy": {"destination_service_name": "web",
            "upstreams": [{"destination_name": "api", "local_bind_port": 9100}]}}]}"#;
        server.write("web.json", services);
        server.ok("consul services register web.json");
        server.start("consul connect proxy -proxy-id custom -token-file .config/consul/tokens/management.token");
        wait_for_call(&server, 9100);
        diagnose(&server, "troubleshoot traffic -format=json", 0, r#""source""#);

        server.ok("consul services deregister -id custom");
        server.wait_for_finding(DOCTOR, 3, "proxy.deregistered", "custom");
        server.ok("consul maint -enable -service web");
        server.eventually("consul doctor", "");
        server.ok("consul maint -disable -service web");
        server.wait_for_finding(DOCTOR, 3, "proxy.deregistered", "custom");
        server.ok("consul services deregister -id web");
        server.eventually("consul doctor", "");
    });
}
