//! DNS lookups of a prepared query that fails over to peers.

use product_tests::peers::Cluster;
use product_tests::poll::{self, PATIENCE};
use product_tests::scratch::Scratch;
use serde_json::json;

use super::{Resolver, skipped};
use crate::consul;

/// Starts a cluster with `web` on `port`, peers it with the local cluster and exports the service.
fn exporter(scratch: &Scratch, near: &Resolver, node: &'static str, port: u16) -> Cluster {
    let far = Cluster::start(scratch, &consul(), node, "near");
    far.register("web", port);
    let body = json!({ "PeerName": node, "PeeringToken": far.token() }).to_string();
    near.agent.ask("POST", "/v1/peering/establish", &body).unwrap();
    far.export(&["web"]);
    let path = format!("/v1/health/service/web?peer={node}");
    let is_there = |rows: &serde_json::Value| rows[0]["Service"]["Port"] == port;
    near.agent.await_json(&path, PATIENCE, "the service is imported", is_there).unwrap();
    far
}

/// Waits until the query resolves to exactly `ports`.
fn leads_to(near: &Resolver, ports: &[&str]) {
    let seen = poll::until(PATIENCE, || {
        let reply = near.dig("web.query.consul SRV");
        // `name ttl IN SRV priority weight port target`
        let found: Vec<&str> =
            reply.answer.iter().filter_map(|line| line.split_whitespace().nth(6)).collect();
        if found == ports { Ok(()) } else { Err(format!("{reply:?}")) }
    });
    seen.unwrap_or_else(|why| panic!("{why}\nexpected {ports:?}"));
}

#[test]
fn query_prefers_local_then_first_live_peer() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-queries").unwrap();
    let near = Resolver::start(&scratch, "near", "dc1", "");
    let mut east = exporter(&scratch, &near, "east", 8081);
    let _west = exporter(&scratch, &near, "west", 8082);
    let targets = json!([{ "Peer": "east" }, { "Peer": "west" }]);
    let service = json!({ "Service": "web", "Failover": { "Targets": targets } });
    let query = json!({ "Name": "web", "Service": service, "DNS": { "TTL": "7s" } }).to_string();
    near.agent.ask("POST", "/v1/query", &query).unwrap();
    leads_to(&near, &["8081"]);
    assert!(near.dig("web.query.consul A").answer[0].starts_with("web.query.consul. 7 IN A "));

    // The dead peer's imported instances are still stored and passing, but must be skipped.
    east.agent.process.kill().unwrap();
    leads_to(&near, &["8082"]);

    let body = r#"{ "Name": "web", "Port": 8080, "Check": { "TTL": "10m", "Status": "passing" } }"#;
    near.agent.ask("PUT", "/v1/agent/service/register", body).unwrap();
    leads_to(&near, &["8080"]);
    near.agent.ask("PUT", "/v1/agent/check/fail/service:web", "").unwrap();
    leads_to(&near, &["8082"]);
}

#[test]
fn suggests_correct_name_for_peer_service() {
    if skipped() {
        return;
    }
    let scratch = Scratch::new("dig-guess").unwrap();
    let near = Resolver::start(&scratch, "near", "dc1", "");
    let _far = exporter(&scratch, &near, "far", 9001);
    let reply = near.dig("web.service.far.consul");
    assert!(reply.hint.contains("did you mean web.service.far.peer.consul?"), "{reply:?}");
    assert_eq!(near.dig("web.service.far.peer.consul").answer.len(), 1);
}
