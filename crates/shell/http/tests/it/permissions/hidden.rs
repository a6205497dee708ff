//! Tests that a token cannot indirectly modify or discover resources it has no permission for.

use model::Caller;
use serde_json::{Value, json};
use state::{Accepted, Command};

use super::cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};
use crate::cluster::TestResponse;

/// Sends a request and asserts the response status.
async fn expect_status(
    fixture: &DefaultDenyCluster,
    status: u16,
    (method, path): (&str, &str),
    body: Value,
    token: Option<&str>,
) -> TestResponse {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    let response = fixture.call(method, path, body, token).await;
    assert_eq!(response.status, status, "{method} {path}: {response:?}");
    response
}

/// Starts a cluster that has services with health checks in two namespaces, a KV entry and a
/// peering. Also returns a token that can write the service `mine`.
async fn populated_cluster() -> (DefaultDenyCluster, String) {
    let fixture = DefaultDenyCluster::start().await;
    let all = Some(MANAGEMENT_TOKEN);
    let service = |name: &str| json!({"Name": name, "Port": 80, "Check": {"TTL": "10h"}});
    for (path, body) in [
        ("/v1/namespace", json!({"Name": "team"})),
        ("/v1/agent/service/register", service("payments")),
        ("/v1/agent/service/register?ns=team", service("payments")),
        ("/v1/agent/service/register", service("mine")),
        ("/v1/agent/check/register", json!({"Name": "disk", "TTL": "10h"})),
        ("/v1/kv/hidden", json!("x")),
    ] {
        expect_status(&fixture, 200, ("PUT", path), body, all).await;
    }
    let peering = ("POST", "/v1/peering/token");
    expect_status(&fixture, 200, peering, json!({"PeerName": "east"}), all).await;
    let rules =
        r#"service "mine" { policy = "write" } service "mine-sidecar-proxy" { policy = "write" }"#;
    let service_token = fixture.create_token("mine", rules, json!({})).await;
    (fixture, service_token)
}

#[tokio::test(flavor = "multi_thread")]
async fn agent_of_a_server_lends_no_permission_to_a_registration() {
    let (fixture, service_token) = populated_cluster().await;
    let register = ("PUT", "/v1/agent/service/register");
    let gateway = json!({"Kind": "mesh-gateway", "ID": "edge", "Name": "mine", "Port": 8443});
    expect_status(&fixture, 200, register, gateway, Some(&service_token)).await;
    let doctor = ("GET", "/v1/operator/doctor");
    let report = expect_status(&fixture, 200, doctor, Value::Null, Some(MANAGEMENT_TOKEN)).await;
    assert!(report.body.contains("catalog.unverified-gateway"), "{report:?}");

    let rules = r#"service "PAYMENTS" { policy = "write" }"#;
    let upper = fixture.create_token("upper", rules, json!({})).await;
    let service = json!({"ID": "other", "Name": "PAYMENTS"});
    expect_status(&fixture, 403, register, service, Some(&upper)).await;
    let certificate = ("GET", "/v1/agent/connect/ca/leaf/PAYMENTS");
    expect_status(&fixture, 403, certificate, Value::Null, Some(&upper)).await;
    fixture.agent.shutdown().await;
}

