//! The rotation of a host's ACL tokens, and the host ID that they put in certificates.

use std::fs;

use product_tests::hosts::{self, Host};

fn sidecar_token(host: &Host) -> String {
    fs::read_to_string(host.data_dir().join("sidecars/web/token")).unwrap().trim().to_owned()
}

fn restart(host: &Host) {
    host.start(&format!("consul agent -config-dir {}", host.config_dir().display()));
    host.eventually("curl -sf http://127.0.0.1:8500/v1/status/leader", ":8300");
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

        for node in ["client", "first"] {
            let rotation = first.start(&format!("consul cluster rotate-tokens {node}"));
            while rotation.is_running() {
                client.ok(call);
            }
            assert_eq!(rotation.wait().code, Some(0), "{}", rotation.output().text());
        }
        client.ok(call);
        assert_eq!(leaf(&old).unwrap().status, 403);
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
