//! Tests gateways and their linked services.

use serde_json::{Value, json};

use crate::cluster::Cluster;

async fn put_config_entry(cluster: &Cluster, entry: Value) {
    let written = cluster.put("/v1/config", &entry.to_string()).await;
    assert_eq!((written.status, &*written.body), (200, "true"), "{entry}");
}

async fn register(cluster: &Cluster, service: Value) {
    let body = json!({"Node": "n1", "Address": "10.0.0.1", "Service": service});
    assert_eq!(cluster.put("/v1/catalog/register", &body.to_string()).await.status, 200);
}

/// Starts a cluster with `web` behind an ingress gateway and the non-mesh `redis` behind a
/// terminating gateway.
async fn cluster_with_gateways() -> Cluster {
    let cluster = Cluster::with_config("").await;
    register(&cluster, json!({"Service": "redis", "Port": 6379})).await;
    register(&cluster, json!({"Service": "web", "Port": 80, "Connect": {"Native": true}})).await;
    register(&cluster, json!({"Kind": "ingress-gateway", "Service": "in", "Port": 8080})).await;
    let linked = json!([{"Name": "api", "SNI": "api.example"}, {"Name": "*", "CAFile": "ca.crt"}]);
    put_config_entry(
        &cluster,
        json!({"Kind": "terminating-gateway", "Name": "out", "Services": linked}),
    )
    .await;
    let listeners = json!([{"Port": 8888, "Services": [{"Name": "web"}]}]);
    put_config_entry(
        &cluster,
        json!({"Kind": "ingress-gateway", "Name": "in", "Listeners": listeners}),
    )
    .await;
    cluster
}

#[tokio::test]
async fn gateway_services_expand_wildcard() {
    let cluster = cluster_with_gateways().await;
    let names = |rows: &Value| -> Vec<(String, bool)> {
        let rows = rows.as_array().unwrap().iter();
        rows.map(|row| {
            let name = row["Service"]["Name"].as_str().unwrap().to_owned();
            (name, row["FromWildcard"] == true)
        })
        .collect()
    };
    let terminating = cluster.get("/v1/catalog/gateway-services/out").await.json();
    assert_eq!(names(&terminating), [("api".to_owned(), false), ("redis".to_owned(), true)]);
    assert_eq!(
        (&terminating[0]["SNI"], &terminating[1]["CAFile"]),
        (&json!("api.example"), &json!("ca.crt"))
    );
    assert_eq!(terminating[0]["Gateway"], json!({"Name": "out"}));
    let ingress = cluster.get("/v1/catalog/gateway-services/in").await.json();
    assert_eq!((&ingress[0]["Port"], &ingress[0]["Protocol"]), (&json!(8888), &json!("tcp")));
    let nameless = cluster.get("/v1/catalog/gateway-services/").await;
    assert_eq!(nameless.status_and_body(), (400, "Missing gateway name"));
}

#[tokio::test]
async fn ingress_lookup_returns_gateway_of_service() {
    let cluster = cluster_with_gateways().await;
    let found = cluster.get("/v1/health/ingress/web").await.json();
    assert_eq!(
        (found.as_array().unwrap().len(), &found[0]["Service"]["Service"]),
        (1, &json!("in"))
    );
    assert_eq!(cluster.get("/v1/health/ingress/redis").await.json(), json!([]));
    let rows = cluster.get("/v1/internal/ui/gateway-services-nodes/in").await.json();
    let addresses = json!({"Addresses": ["web.ingress.dc1.consul:8888"]});
    assert_eq!((&rows[0]["Name"], &rows[0]["GatewayConfig"]), (&json!("web"), &addresses));
    let rows = cluster.get("/v1/internal/ui/services").await.json();
    let row = |name: &str| rows.as_array().unwrap().iter().find(|row| row["Name"] == name).unwrap();
    assert_eq!(row("in")["GatewayConfig"], json!({"AssociatedServiceCount": 1}));
    assert_eq!(row("web")["ConnectedWithGateway"], true);
    assert_eq!(row("redis")["ConnectedWithGateway"], false, "the other gateway has no instance");
    let topology = cluster.get("/v1/internal/ui/service-topology/web?kind=").await.json();
    assert_eq!(topology["Downstreams"][0]["Name"], "in");
}

#[tokio::test]
async fn lists_intentions_of_gateway_services() {
    let cluster = cluster_with_gateways().await;
    for (name, source) in [("redis", "web"), ("web", "in"), ("*", "cron")] {
        let sources = json!([{"Name": source, "Action": "allow"}]);
        put_config_entry(
            &cluster,
            json!({"Kind": "service-intentions", "Name": name, "Sources": sources}),
        )
        .await;
    }
    let intentions = cluster.get("/v1/internal/ui/gateway-intentions/out").await.json();
    let pairs: Vec<(&Value, &Value)> = intentions
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| (&entry["SourceName"], &entry["DestinationName"]))
        .collect();
    assert_eq!(pairs, [(&json!("web"), &json!("redis")), (&json!("cron"), &json!("*"))]);
}

#[tokio::test]
async fn federation_state_lists_mesh_gateways() {
    let cluster = Cluster::with_config("").await;
    let gateways = "/v1/internal/federation-states/mesh-gateways";
    assert_eq!(cluster.get(gateways).await.json(), json!({}));
    register(&cluster, json!({"Kind": "mesh-gateway", "Service": "mesh", "Port": 8443})).await;
    assert_eq!(cluster.get(gateways).await.json()["dc1"][0]["Service"]["Service"], "mesh");
    let all = cluster.get("/v1/internal/federation-states").await.json();
    assert_eq!((&all[0]["Datacenter"], all.as_array().unwrap().len()), (&json!("dc1"), 1));
    let entry = cluster.get("/v1/internal/federation-state/dc1").await.json();
    assert_eq!(entry["State"]["MeshGateways"][0]["Service"]["Port"], 8443);
    assert_eq!(cluster.get("/v1/internal/federation-state/dc2").await.status_and_body(), (404, ""));
}
