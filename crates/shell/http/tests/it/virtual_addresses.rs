//! Tests manually and automatically assigned virtual IPs.

use serde_json::{Value, json};

use crate::cluster::Cluster;

const PATH: &str = "/v1/internal/service-virtual-ip";

#[tokio::test]
async fn manual_vip_moves_between_services() {
    let cluster = Cluster::with_config("").await;
    for name in ["one", "two"] {
        let entry = json!({"Kind": "service-resolver", "Name": name}).to_string();
        assert_eq!(cluster.put("/v1/config", &entry).await.status, 200);
    }
    let assign = async |service: &str, addresses: &[&str]| {
        let body = json!({"Service": service, "ManualVIPs": addresses}).to_string();
        cluster.put(PATH, &body).await
    };
    let none = json!({"Found": false, "UnassignedFrom": null});
    assert_eq!(assign("absent", &["1.1.1.1"]).await.json(), none);
    let first = assign("one", &["1.1.1.1", "2.2.2.2"]).await.json();
    assert_eq!(first, json!({"Found": true, "UnassignedFrom": null}));
    let moved = assign("two", &["2.2.2.2"]).await.json();
    let from = json!([{"ServiceName": {"Name": "one"}, "Peer": ""}]);
    assert_eq!(moved, json!({"Found": true, "UnassignedFrom": from}));
    let chain = cluster.get("/v1/discovery-chain/two").await.json();
    assert_eq!(chain["Chain"]["ManualVirtualIPs"], json!(["2.2.2.2"]));
    let rejected = assign("two", &["x"]).await;
    assert_eq!(rejected.status_and_body(), (500, "\"x\" is not a valid IPv4 address"));
    assert_eq!(cluster.get(PATH).await.status, 405);
}

#[tokio::test(flavor = "multi_thread")]
async fn reregistration_preserves_sidecar_virtual_ip() {
    let cluster = Cluster::with_config("").await;
    let web = json!({"Name": "web", "Port": 80, "Connect": {"SidecarService": {}}}).to_string();
    assert_eq!(cluster.put("/v1/agent/service/register", &web).await.status, 200);
    let path = "/v1/health/connect/web";
    let address = |body: &Value| body[0]["Service"]["TaggedAddresses"]["consul-virtual"].clone();
    let first = cluster.poll_until(path, |response| response.json()[0].is_object()).await;
    assert_eq!(address(&first.json()), json!({"Address": "240.0.0.1", "Port": 21000}));
    // Registering the service again leaves its catalog entry unchanged.
    assert_eq!(cluster.put("/v1/agent/service/register", &web).await.status, 200);
    let index = |body: &Value| body[0]["Service"]["ModifyIndex"].clone();
    assert_eq!(index(&cluster.get(path).await.json()), index(&first.json()));
}
