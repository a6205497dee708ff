//! Tests that a snapshot restore warns about skipped or modified data and leaves the cluster
//! operational.

use http::Request;
use http_body_util::{BodyExt, Full};

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn restores_consul_snapshot_with_p224_root_and_non_utf8_keys() {
    // Saved from Consul 1.22 with `private_key_bits = 224`, the key `plain`, and the 120 keys
    // `caf%E9/1` to `caf%E9/120`.
    let archive = include_bytes!("../data/archives/1.22-p224-latin1.snap");
    let cluster = Cluster::with_config("node_name = \"own\"").await;
    let request = Request::put("/v1/snapshot").body(Full::from(&archive[..])).unwrap();
    let (head, body) = cluster.api.respond(request).await.into_parts();
    let body = String::from_utf8(body.collect().await.unwrap().to_bytes().into()).unwrap();
    assert_eq!(head.status, 200, "{body}");

    for number in 1..=120 {
        assert!(body.contains(&format!("skipped: the key caf%E9/{number}: ")), "{body}");
    }
    assert!(body.contains("\nthe CA in the archive cannot sign, "), "{body}");
    let lines: Vec<&str> = body.lines().collect();
    let headers = head.headers.get_all("x-consul-warning").iter();
    let headers: Vec<&str> = headers.map(|value| value.to_str().unwrap()).collect();
    let rest = lines.len() - 20;
    let last = format!("{rest} more warnings are in the response body and the server's log");
    assert_eq!((&headers[..20], &headers[20..]), (&lines[..20], &[&*last][..]));

    assert_eq!(cluster.get("/v1/kv/?keys").await.json(), serde_json::json!(["plain"]));
    let roots = cluster.get("/v1/connect/ca/roots").await.json();
    assert_eq!(roots["Roots"][0]["PrivateKeyBits"], 256);
    cluster.poll_until("/v1/agent/connect/ca/leaf/web", |response| response.status == 200).await;
    cluster.agent.shutdown().await;
}
