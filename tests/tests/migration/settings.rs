//! Settings that are common in the configuration files of Consul's deployments.

use std::{fs, time::Duration};

use product_tests::{
    agent::{Agent, AgentSpec, consul_command},
    binary::{self, Build},
    poll, ports,
    scratch::Scratch,
};
use serde_json::Value;

const TIMEOUT: Duration = Duration::from_secs(60);

fn spec(node: &str, hcl: &str) -> AgentSpec {
    let spec = AgentSpec::new(&binary::path(Build::Plain).unwrap(), node, "dc1");
    AgentSpec { extra_hcl: hcl.to_owned(), ..spec }
}

fn wait_for(agent: &Agent, path: &str, predicate: impl FnMut(&Value) -> bool) -> Value {
    agent.wait_for_json(path, TIMEOUT, "the expected response", predicate).unwrap()
}

fn node_id(scratch: &Scratch, spec: AgentSpec) -> Value {
    let agent = Agent::launch(scratch, spec).unwrap();
    wait_for(&agent, "/v1/agent/self", |_| true)["Config"]["NodeID"].clone()
}

#[test]
fn addresses_limits_and_host_metrics_apply() {
    let scratch = Scratch::new("settings").unwrap();
    let hcl = r#"tagged_addresses { public = "192.0.2.7" lan = "192.0.2.8" }
        http_config { max_header_bytes = 10000 }
        connect { ca_config { csr_max_per_second = 0 csr_max_concurrent = 3 } }
        telemetry { enable_host_metrics = true disable_hostname = true }"#;
    let agent = Agent::start(&scratch, spec("a", hcl)).unwrap();
    wait_for(&agent, "/v1/catalog/nodes", |nodes| {
        let addresses = &nodes[0]["TaggedAddresses"];
        addresses["public"] == "192.0.2.7" && addresses["lan"] == "127.0.0.1"
    });
    wait_for(&agent, "/v1/connect/ca/configuration", |ca| {
        ca["Config"]["CSRMaxConcurrent"] == 3 && ca["Config"]["CSRMaxPerSecond"] == 0.0
    });
    let status = |bytes| {
        let path = format!("/v1/status/leader?{}", "x".repeat(bytes));
        // The agent may close the connection before the request is written.
        agent.request("GET", &path, "").map_or(431, |reply| reply.status)
    };
    assert_eq!([status(50_000), status(9_000)], [431, 200]);
    let metrics = wait_for(&agent, "/v1/agent/metrics", |_| true);
    for name in ["memory.total", "disk.size", "uptime"].map(|name| format!("consul.host.{name}")) {
        let gauge = metrics["Gauges"].as_array().unwrap().iter().find(|it| it["Name"] == name);
        assert!(gauge.unwrap()["Value"].as_f64() > Some(0.0), "{name}");
    }
    assert!(!agent.process.log().contains("has no effect"));
}

#[test]
fn reload_applies_check_output_and_snapshot_settings() {
    let scratch = Scratch::new("settings-reload").unwrap();
    let check = r#"check { id = "c" ttl = "1h" }"#;
    let hcl = format!("{check} discard_check_output = true");
    let mut agent = Agent::start(&scratch, spec("a", &hcl)).unwrap();
    let output = |agent: &Agent, verb: &str, state: &str| {
        agent.request_json("PUT", &format!("/v1/agent/check/{verb}/c?note=text"), "").unwrap();
        let path = format!("/v1/health/state/{state}");
        wait_for(agent, &path, |rows| rows[0].is_object())[0]["Output"].clone()
    };
    let find_snapshot = || {
        let mut files = fs::read_dir(scratch.path("a-data/raft")).unwrap().flatten();
        files.find(|it| it.file_name().to_string_lossy().starts_with("snapshot-")).ok_or("none")
    };
    assert_eq!(output(&agent, "warn", "warning"), "");
    assert!(find_snapshot().is_err());

    agent.spec.extra_hcl =
        format!(r#"{check} raft_snapshot_threshold = 2 raft_snapshot_interval = "50ms""#);
    scratch.write("a.hcl", &agent.spec.render_config(&scratch.path("a-data"))).unwrap();
    agent.request_json("PUT", "/v1/agent/reload", "").unwrap();
    assert_eq!(output(&agent, "fail", "critical"), "text");
    poll::until(TIMEOUT, find_snapshot).unwrap();
}

#[test]
fn checks_accept_server_name_unless_they_set_their_own() {
    let scratch = Scratch::new("server-name").unwrap();
    for args in ["tls ca create", "tls cert create -server"] {
        let mut command = consul_command(&binary::path(Build::Plain).unwrap());
        command.args(args.split(' ')).current_dir(scratch.dir());
        assert!(command.output().unwrap().status.success());
    }
    // The certificate is valid for 127.0.0.1, but not for 127.0.0.2.
    for (name, by_alias) in [("server.dc1.consul", "passing"), ("other", "critical")] {
        let port = ports::free_port();
        let target = |host| {
            format!(r#"interval = "1s" http = "https://127.0.0.{host}:{port}/v1/status/peers""#)
        };
        let [first, second] = [1, 2].map(target);
        let hcl = format!(
            r#"server_name = "{name}" enable_agent_tls_for_checks = true ports {{ https = {port} }}
            addresses {{ https = "127.0.0.1 127.0.0.2" }}
            tls {{ defaults {{ ca_file = "consul-agent-ca.pem"
              cert_file = "dc1-server-consul-0.pem" key_file = "dc1-server-consul-0-key.pem" }} }}
            checks = [{{ id = "host" {first} }}, {{ id = "alias" {second} }},
              {{ id = "own" tls_server_name = "wrong" {second} }}]"#
        );
        let agent = Agent::start(&scratch, spec(by_alias, &hcl)).unwrap();
        let expected = [("host", "passing"), ("alias", by_alias), ("own", "critical")];
        wait_for(&agent, "/v1/agent/checks", |checks| {
            expected
                .iter()
                .all(|(id, status)| checks[id]["Status"] == *status && checks[id]["Output"] != "")
        });
    }
}

#[test]
fn host_based_node_id_is_stable_but_never_replaces_a_stored_one() {
    let scratch = Scratch::new("host-id").unwrap();
    let random = node_id(&scratch, spec("a", ""));
    let [stored, first, second] =
        ["a", "b", "c"].map(|node| node_id(&scratch, spec(node, "disable_host_node_id = false")));
    assert!(stored == random && first == second && first != random);
}

#[test]
#[ignore = "release: consul"]
fn host_based_node_id_equals_consuls() {
    let scratch = Scratch::new("host-id-consul").unwrap();
    let [ours, consul] = ["a", "b"].map(|node| spec(node, "disable_host_node_id = false"));
    let consul = AgentSpec { binary: binary::oracle(), ..consul };
    assert_eq!(node_id(&scratch, ours), node_id(&scratch, consul));
}
