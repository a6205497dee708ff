//! The permissions, the ACL filter and the errors of `POST /v1/preview`, through a client agent.
//!
//! No proxy runs, so the pairs are declared upstreams: `web` and `payroll` call `api`, and
//! `payroll` also calls `ledger` of the peer `acme`.

use product_tests::http::HttpReply;
use product_tests::mesh::{self, ClusterSpec, MANAGEMENT_TOKEN, MeshCluster};
use product_tests::scratch::Scratch;
use serde_json::{Value, json};

use super::{REJECTED_REQUEST, Write, preview, without_effect};

const INTENTIONS: &str = "/v1/config/service-intentions/api";
const TERMS: &str = "/v1/operator/peering-terms/acme";
const OWNER: &str = r#"service "api" { policy = "read"  intentions = "write" }"#;
const MESH: &str = r#"mesh = "write""#;
const PEERING: &str = r#"peering = "write""#;
const READER: &str = r#"
mesh = "read"
peering = "read"
operator = "read"
node_prefix "" { policy = "read" }
service_prefix "" { policy = "read"  intentions = "read" }
"#;

#[test]
fn preview_needs_the_permissions_of_its_writes_and_shows_only_what_the_token_may_read() {
    let scratch = Scratch::new("preview-route").unwrap();
    let cluster = ClusterSpec::new("dc1").with_acls().with_client_agent().start(&scratch);
    let acme = ClusterSpec::new("acme").start(&scratch);
    mesh::peer(&cluster, &acme);
    register(&acme, "ledger", &json!([]));
    acme.export(&["ledger"], "dc1");
    let api = json!({"DestinationName": "api", "LocalBindPort": 9000});
    let ledger =
        json!({"DestinationName": "ledger", "DestinationPeer": "acme", "LocalBindPort": 9001});
    register(&cluster, "api", &json!([]));
    register(&cluster, "web", &json!([api]));
    register(&cluster, "payroll", &json!([api, ledger]));
    // The wildcard keeps the callers' names out of the entry, which the owner of `api` may read.
    cluster.allow("api", &["*"]);
    cluster.export(&["api"], "acme");
    cluster.wait_for("/v1/health/connect/ledger?peer=acme", |rows| rows[0].is_object());

    check_permissions(&cluster);
    check_filter(&cluster);
    check_rejected_writes(&cluster);
    check_bad_requests(&cluster);
}

/// Registers an instance and its sidecar, without checks.
fn register(cluster: &MeshCluster, name: &str, upstreams: &Value) {
    let sidecar = json!({
        "Kind": "connect-proxy", "Service": format!("{name}-sidecar-proxy"), "Port": 2,
        "Proxy": {"DestinationServiceName": name, "LocalServicePort": 1, "Upstreams": upstreams},
    });
    for service in [json!({"Service": name, "Port": 1}), sidecar] {
        let body = json!({"Node": "host", "Address": "127.0.0.1", "Service": service});
        cluster.request("PUT", "/v1/catalog/register", &body);
    }
}

fn defaults(name: &str, protocol: &str) -> Value {
    json!({"Kind": "service-defaults", "Name": name, "Protocol": protocol})
}

/// Returns the status, and the index of the rejected write.
fn rejection(reply: &HttpReply) -> (u16, Option<&str>) {
    (reply.status, reply.header(REJECTED_REQUEST))
}

