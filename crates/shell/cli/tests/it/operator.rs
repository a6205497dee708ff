//! Tests for the requests and Consul-compatible messages of `consul operator`, `keyring`, `event`
//! and `exec`.

use serde_json::json;

use crate::run::{CliRunner, failure, success};
use crate::server::{MockResponse, MockServer};

fn autopilot_config() -> serde_json::Value {
    json!({
        "CleanupDeadServers": true, "LastContactThreshold": "200ms", "MaxTrailingLogs": 250, "MinQuorum": 0,
        "ServerStabilizationTime": "10s", "RedundancyZoneTag": "", "DisableUpgradeMigration": false,
        "UpgradeVersionTag": "", "CreateIndex": 4, "ModifyIndex": 7,
    })
}

const AUTOPILOT_CONFIG_PATH: &str = "/v1/operator/autopilot/configuration";

#[test]
fn autopilot_set_config_changes_only_given_settings() {
    let server = MockServer::start(vec![
        MockResponse::get(AUTOPILOT_CONFIG_PATH, autopilot_config()),
        MockResponse::put(AUTOPILOT_CONFIG_PATH, true),
    ]);
    let run = CliRunner::against(&server);
    let output = "CleanupDeadServers = true\nLastContactThreshold = 200ms\nMaxTrailingLogs = 250\n\
                 MinQuorum = 0\nServerStabilizationTime = 10s\nRedundancyZoneTag = \"\"\n\
                 DisableUpgradeMigration = false\nUpgradeVersionTag = \"\"\n";
    assert_eq!(run.consul(&["operator", "autopilot", "get-config"]), success(output));
    let set_config = ["operator", "autopilot", "set-config"];
    let flags = ["-disable-upgrade-migration", "-min-quorum=3", "-cleanup-dead-servers=F"];
    let line = [&set_config[..], &flags].concat();
    assert_eq!(run.consul(&line), success("Configuration updated!\n"));
    let requests = server.requests();
    let last = requests.last().unwrap();
    assert_eq!(last.line, format!("PUT {AUTOPILOT_CONFIG_PATH}?cas=7"));
    let sent: serde_json::Value = serde_json::from_slice(&last.body).unwrap();
    assert_eq!((&sent["MinQuorum"], &sent["CleanupDeadServers"]), (&3.into(), &false.into()));
    assert_eq!(sent["DisableUpgradeMigration"], true);
    assert_eq!(sent["MaxTrailingLogs"], 250);
    let invalid = run.consul(&[&set_config[..], &["-min-quorum=many"]].concat());
    assert!(
        invalid.exit == 1 && invalid.stderr.starts_with("invalid value \"many\""),
        "{invalid:?}"
    );

    let cas_failure_server = MockServer::start(vec![
        MockResponse::get(AUTOPILOT_CONFIG_PATH, autopilot_config()),
        MockResponse::put(AUTOPILOT_CONFIG_PATH, false),
    ]);
    let outcome = CliRunner::against(&cas_failure_server).consul(&line);
    let message = "Configuration could not be atomically updated, please try again\n";
    assert_eq!((outcome.exit, &*outcome.stdout), (1, message));
}

#[test]
fn autopilot_state_prints_text_or_json() {
    let server = json!({
        "ID": "1-1", "Name": "s1", "Address": "10.0.0.1:8300", "NodeStatus": "alive", "Version": "1.22.0",
        "LastContact": "0s", "LastTerm": 2, "LastIndex": 27, "Healthy": true, "ReadReplica": false,
        "Status": "leader", "Meta": {"a": "b"}, "NodeType": "voter",
    });
    let state = json!({
        "Healthy": true, "FailureTolerance": 0, "OptimisticFailureTolerance": 0, "Leader": "1-1",
        "Voters": ["1-1"], "Servers": {"1-1": server},
    });
    let server = MockServer::start(vec![MockResponse::get("/v1/operator/autopilot/state", state)]);
    let page = "Healthy:                      true\n\
                Failure Tolerance:            0\n\
                Optimistic Failure Tolerance: 0\n\
                Leader:                       1-1\n\
                Voters:\n\
                \x20  1-1\n\
                Servers:\n\
                \x20  1-1\n\
                \x20     Name:            s1\n\
                \x20     Address:         10.0.0.1:8300\n\
                \x20     Version:         1.22.0\n\
                \x20     Status:          leader\n\
                \x20     Node Type:       voter\n\
                \x20     Node Status:     alive\n\
                \x20     Healthy:         true\n\
                \x20     Last Contact:    0s\n\
                \x20     Last Term:       2\n\
                \x20     Last Index:      27\n\
                \x20     Meta\n\
                \x20        \"a\": \"b\"\n\n";
    let run = CliRunner::against(&server);
    assert_eq!(run.consul(&["operator", "autopilot", "state"]), success(page));
    let json = run.consul(&["operator", "autopilot", "state", "-format=json"]);
    assert!(json.stdout.starts_with("{\n    \"Healthy\": true,"), "{json:?}");
}

