//! Tests the intention endpoints, which are backed by config entries.

use serde_json::json;

use crate::cluster::Cluster;

const EXACT_PATH: &str = "/v1/connect/intentions/exact?source=web&destination=db";

/// Covers mesh/E-17.
#[tokio::test(flavor = "multi_thread")]
async fn exact_intention_crud() {
    let cluster = Cluster::with_config("").await;
    assert_eq!(cluster.get(EXACT_PATH).await.status_and_body(), (404, "Intention not found"));
    let put = cluster.put(EXACT_PATH, r#"{"Action": "deny"}"#).await;
    assert_eq!((put.status, put.json()), (200, json!(true)), "{put:?}");
    let other = "/v1/connect/intentions/exact?source=peer:east/web&destination=default/db";
    let permissions = json!({"Permissions": [{"Action": "allow", "HTTP": {"PathPrefix": "/"}}]});
    let defaults = json!({"Kind": "service-defaults", "Name": "db", "Protocol": "http"});
    assert_eq!(cluster.put("/v1/config", &defaults.to_string()).await.status, 200);
    let put = cluster.put(other, &permissions.to_string()).await;
    assert_eq!((put.status, put.json()), (200, json!(true)), "{put:?}");

    let read = cluster.get(other).await.json();
    assert_eq!((&read["SourcePeer"], &read["SourceName"]), (&json!("east"), &json!("web")));
    assert_eq!(read["Permissions"][0]["HTTP"]["PathPrefix"], "/");
    assert!(read.get("Action").is_none(), "{read}");
    let check = "/v1/connect/intentions/check?source=web&destination=db";
    assert_eq!(cluster.get(check).await.json(), json!({"Allowed": false}));
    cluster.put(EXACT_PATH, r#"{"Action": "allow", "SourceName": "web"}"#).await;
    assert_eq!(cluster.get(check).await.json(), json!({"Allowed": true}));
    let mismatched = cluster.put(EXACT_PATH, r#"{"Action": "allow", "SourceName": "api"}"#).await;
    assert_eq!(mismatched.status, 400, "{mismatched:?}");

    for path in [EXACT_PATH, EXACT_PATH, other] {
        assert_eq!(cluster.call("DELETE", path, "").await.json(), json!(true));
    }
    assert_eq!(cluster.get("/v1/config/service-intentions/db").await.status, 404);
    cluster.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn legacy_intention_crud_by_id() {
    let cluster = Cluster::with_config("").await;
    let create = |source: &str| {
        let body = json!({
            "SourceName": source, "DestinationName": "db", "Action": "allow", "Meta": {"k": "v"},
        });
        let (cluster, body) = (&cluster, body.to_string());
        async move { cluster.call("POST", "/v1/connect/intentions", &body).await }
    };
    let created = create("web").await;
    assert_eq!(created.status, 200, "{created:?}");
    let path = format!("/v1/connect/intentions/{}", created.json()["ID"].as_str().unwrap());
    let read = cluster.get(&path).await.json();
    assert_eq!((&read["SourceName"], &read["Meta"]["k"]), (&json!("web"), &json!("v")));
    assert!(read["CreatedAt"].is_string(), "{read}");
    let again = create("web").await;
    assert_eq!(again.status_and_body(), (500, "duplicate intention found: web => db"));
    assert_eq!(create("api").await.status, 200);

    let update = |path: &str, source: &str, destination: &str| {
        let body = json!({
            "SourceName": source, "DestinationName": destination, "Action": "deny",
            "CreatedAt": read["CreatedAt"], "Precedence": 9,
        });
        let (cluster, body, path) = (&cluster, body.to_string(), path.to_owned());
        async move { cluster.put(&path, &body).await }
    };
    assert_eq!(update(&path, "ui", "db").await.json(), created.json());
    let updated = cluster.get(&path).await.json();
    assert_eq!((&updated["SourceName"], &updated["Action"]), (&json!("ui"), &json!("deny")));
    assert_eq!((&updated["CreatedAt"], updated.get("Meta")), (&read["CreatedAt"], None));
    assert_eq!(
        update(&path, "api", "db").await.status,
        500,
        "an intention from api already exists"
    );
    let moved = update(&path, "ui", "cache").await;
    assert!(moved.body.starts_with("Cannot modify Destination"), "{moved:?}");
    let unknown_path = "/v1/connect/intentions/00000000-0000-0000-0000-000000000000";
    let absent = update(unknown_path, "ui", "db").await;
    assert!(absent.body.starts_with("Cannot modify non-existent intention"), "{absent:?}");

    assert_eq!(cluster.call("DELETE", &path, "").await.json(), json!(true));
    assert_eq!(cluster.get(&path).await.status, 404);
    assert_eq!(cluster.get("/v1/connect/intentions/nope").await.status, 400);
    cluster.put(EXACT_PATH, r#"{"Action": "deny"}"#).await;
    let mixed = create("ui").await;
    assert!(mixed.status == 500 && mixed.body.contains("legacy intention API"), "{mixed:?}");
    cluster.agent.shutdown().await;
}

#[tokio::test]
async fn path_denial_warns_unless_normalization_is_strict() {
    let cluster = Cluster::with_config("").await;
    let warns = async |method: &str, path: &str, body: serde_json::Value| {
        let response = cluster.call(method, path, &body.to_string()).await;
        assert_eq!(response.status, 200, "{response:?}");
        response.headers.get("x-consul-warning").is_some_and(|it| it.contains("MergeSlashes"))
    };
    let deny = |path: &str| json!([{"Action": "deny", "HTTP": {"PathPrefix": path}}]);
    let entry = |path: &str| {
        let sources = json!([{"Name": "web", "Permissions": deny(path)}]);
        json!({"Kind": "service-intentions", "Name": "api", "Sources": sources})
    };
    let mesh = |action: &str| {
        let rules = json!({"MergeSlashes": true, "PathWithEscapedSlashesAction": action});
        json!({"Kind": "mesh", "HTTP": {"Incoming": {"RequestNormalization": rules}}})
    };
    let exact = "/v1/connect/intentions/exact?source=web&destination=api";
    let defaults = json!({"Kind": "service-defaults", "Name": "api", "Protocol": "http"});
    for (method, path, body, expected) in [
        ("PUT", "/v1/config", defaults, false),
        ("PUT", "/v1/config", entry("/"), false),
        ("PUT", "/v1/config", mesh(""), false),
        ("PUT", "/v1/config", entry("/admin"), true),
        ("PUT", exact, json!({"Permissions": deny("/admin")}), true),
        ("PUT", "/v1/config", mesh("REJECT_REQUEST"), false),
        ("PUT", "/v1/config", entry("/admin"), false),
        ("PUT", "/v1/config", mesh("KEEP_UNCHANGED"), true),
        ("DELETE", "/v1/config/mesh/mesh", json!({}), true),
    ] {
        assert_eq!(warns(method, path, body.clone()).await, expected, "{method} {path} {body}");
    }
}