fn check_permissions(cluster: &MeshCluster) {
    let exact = "/v1/connect/intentions/exact?source=*&destination=api";
    let resource = "/api/multicluster/v2/exportedservices/more";
    let export = json!({"data": {"services": ["web"], "consumers": [{"peer": "acme"}]}});
    let intention = json!({"SourceName": "web", "DestinationName": "api", "Action": "deny"});
    let writer = r#"service "api" { policy = "write" }"#;
    let exporter = format!("{MESH}\nservice \"web\" {{ policy = \"write\" }}");
    let both = format!("{MESH}\n{PEERING}");
    let group = json!({"Group": "customers"});
    let cases = [
        (Write::config(defaults("api", "http")), writer),
        (Write::delete("/v1/config/exported-services/default"), MESH),
        (Write::delete(INTENTIONS), OWNER),
        (Write::new("PUT", exact, json!({"Action": "deny"})), OWNER),
        (Write::delete(exact), OWNER),
        (Write::new("PUT", resource, export), &exporter),
        (Write::delete("/v1/peering/acme"), PEERING),
        (Write::new("PUT", TERMS, json!({"Suspended": true})), PEERING),
        (Write::new("PATCH", TERMS, json!({"Suspended": true})), PEERING),
        (Write::delete(TERMS), PEERING),
        (Write::new("PUT", "/v1/operator/peering-group/acme", group), &both),
    ];
    // This token may read everything, and write one unrelated entry.
    let rules = format!("{READER}service \"other\" {{ policy = \"write\" }}");
    let reader = cluster.create_token(&[], &rules).secret;
    let permitted = Write::config(defaults("other", "http"));
    let legacy = Write::new("POST", "/v1/connect/intentions", intention);
    for write in cases.iter().map(|(write, _)| write).chain([&legacy]) {
        let real = write.send(cluster, &reader).unwrap();
        assert_eq!(real.status, 403, "{write:?}: {real:?}");
        let reply = preview(cluster, &reader, &[permitted.clone(), write.clone()]);
        assert_eq!(rejection(&reply), (403, Some("1")), "{write:?}: {reply:?}");
        assert_eq!(reply.body, real.body, "{write:?}");
    }
    for (write, rules) in cases {
        let writes = [write];
        assert_eq!(preview(cluster, "", &writes).status, 403, "{writes:?}");
        let reply = preview(cluster, &cluster.create_token(&[], rules).secret, &writes);
        assert_eq!(rejection(&reply), (200, None), "{writes:?}: {reply:?}");
        assert_eq!(reply.json()["Changes"].as_array().unwrap().len(), 1, "{reply:?}");
        assert!(!reply.body.contains("payroll"), "{writes:?}: {reply:?}");
    }
}

fn check_filter(cluster: &MeshCluster) {
    let reads_web = format!(
        "{OWNER}\nservice_prefix \"web\" {{ policy = \"read\" }}\nnode \"host\" {{ policy = \"read\" }}"
    );
    let deny = Write::delete(INTENTIONS);
    let unpeer = Write::delete("/v1/peering/acme");
    let suspend = Write::new("PUT", TERMS, json!({"Suspended": true}));
    for (write, rules, ended) in [
        (&deny, None, &["payroll -> api", "web -> api"][..]),
        (&deny, Some(reads_web.as_str()), &["web -> api"]),
        (&deny, Some(OWNER), &[]),
        (&unpeer, None, &["payroll -> peer:acme/ledger"]),
        (&unpeer, Some(PEERING), &[]),
        (&suspend, None, &["payroll -> peer:acme/ledger"]),
        (&suspend, Some(PEERING), &[]),
    ] {
        let token = rules.map(|rules| cluster.create_token(&[], rules).secret);
        let token = token.as_deref().unwrap_or(MANAGEMENT_TOKEN);
        let reply = preview(cluster, token, std::slice::from_ref(write));
        let context = format!("{write:?} with {rules:?}: {reply:?}");
        assert_eq!(reply.status, 200, "{context}");
        let result = reply.json();
        let describe = |call: &Value| {
            ["Source", "Destination"].map(|end| call[end].as_str().unwrap()).join(" -> ")
        };
        let mut calls: Vec<_> =
            result["EndedCalls"].as_array().unwrap().iter().map(describe).collect();
        calls.sort();
        assert_eq!(calls, ended, "{context}");
        let verdict = if ended.is_empty() { "unknown" } else { "ends-calls" };
        assert_eq!(result["Verdict"], verdict, "{context}");
        // A young server alone makes the verdict `unknown`, so the reason must be the filter.
        let mut unknowns = result["Unknowns"].as_array().unwrap().iter();
        assert_eq!(unknowns.any(|it| it["Kind"] == "hidden"), rules.is_some(), "{context}");
        assert_eq!(reply.body.contains("payroll"), rules.is_none(), "{context}");
    }

    // A global setting affects services that its writer may not read.
    let global =
        json!({"Kind": "proxy-defaults", "Name": "global", "Config": {"protocol": "http"}});
    let reply = preview(cluster, &cluster.create_token(&[], MESH).secret, &[Write::config(global)]);
    assert_eq!(reply.json()["Verdict"], "unknown", "{reply:?}");
    let is_word = |name| reply.body.split(|c: char| !c.is_alphanumeric()).any(|word| word == name);
    assert!(!["api", "web", "payroll", "ledger"].into_iter().any(is_word), "{reply:?}");
}

