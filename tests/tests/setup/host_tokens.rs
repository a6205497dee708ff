//! A host's ACL tokens: their rotation, their confinement, and the host ID in their certificates.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::mpsc;

use product_tests::diagnosis::DOCTOR;
use product_tests::hosts::{self, Host};

fn sidecar_token(host: &Host) -> String {
    fs::read_to_string(host.data_dir().join("sidecars/web/token")).unwrap().trim().to_owned()
}

fn restart(host: &Host) {
    host.start(&format!("consul agent -config-dir {}", host.config_dir().display()));
    host.eventually("curl -sf http://127.0.0.1:8500/v1/status/leader", ":8300");
}

/// Checks that another host's token for `web` changes no instance at the agent of `host`.
fn assert_confined(host: &Host, token: &str, management: &str) {
    let put = |token: &str, path: &str, body: &str| {
        host.api(Some(token), "PUT", &format!("/v1/agent/{path}"), body).unwrap()
    };
    let instance = r#"{"ID": "copy", "Name": "web", "Check": {"TTL": "1h"}}"#;
    assert_eq!(put(management, "service/register", instance).status, 200);
    for (path, body) in [
        ("service/register", instance),
        ("service/maintenance/copy?enable=true", ""),
        ("check/pass/service:copy", ""),
        ("service/deregister/copy", ""),
    ] {
        let reply = put(token, path, body);
        assert_eq!(reply.status, 403, "{path}");
        assert!(reply.body.contains("belongs to another host"), "{path}: {}", reply.body);
    }
    assert_eq!(put(management, "service/deregister/copy", "").status, 200);
}

#[test]
fn rotation_waits_for_a_stopped_host_and_interrupts_no_call() {
    hosts::test(|network| {
        let [first, client] = network.hosts(["first", "client"]);
        let tokens = first.init("-datacenter east -service web").join_tokens();
        client.join(&tokens[0]);
        first.serve(9001);
        first.ok("consul intention create -allow web api");
        first.start("consul connect install api -port 9001").wait_ready();
        client.start("consul connect install web -upstream api:9100").wait_ready();
        let call = "curl -sf -o /dev/null -m 5 http://127.0.0.1:9100/ && echo called";
        client.eventually(call, "called");

        // One agent gives the tokens of different hosts different certificates.
        let management = first.ok("cat .config/consul/tokens/management.token");
        let old = sidecar_token(&client);
        let leaf = |token: &str| first.api(Some(token), "GET", "/v1/agent/connect/ca/leaf/web", "");
        let host =
            |token: &str| pki::pem_host(leaf(token).unwrap().json()["CertPEM"].as_str().unwrap());
        assert_eq!(host(management.trim()), None);
        let id = host(&old);
        assert!(id.is_some());

        let workloads = r#"{"Services": ["web"]}"#;
        let other = first.api(Some(management.trim()), "PUT", "/v1/cluster/host/other", workloads);
        let other = other.unwrap().json();
        for agent in [&first, &client] {
            assert_confined(agent, other[2]["SecretID"].as_str().unwrap(), management.trim());
        }

        for node in ["client", "first"] {
            let rotation = first.start(&format!("consul cluster rotate-tokens {node}"));
            while rotation.is_running() {
                client.ok(call);
            }
            assert_eq!(rotation.wait().code, Some(0), "{}", rotation.output().text());
        }
        client.ok(call);
        assert_eq!(leaf(&old).unwrap().status, 403);
        let setting = "agent_ca.token_rotation_period";
        let copy = format!("curl -s -H 'X-Consul-Token: {old}' 127.0.0.1:8500/v1/catalog/nodes");
        assert!(client.eventually(&copy, setting).contains("ACL not found"));
        let unknown = client.api(Some("unknown"), "GET", "/v1/catalog/nodes", "").unwrap();
        assert_eq!(unknown.body.trim(), "ACL not found");
        let validate = format!("consul validate {} 2>&1", client.config_dir().display());
        assert!(client.ok(&validate).contains(setting));
        // The rotation below completes although the host has no schedule.
        client.extra_hcl("agent_ca { token_rotation_period = \"0s\" }");
        assert!(!client.ok(&validate).contains(setting));
        let second = sidecar_token(&client);
        assert_eq!(host(&second), id);

        client.kill();
        let report = first.fails("consul cluster rotate-tokens -timeout 0s client");
        assert!(report.contains("still valid: agent"), "{report}");
        restart(&client);
        client.start("consul connect install web").wait_ready();
        first.ok("consul cluster rotate-tokens client");
        assert_eq!(leaf(&second).unwrap().status, 403);
        // The registration still holds the first token, and is synced with the third.
        client.kill();
        let instance = r#"{"Node": "client", "ServiceID": "web"}"#;
        let reply = first.api(Some(management.trim()), "PUT", "/v1/catalog/deregister", instance);
        assert_eq!(reply.unwrap().status, 200);
        restart(&client);
        first.eventually("consul catalog services -node client | grep -x web", "web");
    });
}

