//! The topology, routing, instance and proxy pages.

use model::{
    HealthCheck, NodeService, Scope, Timestamp,
    catalog::Registration,
    mesh::proxy_status::{ConfigState, LastRejection, ProxyStatus},
};
use serde_json::{Value, json};
use state::Command;
use ui::{FeatureState, IntentionPolicy, PageData, Shell};

use super::{
    escaping::{assert_every_string_is_escaped, find_injections},
    sample::{SampleCluster, shell},
    text::{row, rows},
};

const PAGES: &[&str] = &[
    "fra1/topology",
    "fra1/proxies",
    "fra1/services/web/topology",
    "fra1/services/api/topology",
    "fra1/services/api/routing",
    "fra1/services/web/instances/n1/web-1",
    ":ams1/fra1/services/stock/topology",
];

fn register(sample: &mut SampleCluster, service: Value, status: &str) {
    let service: NodeService = serde_json::from_value(service).unwrap();
    let scope = match &*service.peer_name {
        "" => Scope::default(),
        peer => Scope::peer("default", peer),
    };
    let mut check = HealthCheck::new("n1".into(), service.id.clone());
    (check.service_id, check.service_name) = (service.id.clone(), service.service.clone());
    (check.status, check.notes) = (status.into(), "Page the shop team".into());
    check.output = "first line\nsecond line".into();
    sample.apply(Command::Register(Registration {
        scope,
        node: serde_json::from_value(json!({"Node": "n1", "Address": "10.1.4.21"})).unwrap(),
        skip_node_update: false,
        service: Some(service),
        checks: vec![check],
    }));
}

/// Registers the instance `NAME-1`, and its sidecar with the given status and upstreams.
fn mesh_service(sample: &mut SampleCluster, name: &str, status: &str, upstreams: &Value) {
    let (id, meta) = (format!("{name}-1"), json!({"version": "1"}));
    register(sample, json!({"ID": id, "Service": name, "Port": 80, "Meta": meta}), "passing");
    let proxy = json!({"DestinationServiceName": name, "DestinationServiceID": id,
        "Upstreams": upstreams});
    let id = format!("{name}-sidecar-proxy");
    let sidecar = json!({"ID": id, "Service": id, "Kind": "connect-proxy", "Port": 21_000,
        "Meta": meta, "Proxy": proxy});
    register(sample, sidecar, status);
}

fn upstream(name: &str, peer: &str) -> Value {
    json!({"DestinationName": name, "DestinationPeer": peer, "LocalBindPort": 9_191})
}

/// Returns a cluster in which `web` calls `api` and a peer's `stock`. `api` routes `/admin` to
/// `admin`, and splits the rest between two subsets, of which only `v1` has an instance.
fn shop() -> SampleCluster {
    let mut sample = SampleCluster::new();
    let upstreams = json!([upstream("api", ""), upstream("stock", "ams1")]);
    mesh_service(&mut sample, "web", "passing", &upstreams);
    let imported = json!({"ID": "stock-proxy", "Service": "stock-proxy", "Kind": "connect-proxy",
        "PeerName": "ams1", "Port": 21_000, "Proxy": {"DestinationServiceName": "stock"}});
    register(&mut sample, imported, "passing");
    for name in ["api", "admin"] {
        mesh_service(&mut sample, name, "passing", &json!([]));
        let defaults = json!({"Kind": "service-defaults", "Name": name, "Protocol": "http"});
        sample.write_config_entry(&defaults);
    }
    for entry in [
        json!({"Kind": "service-resolver", "Name": "api", "Subsets": {
            "v1": {"Filter": "Service.Meta.version == \"1\""},
            "v2": {"Filter": "Service.Meta.version == \"2\""}}}),
        json!({"Kind": "service-splitter", "Name": "api", "Splits": [
            {"Weight": 90, "ServiceSubset": "v1"}, {"Weight": 10, "ServiceSubset": "v2"}]}),
        json!({"Kind": "service-router", "Name": "api", "Routes": [{
            "Match": {"HTTP": {"PathPrefix": "/admin"}}, "Destination": {"Service": "admin"}}]}),
        json!({"Kind": "service-intentions", "Name": "*",
            "Sources": [{"Name": "web", "Action": "allow"}]}),
        json!({"Kind": "service-intentions", "Name": "admin",
            "Sources": [{"Name": "*", "Action": "deny"}]}),
    ] {
        sample.write_config_entry(&entry);
    }
    let last_rejection = Some(LastRejection {
        at: Timestamp::from_millis(1_797_590_460_000),
        resource_type: "listener".to_owned(),
        message: "cannot bind 127.0.0.1:9191".to_owned(),
    });
    let status = ProxyStatus {
        software: "envoy 1.40.0".to_owned(),
        state: ConfigState::Current,
        connected: true,
        ..ProxyStatus::default()
    };
    let disconnected = ProxyStatus {
        state: ConfigState::Disconnected,
        connected: false,
        last_rejection,
        ..status.clone()
    };
    sample.proxies.insert("api-sidecar-proxy".to_owned(), status);
    sample.proxies.insert("web-sidecar-proxy".to_owned(), disconnected);
    sample
}

