//! Tests join and force-leave on a single-server cluster.

use crate::cluster::Cluster;

#[tokio::test(flavor = "multi_thread")]
async fn lone_server_joins_and_force_leaves_itself_without_effect() {
    let cluster = Cluster::with_config("node_name = \"alpha\"").await;
    for path in [
        "/v1/agent/join/127.0.0.1",
        "/v1/agent/join/127.0.0.1:18301",
        "/v1/agent/join/localhost:18301",
        "/v1/agent/join/127.0.0.1:18302?wan=1",
        "/v1/agent/force-leave/alpha",
        "/v1/agent/force-leave/alpha?prune",
        "/v1/agent/force-leave/alpha.dc1?wan",
    ] {
        let done = cluster.put(path, "").await;
        assert_eq!((done.status, &*done.body), (200, ""), "{path}");
    }
    let other = cluster.put("/v1/agent/join/127.0.0.1:18301?wan=1", "").await;
    let text = "1 error occurred:\n\t* Failed to join 127.0.0.1:18301: WAN gossip is not supported; connect datacenters with cluster peering\n\n";
    assert_eq!(other.status_and_body(), (500, text));
    let unknown = cluster.put("/v1/agent/force-leave/beta", "").await;
    assert_eq!(unknown.status_and_body(), (500, "agent: No node found with name 'beta'"));
    let members = cluster.get("/v1/agent/members").await.json();
    assert_eq!((members[0]["Name"].as_str(), &members[0]["Status"]), (Some("alpha"), &1.into()));
    // This is the request that `consul members -wan` sends.
    let wan = cluster.get("/v1/agent/members?segment=_all&wan=1").await;
    assert_eq!((wan.status, wan.json()[0]["Name"].as_str()), (200, Some("alpha.dc1")));
    let segment = cluster.get("/v1/agent/members?segment=a&wan=1").await;
    assert_eq!(segment.status_and_body(), (400, "Cannot provide a segment with wan=true"));
    cluster.agent.shutdown().await;
}