fn check_rejected_writes(cluster: &MeshCluster) {
    let preview = |writes: &[Write]| preview(cluster, MANAGEMENT_TOKEN, writes);
    let http = Write::config(defaults("db", "http"));
    let unrelated = Write::config(defaults("other", "http"));
    let router = Write::config(json!({"Kind": "service-router", "Name": "db", "Routes": [
        {"Match": {"HTTP": {"PathPrefix": "/v2"}}, "Destination": {"PrefixRewrite": "/"}},
    ]}));

    // Each write sees those before it, and none after it.
    let reply = preview(&[http.clone(), router.clone(), http.clone()]);
    let changes = &reply.json()["Changes"];
    let effects = [0, 1, 2].map(|index| changes[index]["Effect"].as_str());
    assert_eq!(effects, ["created", "created", "unchanged"].map(Some), "{reply:?}");
    // A patch must not be merged with the stored terms, which lack the suspension.
    let patches = [json!({"Suspended": true}), json!({"Imports": ["ledger"]})];
    let reply = preview(&patches.map(|terms| Write::new("PATCH", TERMS, terms)));
    let is_rejected = rejection(&reply) == (400, Some("1"));
    assert!(is_rejected || reply.json()["Verdict"] == "ends-calls", "{reply:?}");

    let malformed = Write::config(json!({"Kind": "service-default", "Name": "db"}));
    for write in [router, malformed] {
        let real = write.send(cluster, MANAGEMENT_TOKEN).unwrap();
        assert_ne!(real.status, 200);
        let reply = preview(&[unrelated.clone(), unrelated.clone(), write, http.clone()]);
        assert_eq!(rejection(&reply), (real.status, Some("2")), "{reply:?}");
        assert_eq!(reply.body, real.body);
    }

    let create = Write::new("PUT", "/v1/config?cas=0", defaults("db", "grpc"));
    assert_eq!(rejection(&preview(std::slice::from_ref(&create))), (200, None));
    assert_eq!(rejection(&preview(&[http, create])), (409, Some("1")));
}

fn check_bad_requests(cluster: &MeshCluster) {
    let valid = Write::config(defaults("db", "http"));
    let one = |request: Value| json!({"Requests": [valid.to_json(), request]}).to_string();
    let of = |method, path, body| one(Write::new(method, path, body).to_json());
    let nested = json!({"Requests": [valid.to_json()]});
    let node = json!({"Node": "new", "Address": "127.0.0.1"});
    for body in [
        of("PUT", "/v1/kv/key", json!("value")),
        of("PUT", "/v1/catalog/register", node),
        of("PUT", "/v1/acl/token", json!({})),
        of("POST", "/v1/peering/token", json!({"PeerName": "new"})),
        of("PUT", "/v1/agent/maintenance?enable=true", Value::Null),
        of("GET", INTENTIONS, Value::Null),
        of("POST", "/v1/preview", nested),
        of("PUT", "/v1/config", Value::Null),
        of("PUT", "/v1/no\nroute", Value::Null),
        of("PUT", "", Value::Null),
        of("NO METHOD", "/v1/config", defaults("db", "http")),
        one(json!({"Method": "DELETE"})),
        one(json!(7)),
        json!({"Requests": vec![valid.to_json(); 1_001]}).to_string(),
        // A client that misspells the field must not be told that nothing would end.
        json!({"Writes": [valid.to_json()]}).to_string(),
        json!([valid.to_json()]).to_string(),
        "{\"Requests\": [".to_owned(),
        String::new(),
    ] {
        let send = || cluster.agent().request("POST", "/v1/preview", &body).unwrap();
        let reply = without_effect(cluster, send);
        // The commands take 404 and 405 for an agent without the route.
        assert_eq!(reply.status, 400, "{body:.200}: {reply:?}");
        assert_eq!(reply.body.lines().count(), 1, "{body:.200}: {reply:?}");
    }
    // Maintenance is the agent's own state, which reaches the Raft log later.
    assert_eq!(cluster.get("/v1/agent/checks"), json!({}));
}
