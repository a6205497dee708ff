//! Tests DNS lookups of a prepared query that fails over to peers.

use product_tests::peers::Cluster;
use product_tests::poll::{self, WAIT_TIMEOUT};
use product_tests::scratch::Scratch;
use serde_json::json;

use super::Resolver;
use crate::consul_binary;

/// Starts a cluster with `web` on `port`, peers it with the local cluster and exports the service.
fn start_exporter(scratch: &Scratch, local: &Resolver, node: &'static str, port: u16) -> Cluster {
    let remote = Cluster::start(scratch, &consul_binary(), node, "near");
    remote.register("web", port);
    let body = json!({ "PeerName": node, "PeeringToken": remote.generate_token() }).to_string();
    local.agent.request_json("POST", "/v1/peering/establish", &body).unwrap();
    remote.export(&["web"]);
    let path = format!("/v1/health/service/web?peer={node}");
    let is_imported = |rows: &serde_json::Value| rows[0]["Service"]["Port"] == port;
    local.agent.wait_for(&path, "the service is imported", is_imported);
    remote
}

/// Waits until the SRV records of the prepared query list exactly `ports`.
fn wait_for_ports(local: &Resolver, ports: &[&str]) {
    let result = poll::until(WAIT_TIMEOUT, || {
        let reply = local.dig("web.query.consul SRV");
        // Each record has the form `name ttl IN SRV priority weight port target`.
        let found: Vec<&str> =
            reply.answer.iter().filter_map(|line| line.split_whitespace().nth(6)).collect();
        if found == ports { Ok(()) } else { Err(format!("{reply:?}")) }
    });
    result.unwrap_or_else(|error| panic!("{error}\nexpected {ports:?}"));
}

#[test]
fn query_prefers_local_then_first_live_peer() {
    let scratch = Scratch::new("dig-queries").unwrap();
    let local = Resolver::start(&scratch, "near", "dc1", "");
    let mut east = start_exporter(&scratch, &local, "east", 8081);
    let _west = start_exporter(&scratch, &local, "west", 8082);
    let targets = json!([{ "Peer": "east" }, { "Peer": "west" }]);
    let service = json!({ "Service": "web", "Failover": { "Targets": targets } });
    let query = json!({ "Name": "web", "Service": service, "DNS": { "TTL": "7s" } }).to_string();
    local.agent.request_json("POST", "/v1/query", &query).unwrap();
    wait_for_ports(&local, &["8081"]);
    assert!(local.dig("web.query.consul A").answer[0].starts_with("web.query.consul. 7 IN A "));

    // The killed peer's imported instances are still stored and passing, but failover must skip
    // them.
    east.agent.process.kill().unwrap();
    wait_for_ports(&local, &["8082"]);

    let body = r#"{ "Name": "web", "Port": 8080, "Check": { "TTL": "10m", "Status": "passing" } }"#;
    local.agent.request_json("PUT", "/v1/agent/service/register", body).unwrap();
    wait_for_ports(&local, &["8080"]);
    local.agent.request_json("PUT", "/v1/agent/check/fail/service:web", "").unwrap();
    wait_for_ports(&local, &["8082"]);
}

#[test]
fn suggests_correct_name_for_peer_service() {
    let scratch = Scratch::new("dig-guess").unwrap();
    let local = Resolver::start(&scratch, "near", "dc1", "");
    let _remote = start_exporter(&scratch, &local, "far", 9001);
    let reply = local.dig("web.service.far.consul");
    assert!(
        reply.extended_error.contains("did you mean web.service.far.peer.consul?"),
        "{reply:?}"
    );
    assert_eq!(local.dig("web.service.far.peer.consul").answer.len(), 1);
}
