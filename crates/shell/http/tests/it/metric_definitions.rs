//! Compares the documented metrics with those that running agents emit.

use std::collections::BTreeSet;

use metrics::Kind;
use metrics::definitions::{Definition, GROUPS, MetricType};
use serde_json::{Value, json};

use crate::{cluster::Cluster, peers::start_peered_clusters};

const TOKEN: &str = "7d1f3a52-9c0e-4b6a-8f21-5e4d3c2b1a09";

/// Metrics that this test does not trigger, because they need a DNS or TLS listener, an identity
/// provider, an expired timer, a data directory, a second agent or an Envoy.
const NOT_EXERCISED: &[&str] = &[
    "acl.authmethod.delete",
    "acl.authmethod.upsert",
    "acl.bindingrule.delete",
    "acl.bindingrule.upsert",
    "acl.logout",
    "agent.disk.available_bytes",
    "agent.disk.total_bytes",
    "agent.tls.cert.expiry",
    "backup.age",
    "client.rpc",
    "client.rpc.delta",
    "client.rpc.delta_mismatch",
    "client.rpc.exceeded",
    "client.rpc.failed",
    "dns.domain_query",
    "dns.ptr_query",
    "fsm.tombstone",
    "host.disk.available",
    "host.disk.inodes_percent",
    "host.disk.size",
    "host.disk.used",
    "host.disk.used_percent",
    "leader.reapTombstones",
    "peering.deltas_received",
    "peering.repairs",
    "peering.tunnel_up",
    "peering.usage.calls",
    "peering.usage.received_bytes",
    "peering.usage.sent_bytes",
    "raft.comparison.age",
    "raft.leader.lastContact",
    "raft.state.follower",
    "rpc.consistentRead",
    "rpc.request",
    "rpc.request_error",
    "rpc.unknown_method",
    "session_ttl.invalidate",
    "xds.server.streamDrained",
    "xds.server.streamStart",
];

fn definitions() -> impl Iterator<Item = &'static Definition> {
    GROUPS.iter().flat_map(|group| group.metrics)
}

/// Asserts that each emitted series matches its definition, and returns the names.
async fn check_emitted_metrics(cluster: &Cluster) -> BTreeSet<&'static str> {
    let (_, readings) = cluster.agent.metrics().read();
    let series = readings.into_iter().map(|reading| {
        let kind = match reading.kind {
            Kind::Counter => MetricType::Counter,
            Kind::Sample => MetricType::Timer,
        };
        (format!(".{}", reading.series.name), kind, reading.series.display_labels())
    });
    let gauges = cluster.agent.gauges().await.into_iter();
    let gauges = gauges.map(|gauge| (gauge.name, MetricType::Gauge, gauge.labels));
    let check = |(name, kind, labels): (String, MetricType, agent::Labels)| {
        // Gauge names start with the prefix and the host name.
        let definition = definitions()
            .find(|definition| name.ends_with(&format!(".{}", definition.name)))
            .unwrap_or_else(|| panic!("{name} is missing from metrics::definitions"));
        assert_eq!(kind, definition.kind, "{name}");
        assert!(labels.iter().all(|(label, _)| definition.labels.contains(label)), "{name}");
        definition.name
    };
    series.chain(gauges).map(check).collect()
}

async fn request(cluster: &Cluster, method: &str, path: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = cluster.call(method, &format!("/v1/{path}?token={TOKEN}"), &body).await;
    assert_eq!(response.status, 200, "{method} {path}: {}", response.body);
    serde_json::from_str(&response.body).unwrap_or_default()
}

async fn exercise_endpoints(cluster: &Cluster) {
    let put = async |path: &str, body: Value| request(cluster, "PUT", path, body).await;
    let delete = async |path: &str| request(cluster, "DELETE", path, Value::Null).await;
    put("kv/a", json!(1)).await;
    put("txn", json!([{"KV": {"Verb": "delete", "Key": "a"}}])).await;
    put("config", json!({"Kind": "service-defaults", "Name": "web"})).await;
    delete("config/service-defaults/web").await;
    put("operator/autopilot/configuration", json!({"MaxTrailingLogs": 100})).await;

    let service = json!({"Service": "web", "Port": 80, "Connect": {"Native": true}});
    for node in ["kept", "removed"] {
        put("catalog/register", json!({"Node": node, "Address": "127.0.0.2", "Service": service}))
            .await;
    }
    put("catalog/deregister", json!({"Node": "removed"})).await;
    let coordinate = json!({"Vec": vec![0.0; 8], "Error": 1.5, "Adjustment": 0.0, "Height": 0.1});
    put("coordinate/update", json!({"Node": "kept", "Coord": coordinate})).await;
    let session = put("session/create", json!({"Node": "kept", "Checks": [], "TTL": "1m"})).await;
    put(&format!("session/renew/{}", session["ID"].as_str().unwrap()), Value::Null).await;

    for (kind, id) in [("policy", "ID"), ("role", "ID"), ("token", "AccessorID")] {
        let body = if kind == "token" { json!({}) } else { json!({"Name": "temporary"}) };
        let created = put(&format!("acl/{kind}"), body).await;
        delete(&format!("acl/{kind}/{}", created[id].as_str().unwrap())).await;
    }
    for lookup in
        ["health/service", "health/connect", "health/ingress", "catalog/service", "catalog/connect"]
    {
        request(cluster, "GET", &format!("{lookup}/absent"), Value::Null).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn definitions_match_emitted_metrics() {
    let with_acls = Cluster::with_token("dc1", TOKEN).await;
    exercise_endpoints(&with_acls).await;

    let limits = r#"limits { request_limits { mode = "permissive" read_rate = 0 } }
        telemetry { enable_host_metrics = true }"#;
    let limited = Cluster::with_config(limits).await;

    let (exporter, importer) = start_peered_clusters().await;
    let quota = json!({"Default": {"MaxInstances": 100}});
    request(&importer, "PUT", "operator/import-quota", quota).await;
    importer.poll_until("/v1/agent/metrics", |got| got.body.contains("max_instances")).await;
    importer.poll_until("/v1/agent/metrics", |got| got.body.contains("seconds_since_proof")).await;
    let terms = json!({"EndsAt": "2200-01-01"});
    let peer = request(&importer, "GET", "peerings", Value::Null).await[0]["Name"].clone();
    let path = format!("operator/peering-terms/{}", peer.as_str().unwrap());
    request(&importer, "PUT", &path, terms).await;
    importer.poll_until("/v1/agent/metrics", |got| got.body.contains("seconds_until_end")).await;

    let mut names = BTreeSet::new();
    for cluster in [with_acls, limited, importer, exporter] {
        names.extend(check_emitted_metrics(&cluster).await);
        cluster.agent.shutdown().await;
    }
    // Gossip needs a second member, and the tests of the serf crate compare its metrics.
    let missing: Vec<_> = (GROUPS.iter().filter(|group| group.title != "Gossip"))
        .flat_map(|group| group.metrics)
        .map(|definition| definition.name)
        .filter(|name| !names.contains(name) && !NOT_EXERCISED.contains(name))
        .collect();
    assert!(missing.is_empty(), "defined but not emitted: {missing:?}");
}
