//! The defaults with which a team watches and shares a cluster from `cluster init`.

use product_tests::hosts::{self, Host};

const CERTIFICATE: &str = ".local/share/consul/https/certificate.pem";

fn role_token(server: &Host, role: &str) -> String {
    let token = server.run(&format!("consul acl token create -role-name {role} -format=json"));
    token.json()["SecretID"].as_str().unwrap().to_owned()
}

#[test]
fn viewer_sees_the_cluster_but_no_secret() {
    hosts::test(|network| {
        let host = network.host("s1");
        host.init("");
        host.ok("consul kv put password hunter2 && consul services register -name web");
        host.ok("consul intention create -allow web api");
        host.ok("consul namespace create -name shop");
        host.ok("consul services register -namespace shop -name cart");
        host.ok("consul kv put -namespace shop password hunter2");
        let viewer = role_token(&host, "viewer");
        let get = |path: &str| host.api(Some(&viewer), "GET", path, "").unwrap();
        for (command, text) in [
            ("catalog services", "web"),
            ("catalog services -namespace shop", "cart"),
            ("members", "s1"),
            ("intention list", "api"),
            ("operator raft list-peers", "leader"),
            ("peering list", ""),
        ] {
            host.eventually(&format!("consul {command} -token {viewer}"), text);
        }
        let diagnosis = host.ok(&format!("consul doctor -token {viewer}"));
        assert!(
            diagnosis.contains("leader") && diagnosis.contains("needs acl:read"),
            "{diagnosis}"
        );
        assert!(!diagnosis.contains("UNKNOWN"), "{diagnosis}");
        for path in [
            "/v1/kv/password",
            "/v1/kv/password?ns=shop",
            "/v1/acl/tokens",
            "/v1/cluster/join-tokens",
            "/v1/operator/keyring",
            "/v1/config/inline-certificate/edge",
            "/v1/connect/ca/configuration",
            "/v1/agent/connect/ca/leaf/web",
            "/v1/snapshot",
        ] {
            assert_eq!(get(path).status, 403, "{path}");
        }
        assert_eq!(host.api(Some(&viewer), "PUT", "/v1/kv/a", "1").unwrap().status, 403);

        // A repeated `init` does not undo the operator's changes.
        let mesh = host.run("consul config read -kind mesh -name mesh").json();
        let rules = &mesh["HTTP"]["Incoming"]["RequestNormalization"];
        assert_eq!(rules["MergeSlashes"], true);
        assert_eq!(rules["PathWithEscapedSlashesAction"], "REJECT_REQUEST");
        host.ok(
            "consul acl role delete -name viewer && consul config delete -kind mesh -name mesh",
        );
        host.ok("consul cluster init");
        host.fails("consul acl role read -name viewer");
        host.fails("consul config read -kind mesh -name mesh");
    });
}

#[test]
fn one_flag_serves_the_ui_and_metrics_over_https() {
    hosts::test(|network| {
        let [server, client] = network.hosts(["s1", "c1"]);
        let tokens = server.init("-https").join_tokens();
        client.join(&tokens[0]);
        let error = client.fails("consul cluster join -https");
        assert!(error.contains("Ctrl-C"), "{error}");
        client.kill();
        client.join("-https");
        let scraper = role_token(&server, "metrics");
        for (host, caller) in [(&server, &client), (&client, &server)] {
            let curl = format!(
                "curl -fsSL --cacert {} https://{}:8501",
                host.home.join(CERTIFICATE).display(),
                host.address
            );
            caller.eventually(&format!("{curl}/ui/"), "<html");
            let scrape = format!("{curl}/v1/agent/metrics?format=prometheus");
            assert!(caller.fails(&scrape).contains("403"));
            // The packaged alert rules select this gauge by its name.
            let authorized = format!("{scrape} -H 'Authorization: Bearer {scraper}'");
            caller.eventually(&authorized, "\nconsul_agent_release{");
        }
        let certificate = server.ok(&format!("cat {CERTIFICATE}"));
        assert!(!certificate.contains("PRIVATE"));
        assert!(!server.ok("consul cluster init -https").contains("done "));
        assert!(!server.ok("consul cluster join -https").contains("done "));
        let error = server.fails(&format!("consul cluster join -https {}", tokens[0]));
        assert!(error.contains("omit it") && !error.contains("start over"), "{error}");
        assert_eq!(server.ok(&format!("cat {CERTIFICATE}")), certificate);
    });
}