/// Returns the rest of the row of a call, such as `web → calls api`.
fn call(html: &str, start: &str) -> String {
    let found = rows(html).into_iter().find_map(|row| Some(row.strip_prefix(start)?.to_owned()));
    found.unwrap_or_else(|| panic!("no row {start} in {:#?}", rows(html))).trim().to_owned()
}

#[test]
fn intentions_are_evaluated_for_the_targets_of_the_chain() {
    let html = shop().html("fra1/services/web/topology");
    let api = call(&html, "web → calls api");
    assert!(api.starts_with("Degraded Allow 1 of 1 healthy The subset v2 has no"), "{api}");
    let admin = call(&html, "web → calls admin");
    assert!(admin.starts_with("Broken Deny") && admin.contains("routed from api"), "{admin}");
    assert!(rows(&html)[0].starts_with("web → calls admin"));
    assert!(call(&html, "web → calls stock in ams1").starts_with("Unknown Peer decides"));
}

#[test]
fn default_policy_decides_without_an_intention() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "web", "passing", &json!([upstream("db", "")]));
    mesh_service(&mut sample, "db", "passing", &json!([]));
    for (allows_local, expected) in [(true, "Available Allow"), (false, "Broken Deny")] {
        let intention_policy = IntentionPolicy { allows_local, allows_peers: false };
        let html =
            sample.data("fra1/services/db/topology").html(&Shell { intention_policy, ..shell() });
        assert!(call(&html, "web → calls db").starts_with(expected), "{html}");
    }
}

#[test]
fn allowed_call_is_broken_if_a_hop_is_missing_or_down() {
    let mut sample = SampleCluster::new();
    let mut through_gateway = upstream("labels", "ams1");
    through_gateway["MeshGateway"] = json!({"Mode": "local"});
    let upstreams = json!([
        upstream("db", ""),
        upstream("nosuch", ""),
        upstream("checkout", ""),
        upstream("nosuch", "ams1"),
        through_gateway
    ]);
    mesh_service(&mut sample, "web", "passing", &upstreams);
    mesh_service(&mut sample, "db", "critical", &json!([]));
    let html = sample.html("fra1/services/web/topology");
    for reason in [
        "No instance of db is healthy",
        "No instance of nosuch is registered",
        "checkout has no sidecar",
        "labels has no sidecar",
        "No instance of nosuch is imported from ams1",
        "No local mesh gateway is registered",
    ] {
        let found = rows(&html).into_iter().find(|row| row.contains(reason));
        assert!(found.is_some_and(|row| row.contains(" Broken ")), "{reason}: {:#?}", rows(&html));
    }
}

