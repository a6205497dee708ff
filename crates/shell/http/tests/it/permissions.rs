//! Tests ACL enforcement by sending each request in `data/rights.txt` once per permission, with a
//! token that has that permission.

mod audit;
mod cluster;
mod decoys;
mod differences;
mod hidden;
mod page_paths;
mod proxy_reports;
mod queries;
mod reserved_ids;
mod table;
mod token_tenancy;
mod traces;

use std::{collections::BTreeMap, time::SystemTime};

use agent::LogFeed;
use cluster::{DefaultDenyCluster, MANAGEMENT_TOKEN};
use http_body_util::BodyExt;
use log_lines::Line;
use model::Scope;
use product_tests::poll::WAIT_TIMEOUT;
use serde_json::json;
use state::query;
use table::{Row, parse_rows};
use tokio::time::timeout;

const PERMISSION_TABLE: &str = include_str!("../data/rights.txt");

/// Names from the permission table's test data. A token without permissions in the data's partition
/// must never see any of these names.
const HIDDEN_NAMES: [&str; 6] =
    ["\"n2\"", "\"db-1\"", "\"api-1\"", "app/a", "web-ttl", "web-sidecar-proxy"];

/// Maps a response to the outcome name that the permission table (`data/rights.txt`) uses for it.
fn classify_response(response: &crate::cluster::TestResponse) -> String {
    let lacks = |text: &str| {
        let (_, permission) = text.split_once(" lacks permission ")?;
        let permission = permission.split("; for the token's own partition").next()?;
        Some(permission.split(". The anonymous token").next()?.to_owned())
    };
    let body = response.body.split(" (reset index: ").next().unwrap_or_default();
    match (response.status, body) {
        (405, _) => "no such method".to_owned(),
        _ if body.contains("not a recognized HTTP API endpoint") => "no such route".to_owned(),
        (403, "ACL not found") => "unknown".to_owned(),
        (403, "Permission denied") => "denied".to_owned(),
        (403, text) => lacks(text).unwrap_or_else(|| format!("refused {text}")),
        (401, text) => format!("401 {text}"),
        (409, _) => {
            // Only a transaction's conflict is JSON.
            let errors: serde_json::Value = serde_json::from_str(body).unwrap_or_default();
            let permission = errors["Errors"][0]["What"].as_str().and_then(lacks);
            permission.map_or_else(|| "ok".to_owned(), |permission| format!("409 {permission}"))
        }
        _ if response.headers.contains_key("x-consul-results-filtered-by-acls") => "cut".to_owned(),
        _ => "ok".to_owned(),
    }
}

/// Covers acl/A-10, acl/A-19, acl/A-20, acl/A-21, acl/A-26, acl/A-41 and peering/I-28 in
/// `tests/inventory/acl.md` and `tests/inventory/peering.md`.
#[tokio::test(flavor = "multi_thread")]
async fn every_request_requires_same_permission_as_consul() {
    let mut fixture = DefaultDenyCluster::start().await;
    fixture.create_tokens().await;
    let mut mismatches = Vec::new();
    for (number, row) in parse_rows(PERMISSION_TABLE).into_iter().enumerate() {
        let Row { request, setup, expected } = &row;
        if expected.is_empty() {
            let response =
                fixture.send_table_request(request, number, Some(MANAGEMENT_TOKEN)).await;
            assert!(response.status == 200, "{request:?}: {response:?}");
            continue;
        }
        let mut seen: BTreeMap<String, Vec<&str>> = BTreeMap::new();
        for (turn, name) in fixture.token_names().enumerate() {
            let want = row.outcome_for(name);
            if let Some(setup) = setup {
                fixture.send_table_request(setup, number, Some(MANAGEMENT_TOKEN)).await;
            }
            let mut request = request.clone();
            // This token would otherwise address its own partition.
            if name == "wrong-partition:inside" && !request.path.contains("partition=") {
                let separator = if request.path.contains('?') { '&' } else { '?' };
                request.path = format!("{}{separator}partition=default", request.path).leak();
            }
            let response = fixture
                .send_table_request(&request, number * 1_000 + turn, fixture.secret(name))
                .await;
            let is_unprivileged = name == "nobody" || name.starts_with("wrong-partition");
            let shows = |needle: &&str| response.status == 200 && response.body.contains(needle);
            if let Some(needle) = HIDDEN_NAMES.into_iter().find(shows).filter(|_| is_unprivileged) {
                seen.entry(format!("shows {needle}")).or_default().push(name);
            }
            let actual = classify_response(&response);
            if actual != want {
                seen.entry(format!("{actual} instead of {want}")).or_default().push(name);
            }
        }
        if !seen.is_empty() {
            mismatches
                .push(format!("{} {} {}: {seen:#?}", request.method, request.path, request.body));
        }
    }
    timeout(WAIT_TIMEOUT, fixture.agent.leave_requested())
        .await
        .expect("the last row makes the agent leave");
    fixture.agent.shutdown().await;
    assert!(mismatches.is_empty(), "{} rows:\n{}", mismatches.len(), mismatches.join("\n"));
}

