//! End-to-end tests of the intentional differences from Consul listed in
//! docs/reference/differences.md.

use product_tests::agent::{self, Agent, AgentSpec};
use product_tests::poll::WAIT_TIMEOUT;
use product_tests::scratch::Scratch;
use serde_json::json;

use crate::consul_binary;
use crate::peers::{Cluster, connect};

#[test]
fn deleting_unknown_peering_succeeds_with_warning() {
    let scratch = Scratch::new("unknown-peering").unwrap();
    let cluster = Cluster::start(&scratch, &consul_binary(), "alpha", "to-beta");
    let output = cluster.agent.cli(&["peering", "delete", "-name", "nobody"]).unwrap();
    assert!(output.status.success());
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert_eq!(stdout.trim(), "Successfully submitted peering connection, nobody, for deletion");
    assert!(String::from_utf8_lossy(&output.stderr).contains("nobody"), "{output:?}");
}

#[test]
fn stray_argument_warns_and_command_still_runs() {
    let scratch = Scratch::new("stray-argument").unwrap();
    let cluster = Cluster::start(&scratch, &consul_binary(), "alpha", "to-beta");
    let output = cluster.agent.cli(&["peering", "generate-token", "-name", "x", "extra"]).unwrap();
    assert!(output.status.success());
    assert!(String::from_utf8_lossy(&output.stdout).starts_with("eyJ"));
    assert!(String::from_utf8_lossy(&output.stderr).contains("extra"), "{output:?}");
}

#[test]
fn serves_imported_data_with_failing_state_while_peer_is_down() {
    let scratch = Scratch::new("lost-peer").unwrap();
    let mut exporter = Cluster::start(&scratch, &consul_binary(), "alpha", "to-beta");
    let importer = Cluster::start(&scratch, &consul_binary(), "beta", "to-alpha");
    connect(&exporter, &importer);
    exporter.register("backend", 9001);
    exporter.export(&["backend"]);
    importer.wait_for_imported("backend", "passing");
    importer.assert_synced();
    let path = "/v1/health/service/backend?peer=to-alpha";
    let before = importer.agent.request("GET", path, "").unwrap();
    assert_eq!(before.header("X-Consul-Peer-State"), Some("ACTIVE"));
    assert_eq!(before.header("X-Consul-Peer-Freshness"), Some("verified"));

    exporter.agent.process.kill().unwrap();
    importer.wait_for_state("FAILING");
    let after = importer.agent.request("GET", path, "").unwrap();
    assert_eq!(after.header("X-Consul-Peer-State"), Some("FAILING"));
    assert_eq!(after.json()[0]["Service"]["Service"], "backend");
}

#[test]
fn unimplemented_config_keys_only_warn() {
    let scratch = Scratch::new("later-keys").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "later", "dc1");
    spec.extra_hcl = "raft_prevote_disabled = true".to_owned();
    let agent = Agent::start(&scratch, spec).unwrap();
    let log = agent.process.log();
    assert!(
        log.lines().any(|line| line.contains("WARN") && line.contains("raft_prevote_disabled")),
        "{log}"
    );
}

#[test]
fn rejects_unimplemented_security_settings() {
    let scratch = Scratch::new("protection").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "auto", "dc1");
    spec.extra_hcl = "acl_datacenter = \"dc1\"".to_owned();
    let mut agent = Agent::launch(&scratch, spec).unwrap();
    let status = agent.process.wait(WAIT_TIMEOUT).unwrap();
    let log = agent.process.log();
    assert!(!status.success() && log.contains("acl_datacenter"), "{log}");
}

#[test]
fn dev_mode_keeps_everything_in_memory() {
    let scratch = Scratch::new("dev").unwrap();
    let spec = AgentSpec::new(&consul_binary(), "dev", "dc1");
    let home = scratch.path("home");
    std::fs::create_dir(&home).unwrap();
    let mut command = agent::consul_command(&spec.binary);
    command.args([
        "agent",
        "-dev",
        "-node",
        "dev",
        "-bind",
        "127.0.0.1",
        "-grpc-port",
        "-1",
        "-dns-port",
        "-1",
    ]);
    for (flag, port) in [
        ("-http-port", spec.http_port),
        ("-grpc-tls-port", spec.grpc_tls_port),
        ("-serf-lan-port", spec.serf_lan_port),
        ("-server-port", spec.server_port),
    ] {
        command.args([flag, &port.to_string()]);
    }
    command
        .args(["-serf-wan-port", "-1"])
        .current_dir(&home)
        .env("HOME", &home)
        .env("TMPDIR", &home);
    let process = scratch.spawn("dev", command).unwrap();
    let mut agent = Agent::attach(&scratch, spec, process);
    agent.wait_for_leader().unwrap();
    assert_eq!(agent.request_json("PUT", "/v1/kv/a", "b"), Ok(json!(true)));
    // Dev mode enables peering.
    assert_eq!(agent.request_json("GET", "/v1/peerings", ""), Ok(json!([])));
    assert_eq!(std::fs::read_dir(&home).unwrap().count(), 0, "dev mode wrote to disk");
}

#[test]
fn malformed_acl_ids_and_a_missing_service_name_are_client_errors() {
    let scratch = Scratch::new("client-errors").unwrap();
    let mut spec = AgentSpec::new(&consul_binary(), "alpha", "dc1");
    spec.extra_hcl = r#"acl { enabled = true tokens { initial_management = "root" } }"#.to_owned();
    let mut agent = Agent::start(&scratch, spec).unwrap();
    agent.token = Some("root".to_owned());
    for kind in ["policy", "role", "binding-rule"] {
        let response = agent.request("GET", &format!("/v1/acl/{kind}/unknown"), "").unwrap();
        assert_eq!(response.status, 404, "{kind}: {}", response.body);
    }
    let response = agent.request("GET", "/v1/agent/connect/ca/leaf/", "").unwrap();
    assert_eq!((response.status, response.body.trim()), (400, "Missing service name"));
}
