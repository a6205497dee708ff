//! Tests prepared queries and network coordinates.

use serde_json::{Value, json};

use crate::{cluster::Cluster, peers::start_peered_clusters};

async fn create_query(cluster: &Cluster, query: &Value) -> String {
    let response = cluster.call("POST", "/v1/query", &query.to_string()).await;
    response.json()["ID"].as_str().unwrap_or_else(|| panic!("{response:?}")).to_owned()
}

/// Registers a passing instance of the service `web` on each of `nodes`.
async fn register_web(cluster: &Cluster, nodes: &[&str]) {
    for node in nodes {
        let row = json!({"Node": node, "Address": "10.0.0.1", "Service": {"Service": "web"},
            "Check": {"Name": "up", "ServiceID": "web", "Status": "passing"}});
        assert_eq!(cluster.put("/v1/catalog/register", &row.to_string()).await.body, "true");
    }
}

#[tokio::test]
async fn prepared_query_crud_and_execute() {
    let cluster = Cluster::with_config("").await;
    register_web(&cluster, &["n1"]).await;
    let id = create_query(&cluster, &json!({"Name": "geo", "Service": {"Service": "web"}})).await;
    let path = format!("/v1/query/{id}");
    let read = cluster.get(&path).await;
    let index = read.index();
    let expected = json!([{
        "ID": id, "Name": "geo", "Session": "", "Token": "",
        "Template": {"Type": "", "Regexp": "", "RemoveEmptyTags": false},
        "Service": {
            "Service": "web", "SamenessGroup": "",
            "Failover": {"NearestN": 0, "Datacenters": null, "Targets": null},
            "OnlyPassing": false, "IgnoreCheckIDs": null, "Near": "", "Tags": null,
            "NodeMeta": null, "ServiceMeta": null, "Connect": false, "Peer": "",
        },
        "DNS": {"TTL": ""}, "CreateIndex": index, "ModifyIndex": index,
    }]);
    assert_eq!(read.json(), expected);
    assert_eq!(cluster.get("/v1/query").await.json(), expected);

    // A prepared query from a GET response can be modified and written back.
    let mut changed = expected[0].clone();
    changed["DNS"]["TTL"] = "10s".into();
    let updated = cluster.put(&path, &changed.to_string()).await;
    assert_eq!((updated.status, &*updated.body), (200, ""));
    for name in ["geo", &*id] {
        let found = cluster.get(&format!("/v1/query/{name}/execute")).await.json();
        assert_eq!(found["Nodes"][0]["Node"]["Node"], "n1", "{found}");
        let known = ["Service", "Datacenter", "PeerName", "Failovers"].map(|name| &found[name]);
        assert_eq!(known, [&json!("web"), &json!("dc1"), &json!(""), &json!(0)]);
        assert_eq!((&found["DNS"], found.as_object().unwrap().len()), (&json!({"TTL": "10s"}), 13));
    }
    let explained = cluster.get("/v1/query/geo/explain").await.json();
    assert_eq!(explained["Query"]["ID"], json!(id));
    let deleted = cluster.call("DELETE", &path, "").await;
    assert_eq!((deleted.status, &*deleted.body), (200, ""));
    for path in [&*path, "/v1/query/geo/execute", "/v1/query/geo/explain"] {
        assert_eq!(cluster.get(path).await.status_and_body(), (404, "Query not found"));
    }
    assert_eq!(cluster.get("/v1/query").await.json(), json!([]));
    cluster.agent.shutdown().await;
}