/// Runs a blocking query on `path` from its current index.
async fn blocking_query(
    fixture: &DefaultDenyCluster,
    path: &str,
    secret: &str,
) -> crate::cluster::TestResponse {
    let first = fixture.call("GET", path, String::new(), Some(secret)).await;
    assert_eq!(first.status, 200, "{first:?}");
    let separator = if path.contains('?') { '&' } else { '?' };
    let path = format!("{path}{separator}index={}&wait=10m", first.index());
    let change = async {
        // Complete another request first, so that the blocking query is already waiting when the
        // change is made.
        fixture.call("GET", "/v1/status/leader", String::new(), None).await;
        fixture.call("PUT", "/v1/kv/elsewhere", "x".into(), Some(MANAGEMENT_TOKEN)).await;
    };
    let read = fixture.call("GET", &path, String::new(), Some(secret));
    tokio::join!(read, change).0
}

/// Covers acl/A-24, acl/A-46 and acl/A-47 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn permission_change_wakes_blocking_queries() {
    let fixture = DefaultDenyCluster::start().await;
    fixture.call("PUT", "/v1/kv/a/1", "x".into(), Some(MANAGEMENT_TOKEN)).await;
    let reads = "key_prefix \"\" { policy = \"read\" }";
    for (name, change) in [("emptied", ""), ("deleted", "delete")] {
        let secret = fixture.create_token(name, reads, json!({})).await;
        let policy = fixture
            .call(
                "GET",
                &format!("/v1/acl/policy/name/{name}"),
                String::new(),
                Some(MANAGEMENT_TOKEN),
            )
            .await;
        let id = policy.json()["ID"].as_str().unwrap().to_owned();
        let token_path = fixture.token_path(&secret).await;
        let change = async {
            match change {
                "" => {
                    let body = json!({"Name": name, "Rules": ""}).to_string();
                    let path = format!("/v1/acl/policy/{id}");
                    fixture.call("PUT", &path, body, Some(MANAGEMENT_TOKEN)).await
                }
                _ => {
                    fixture.call("DELETE", &token_path, String::new(), Some(MANAGEMENT_TOKEN)).await
                }
            }
        };
        let (list, single_key, changed) = tokio::join!(
            blocking_query(&fixture, "/v1/kv/a/?recurse", &secret),
            blocking_query(&fixture, "/v1/kv/a/1", &secret),
            change
        );
        assert_eq!(changed.status, 200, "{changed:?}");
        assert_eq!(single_key.status, 403, "{name}: {single_key:?}");
        let expected = if name == "emptied" { "cut" } else { "unknown" };
        assert_eq!(classify_response(&list), expected, "{name}: {list:?}");
    }
    fixture.agent.shutdown().await;
}