#[test]
fn peer_callers_are_denied_unless_the_service_is_exported() {
    let mut sample = shop();
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "api",
        "Sources": [{"Name": "picking", "Peer": "ams1", "Action": "allow"}]}));
    let blocked = call(&sample.html("fra1/topology"), "picking in ams1 → calls api");
    assert!(blocked.starts_with("Blocked Deny") && blocked.contains("not exported"), "{blocked}");
    sample.write_config_entry(&json!({"Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "api", "Consumers": [{"Peer": "ams1"}]}]}));
    let html = sample.html("fra1/topology?peer=ams1");
    assert!(call(&html, "picking in ams1 → calls api").starts_with("Available Allow"));
    assert!(rows(&html).iter().all(|row| row.contains(" in ams1 ")), "{:#?}", rows(&html));
}

#[test]
fn acls_hide_routing_decisions_and_callers() {
    let sample = shop();
    let rules = r#"service_prefix "web" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let html = sample.data_with_rules("fra1/services/web/topology", rules).html(&shell());
    let api = call(&html, "web → calls api");
    assert!(api.starts_with("Unknown Unknown") && api.contains("service:read on api"), "{api}");
    assert!(!html.contains("admin"), "{html}");
    let wider = format!(r#"{rules} service "api" {{ policy = "read" }}"#);
    let html = sample.data_with_rules("fra1/services/web/topology", &wider).html(&shell());
    let api = call(&html, "web → calls api");
    assert!(api.starts_with("Unknown Allow") && api.contains("hide the sidecars"), "{api}");
    assert!(!sample.data_with_rules("fra1/services/api/routing", rules).is_found());
    let html = sample.data_with_rules("fra1/proxies", rules).html(&shell());
    assert!(html.contains("web-sidecar-proxy") && !html.contains("api-sidecar-proxy"));
    let rules = r#"service "api" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let html = sample.data_with_rules("fra1/services/api/topology", rules).html(&shell());
    assert_eq!(rows(&html), Vec::<String>::new());
}

#[test]
fn unknown_objects_are_not_found() {
    let sample = shop();
    for path in ["nosuch/topology", "nosuch/routing", "web/instances/n1/nosuch"] {
        assert!(!sample.data(&format!("fra1/services/{path}")).is_found(), "{path}");
    }
}

#[test]
fn routing_shows_routes_weights_and_the_subset_without_instances() {
    let html = shop().html("fra1/services/api/routing");
    let (admin, rest) = html.split_once("All other requests").unwrap();
    assert!(admin.contains("Path starts with /admin"), "{admin}");
    let (v1, v2) = rest.split_once("<b>10%</b>").unwrap();
    assert!(v1.contains("<b>90%</b>") && v1.contains("receives the traffic"), "{v1}");
    assert!(!v1.contains("This traffic fails") && v2.contains("This traffic fails"), "{v2}");
}

#[test]
fn routing_marks_the_failover_target_that_takes_over() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "db", "critical", &json!([]));
    mesh_service(&mut sample, "replica", "passing", &json!([]));
    sample.write_config_entry(&json!({"Kind": "service-resolver", "Name": "db",
        "Failover": {"*": {"Targets": [{"Service": "replica"}]}}}));
    let html = sample.html("fra1/services/db/routing");
    assert!(html.contains("Failover 1 · receives the traffic"), "{html}");
    assert!(!html.contains("Primary · receives") && !html.contains("This traffic fails"));
}

#[test]
fn instance_page_has_upstreams_metadata_and_notes() {
    let html = shop().html("fra1/services/web/instances/n1/web-1/health-checks");
    assert!(row(&html, "api").starts_with("api Degraded 127.0.0.1:9191 Allow"), "{html}");
    assert!(html.contains("<dt>version</dt><dd>1</dd>") && html.contains("Page the shop team"));
    assert!(html.contains("first line …</code></summary>") && html.contains("line\nsecond line"));
}

#[test]
fn proxy_without_a_report_is_unknown_although_its_checks_pass() {
    let html = shop().html("fra1/proxies");
    assert!(row(&html, "admin-sidecar-proxy").starts_with("admin-sidecar-proxy Unknown"));
    let api = row(&html, "api-sidecar-proxy");
    assert!(api.contains(" OK sidecar of api n1 envoy 1.40.0 current"), "{api}");
    let web = &rows(&html)[0];
    assert!(web.starts_with("web-sidecar-proxy Broken") && web.contains("cannot bind"), "{web}");
}

#[test]
fn rates_are_requested_only_with_a_provider() {
    let data = shop().data("fra1/services/web/topology");
    let html = data.html(&shell());
    assert!(html.contains("No request or error rates") && !html.contains("data-rate="));
    assert!(!html.contains("assets/mesh."));
    let html = data.html(&Shell { metrics: FeatureState::On, ..shell() });
    assert!(html.contains("assets/mesh.") && html.contains("ams1/default/stock"), "{html}");
}

#[test]
fn graph_is_bounded_and_keeps_the_broken_call_in_view() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "db", "passing", &json!([]));
    for index in 0..2_000 {
        let name = format!("app-{index:04}");
        mesh_service(&mut sample, &name, "passing", &json!([upstream("db", "")]));
    }
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "app-1999", "Action": "deny"}]}));
    let html = sample.html("fra1/services/db/topology");
    let (graph, _) = html.split_once("<table").unwrap();
    assert_eq!(graph.matches("class=\"node\"").count(), 2 * 11);
    assert!(graph.contains("app-1999") && graph.contains("1991 more"), "{graph}");
    assert_eq!(rows(&html).len(), 100);
}

#[test]
fn pages_escape_every_string() {
    assert_every_string_is_escaped(&shop(), PAGES);
    let mut sample = SampleCluster::empty();
    let name = "\"><evil onclick=1>";
    mesh_service(&mut sample, "web", "passing", &json!([upstream(name, ""), upstream("a", name)]));
    let data = sample.data("fra1/services/web/topology");
    let html = data.html(&Shell { metrics: FeatureState::On, ..shell() });
    assert!(html.contains("evil onclick"));
    assert_eq!(find_injections(&html), Vec::<String>::new());
}

#[test]
fn pages_survive_the_rpc_encoding_and_have_unique_ids() {
    let sample = shop();
    for path in PAGES {
        let data = sample.data(path);
        let bytes = state::msgpack::write(Vec::new(), &data).unwrap();
        assert_eq!(state::msgpack::read::<PageData>(&bytes).unwrap(), data, "{path}");
        let html = data.html(&Shell { metrics: FeatureState::On, ..shell() });
        let mut seen = std::collections::BTreeSet::new();
        for id in html.split(" id=\"").skip(1).filter_map(|rest| rest.split('"').next()) {
            assert!(seen.insert(id), "{path} repeats {id}");
        }
    }
}
