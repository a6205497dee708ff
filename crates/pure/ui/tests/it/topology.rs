//! The state of calls in the topologies.

use model::mesh::{
    proxy_status::{ConfigState, ProxyStatus},
    traffic::{
        Direction::{Inbound, Outbound},
        Flow, Reason,
    },
};
use serde_json::json;
use ui::{IntentionPolicy, Shell};

use super::{
    sample::{SampleCluster, shell},
    sample_mesh::{call, flow, mesh_service, register, running, shop, upstream},
    text::rows,
};

const READ_NODES: &str = r#"node_prefix "" { policy = "read" }"#;

/// Returns a cluster in which the call from `web` to `db` is available.
fn web_and_db() -> SampleCluster {
    let mut sample = SampleCluster::new();
    mesh_service(&mut sample, "web", "passing", &json!([upstream("db", "")]));
    mesh_service(&mut sample, "db", "passing", &json!([]));
    sample
}

#[track_caller]
fn assert_call(html: &str, start: &str, state: &str, reason: &str) {
    let row = call(html, start);
    assert!(row.starts_with(state) && row.contains(reason), "{start}: {row}");
}

#[test]
fn intentions_are_evaluated_for_the_targets_of_the_chain() {
    let html = shop().html("fra1/services/web/topology");
    let api = call(&html, "web → calls api");
    assert!(api.starts_with("Warning Allow 1 of 1 healthy Not reported The subset v2"), "{api}");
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
    for (allows_local, expected) in [(true, "OK Allow"), (false, "Broken Deny")] {
        let intention_policy = IntentionPolicy { allows_local, allows_peers: false };
        let html =
            sample.data("fra1/services/db/topology").html(&Shell { intention_policy, ..shell() });
        assert!(call(&html, "web → calls db").starts_with(expected), "{html}");
    }
}

