//! Tests that a token cannot indirectly modify or discover resources it has no permission for.

use model::Caller;
use serde_json::{Value, json};
use state::Command;

use super::cluster::{Closed, MANAGEMENT};
use crate::cluster::Answer;

/// Sends a request and asserts the response status.
async fn expect(
    closed: &Closed,
    status: u16,
    (method, path): (&str, &str),
    body: Value,
    token: Option<&str>,
) -> Answer {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let answer = closed.call(method, path, body, token).await;
    assert_eq!(answer.status, status, "{method} {path}: {answer:?}");
    answer
}

/// Starts a cluster with checked services in two namespaces, a key and a peering. Also returns a
/// token that can write the service `mine`.
async fn filled() -> (Closed, String) {
    let closed = Closed::start().await;
    let all = Some(MANAGEMENT);
    let service = |name: &str| json!({"Name": name, "Port": 80, "Check": {"TTL": "10h"}});
    for (path, body) in [
        ("/v1/namespace", json!({"Name": "team"})),
        ("/v1/agent/service/register", service("payments")),
        ("/v1/agent/service/register?ns=team", service("payments")),
        ("/v1/agent/service/register", service("mine")),
        ("/v1/agent/check/register", json!({"Name": "disk", "TTL": "10h"})),
        ("/v1/kv/hidden", json!("x")),
    ] {
        expect(&closed, 200, ("PUT", path), body, all).await;
    }
    let peering = ("POST", "/v1/peering/token");
    expect(&closed, 200, peering, json!({"PeerName": "east"}), all).await;
    let rules =
        r#"service "mine" { policy = "write" } service "mine-sidecar-proxy" { policy = "write" }"#;
    let mine = closed.token("mine", rules, json!({})).await;
    (closed, mine)
}