/// Covers acl/A-24 and acl/A-47 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn permission_change_wakes_service_plan_and_leaf_queries() {
    let fixture = DefaultDenyCluster::start().await;
    let web = json!({"Name": "web", "Port": 80, "Connect": {"SidecarService": {}}}).to_string();
    fixture.call("PUT", "/v1/agent/service/register", web, Some(MANAGEMENT_TOKEN)).await;
    let identity = json!({"ServiceIdentities": [{"ServiceName": "web"}]});
    let secret = fixture.create_token("web", "", identity).await;
    let token_path = fixture.token_path(&secret).await;
    let mut paths = Vec::new();
    for (path, param, header) in [
        ("/v1/agent/service/web", "hash", "x-consul-contenthash"),
        ("/v1/agent/connect/plan/web-sidecar-proxy", "index", "x-consul-index"),
        ("/v1/agent/connect/ca/leaf/web", "index", "x-consul-index"),
    ] {
        let first = fixture.call("GET", path, String::new(), Some(&secret)).await;
        assert_eq!(first.status, 200, "{first:?}");
        paths.push(format!("{path}?{param}={}&wait=10m", first.headers[header]));
    }
    let wait = async |path: &str| {
        let blocking_query = fixture.call("GET", path, String::new(), Some(&secret));
        timeout(WAIT_TIMEOUT, blocking_query)
            .await
            .unwrap_or_else(|_| panic!("{path} is still blocking"))
    };
    let change = async {
        // Complete another request first, so that the blocking queries are already waiting when the
        // change is made.
        fixture.call("GET", "/v1/status/leader", String::new(), None).await;
        fixture.call("PUT", &token_path, "{}".to_owned(), Some(MANAGEMENT_TOKEN)).await
    };
    let (service, plan, leaf, changed) =
        tokio::join!(wait(&paths[0]), wait(&paths[1]), wait(&paths[2]), change);
    assert_eq!([changed.status, service.status, plan.status, leaf.status], [200, 403, 403, 403]);
    fixture.agent.shutdown().await;
}