#[test]
fn allowed_call_is_broken_if_a_hop_is_missing_or_down() {
    let mut sample = shop();
    let mut through_gateway = upstream("stock", "ams1");
    through_gateway["MeshGateway"] = json!({"Mode": "local"});
    let upstreams = json!([
        upstream("db", ""),
        upstream("nosuch", ""),
        upstream("checkout", ""),
        upstream("nosuch", "ams1"),
        upstream("labels", "ams1"),
        through_gateway
    ]);
    mesh_service(&mut sample, "web", "passing", &upstreams);
    mesh_service(&mut sample, "db", "critical", &json!([]));
    let html = sample.html("fra1/services/web/topology");
    for reason in [
        "sidecar of db on node n1 is down",
        "No instance of nosuch is registered",
        "checkout has no sidecar",
        "labels has no sidecar",
        "ams1/nosuch cannot be called",
        "ams1/stock cannot be called",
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
    assert!(blocked.starts_with("Blocked Not evaluated"), "{blocked}");
    assert!(blocked.contains("not exported") && !blocked.contains("Deny"), "{blocked}");
    sample.write_config_entry(&json!({"Kind": "exported-services", "Name": "default",
        "Services": [{"Name": "api", "Consumers": [{"Peer": "ams1"}]}]}));
    let html = sample.html("fra1/topology?peer=ams1");
    assert!(call(&html, "picking in ams1 → calls api").starts_with("OK Allow"));
    assert!(rows(&html).iter().all(|row| row.contains(" in ams1 ")), "{:#?}", rows(&html));
}

#[test]
fn proxy_status_decides_although_all_checks_pass() {
    let with = |state| Some(ProxyStatus { state, ..running() });
    let warnings = vec!["access logs are not supported".to_owned()];
    for (proxy, status, state, reason) in [
        ("web", with(ConfigState::Denied), "Broken", "rejected token"),
        ("web", with(ConfigState::Rejected), "Warning", "rejected its configuration"),
        ("db", with(ConfigState::Disconnected), "Unknown", "is disconnected"),
        ("db", None, "Unknown", "no agent has reported it"),
        ("db", Some(ProxyStatus { warnings, ..running() }), "OK", ""),
    ] {
        let (mut sample, id) = (web_and_db(), format!("{proxy}-sidecar-proxy"));
        let is_faulty = status.as_ref().is_some_and(|it| it.state != ConfigState::Current);
        sample.proxies.remove(&id);
        sample.proxies.extend(status.map(|status| (id, status)));
        let html = sample.html("fra1/services/db/topology");
        assert_call(&html, "web → calls db", state, reason);
        let has_faulty_card = html.contains("Proxy fault</span> <span>");
        assert_eq!(has_faulty_card, is_faulty, "{html}");
    }
}

#[test]
fn call_from_a_peer_needs_an_active_peering() {
    let mut sample = web_and_db();
    let cases = [
        ("ams1", "OK", ""),
        ("billing", "Warning", "does not deliver"),
        ("warehouse-gdansk", "Warning", "is FAILING"),
        ("store-porto", "Blocked", "is PENDING"),
        ("store-lille", "Blocked", "is TERMINATED"),
        ("nosuch", "Blocked", "no peer named nosuch"),
    ];
    let sources = cases.map(|(peer, ..)| json!({"Name": "app", "Peer": peer, "Action": "allow"}));
    let consumers = cases.map(|(peer, ..)| json!({"Peer": peer}));
    for entry in [
        json!({"Kind": "service-intentions", "Name": "db", "Sources": sources}),
        json!({"Kind": "service-intentions", "Name": "*", "Sources": [sources[0]]}),
        json!({"Kind": "exported-services", "Name": "default",
            "Services": [{"Name": "db", "Consumers": consumers}]}),
    ] {
        sample.write_config_entry(&entry);
    }
    let html = sample.html("fra1/topology");
    for (peer, state, reason) in cases {
        assert_call(&html, &format!("app in {peer} → calls db"), state, reason);
    }
    assert!(html.contains("call?source=app&#38;source-peer=ams1&#38;"), "{html}");
    assert_call(&html, "app in ams1 → calls All services (*)", "Unknown", "each service");
    let rules = format!(r#"{READ_NODES} service_prefix "" {{ policy = "read" }}"#);
    let html = sample.data_with_rules("fra1/topology", &rules).html(&shell());
    assert_call(&html, "app in ams1 → calls db", "Unknown", "needs peering:read");
}

#[test]
fn export_outside_the_mesh_is_no_broken_call() {
    let html = SampleCluster::new().html("fra1/services/customers-read/topology");
    let start = "All services (*) in warehouse-leipzig → calls customers-read";
    assert_call(&html, start, "Unknown Not in the mesh", "Intentions do not apply");
}

#[test]
fn l7_permissions_that_allow_nothing_deny_the_call() {
    let mut sample = web_and_db();
    sample
        .write_config_entry(&json!({"Kind": "service-defaults", "Name": "db", "Protocol": "http"}));
    for (action, allows_local, state) in [
        ("deny", false, "Broken Deny"),
        ("deny", true, "Unknown L7"),
        ("allow", false, "Unknown L7"),
    ] {
        let permissions = json!([{"Action": action, "HTTP": {"PathPrefix": "/v1"}}]);
        sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
            "Sources": [{"Name": "web", "Permissions": permissions}]}));
        let intention_policy = IntentionPolicy { allows_local, allows_peers: false };
        let html =
            sample.data("fra1/services/db/topology").html(&Shell { intention_policy, ..shell() });
        assert_call(&html, "web → calls db", state, "An L7 intention");
    }
    let permission = |action, path| json!({"Action": action, "HTTP": {"PathPrefix": path}});
    let shadowed = [permission("deny", "/"), permission("allow", "/v1")];
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "web", "Permissions": shadowed}]}));
    let intention_policy = IntentionPolicy { allows_local: true, allows_peers: false };
    let html =
        sample.data("fra1/services/db/topology").html(&Shell { intention_policy, ..shell() });
    assert_call(&html, "web → calls db", "Broken Deny", "allows no request");
}

#[test]
fn healthy_terminating_gateway_does_not_vouch_for_a_missing_service() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "web", "passing", &json!([upstream("db", "")]));
    sample.write_config_entry(
        &json!({"Kind": "terminating-gateway", "Name": "egress", "Services": [{"Name": "db"}]}),
    );
    let gateway = json!({"ID": "egress", "Service": "egress", "Kind": "terminating-gateway"});
    register(&mut sample, gateway, "passing");
    sample.proxies.insert("egress".to_owned(), running());
    let page = "fra1/services/web/topology";
    assert_call(&sample.html(page), "web → calls db", "Broken", "No instance of db is registered");
    register(&mut sample, json!({"ID": "db", "Service": "db", "Port": 5_432}), "passing");
    assert_call(&sample.html(page), "web → calls db", "OK", "via terminating gateway");
    let failing = flow(Inbound, ["web", "db"], &[(Reason::Tls, 100)]);
    sample.flows.insert("egress".to_owned(), vec![failing]);
    for source in ["web", "egress"] {
        let html = sample.html(&format!("fra1/services/{source}/topology"));
        assert_call(&html, &format!("{source} → calls db"), "Broken", "TLS handshake");
    }
}