/// Covers acl/A-31 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn cannot_modify_foreign_checks_indirectly() {
    let (fixture, service_token) = populated_cluster().await;
    let service_token = Some(&*service_token);
    for path in ["fail/disk?ns=team", "deregister/disk?ns=team", "fail/disk", "warn/service:mine"] {
        let path = format!("/v1/agent/check/{path}");
        expect_status(&fixture, 403, ("PUT", &path), Value::Null, None).await;
    }
    expect_status(&fixture, 404, ("PUT", "/v1/agent/check/fail/none"), Value::Null, None).await;
    expect_status(
        &fixture,
        200,
        ("PUT", "/v1/agent/check/warn/service:mine"),
        Value::Null,
        service_token,
    )
    .await;

    for id in ["service:payments", "SERVICE:payments", "disk"] {
        let check = json!({"ID": id, "Name": "c", "TTL": "10h", "ServiceID": "mine"});
        let service = json!({"Name": "mine", "Check": {"CheckID": id, "TTL": "10h"}});
        let row = json!({"Node": "alpha-node", "CheckID": id, "Name": "c", "ServiceID": "mine"});
        let node = json!({"Node": "alpha-node", "SkipNodeUpdate": true, "Check": row});
        let delete = json!([{"Check": {"Verb": "delete", "Check": row}}]);
        expect_status(&fixture, 403, ("PUT", "/v1/agent/check/register"), check, service_token)
            .await;
        expect_status(&fixture, 403, ("PUT", "/v1/agent/service/register"), service, service_token)
            .await;
        expect_status(&fixture, 403, ("PUT", "/v1/catalog/register"), node, service_token).await;
        expect_status(&fixture, 409, ("PUT", "/v1/txn"), delete, service_token).await;
    }

    // Reading a proxy's plan (its computed configuration) requires `service:read` on its upstreams.
    let proxy = json!({"Name": "mine", "Port": 80, "Connect": {"SidecarService": {
        "Proxy": {"Upstreams": [{"DestinationName": "payments", "LocalBindPort": 9191}]},
    }}});
    expect_status(&fixture, 200, ("PUT", "/v1/agent/service/register"), proxy, service_token).await;
    let plan = ("GET", "/v1/agent/connect/plan/mine-sidecar-proxy");
    let rejection = expect_status(&fixture, 403, plan, Value::Null, service_token).await;
    assert!(rejection.body.contains("'service:read' on \"payments\""), "{rejection:?}");
    expect_status(&fixture, 200, plan, Value::Null, Some(MANAGEMENT_TOKEN)).await;
    fixture.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hidden_rows_are_indistinguishable_from_absent() {
    let (fixture, service_token) = populated_cluster().await;
    let get = async |path: &str, token: Option<&str>| {
        expect_status(&fixture, 200, ("GET", path), Value::Null, token).await
    };
    // A permission in one namespace or partition does not apply to others.
    let reads =
        fixture.create_token("reads", r#"service "payments" { policy = "read" }"#, json!({})).await;
    let path = "/v1/agent/health/service/name/payments?ns=*";
    let visible = fixture.call("GET", path, String::new(), Some(&reads)).await.json();
    let namespaces: Vec<&Value> =
        visible.as_array().unwrap().iter().map(|item| &item["Service"]["Namespace"]).collect();
    assert_eq!(namespaces.len(), 1, "{visible}");
    assert_eq!(get("/v1/peerings?partition=*", Some(&service_token)).await.json(), json!([]));
    let all = get("/v1/peerings?partition=*", Some(MANAGEMENT_TOKEN)).await.json();
    assert_eq!(all[0]["Name"], "east");

    let transact = async |operation: Value, token: Option<&str>| {
        let response = fixture.call("PUT", "/v1/txn", json!([operation]).to_string(), token).await;
        (response.status, response.body)
    };
    let key = |name: &str| json!({"KV": {"Verb": "get", "Key": name}});
    let node = |name: &str| json!({"Node": {"Verb": "get", "Node": {"Node": name}}});
    let service = |id: &str, name: &str| json!({"Service": {"Verb": "get", "Node": "alpha-node", "Service": {"ID": id, "Service": name}}});
    for token in [None, Some(&*service_token)] {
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
    let errors = fixture.call("PUT", "/v1/txn", both, Some(&service_token)).await.json();
    assert_eq!(errors["Errors"][0]["OpIndex"], 1, "{errors}");

    for path in
        ["/v1/catalog/nodes?peer=", "/v1/health/service/x?peer=", "/v1/health/service/?peer="]
    {
        let query_peer = async |peer: &str| {
            let path = format!("{path}{peer}");
            let mut response = fixture.call("GET", &path, String::new(), None).await;
            response.headers.retain(|name, _| name != "x-consul-index" && name != "date");
            (response.status, response.headers, response.body.replace(peer, "PEER"))
        };
        assert_eq!(query_peer("east").await, query_peer("west").await, "{path}");
    }
    let known = get("/v1/catalog/nodes?peer=east", Some(MANAGEMENT_TOKEN)).await;
    assert!(known.headers.keys().any(|name| name.contains("peer")), "{known:?}");
    fixture.agent.shutdown().await;
}

/// Query results and certificates are cached across callers, so each caller's ACLs must still be
/// applied. Covers acl/A-14, acl/A-20, acl/A-23, acl/A-25 and acl/A-50 in
/// `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn cached_results_are_filtered_per_caller() {
    let (fixture, service_token) = populated_cluster().await;
    let leaf = ("GET", "/v1/agent/connect/ca/leaf/payments");
    expect_status(&fixture, 200, leaf, Value::Null, Some(MANAGEMENT_TOKEN)).await;
    expect_status(&fixture, 403, leaf, Value::Null, Some(&service_token)).await;

    let reads = |key: &str| format!("key \"{key}\" {{ policy = \"read\" }}");
    let first_token = fixture.create_token("one", &reads("k/1"), json!({})).await;
    let second_token = fixture.create_token("two", &reads("k/2"), json!({})).await;
    let put = async |key: &str| {
        let path = format!("/v1/kv/{key}");
        expect_status(&fixture, 200, ("PUT", &path), json!("x"), Some(MANAGEMENT_TOKEN)).await;
    };
    put("k/1").await;
    put("k/2").await;
    let names = async |path: &str, token: &str| {
        let response = expect_status(&fixture, 200, ("GET", path), Value::Null, Some(token)).await;
        (response.json(), response.index())
    };
    let path = "/v1/kv/k/?keys";
    let (all, unfiltered_index) = names(path, MANAGEMENT_TOKEN).await;
    assert_eq!(all, json!(["k/1", "k/2"]));
    let (first, index) = names(path, &first_token).await;
    let (second, other) = names(path, &second_token).await;
    assert_eq!((first, second), (json!(["k/1"]), json!(["k/2"])));
    assert!(
        index >= unfiltered_index && other >= unfiltered_index,
        "hidden rows still count toward the index"
    );
    expect_status(&fixture, 404, ("GET", "/v1/kv/k/?recurse"), Value::Null, None).await;

    // Both queries block on the same change.
    let path = format!("{path}&index={}&wait=10m", index.max(other));
    let change = async {
        // Complete another request first, so that the blocking queries are already waiting when the
        // change is made.
        fixture.call("GET", "/v1/status/leader", String::new(), None).await;
        put("k/3").await;
    };
    let (first, second, ()) =
        tokio::join!(names(&path, &first_token), names(&path, &second_token), change);
    assert_eq!((first.0, second.0), (json!(["k/1"]), json!(["k/2"])));
    fixture.agent.shutdown().await;
}

/// Covers acl/A-15, acl/A-16, acl/A-18 and peering/I-28 in `tests/inventory/acl.md` and
/// `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread")]
async fn imported_rows_are_filtered_on_all_endpoints() {
    let (fixture, _) = populated_cluster().await;
    let apply = async |command: Value| {
        let command: Command = serde_json::from_value(command).unwrap();
        fixture.agent.cluster().command(&Caller::Server, command).await.unwrap()
    };
    let peering = fixture.call("GET", "/v1/peering/east", String::new(), Some(MANAGEMENT_TOKEN));
    let id = peering.await.json()["ID"].clone();
    let Accepted::Index(epoch) = apply(json!({"ImportBegin": {"id": id}})).await else {
        panic!("the import has no epoch");
    };
    let services = json!([{"name": "far", "instances": [{
        "Node": {"Node": "far", "Address": "10.0.0.9"},
        "Service": {"ID": "far-1", "Service": "far"},
        "Checks": [],
    }]}]);
    apply(json!({"ReplaceImported": {"id": id, "epoch": epoch, "services": services}})).await;
    let by_name = r#"service "far" { policy = "read" } node "far" { policy = "read" }
        peering = "write" operator = "write""#;
    let by_name = fixture.create_token("by-name", by_name, json!({})).await;
    let writer_token =
        fixture.create_token("calls", r#"service "x" { policy = "write" }"#, json!({})).await;
    for path in [
        "/v1/internal/ui/services",
        "/v1/internal/ui/nodes",
        "/v1/internal/ui/node/far?peer=east",
        "/v1/catalog/services?peer=east",
        "/v1/catalog/nodes?peer=east",
        "/v1/health/service/far?peer=east",
    ] {
        let shows = async |token: &str| {
            let response = fixture.call("GET", path, String::new(), Some(token)).await;
            response.body.contains("\"far\"")
        };
        assert_eq!((shows(&by_name).await, shows(&writer_token).await), (false, true), "{path}");
    }
    fixture.agent.shutdown().await;
}

/// Covers acl/A-30 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn ui_pages_use_default_token() {
    let fixture = DefaultDenyCluster::with_config(|config| config.acl.key_list_policy = true).await;
    let page = async |path: &str| fixture.call("GET", path, String::new(), None).await;
    let services = page("/ui/dc1/services").await;
    assert_eq!(services.status, 200, "{services:?}");
    assert!(services.body.contains("service:read"), "{}", services.body);
    for (level, status) in [("read", 403), ("list", 200)] {
        let rules = format!(
            r#"key_prefix "" {{ policy = "{level}" }} service_prefix "" {{ policy = "read" }} node_prefix "" {{ policy = "read" }}"#
        );
        let secret = fixture.create_token(level, &rules, json!({})).await;
        let token = json!({"Token": secret});
        expect_status(
            &fixture,
            200,
            ("PUT", "/v1/agent/token/default"),
            token,
            Some(MANAGEMENT_TOKEN),
        )
        .await;
        let keys = page("/ui/dc1/kv/").await;
        assert_eq!(keys.status, status, "{level}: {keys:?}");
        let search = page("/ui/dc1/search?filter=a").await;
        let omits_keys = search.body.contains("Keys were not searched");
        assert_eq!((search.status, omits_keys), (200, level == "read"), "{search:?}");
        assert!(!page("/ui/dc1/services").await.body.contains("service:read"));
    }
    fixture.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn ui_endpoints_do_not_reveal_hidden_nodes() {
    let (fixture, service_token) = populated_cluster().await;
    for node in ["alpha-node", "absent"] {
        let path = format!("/v1/internal/ui/node/{node}");
        let response =
            expect_status(&fixture, 404, ("GET", &path), Value::Null, Some(&service_token)).await;
        assert_eq!(response.headers.get("x-consul-results-filtered-by-acls"), None, "{node}");
    }
    let linked = json!([{"Name": "payments"}, {"Name": "idle"}]);
    let gateway = json!({"Kind": "terminating-gateway", "Name": "out", "Services": linked});
    expect_status(&fixture, 200, ("PUT", "/v1/config"), gateway, Some(MANAGEMENT_TOKEN)).await;
    for (name, nodes, rows) in [
        ("none", "node \"x\"", 0),
        ("one", "node \"alpha-node\"", 1),
        ("all", "node_prefix \"\"", 2),
    ] {
        let rules =
            format!(r#"service_prefix "" {{ policy = "read" }} {nodes} {{ policy = "read" }}"#);
        let token = fixture.create_token(name, &rules, json!({})).await;
        let request = ("GET", "/v1/internal/ui/gateway-services-nodes/out");
        let visible = expect_status(&fixture, 200, request, Value::Null, Some(&token)).await.json();
        assert_eq!(visible.as_array().unwrap().len(), rows, "{name}: {visible}");
    }
    fixture.agent.shutdown().await;
}