#[test]
fn stopped_sidecar_keeps_its_token_until_it_is_started_or_deregistered() {
    hosts::test(|network| {
        let [host] = network.hosts(["first"]);
        host.init("-datacenter east");
        for (name, port) in [("api", 9001), ("web", 9002)] {
            host.serve(port);
            host.start(&format!("consul connect install {name} -port {port}")).wait_ready();
        }
        let old = sidecar_token(&host);
        let old_status = || host.api(Some(&old), "GET", "/v1/acl/token/self", "").unwrap().status;
        // Stop the agent last and cleanly, so that it saves which tokens the sidecars used.
        for job in host.jobs().iter().rev() {
            job.interrupt();
        }
        restart(&host);

        let rotation = host.start("consul cluster rotate-tokens -timeout 5m first");
        let cause = "last used one, and is not connected";
        let report = host.wait_for_finding(DOCTOR, 0, "failure.token-rotation", cause);
        assert!(report.contains("start or deregister each stopped proxy"), "{report}");
        host.ok("consul services deregister -id api-sidecar-proxy");
        host.wait_for_finding(
            DOCTOR,
            0,
            "failure.token-rotation",
            &format!("web-sidecar-proxy {cause}"),
        );
        assert_eq!(old_status(), 200);

        host.start("consul connect install web").wait_ready();
        assert_eq!(rotation.wait().code, Some(0), "{}", rotation.output().text());
        assert_eq!(old_status(), 403);
    });
}

#[test]
fn saved_tokens_go_only_to_the_agents_own_port() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["server", "client"]);
        client.join(&server.init("-service web").join_tokens()[0]);
        client.start("consul connect install web -upstream db:9100").wait_ready();
        // Stands in for a tunnel of the agent's user, and rejects every request.
        let tunnel = client.inside(|| TcpListener::bind("127.0.0.1:8555")).unwrap();
        let (sender, heads) = mpsc::sync_channel(256);
        std::thread::spawn(move || {
            for mut stream in tunnel.incoming().flatten() {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: String = lines.take_while(|line| !line.is_empty()).collect();
                sender.send(head).unwrap();
                let reply = "HTTP/1.1 403 Forbidden\r\nConnection: close\r\nContent-Length: 17\r\n\r\nPermission denied";
                drop(stream.write_all(reply.as_bytes()));
            }
        });
        let run = |line: &str| {
            let output = client.run(&format!("CONSUL_HTTP_ADDR=127.0.0.1:8555 consul {line}"));
            let has_token = |head: &String| head.to_lowercase().contains("x-consul-token");
            (output.text(), heads.try_iter().filter(has_token).count())
        };
        for line in ["connect install web", "connect run web", "connect uninstall web"] {
            let (text, sent) = run(line);
            assert_eq!(sent, 0, "{line}");
            assert!(text.contains("add -token-file"), "{line}: {text}");
        }
        for line in [
            "leave",
            "doctor",
            "maint -enable",
            "peering doctor",
            "troubleshoot call web db",
            "troubleshoot changes",
            "troubleshoot traffic",
            "cluster leave -dry-run",
        ] {
            assert_eq!(run(line).1, 0, "{line}");
        }
        assert_ne!(run("connect run web -token-file .config/consul/tokens/service-web.token").1, 0);

        // This spelling of the agent's address counts as another one, and gets a token of its own.
        let operator = server.ok("cat .config/consul/tokens/management.token");
        client.serve(9001);
        let other = "-http-addr 127.1:8500";
        let run = format!("consul connect run job -port 9001 {other} -token {}", operator.trim());
        client.start(&run).wait_ready();
        assert!(!client.ok(&run).contains("done "));
        client.ok("test -e .config/consul/tokens/at-*/service-job.token");
        client.ok(&format!("consul connect uninstall job {other}"));
        client.fails("test -e .config/consul/tokens/at-*/service-job.token");

        client.ok("cd .config/consul/tokens/at-* && echo secret > service-job.token");
        assert!(client.ok("consul cluster leave 2>&1").contains("a token of job that was created"));
        client.fails("test -e .config/consul/tokens/at-*");
    });
}