#[test]
fn second_upstream_to_the_same_service_adds_its_subset() {
    let mut sample = web_and_db();
    let upstreams =
        json!([upstream("db", ""), {"DestinationName": "next", "LocalBindPort": 9_192}]);
    mesh_service(&mut sample, "web", "passing", &upstreams);
    sample.write_config_entry(&json!({"Kind": "service-resolver", "Name": "db",
        "Subsets": {"v2": {"Filter": "Service.Meta.version == \"2\""}}}));
    sample.write_config_entry(&json!({"Kind": "service-resolver", "Name": "next",
        "Redirect": {"Service": "db", "ServiceSubset": "v2"}}));
    assert_call(
        &sample.html("fra1/services/db/topology"),
        "web → calls db",
        "Warning",
        "subset v2",
    );
}

#[test]
fn services_that_acls_hide_are_not_named() {
    let sample = shop();
    let rules = format!(r#"{READ_NODES} service_prefix "web" {{ policy = "read" }}"#);
    let wider = format!(r#"{rules} service "api" {{ policy = "read" }}"#);
    let html = |path: &str, rules: &str| sample.data_with_rules(path, rules).html(&shell());
    for path in ["fra1/services/web/topology", "fra1/topology"] {
        for name in [">api", "admin", "stock", "ams1", "orders", "warehouse"] {
            assert!(!html(path, &rules).contains(name), "{path} names {name}");
        }
    }
    let page = html("fra1/services/web/topology", &rules);
    assert_eq!(rows(&page).len(), 1);
    assert_call(&page, "web → calls Services hidden by ACLs", "Unknown", "needs service:read");
    let page = html("fra1/services/web/topology", &wider);
    assert_call(&page, "web → calls api", "Unknown Allow", "hide the sidecars");
    assert!(!page.contains("admin") && !page.contains("hide\">OK<"), "{page}");
    for path in ["api/routing", "api/topology"] {
        assert!(!sample.data_with_rules(&format!("fra1/services/{path}"), &rules).is_found());
    }
    let page = html("fra1/proxies", &rules);
    assert!(page.contains("web-sidecar-proxy") && !page.contains("api-sidecar-proxy"));
    let rules = format!(r#"{READ_NODES} service "api" {{ policy = "read" }}"#);
    assert_eq!(rows(&html("fra1/services/api/topology", &rules)), Vec::<String>::new());
}

#[test]
fn graph_is_bounded_and_keeps_the_broken_call_in_view() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "db", "passing", &json!([]));
    for index in 0..300 {
        let name = format!("app-{index:03}");
        mesh_service(&mut sample, &name, "passing", &json!([upstream("db", "")]));
    }
    sample.write_config_entry(&json!({"Kind": "service-intentions", "Name": "db",
        "Sources": [{"Name": "app-299", "Action": "deny"}]}));
    let html = sample.html("fra1/services/db/topology");
    let (graph, _) = html.split_once("<table").unwrap();
    assert_eq!(graph.matches("class=\"edge\"").count(), 24);
    assert!(graph.contains("app-299") && graph.contains("<b>276</b>"), "{graph}");
    assert_eq!(rows(&html).len(), 50);
    let html = sample.html("fra1/services/db/topology?filter=app-150");
    assert_eq!((html.matches("class=\"edge\"").count(), rows(&html).len()), (1, 1));
}

fn report(sample: &mut SampleCluster, service: &str, flows: &[Flow]) {
    sample.flows.insert(format!("{service}-sidecar-proxy"), flows.to_vec());
}

#[test]
fn idle_call_differs_from_an_unreported_one_and_a_healthy_one_has_no_label() {
    let mut sample = web_and_db();
    let page = "fra1/topology?filter=web";
    assert_call(&sample.html(page), "web → calls db", "OK", "Not reported");
    report(&mut sample, "web", &[]);
    assert_call(&sample.html(page), "web → calls db", "OK", "No recent calls");
    report(&mut sample, "web", &[flow(Outbound, ["web", "DB"], &[])]);
    let html = sample.html(page);
    assert_call(&html, "web → calls db", "OK", "10 req/s 0% 12 ms Check call");
    assert!(html.contains("10 req/s · 12 ms") && !html.contains("class=\"pill\""), "{html}");
}

#[test]
fn call_that_only_the_traffic_shows_is_listed_for_tokens_that_read_both_ends() {
    let mut sample = web_and_db();
    mesh_service(&mut sample, "cron", "passing", &json!([]));
    report(&mut sample, "db", &[flow(Inbound, ["cron", "db"], &[(Reason::Application, 100)])]);
    let rules = format!(r#"{READ_NODES} service_prefix "db" {{ policy = "read" }}"#);
    for page in ["fra1/topology", "fra1/services/db/topology"] {
        assert_call(&sample.html(page), "cron → calls db", "Broken", "the application itself");
        let html = sample.data_with_rules(page, &rules).html(&shell());
        assert!(!html.contains("cron") && !html.contains("req/s"), "{html}");
    }
}

#[test]
fn failures_of_a_split_count_for_the_target_that_explains_them() {
    let mut sample = web_and_db();
    mesh_service(&mut sample, "next", "passing", &json!([]));
    sample.write_config_entry(&json!({"Kind": "proxy-defaults", "Name": "global",
        "Config": {"protocol": "http"}}));
    sample.write_config_entry(&json!({"Kind": "service-splitter", "Name": "db",
        "Splits": [{"Weight": 50}, {"Weight": 50, "Service": "next"}]}));
    report(&mut sample, "web", &[flow(Outbound, ["web", "db"], &[(Reason::ErrorResponse, 50)])]);
    report(&mut sample, "db", &[flow(Inbound, ["web", "db"], &[])]);
    report(&mut sample, "next", &[]);
    assert_call(&sample.html("fra1/topology"), "web → calls next", "Broken", "error response");
    report(
        &mut sample,
        "next",
        &[flow(Inbound, ["web", "next"], &[(Reason::RequestTimeout, 100)])],
    );
    let html = sample.html("fra1/topology");
    assert_call(&html, "web → calls next", "Broken", "request timeout");
    assert_call(&html, "web → calls db", "OK", " 0% ");
}

#[test]
fn traffic_decides_if_the_peer_cannot_be_asked() {
    let mut sample = shop();
    for (failed, state) in [(0, "OK"), (100, "Broken")] {
        report(
            &mut sample,
            "web",
            &[flow(Outbound, ["web", "ams1/stock"], &[(Reason::Reset, failed)])],
        );
        assert_call(&sample.html("fra1/topology"), "web → calls stock in ams1", state, "10 req/s");
    }
}

#[test]
fn fault_of_many_local_calls_is_spelled_out_once() {
    let mut sample = SampleCluster::empty();
    mesh_service(&mut sample, "db", "critical", &json!([]));
    for index in 0..40 {
        mesh_service(&mut sample, &format!("app-{index}"), "passing", &json!([upstream("db", "")]));
    }
    let html = sample.html("fra1/topology");
    assert_eq!(html.matches("class=\"edge\"").count(), 24);
    assert_eq!((rows(&html).len(), html.matches("<summary>Down<").count()), (40, 39));
}

#[test]
fn idle_sidecar_does_not_speak_for_one_that_does_not_report() {
    let mut sample = web_and_db();
    let old = json!({"ID": "old", "Service": "web-sidecar-proxy", "Kind": "connect-proxy",
        "Port": 21_001, "Proxy": {"DestinationServiceName": "web"}});
    register(&mut sample, old, "passing");
    sample.proxies.insert("old".to_owned(), running());
    report(&mut sample, "web", &[]);
    assert_call(&sample.html("fra1/topology"), "web → calls db", "OK", "Not reported");
    let failing = flow(Inbound, ["web", "db"], &[(Reason::ConnectFailed, 100)]);
    report(&mut sample, "db", &[Flow { is_http: false, ..failing }]);
    assert_call(&sample.html("fra1/topology"), "web → calls db", "Broken", "cannot connect");
}