/// Covers acl/A-47 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn monitor_stream_ends_when_permission_is_revoked() {
    let fixture = DefaultDenyCluster::start().await;
    let feed = LogFeed::default();
    fixture.agent.set_log_feed(feed.clone());
    let rules = "agent_prefix \"\" { policy = \"read\" }";
    let secret = fixture.create_token("follows", rules, json!({})).await;
    let token_path = fixture.token_path(&secret).await;
    let mut log = fixture.open_stream("/v1/agent/monitor", &secret).await;
    let put = async |change: serde_json::Value| {
        let put =
            fixture.call("PUT", &token_path, change.to_string(), Some(MANAGEMENT_TOKEN)).await;
        assert_eq!(put.status, 200, "{put:?}");
    };
    // The stream survives a token update that keeps the permission.
    put(json!({"Description": "changed", "Policies": [{"Name": "follows"}]})).await;
    let (module, message) = ("a.b".to_owned(), "news".to_owned());
    let (timestamp, level) = (SystemTime::now(), tracing::Level::INFO);
    feed.publish(Line { timestamp, level, module, message, fields: Vec::new() });
    assert!(timeout(WAIT_TIMEOUT, log.body_mut().frame()).await.unwrap().is_some());
    let next = timeout(WAIT_TIMEOUT, log.body_mut().frame());
    let (next, ()) = tokio::join!(next, put(json!({})));
    assert!(next.unwrap().is_none(), "the stream ends without a new log line");
    fixture.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_tokens_can_read_their_namespace() {
    let fixture = DefaultDenyCluster::start().await;
    let put = async |path: &str, body: serde_json::Value| {
        let response = fixture.call("PUT", path, body.to_string(), Some(MANAGEMENT_TOKEN)).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        response.json()
    };
    let get = async |path: &str, secret: Option<&str>| {
        fixture.call("GET", path, String::new(), secret).await
    };
    let rules = "namespace \"team\" { key \"shared\" { policy = \"read\" } }";
    put("/v1/acl/policy", json!({"Name": "shared", "Rules": rules})).await;
    let defaults = json!({"PolicyDefaults": [{"Name": "shared"}]});
    put("/v1/namespace", json!({"Name": "team", "ACLs": defaults})).await;
    put("/v1/kv/shared?ns=team", json!("x")).await;
    let web = json!({"Node": "n2", "Address": "10.0.0.2", "Service": {"Service": "web", "Namespace": "team"}});
    put("/v1/catalog/register", web).await;
    let template = |name: &str| json!({"TemplatedPolicies": [{"TemplateName": name}]});
    for links in [
        json!({"ServiceIdentities": [{"ServiceName": "web"}]}),
        template("builtin/dns"),
        template("builtin/nomad-client"),
    ] {
        let token = put("/v1/acl/token?ns=team", links.clone()).await;
        let secret = token["SecretID"].as_str();
        let found = get("/v1/health/service/web?ns=team", secret).await;
        assert_eq!(found.json().as_array().map(Vec::len), Some(1), "{links}: {found:?}");
        let shared = get("/v1/kv/shared?ns=team&raw", secret).await;
        assert_eq!(shared.status, 200, "{links}: {shared:?}");
    }
    let node = json!({"NodeIdentities": [{"NodeName": "n2", "Datacenter": "dc1"}]}).to_string();
    let rejected = fixture.call("PUT", "/v1/acl/token?ns=team", node, Some(MANAGEMENT_TOKEN)).await;
    assert!(rejected.body.contains("in the default namespace"), "{rejected:?}");
    fixture.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn namespace_role_defaults_apply_to_its_tokens() {
    let fixture = DefaultDenyCluster::start().await;
    let put = async |path: &str, body: serde_json::Value| {
        let response = fixture.call("PUT", path, body.to_string(), Some(MANAGEMENT_TOKEN)).await;
        assert_eq!(response.status, 200, "{path}: {response:?}");
        response.json()
    };
    put("/v1/namespace", json!({"Name": "team"})).await;
    let own_rules = "key \"own\" { policy = \"read\" }";
    let shared = "namespace \"team\" { key \"shared\" { policy = \"read\" } }";
    // Create one role in the namespace `team` and one in `default`. Policies in `default` can grant
    // access to any namespace.
    for (ns_query, name, rules) in [("?ns=team", "own", own_rules), ("", "shared", shared)] {
        put(&format!("/v1/acl/policy{ns_query}"), json!({"Name": name, "Rules": rules})).await;
        let role = json!({"Name": name, "Policies": [{"Name": name}]});
        put(&format!("/v1/acl/role{ns_query}"), role).await;
    }
    let inside = put("/v1/acl/token?ns=team", json!({})).await;
    let outside = put("/v1/acl/token", json!({})).await;
    let allowed = async |token: &serde_json::Value| {
        let mut allowed = Vec::new();
        for key in ["own", "shared", "other"] {
            put(&format!("/v1/kv/{key}?ns=team"), json!("x")).await;
            let path = format!("/v1/kv/{key}?ns=team");
            let response =
                fixture.call("GET", &path, String::new(), token["SecretID"].as_str()).await;
            allowed.extend((response.status == 200).then_some(key));
        }
        allowed
    };
    assert_eq!(allowed(&inside).await, [""; 0]);
    let defaults = json!({"RoleDefaults": [{"Name": "own"}, {"Name": "shared"}]});
    put("/v1/namespace/team", json!({"ACLs": defaults})).await;
    assert_eq!(allowed(&inside).await, ["own", "shared"]);
    assert_eq!(allowed(&outside).await, [""; 0]);
    put("/v1/namespace/team", json!({"ACLs": {"RoleDefaults": [{"Name": "own"}]}})).await;
    assert_eq!(allowed(&inside).await, ["own"]);
    fixture.agent.shutdown().await;
}

/// Covers acl/A-29 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn anonymous_secret_is_equivalent_to_no_token() {
    let fixture = DefaultDenyCluster::start().await;
    for secret in [Some("anonymous"), None] {
        let response = fixture.call("GET", "/v1/catalog/nodes", String::new(), secret).await;
        assert_eq!(classify_response(&response), "ok", "{response:?}");
    }
    let self_token =
        fixture.call("GET", "/v1/acl/token/self", String::new(), Some("anonymous")).await;
    assert_eq!(self_token.json()["Description"], "Anonymous Token");

    // Policies of the anonymous token apply to all requests without a token, including DNS.
    let lookups = json!({"Name": "lookups", "Rules": "node_prefix \"\" { policy = \"read\" }"});
    let token = format!("/v1/acl/token/{}", self_token.json()["AccessorID"].as_str().unwrap());
    let links = json!({"Policies": [{"Name": "lookups"}]});
    for (path, body) in [("/v1/acl/policy", lookups), (&*token, links)] {
        let put = fixture.call("PUT", path, body.to_string(), Some(MANAGEMENT_TOKEN)).await;
        assert_eq!(put.status, 200, "{put:?}");
    }
    for secret in [Some("anonymous"), None] {
        let nodes = fixture.call("GET", "/v1/catalog/nodes", String::new(), secret).await;
        assert_eq!(nodes.json()[0]["Node"], "alpha-node");
    }
    let (client, caller) = (fixture.agent.cluster(), fixture.agent.agent_tokens().dns_caller());
    let nodes = client.query_stale(&caller, &query::NodeList { scope: Scope::default() }).unwrap();
    assert_eq!(nodes.len(), 1);
    fixture.agent.shutdown().await;
}