#[test]
fn raft_compare_exits_with_0_only_if_all_servers_are_equal() {
    const PATH: &str = "/v1/operator/raft/compare";
    for (status, state, exit, text) in [
        ("equal", "equal", 0, "the same state at index 7."),
        ("different", "different", 1, "s1    different  tables: kv, nodes\n"),
        ("incomplete", "unknown", 3, "s1    unknown  it is down\n"),
    ] {
        let compared = json!({"Name": "s1", "Status": state, "Tables": ["kv", "nodes"], "Reason": "it is down"});
        let body = json!({
            "Index": 7, "ComparedAt": "2026-01-02T03:04:05Z", "Status": status,
            "HasMajority": true, "Servers": [compared],
        });
        let server = MockServer::start(vec![MockResponse::put(PATH, body.clone())]);
        let run = CliRunner::against(&server);
        let table = run.consul(&["operator", "raft", "compare"]);
        assert!(table.exit == exit && table.stdout.contains(text), "{table:?}");
        let json = run.consul(&["operator", "raft", "compare", "-format=json"]);
        let printed: serde_json::Value = serde_json::from_str(&json.stdout).unwrap();
        assert_eq!((json.exit, printed), (exit, body));
    }
    let server = MockServer::start(vec![MockResponse::new("PUT", PATH, 404, "")]);
    let old = CliRunner::against(&server).consul(&["operator", "raft", "compare"]);
    assert!(old.exit == 2 && old.stderr.contains("before 0.5.0"), "{old:?}");
}

#[test]
fn raft_removes_peer_and_transfers_leadership() {
    let server = MockServer::start(vec![
        MockResponse::new("DELETE", "/v1/operator/raft/peer", 200, ""),
        MockResponse::post("/v1/operator/raft/transfer-leader", json!({"Success": true})),
    ]);
    let run = CliRunner::against(&server);
    let removed = run.consul(&["operator", "raft", "remove-peer", "-id=x"]);
    assert_eq!(removed, success("Removed peer with id \"x\"\n"));
    assert_eq!(run.consul(&["operator", "raft", "transfer-leader"]), success("Success\n"));
    assert_eq!(
        server.request_lines(),
        ["DELETE /v1/operator/raft/peer?id=x", "POST /v1/operator/raft/transfer-leader"]
    );
    let missing_peer = "Error removing peer: an address or id is required for the peer to remove\n";
    assert_eq!(run.consul(&["operator", "raft", "remove-peer"]), failure(1, missing_peer));
}

#[test]
fn usage_prints_three_tables() {
    let mesh_instances = json!({"connect-native": 1, "connect-proxy": 12});
    let usage = json!({"Usage": {"dc1": {
        "Nodes": 2, "Services": 4, "ServiceInstances": 5, "ConnectServiceInstances": mesh_instances,
        "BillableServiceInstances": 3,
    }}});
    let server = MockServer::start(vec![MockResponse::get("/v1/operator/usage", usage)]);
    let run = CliRunner::against(&server);
    let billable = "Billable Service Instances Total: 3\ndc1 Billable Service Instances: 3\n\n\
                    Billable Services\nServices      Service instances\n4             3\n\n\n\
                    Nodes\nDatacenter      Count\ndc1             2\n\nTotal           2\n\n\n";
    let mesh = "Connect Services\nType                Service instances\n\
                connect-native      1\nconnect-proxy       12\n";
    let line = ["operator", "usage", "instances"];
    assert_eq!(run.consul(&line), success(&format!("{billable}{mesh}")));
    assert_eq!(run.consul(&[&line[..], &["-billable"]].concat()), success(billable));
    assert_eq!(run.consul(&[&line[..], &["-connect"]].concat()), success(mesh));
    let both = run.consul(&[&line[..], &["-connect", "-billable"]].concat());
    assert_eq!(both, failure(1, "Cannot specify both -billable and -connect flags\n"));
    let ignored =
        "The agent does not report usage by partition; upgrade it to Proconsul 0.7.0 or later\n";
    assert_eq!(run.consul(&[&line[..], &["-by-partition"]].concat()), failure(1, ignored));
}

