//! Responses of a cluster that differ from Consul's; see `docs/reference/differences.md`.

use product_tests::cluster::{Datacenter, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use crate::consul_binary;

#[test]
fn client_agent_reports_plain_errors_and_needs_no_server_for_gossip() {
    let scratch = Scratch::new("cluster-differences").unwrap();
    let hcl = "encrypt = \"Y2x1c3Rlci1yZWNvcmRpbmcta2V5LTEuPT09PT09PT0=\"\n";
    let mut dc = Datacenter::start(&scratch, &consul_binary(), "dc1", 1, hcl);
    let client = dc.add_client("c", "");
    let reply = client.request("DELETE", "/v1/operator/raft/peer?id=nobody", "").unwrap();
    assert_eq!(reply.body.trim(), "id \"nobody\" was not found in the Raft configuration");
    for path in ["/v1/health/service/consul?index=1&wait=1s", "/v1/peerings"] {
        let reply = client.request("GET", path, "").unwrap();
        assert_eq!(reply.header("x-consul-query-backend"), Some("blocking-query"), "{path}");
        assert_eq!(reply.header("x-consul-knownleader"), Some("true"), "{path}");
    }
    let snapshot = client.request("GET", "/v1/snapshot", "").unwrap();
    assert_eq!((snapshot.status, snapshot.header("x-consul-query-backend")), (200, None));

    dc.kill("dc1-s1");
    let client = dc.agent("c");
    let has_failure = |members: &Value| members.to_string().contains("\"Status\":4");
    client.wait_for_json("/v1/agent/members", WAIT_TIMEOUT, "a failure", has_failure).unwrap();
    for path in ["/v1/catalog/nodes", "/v1/peerings"] {
        let reply = client.request("GET", path, "").unwrap();
        assert_eq!((reply.status, reply.body.trim()), (500, "No known Consul servers"), "{path}");
        assert_eq!(reply.header("x-consul-index"), None, "{path}");
    }
    assert_eq!(client.request_json("GET", "/v1/catalog/datacenters", ""), Ok(json!(["dc1"])));
    assert_eq!(client.request_json("PUT", "/v1/event/fire/alone", "").unwrap()["Name"], "alone");
    assert_eq!(client.request_json("GET", "/v1/operator/keyring", "").unwrap()[1]["NumNodes"], 1);
}

#[test]
fn new_leader_reports_the_version_and_metadata_of_a_dead_server() {
    let scratch = Scratch::new("cluster-dead-version").unwrap();
    let mut dc =
        Datacenter::start(&scratch, &consul_binary(), "dc1", 3, "node_meta { rack = \"a\" }");
    let has_nodes = |nodes: &Value| nodes.as_array().is_some_and(|nodes| nodes.len() == 3);
    dc.leader().wait_for_json("/v1/catalog/nodes", WAIT_TIMEOUT, "three nodes", has_nodes).unwrap();
    let dead = dc.kill_leader();
    let servers = dc.wait("autopilot reports all servers", || {
        let state = dc.leader().request("GET", "/v1/operator/autopilot/state", "")?.json();
        let servers = state["Servers"].as_object().filter(|servers| servers.len() == 3);
        servers.cloned().ok_or_else(|| state.to_string())
    });
    let dead = servers.values().find(|server| server["Name"] == *dead).unwrap();
    assert_eq!(dead["Meta"]["rack"], "a", "{dead}");
    assert_eq!(dead["Version"], dead["Meta"]["consul-version"], "{dead}");
}