/// Covers acl/A-22 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn filter_does_not_reveal_hidden_rows() {
    let fixture = DefaultDenyCluster::start().await;
    let node = json!({"Node": "n2", "Address": "10.0.0.2"}).to_string();
    fixture.call("PUT", "/v1/catalog/register", node, Some(MANAGEMENT_TOKEN)).await;
    let secret =
        fixture.create_token("one", "node \"alpha-node\" { policy = \"read\" }", json!({})).await;
    let query_node = async |node: &str| {
        let path = format!("/v1/catalog/nodes?filter=Node==%22{node}%22");
        let response = fixture.call("GET", &path, String::new(), Some(&secret)).await;
        (response.json().as_array().unwrap().len(), classify_response(&response))
    };
    // The filtered-by-ACLs header does not depend on the filter expression.
    assert_eq!(query_node("alpha-node").await, (1, "cut".to_owned()));
    assert_eq!(query_node("n2").await, (0, "cut".to_owned()));
    assert_eq!(query_node("absent").await, (0, "cut".to_owned()));
    fixture.agent.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn intention_match_is_identical_with_and_without_cache() {
    let fixture = DefaultDenyCluster::start().await;
    for (source, destination) in [("web", "db"), ("shop", "web"), ("shop", "db"), ("*", "*")] {
        let path =
            format!("/v1/connect/intentions/exact?source={source}&destination={destination}");
        let body = json!({"Action": "allow"}).to_string();
        assert_eq!(fixture.call("PUT", &path, body, Some(MANAGEMENT_TOKEN)).await.status, 200);
    }
    let secret =
        fixture.create_token("web", "service \"web\" { policy = \"read\" }", json!({})).await;
    for (by, other_end, want) in
        [("source", "DestinationName", ["db", "*"]), ("destination", "SourceName", ["shop", "*"])]
    {
        // The second `?cached` request is served without the leader.
        for cached in ["", "&cached", "&cached"] {
            let path = format!("/v1/connect/intentions/match?by={by}&name=web{cached}");
            let response = fixture.call("GET", &path, String::new(), Some(&secret)).await.json();
            let found = response["web"].as_array().unwrap().iter();
            let found: Vec<&str> = found.map(|item| item[other_end].as_str().unwrap()).collect();
            assert_eq!(found, want, "{path}");
        }
    }
    fixture.agent.shutdown().await;
}

/// Covers acl/A-32 in `tests/inventory/acl.md`.
#[tokio::test(flavor = "multi_thread")]
async fn agent_without_tokens_syncs_catalog() {
    let fixture = DefaultDenyCluster::start().await;
    let secret =
        fixture.create_token("shop", "service \"shop\" { policy = \"write\" }", json!({})).await;
    let is_registered = async || {
        let path = "/v1/catalog/services";
        fixture.call("GET", path, String::new(), Some(MANAGEMENT_TOKEN)).await.body.contains("shop")
    };
    let service = json!({"Name": "shop", "Port": 80}).to_string();
    let put = async |path: &str, body: &str, secret: &str| {
        let response = fixture.call("PUT", path, body.to_owned(), Some(secret)).await;
        assert_eq!(response.status, 200, "{response:?}");
    };
    put("/v1/agent/service/register", &service, &secret).await;
    assert!(is_registered().await);
    // Deregistration must work after the registering token was deleted.
    let path = fixture.token_path(&secret).await;
    let deleted = fixture.call("DELETE", &path, String::new(), Some(MANAGEMENT_TOKEN)).await;
    assert_eq!(deleted.status, 200, "{deleted:?}");
    put("/v1/agent/service/deregister/shop", "", MANAGEMENT_TOKEN).await;
    assert!(!is_registered().await);
    fixture.agent.shutdown().await;
}
