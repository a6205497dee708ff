//! Tests health lookups by sameness group, and blocking on a failover.

use serde_json::{Value, json};

use crate::{cluster::Cluster, peers::start_peered_clusters};

const PATH: &str = "/v1/health/service/web?sameness-group=regions";

async fn register(cluster: &Cluster, node: &str, status: &str) {
    let row = json!({"Node": node, "Address": "10.0.0.1", "NodeMeta": {"site": "home"},
        "Service": {"Service": "web"},
        "Check": {"Name": "up", "ServiceID": "web", "Status": status}});
    assert_eq!(cluster.put("/v1/catalog/register", &row.to_string()).await.body, "true");
}

/// Formats instances as `peer/node`.
fn names(instances: &Value) -> Vec<String> {
    let name = |row: &Value| {
        let peer = row["Service"]["PeerName"].as_str().unwrap_or_default();
        format!("{peer}/{}", row["Node"]["Node"].as_str().unwrap())
    };
    instances.as_array().unwrap().iter().map(name).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn lookups_fail_over_merge_and_wake_when_a_peer_disconnects() {
    let (alpha, beta) = start_peered_clusters().await;
    let group = json!({"Kind": "sameness-group", "Name": "regions",
        "Members": [{"Peer": "east"}, {"Partition": "default"}]});
    assert_eq!(beta.put("/v1/config", &group.to_string()).await.body, "true");
    let query = json!({"Name": "web", "Service": {"Service": "web", "SamenessGroup": "regions"}});
    assert_eq!(beta.call("POST", "/v1/query", &query.to_string()).await.status, 200);
    register(&beta, "n1", "passing").await;
    register(&beta, "n2", "critical").await;
    for (parameters, expected) in [
        ("", &["east/alpha-node"][..]),
        ("&all-members", &["east/alpha-node", "/n1"]),
        ("&all-members&near=_agent", &["/n1", "east/alpha-node"]),
        ("&all-members&tag=t&merge-central-config", &["east/alpha-node"]),
        ("&node-meta=site:home", &["/n1", "/n2"]),
        ("&node-meta=site:home&passing", &["/n1"]),
        ("&filter=Node.Node%3D%3Dn2", &["/n2"]),
        ("&filter=Node.Node%3D%3Dn2&all-members", &[]),
    ] {
        let path = format!("{PATH}{parameters}");
        beta.poll_until(&path, |response| names(&response.json()) == expected).await;
    }
    let health = beta.get(PATH).await;
    assert!(health.headers.contains_key("x-consul-peer-state"), "{health:?}");
    let executed = beta.get("/v1/query/web/execute").await;

    alpha.agent.shutdown().await;
    let path = format!("/v1/query/web/execute?wait=1s&index={}", executed.index());
    beta.poll_until(&path, |response| {
        response.index() > executed.index() && names(&response.json()["Nodes"]) == ["/n1"]
    })
    .await;
    let path = format!("{PATH}&passing&wait=1s&index={}", health.index());
    beta.poll_until(&path, |response| {
        response.index() > health.index() && names(&response.json()) == ["/n1"]
    })
    .await;
    let last_resort = format!("{PATH}&tag=t");
    beta.poll_until(&last_resort, |response| response.headers.contains_key("x-consul-warning"))
        .await;
    beta.agent.shutdown().await;
}

#[tokio::test]
async fn rejects_invalid_lookups() {
    let cluster = Cluster::with_config("").await;
    for (path, status, text) in [
        ("service/web?sg=absent", 404, "sameness group \"absent\" does not exist"),
        ("connect/web?sameness-group=absent", 404, "sameness group \"absent\" does not exist"),
        ("service/?sg=g", 400, "Missing service name"),
        ("service/web?sg=g&peer=east", 400, "peer-name and sameness-group are mutually"),
        ("service/web?all-members", 400, "?all-members requires a sameness group"),
        ("service/web?sg=g&all-members=x", 400, "Invalid value for ?all-members"),
        ("ingress/web?sg=g", 400, "ingress gateways cannot be looked up by sameness group"),
    ] {
        let response = cluster.get(&format!("/v1/health/{path}")).await;
        assert_eq!(response.status, status, "{path}: {response:?}");
        assert!(response.body.starts_with(text), "{path}: {response:?}");
    }
    cluster.agent.shutdown().await;
}
