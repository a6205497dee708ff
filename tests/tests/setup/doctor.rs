//! `consul doctor` without a token, on a joined host whose calls fail.

use std::net::{TcpListener, UdpSocket};
use std::sync::mpsc;
use std::time::Duration;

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
        let text = expect(&client, || drop(client.get(9100, "/")), 1, "api");
        assert_contains(&text, &["Affects web -> api", "consul troubleshoot call web api"]);

        server.start("consul connect run api -port 9001 -protocol http").wait_ready();
        expect_repair(&client);
        look_up_api(&client);

        server.ok("consul intention create -replace -deny web api");
        for host in [&client, &server] {
            let text = expect(host, || drop(client.get(9100, "/")), 1, "forbids");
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
        let text = expect(&client, || (), 1, "web-sidecar-proxy on node client is disconnected");
        assert_contains(&text, &["Affects web -> api"]);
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
        assert_contains(&server.run(&trace).text(), &["api has endpoints"]);
        let direct = server.run(&trace.replace("call", "call -dns")).text();
        assert_contains(&direct, &["api was not dialed", "only a host's own agent dials"]);
        assert!(!has_server_dialed());

        // The host still dials from its own position, and the server for an operator.
        assert_contains(&client.run(&trace).text(), &["from node client"]);
        let dialed = poll::until(TIMEOUT, || {
            drop(client.get(9100, "/"));
            let output = server.run("consul doctor");
            if has_server_dialed() { Ok(()) } else { Err(output.text()) }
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
        assert_contains(
            &client.fails(&format!("consul doctor -token={token}")),
            &["operator:read"],
        );
    }
    let with_host_token = "-token-file .config/consul/tokens/service-web.token";
    client.fails(&format!("consul operator raft list-peers {with_host_token}"));
}
