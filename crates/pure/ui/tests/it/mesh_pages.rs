//! The routing, instance, node and proxy pages, and properties of all mesh pages.

use model::{
    Timestamp,
    mesh::proxy_status::{ConfigState, LastRejection, ProxyStatus, WithdrawnProxy},
    mesh::traffic::{Direction, Reason},
};
use serde_json::json;
use ui::{FeatureState, PageData, Shell};

use super::{
    escaping::{assert_every_string_is_escaped, find_injections},
    sample::{SampleCluster, shell},
    sample_mesh::{flow, mesh_service, register, running, shop, upstream},
    text::{row, rows},
};

pub(crate) const PAGES: &[&str] = &[
    "fra1/topology",
    "fra1/proxies",
    "fra1/services/web/topology",
    "fra1/services/api/topology",
    "fra1/services/api/routing",
    "fra1/services/web/instances/n1/web-1",
    ":ams1/fra1/services/stock/topology",
];

/// Returns the shop with one proxy that is disconnected, and one that no agent has reported.
fn shop_with_faulty_proxies() -> SampleCluster {
    let mut sample = shop();
    let last_rejection = Some(LastRejection {
        at: Timestamp::from_millis(1_797_590_460_000),
        resource_type: "listener".to_owned(),
        message: "cannot bind 127.0.0.1:9191".to_owned(),
    });
    let state = ConfigState::Disconnected;
    let disconnected = ProxyStatus { state, connected: false, last_rejection, ..running() };
    sample.proxies.insert("web-sidecar-proxy".to_owned(), disconnected);
    sample.proxies.remove("admin-sidecar-proxy");
    let failing = flow(Direction::Outbound, ["web", "api"], &[(Reason::Reset, 100)]);
    sample.flows.insert("web-sidecar-proxy".to_owned(), vec![failing]);
    sample
}

#[test]
fn unknown_objects_are_not_found() {
    let sample = shop();
    for path in ["nosuch", "nosuch/topology", "nosuch/routing", "web/instances/n1/nosuch"] {
        assert!(!sample.data(&format!("fra1/services/{path}")).is_found(), "{path}");
    }
}

#[test]
fn routing_shows_routes_weights_and_the_subset_without_instances() {
    let html = shop().html("fra1/services/api/routing");
    let (admin, rest) = html.split_once("All other requests").unwrap();
    assert!(admin.contains("Path starts with /admin"), "{admin}");
    let (v1, v2) = rest.split_once("id=\"resolver-2\"").unwrap();
    assert!(v1.contains("#resolver-2\"><b>10%</b>"), "{v1}");
    assert!(v1.contains("<b>90%</b>") && v1.contains("receives the traffic"), "{v1}");
    assert!(!v1.contains("This traffic fails") && v2.contains("This traffic fails"), "{v2}");
}

#[test]
fn routes_share_a_subset_and_its_form_needs_write_access() {
    let mut sample = shop();
    sample.write_config_entry(&json!({"Kind": "service-router", "Name": "api", "Routes": [{
        "Match": {"HTTP": {"PathPrefix": "/old"}}, "Destination": {"ServiceSubset": "v1"}}]}));
    let page = "fra1/services/api/routing";
    let html = sample.html(page);
    let counts =
        ["subset <b>v1</b>", "\"#resolver-0\"", "data-split="].map(|it| html.matches(it).count());
    assert_eq!(counts, [1, 2, 2]);
    let read_only =
        sample.data_with_rules(page, r#"service "api" { policy = "read" }"#).html(&shell());
    assert!(html.contains("Save changes") && !read_only.contains("Save changes"));
    assert!(read_only.contains("service:write"), "{read_only}");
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
    assert!(row(&html, "api").starts_with("api Warning 127.0.0.1:9191 Allow"), "{html}");
    assert!(html.contains("<dt>version</dt><dd>1</dd>") && html.contains("Page the shop team"));
    assert!(html.contains("first line …</code></summary>") && html.contains("line\nsecond line"));
}

#[test]
fn proxy_without_a_report_is_unknown_although_its_checks_pass() {
    let html = shop_with_faulty_proxies().html("fra1/proxies");
    assert!(row(&html, "admin-sidecar-proxy").contains("sidecar of admin Unknown"));
    let api = row(&html, "api-sidecar-proxy");
    assert!(api.contains(" sidecar of api OK n1 envoy 1.40.0 current"), "{api}");
    let web = &rows(&html)[0];
    assert!(
        web.starts_with("web-sidecar-proxy sidecar of web Broken") && web.contains("cannot bind"),
        "{web}"
    );
}

#[test]
fn proxy_that_its_agent_withdrew_from_the_catalog_is_shown() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "web", "passing", &json!([upstream("db", "")]));
    register(&mut sample, json!({"ID": "db-1", "Service": "db"}), "passing");
    let [name, kind, service] = ["db-proxy", "connect-proxy", "db"].map(str::to_owned);
    let withdrawn = Some(Box::new(WithdrawnProxy { name, kind, service }));
    let status = ProxyStatus { state: ConfigState::Denied, withdrawn, ..running() };
    sample.proxies.insert("db-proxy".to_owned(), status);
    for path in ["proxies", "services/db/instances/n1/db-1", "services/web/topology"] {
        let row = rows(&sample.html(&format!("fra1/{path}"))).swap_remove(0);
        assert!(row.contains(" Broken ") && row.contains("has a rejected token"), "{path}: {row}");
    }
}

#[test]
fn rates_are_requested_only_with_a_provider() {
    let data = shop().data("fra1/services/web/topology");
    let html = data.html(&shell());
    assert!(!html.contains("Prometheus") && !html.contains("data-rate="));
    assert!(!html.contains("assets/mesh."));
    let html = data.html(&Shell { metrics: FeatureState::On, ..shell() });
    assert!(html.contains("assets/mesh.") && html.contains("ams1/default/stock"), "{html}");
}

#[test]
fn dashboard_link_has_the_encoded_name_of_a_local_service() {
    let mut sample = shop();
    register(&mut sample, json!({"ID": "a", "Service": "a&b"}), "passing");
    let template = "https://grafana/d?s={{Service.Name}}/{{Service.Namespace}}/{{Datacenter}}";
    let shell = Shell { service_dashboard: Some(template.into()), ..shell() };
    let html = sample.data("fra1/services/a%26b").html(&shell);
    assert!(html.contains(r#"href="https://grafana/d?s=a%26b/default/fra1""#), "{html}");
    assert!(!sample.data(":ams1/fra1/services/stock").html(&shell).contains("grafana"));
}

#[test]
fn instances_of_a_large_service_can_be_searched() {
    let mut sample = SampleCluster::empty();
    for index in 0..11 {
        let instance =
            json!({"ID": format!("db-{index}"), "Service": "db", "Tags": [format!("t{index}x")]});
        register(&mut sample, instance, "passing");
    }
    let html = sample.html("fra1/services/db?filter=t7x");
    assert_eq!(html.matches("<tr id=\"i-").count(), 1);
    assert!(row(&html, "db-7").contains("t7x"));
}

#[test]
fn node_page_counts_the_sidecar_towards_its_instance() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "web", "critical", &json!([]));
    let html = sample.html("fra1/nodes/n1");
    assert!(row(&html, "web").starts_with("web Critical web-1"), "{:#?}", rows(&html));
    assert!(html.contains("services/web/instances/n1/web-1"));
}

#[test]
fn pages_escape_every_string() {
    assert_every_string_is_escaped(&shop_with_faulty_proxies(), PAGES);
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