#[test]
fn keyring_lists_installs_and_removes_keys() {
    const PATH: &str = "/v1/operator/keyring";
    let pool = |wan: bool, nodes: u64| {
        json!({
            "WAN": wan, "Datacenter": "dc1", "Segment": "", "Keys": {"a=": nodes, "b=": 1},
            "PrimaryKeys": {"a=": nodes}, "NumNodes": nodes,
        })
    };
    let server = MockServer::start(vec![
        MockResponse::get(PATH, json!([pool(true, 3), pool(false, 4)])),
        MockResponse::new("POST", PATH, 200, ""),
        MockResponse::new("DELETE", PATH, 500, "1 error occurred:\n\t* no\n\n"),
    ]);
    let run = CliRunner::against(&server);
    let listed = "==> Gathering installed encryption keys...\n\nWAN:\n  a= [3/3]\n  b= [1/3]\n\n\
                  dc1 (LAN):\n  a= [4/4]\n  b= [1/4]\n";
    assert_eq!(run.consul(&["keyring", "-list"]), success(listed));
    let installed = run.consul(&["keyring", "-install", "c="]);
    assert_eq!(installed, success("==> Installing new gossip encryption key...\n"));
    assert_eq!(server.requests()[1].body, br#"{"Key":"c="}"#);
    let rejected = run.consul(&["keyring", "-remove", "a="]);
    let message = "error: Unexpected response code: 500 (1 error occurred:\n\t* no)\n";
    assert_eq!((rejected.exit, &*rejected.stderr), (1, message));
    let two_actions = run.consul(&["keyring", "-list", "-use", "a="]);
    assert_eq!(two_actions, failure(1, "Only a single action is allowed\n"));
    let local = run.consul(&["keyring", "-use", "a=", "-local-only"]);
    assert!(local.stderr.ends_with("local-only can only be set for list requests\n"), "{local:?}");
}

#[test]
fn event_is_fired_with_filters() {
    let server = MockServer::start(vec![MockResponse::put(
        "/v1/event/fire/deploy",
        json!({"ID": "2-2", "Name": "deploy"}),
    )]);
    let run = CliRunner::against(&server);
    let fired = run.consul(&["event", "-name=deploy", "-service=web", "-tag=v1", "8"]);
    assert_eq!(fired, success("Event ID: 2-2\n"));
    let requests = server.requests();
    assert_eq!(requests[0].line, "PUT /v1/event/fire/deploy?service=web&tag=v1");
    assert_eq!(requests[0].body, b"8");
    let untagged = run.consul(&["event", "-name=x", "-tag=v1"]);
    assert_eq!(untagged, failure(1, "Cannot provide tag filter without service filter.\n"));
    let nameless = run.consul(&["event"]);
    assert!(nameless.stderr.starts_with("Event name must be specified\n\nUsage: "), "{nameless:?}");
    let unclosed = run.consul(&["event", "-name=x", "-node=("]);
    let message = "Failed to compile node filter regexp: error parsing regexp: unclosed group\n";
    assert_eq!(unclosed, failure(1, message));
}

#[test]
fn exec_rejects_missing_command() {
    let run = CliRunner::default();
    let no_command = run.consul(&["exec"]);
    assert!(
        no_command.stderr.starts_with("Must specify a command to execute\n\nUsage: "),
        "{no_command:?}"
    );
    let text = "Cannot configure -shell=false when reading from stdin\n";
    assert_eq!(run.consul(&["exec", "-shell=false", "-"]), failure(1, text));
}