/// acl/A-31
#[tokio::test(flavor = "multi_thread")]
async fn cannot_modify_foreign_checks_indirectly() {
    let (closed, mine) = filled().await;
    let mine = Some(&*mine);
    for path in ["fail/disk?ns=team", "deregister/disk?ns=team", "fail/disk", "warn/service:mine"] {
        let path = format!("/v1/agent/check/{path}");
        expect(&closed, 403, ("PUT", &path), Value::Null, None).await;
    }
    expect(&closed, 404, ("PUT", "/v1/agent/check/fail/none"), Value::Null, None).await;
    expect(&closed, 200, ("PUT", "/v1/agent/check/warn/service:mine"), Value::Null, mine).await;

    for id in ["service:payments", "SERVICE:payments", "disk"] {
        let check = json!({"ID": id, "Name": "c", "TTL": "10h", "ServiceID": "mine"});
        let service = json!({"Name": "mine", "Check": {"CheckID": id, "TTL": "10h"}});
        let row = json!({"Node": "alpha-node", "CheckID": id, "Name": "c", "ServiceID": "mine"});
        let node = json!({"Node": "alpha-node", "SkipNodeUpdate": true, "Check": row});
        let delete = json!([{"Check": {"Verb": "delete", "Check": row}}]);
        expect(&closed, 403, ("PUT", "/v1/agent/check/register"), check, mine).await;
        expect(&closed, 403, ("PUT", "/v1/agent/service/register"), service, mine).await;
        expect(&closed, 403, ("PUT", "/v1/catalog/register"), node, mine).await;
        expect(&closed, 409, ("PUT", "/v1/txn"), delete, mine).await;
    }

    // A proxy plan requires `service:read` on its upstreams.
    let proxy = json!({"Name": "mine", "Port": 80, "Connect": {"SidecarService": {
        "Proxy": {"Upstreams": [{"DestinationName": "payments", "LocalBindPort": 9191}]},
    }}});
    expect(&closed, 200, ("PUT", "/v1/agent/service/register"), proxy, mine).await;
    let plan = ("GET", "/v1/agent/connect/plan/mine-sidecar-proxy");
    let refusal = expect(&closed, 403, plan, Value::Null, mine).await;
    assert!(refusal.body.contains("'service:read' on \"payments\""), "{refusal:?}");
    expect(&closed, 200, plan, Value::Null, Some(MANAGEMENT)).await;
    closed.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_rows_are_indistinguishable_from_absent() {
    let (closed, mine) = filled().await;
    let get = async |path: &str, token: Option<&str>| {
        expect(&closed, 200, ("GET", path), Value::Null, token).await
    };
    // A permission in one namespace or partition does not apply to others.
    let reads = closed.token("reads", r#"service "payments" { policy = "read" }"#, json!({})).await;
    let path = "/v1/agent/health/service/name/payments?ns=*";
    let seen = closed.call("GET", path, String::new(), Some(&reads)).await.json();
    let namespaces: Vec<&Value> =
        seen.as_array().unwrap().iter().map(|one| &one["Service"]["Namespace"]).collect();
    assert_eq!(namespaces.len(), 1, "{seen}");
    assert_eq!(get("/v1/peerings?partition=*", Some(&mine)).await.json(), json!([]));
    let all = get("/v1/peerings?partition=*", Some(MANAGEMENT)).await.json();
    assert_eq!(all[0]["Name"], "east");

    let transact = async |operation: Value, token: Option<&str>| {
        let answer = closed.call("PUT", "/v1/txn", json!([operation]).to_string(), token).await;
        (answer.status, answer.body)
    };
    let key = |name: &str| json!({"KV": {"Verb": "get", "Key": name}});
    let node = |name: &str| json!({"Node": {"Verb": "get", "Node": {"Node": name}}});
    let service = |id: &str, name: &str| json!({"Service": {"Verb": "get", "Node": "alpha-node", "Service": {"ID": id, "Service": name}}});
    for token in [None, Some(&*mine)] {
        assert_eq!(transact(key("hidden"), token).await, transact(key("absent"), token).await);
        assert_eq!(transact(node("alpha-node"), token).await, transact(node("n"), token).await);
        for name in ["", "mine"] {
            let hidden = transact(service("payments", name), token).await;
            let absent = transact(service("nopayment", name), token).await;
            let hidden = (hidden.0, hidden.1.replace("payments", "nopayment"));
            assert_eq!(hidden, absent, "{name}");
        }
    }
    // `OpIndex` refers to the position in the original request.
    let both = json!([key("hidden"), service("absent", "mine")]).to_string();
    let errors = closed.call("PUT", "/v1/txn", both, Some(&mine)).await.json();
    assert_eq!(errors["Errors"][0]["OpIndex"], 1, "{errors}");

    for path in
        ["/v1/catalog/nodes?peer=", "/v1/health/service/x?peer=", "/v1/health/service/?peer="]
    {
        let ask = async |peer: &str| {
            let path = format!("{path}{peer}");
            let mut answer = closed.call("GET", &path, String::new(), None).await;
            answer.headers.retain(|name, _| name != "x-consul-index" && name != "date");
            (answer.status, answer.headers, answer.body.replace(peer, "PEER"))
        };
        assert_eq!(ask("east").await, ask("west").await, "{path}");
    }
    let known = get("/v1/catalog/nodes?peer=east", Some(MANAGEMENT)).await;
    assert!(known.headers.keys().any(|name| name.contains("peer")), "{known:?}");
    closed.agent.shutdown().await;
}

/// Cached results and certificates are shared between callers. acl/A-14, acl/A-20, acl/A-23,
/// acl/A-25, acl/A-50
#[tokio::test(flavor = "multi_thread")]
async fn cached_results_are_filtered_per_caller() {
    let (closed, mine) = filled().await;
    let leaf = ("GET", "/v1/agent/connect/ca/leaf/payments");
    expect(&closed, 200, leaf, Value::Null, Some(MANAGEMENT)).await;
    expect(&closed, 403, leaf, Value::Null, Some(&mine)).await;

    let reads = |key: &str| format!("key \"{key}\" {{ policy = \"read\" }}");
    let one = closed.token("one", &reads("k/1"), json!({})).await;
    let two = closed.token("two", &reads("k/2"), json!({})).await;
    let put = async |key: &str| {
        let path = format!("/v1/kv/{key}");
        expect(&closed, 200, ("PUT", &path), json!("x"), Some(MANAGEMENT)).await;
    };
    put("k/1").await;
    put("k/2").await;
    let names = async |path: &str, token: &str| {
        let answer = expect(&closed, 200, ("GET", path), Value::Null, Some(token)).await;
        (answer.json(), answer.index())
    };
    let path = "/v1/kv/k/?keys";
    let (all, whole) = names(path, MANAGEMENT).await;
    assert_eq!(all, json!(["k/1", "k/2"]));
    let (first, index) = names(path, &one).await;
    let (second, other) = names(path, &two).await;
    assert_eq!((first, second), (json!(["k/1"]), json!(["k/2"])));
    assert!(index >= whole && other >= whole, "hidden rows still count toward the index");
    expect(&closed, 404, ("GET", "/v1/kv/k/?recurse"), Value::Null, None).await;

    // Both queries block on the same change.
    let path = format!("{path}&index={}&wait=10m", index.max(other));
    let change = async {
        // A round trip of another request ensures that the blocking queries are registered.
        closed.call("GET", "/v1/status/leader", String::new(), None).await;
        put("k/3").await;
    };
    let (first, second, ()) = tokio::join!(names(&path, &one), names(&path, &two), change);
    assert_eq!((first.0, second.0), (json!(["k/1"]), json!(["k/2"])));
    closed.agent.shutdown().await;
}

/// acl/A-15, acl/A-16, acl/A-18, peering/I-28
#[tokio::test(flavor = "multi_thread")]
async fn imported_rows_are_filtered_on_all_endpoints() {
    let (closed, _) = filled().await;
    let import: Command = serde_json::from_value(json!({"Register": {
        "scope": {"partition": "default", "peer": "east"},
        "node": {"Node": "far", "Address": "10.0.0.9", "PeerName": "east"},
        "skip_node_update": false,
        "service": {"ID": "far-1", "Service": "far", "PeerName": "east"},
        "checks": [],
    }}))
    .unwrap();
    closed.agent.cluster().command(&Caller::Server, import).await.unwrap();
    let by_name = r#"service "far" { policy = "read" } node "far" { policy = "read" }
        peering = "write" operator = "write""#;
    let by_name = closed.token("by-name", by_name, json!({})).await;
    let calls = closed.token("calls", r#"service "x" { policy = "write" }"#, json!({})).await;
    for path in [
        "/v1/internal/ui/services",
        "/v1/internal/ui/nodes",
        "/v1/internal/ui/node/far?peer=east",
        "/v1/catalog/services?peer=east",
        "/v1/catalog/nodes?peer=east",
        "/v1/health/service/far?peer=east",
    ] {
        let shows = async |token: &str| {
            let answer = closed.call("GET", path, String::new(), Some(token)).await;
            answer.body.contains("\"far\"")
        };
        assert_eq!((shows(&by_name).await, shows(&calls).await), (false, true), "{path}");
    }
    closed.agent.shutdown().await;
}

/// acl/A-30
#[tokio::test(flavor = "multi_thread")]
async fn ui_pages_use_default_token() {
    let closed = Closed::with(|config| config.acl.key_list_policy = true).await;
    let page = async |path: &str| closed.call("GET", path, String::new(), None).await;
    let services = page("/ui/dc1/services").await;
    assert_eq!(services.status, 200, "{services:?}");
    assert!(services.body.contains("service:read"), "{}", services.body);
    for (level, status) in [("read", 403), ("list", 200)] {
        let rules = format!(
            r#"key_prefix "" {{ policy = "{level}" }} service_prefix "" {{ policy = "read" }} node_prefix "" {{ policy = "read" }}"#
        );
        let secret = closed.token(level, &rules, json!({})).await;
        let token = json!({"Token": secret});
        expect(&closed, 200, ("PUT", "/v1/agent/token/default"), token, Some(MANAGEMENT)).await;
        let keys = page("/ui/dc1/kv/").await;
        assert_eq!(keys.status, status, "{level}: {keys:?}");
        assert!(!page("/ui/dc1/services").await.body.contains("service:read"));
    }
    closed.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_endpoints_do_not_reveal_hidden_nodes() {
    let (closed, mine) = filled().await;
    for node in ["alpha-node", "absent"] {
        let path = format!("/v1/internal/ui/node/{node}");
        let answer = expect(&closed, 404, ("GET", &path), Value::Null, Some(&mine)).await;
        assert_eq!(answer.headers.get("x-consul-results-filtered-by-acls"), None, "{node}");
    }
    let behind = json!([{"Name": "payments"}, {"Name": "idle"}]);
    let gateway = json!({"Kind": "terminating-gateway", "Name": "out", "Services": behind});
    expect(&closed, 200, ("PUT", "/v1/config"), gateway, Some(MANAGEMENT)).await;
    for (name, nodes, rows) in [
        ("none", "node \"x\"", 0),
        ("one", "node \"alpha-node\"", 1),
        ("all", "node_prefix \"\"", 2),
    ] {
        let rules =
            format!(r#"service_prefix "" {{ policy = "read" }} {nodes} {{ policy = "read" }}"#);
        let token = closed.token(name, &rules, json!({})).await;
        let request = ("GET", "/v1/internal/ui/gateway-services-nodes/out");
        let seen = expect(&closed, 200, request, Value::Null, Some(&token)).await.json();
        assert_eq!(seen.as_array().unwrap().len(), rows, "{name}: {seen}");
    }
    closed.agent.shutdown().await;
}