#[tokio::test]
async fn rejects_invalid_queries_with_one_line_errors() {
    let cluster = Cluster::with_config("").await;
    let id = "bb402b62-edb1-4e2a-ad54-bdec1d4a27c8";
    let path = format!("/v1/query/{id}");
    let missing_error = format!("Cannot modify non-existent prepared query: '{id}'");
    let known = create_query(&cluster, &json!({"Name": "a", "Service": {"Service": "web"}})).await;
    let known = format!("/v1/query/{known}");
    for (method, path, body, status, text) in [
        ("POST", "/v1/query", r#"{"Nam": "a"}"#, 400, "unknown field \"Nam\""),
        ("POST", "/v1/query", r#"{"ID": "a"}"#, 500, "ID must be empty when creating a new"),
        ("POST", "/v1/query", "{}", 500, "Invalid prepared query: Must be bound to a session"),
        ("POST", "/v1/query", r#"{"Name":"a","Service":{"Service":"b"}}"#, 500, "name 'a' aliases"),
        ("PUT", &path, r#"{"Name": "b"}"#, 500, &missing_error),
        ("PUT", &known, "", 500, "Invalid prepared query: Must be bound to a session"),
        ("DELETE", &path, "", 500, &missing_error),
        ("PUT", "/v1/query/a/execute", "", 405, "method PUT not allowed"),
        ("GET", "/v1/query/a/execute?limit=x", "", 500, "Bad limit: "),
        ("GET", "/v1/query/a/execute?connect=x", "", 500, "Error parsing 'connect' value: "),
    ] {
        let response = cluster.call(method, path, body).await;
        assert_eq!(response.status, status, "{method} {path} {body}: {response:?}");
        assert!(response.body.contains(text) && response.body.lines().count() == 1, "{response:?}");
    }
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn query_fails_over_to_peer_and_reports_its_state() {
    let (alpha, beta) = start_peered_clusters().await;
    let targets = json!([{"Datacenter": "dc9"}, {"Peer": "east"}]);
    let service = json!({"Service": "web", "Failover": {"Targets": targets}});
    create_query(&beta, &json!({"Name": "web", "Service": service})).await;
    let response = beta.get("/v1/query/web/execute").await;
    let found = response.json();
    assert_eq!(found["Nodes"][0]["Node"]["Node"], "alpha-node", "{found}");
    let fields = ["PeerName", "Datacenter", "Failovers"].map(|name| &found[name]);
    assert_eq!(fields, [&json!("east"), &json!(""), &json!(1)]);
    assert_eq!(response.headers["x-consul-peer-state"], "ACTIVE");
    // Local instances take precedence over failover targets.
    register_web(&beta, &["n1"]).await;
    let found = beta.get("/v1/query/web/execute").await.json();
    assert_eq!(
        (&found["Nodes"][0]["Node"]["Node"], &found["PeerName"]),
        (&json!("n1"), &json!(""))
    );
    for cluster in [alpha, beta] {
        cluster.agent.shutdown().await;
    }
}

async fn set_coordinate(cluster: &Cluster, node: &str, position: f64) {
    let vec = [position, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0, 0.0];
    let coordinate = json!({"Vec": vec, "Error": 1.5, "Adjustment": 0, "Height": 0.5});
    let body = json!({"Node": node, "Segment": "", "Coord": coordinate}).to_string();
    let response = cluster.put("/v1/coordinate/update", &body).await;
    assert_eq!((response.status, &*response.body), (200, ""));
}

#[tokio::test]
async fn stores_coordinates_and_sorts_by_near() {
    let cluster = Cluster::with_config("node_name = \"own\"").await;
    register_web(&cluster, &["a", "b", "c", "unknown"]).await;
    for (node, position) in [("a", 1.0), ("b", 9.0), ("c", 2.0), ("own", 10.0), ("nobody", 1.0)] {
        set_coordinate(&cluster, node, position).await;
    }
    let all = cluster.get("/v1/coordinate/nodes").await.json();
    let names: Vec<&Value> = all.as_array().unwrap().iter().map(|row| &row["Node"]).collect();
    assert_eq!(names, ["a", "b", "c", "own"]);
    let item = cluster.get("/v1/coordinate/node/A").await.json();
    assert_eq!(
        (&item[0]["Coord"]["Vec"][0], &item[0]["Coord"]["Height"]),
        (&json!(1), &json!(0.5))
    );
    assert_eq!(cluster.get("/v1/coordinate/node/nobody").await.status_and_body(), (404, ""));
    let servers = cluster.get("/v1/coordinate/datacenters").await.json();
    assert_eq!(servers[0]["Coordinates"][0]["Node"], "own");

    let order = async |path: &str, node: fn(&Value) -> &Value| {
        let rows = cluster.get(path).await.json();
        let names = rows.as_array().unwrap().iter().map(|row| node(row).as_str().unwrap());
        names.collect::<Vec<_>>().join(" ")
    };
    let flat: fn(&Value) -> &Value = |row| &row["Node"];
    let nested: fn(&Value) -> &Value = |row| &row["Node"]["Node"];
    for (path, node) in [
        ("/v1/catalog/service/web", flat),
        ("/v1/health/checks/web", flat),
        ("/v1/health/service/web", nested),
    ] {
        assert_eq!(order(path, node).await, "a b c unknown", "{path}");
        let near = |name: &str| format!("{path}?near={name}");
        assert_eq!(order(&near("_agent"), node).await, "b c a unknown", "{path}");
        assert_eq!(order(&near("c"), node).await, "c a b unknown", "{path}");
        assert_eq!(order(&near("unknown"), node).await, "a b c unknown", "{path}");
    }
    assert_eq!(order("/v1/catalog/nodes?near=a", flat).await, "a c b own unknown");
    let passing = order("/v1/health/state/passing?near=_agent", flat).await;
    assert!(passing.starts_with("own b c a"), "{passing}");
    cluster.agent.shutdown().await;
}

#[tokio::test]
async fn rejects_invalid_or_disabled_coordinates() {
    let cluster = Cluster::with_config("").await;
    for (coordinate, text) in [
        (json!({"Vec": [0]}), "incompatible coordinate"),
        (json!({"Vec": [0], "Error": "x"}), "Request decode failed: "),
    ] {
        let body = json!({"Node": "a", "Coord": coordinate}).to_string();
        let response = cluster.put("/v1/coordinate/update", &body).await;
        assert!(response.status >= 400 && response.body.starts_with(text), "{response:?}");
    }
    cluster.agent.shutdown().await;
    let disabled = Cluster::with_config("disable_coordinates = true").await;
    for path in ["datacenters", "nodes", "node/a"] {
        let response = disabled.get(&format!("/v1/coordinate/{path}")).await;
        assert_eq!(response.status_and_body(), (401, "Coordinate support disabled"));
    }
    disabled.agent.shutdown().await;
}

#[tokio::test]
async fn agent_publishes_its_coordinate_after_delay() {
    let cluster = Cluster::with_config("node_name = \"own\"").await;
    assert_eq!(cluster.get("/v1/coordinate/nodes").await.json(), json!([]));
    tokio::time::pause();
    tokio::time::advance(std::time::Duration::from_secs(15)).await;
    tokio::time::resume();
    let known =
        cluster.poll_until("/v1/coordinate/node/own", |response| response.status == 200).await;
    let agent_self = cluster.get("/v1/agent/self").await.json();
    assert_eq!(known.json()[0]["Coord"], agent_self["Coord"]);
    cluster.agent.shutdown().await;
}

#[tokio::test]
async fn queries_are_scoped_to_partition() {
    let cluster = Cluster::with_config("").await;
    assert_eq!(cluster.put("/v1/partition", r#"{"Name":"team"}"#).await.status, 200);
    let row = json!({"Node": "n", "Address": "10.0.0.1", "Service": {"Service": "web"}});
    let path = "/v1/catalog/register?partition=team";
    assert_eq!(cluster.put(path, &row.to_string()).await.body, "true");
    for (partition, nodes) in [("team", 1), ("default", 0)] {
        let query = json!({"Name": "web", "Partition": partition, "Service": {"Service": "web"}});
        create_query(&cluster, &query).await;
        let query_path = |path: &str| format!("/v1/query{path}?partition={partition}");
        let listed = cluster.get(&query_path("")).await.json();
        assert_eq!(listed.as_array().unwrap().len(), 1, "{listed}");
        let found = cluster.get(&query_path("/web/execute")).await.json();
        assert_eq!(found["Nodes"].as_array().unwrap().len(), nodes, "{found}");
    }
    cluster.agent.shutdown().await;
}
