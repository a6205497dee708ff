//! The calls and limits on the pages of a peer and a peer group, and named ports.

use model::{
    PeeringState,
    mesh::traffic::{
        Direction::{Inbound, Outbound},
        Flow, Reason,
    },
};
use serde_json::{Value, json};

use super::{
    escaping::assert_every_string_is_escaped,
    sample::{SampleCluster, shell},
    sample_mesh::{call, flow, mesh_service, register, running, shop, upstream},
    text::{row, rows, visible},
};

const PEER: &str = "fra1/peers/ams1";
const GROUP: &str = "fra1/peers/group:shops";
const MEMBERS: &str = "fra1/peers/group:shops/members";

fn apply(sample: &mut SampleCluster, command: Value) {
    sample.apply(serde_json::from_value(command).unwrap());
}

fn report(sample: &mut SampleCluster, proxy: &str, flows: Vec<Flow>) {
    sample.flows.insert(proxy.to_owned(), flows);
}

fn add_gateway(sample: &mut SampleCluster, id: &str, flows: Vec<Flow>) {
    let gateway = json!({"ID": id, "Service": "edge", "Kind": "mesh-gateway", "Port": 8_443});
    register(sample, gateway, "passing");
    sample.proxies.insert(id.to_owned(), running());
    report(sample, id, flows);
}

/// Returns a cluster whose group `shops` may call `pay` at 8 calls a second. `web` has an upstream
/// to the member `ams1`. Both sidecars report that they have no calls.
fn vendor() -> SampleCluster {
    let mut sample = shop();
    mesh_service(&mut sample, "pay", "passing", &json!([]));
    let terms = json!({"Partition": "default", "Name": "group:shops", "MaxRate": 8});
    apply(&mut sample, json!({"PeeringTermsPut": {"terms": terms}}));
    for name in ["ams1", "warehouse-leipzig"] {
        let member = json!({"partition": "default", "name": name, "group": "shops"});
        apply(&mut sample, json!({"PeerGroupPut": member}));
    }
    let services = json!([{"Name": "pay", "Consumers": [{"Peer": "group:shops"}]}]);
    let sources = json!([{"Name": "till", "Peer": "group:shops", "Action": "allow"}]);
    for entry in [
        json!({"Kind": "exported-services", "Name": "default", "Services": services}),
        json!({"Kind": "service-intentions", "Name": "pay", "Sources": sources}),
    ] {
        sample.write_config_entry(&entry);
    }
    report(&mut sample, "pay-sidecar-proxy", Vec::new());
    report(&mut sample, "web-sidecar-proxy", Vec::new());
    sample
}

/// Adds calls: `ams1` is at its limit and is called by `web`, and `warehouse-leipzig` is served.
fn busy() -> SampleCluster {
    let mut sample = vendor();
    let mut limited = flow(Inbound, ["ams1/till", "pay"], &[(Reason::RateLimited, 20)]);
    limited.key.port = Some("grpc".into());
    let mut served = flow(Inbound, ["warehouse-leipzig/till", "pay"], &[]);
    served.period *= 5;
    add_gateway(&mut sample, "edge-1", vec![limited, served]);
    let other = flow(Inbound, ["billing/till", "pay"], &[]);
    report(&mut sample, "pay-sidecar-proxy", vec![other]);
    let calls = ["ams1/stock", "api"].map(|to| flow(Outbound, ["web", to], &[]));
    report(&mut sample, "web-sidecar-proxy", calls.into());
    sample
}

/// Returns the visible text of the summary of one direction.
fn direction(html: &str, id: &str) -> String {
    let (_, rest) = html.split_once(&format!("<div id=\"calls-{id}\"")).unwrap();
    let (element, _) = rest.split_once("</div>").unwrap();
    visible(&element.replace("<dd", "<i> <dd"))
}

#[test]
fn peer_page_has_only_its_own_calls_in_both_directions() {
    let html = busy().html(PEER);
    assert_eq!(direction(&html, "in"), "From ams1 10 req/s 20% errors");
    assert_eq!(direction(&html, "out"), "To ams1 10 req/s 0% errors");
    assert!(call(&html, "till in ams1 → calls pay").contains("grpc"));
    assert!(call(&html, "web → calls stock in ams1").contains("10 req/s"));
    assert_eq!(rows(&html).iter().filter(|row| row.contains("→ calls")).count(), 2);
}

#[test]
fn call_that_a_resolver_sends_to_the_peer_is_a_call_to_it() {
    let mut sample = vendor();
    let redirect = json!({"Service": "stock", "Peer": "ams1"});
    let resolver = json!({"Kind": "service-resolver", "Name": "depot", "Redirect": redirect});
    sample.write_config_entry(&resolver);
    report(&mut sample, "web-sidecar-proxy", vec![flow(Outbound, ["web", "depot"], &[])]);
    assert_eq!(direction(&sample.html(PEER), "out"), "To ams1 10 req/s 0% errors");
    assert!(direction(&sample.html("fra1/peers/billing"), "out").ends_with("No recent calls"));
}

#[test]
fn silent_proxy_is_never_shown_as_idle() {
    for (proxy, silent, idle) in [("pay", "in", "out"), ("web", "out", "in")] {
        let mut sample = vendor();
        assert!(row(&sample.html(MEMBERS), "ams1").contains("No recent calls"));
        sample.flows.remove(&format!("{proxy}-sidecar-proxy"));
        for html in [PEER, GROUP].map(|path| sample.html(path)) {
            let text = direction(&html, silent);
            assert!(text.contains("Not reported") && text.ends_with("calls: 1"), "{text}");
            assert!(direction(&html, idle).ends_with("No recent calls"));
        }
        assert!(row(&sample.html(MEMBERS), "ams1").contains("Not reported"));
    }
}

#[test]
fn member_is_not_ok_while_some_of_its_calls_are_not_reported() {
    let mut sample = vendor();
    report(&mut sample, "pay-sidecar-proxy", vec![flow(Inbound, ["ams1/till", "pay"], &[])]);
    assert!(row(&sample.html(MEMBERS), "ams1").contains("OK"));
    sample.flows.remove("web-sidecar-proxy");
    assert!(row(&sample.html(MEMBERS), "ams1").contains("Not reported"));
}

#[test]
fn limit_is_used_at_the_busiest_gateway_and_refuses_at_all() {
    let mut sample = busy();
    assert_eq!(row(&sample.html(PEER), "pay"), "pay port grpc 100% 8.0 req/s of 8 2.0 req/s");
    let mut second = flow(Inbound, ["ams1/till", "pay"], &[(Reason::RateLimited, 50)]);
    second.key.port = Some("grpc".into());
    add_gateway(&mut sample, "edge-2", vec![second]);
    let html = sample.html(GROUP);
    assert_eq!(call(&html, "ams1 → calls pay"), "port grpc 100% 8.0 req/s of 8 7.0 req/s");
    assert_eq!(call(&html, "warehouse-leipzig → calls pay"), "25% 2.0 req/s of 8 None");

    let terms = json!({"Partition": "default", "Name": "ams1", "MaxRate": 16});
    apply(&mut sample, json!({"PeeringTermsPut": {"terms": terms}}));
    assert!(row(&sample.html(PEER), "pay").contains("50% 8.0 req/s of 16"));
    assert!(!sample.html("fra1/peers/billing").contains("Use of limits"));
}

#[test]
fn refused_connections_are_not_attributed_to_a_peer() {
    let mut sample = vendor();
    let tcp = |flow| Flow { is_http: false, ..flow };
    let mut refused = tcp(flow(Inbound, ["any", "pay"], &[(Reason::RateLimited, 30)]));
    refused.key.source = None;
    add_gateway(&mut sample, "edge-1", vec![refused]);
    add_gateway(&mut sample, "edge-2", Vec::new());
    report(&mut sample, "pay-sidecar-proxy", vec![tcp(flow(Inbound, ["ams1/till", "pay"], &[]))]);
    let html = sample.html(PEER);
    let average = "pay 63% 5.0 conn/s of 8 on average over 2 gateways Not attributed";
    assert_eq!(row(&html, "pay"), average);
    assert!(html.contains("30 to pay."), "{html}");
    assert_eq!(direction(&html, "in"), "From ams1 10 conn/s 0% errors");
    // The doctor reports these failures for every peer of the export.
    assert!(!row(&sample.html(MEMBERS), "warehouse-leipzig").contains("No recent calls"));
    report(&mut sample, "edge-1", Vec::new());
    assert!(row(&sample.html(PEER), "pay").ends_with("None"));
    sample.flows.remove("edge-1");
    assert!(row(&sample.html(PEER), "pay").ends_with("Not attributed"));
}

#[test]
fn failing_calls_rerun_the_diagnosis() {
    for path in [PEER, GROUP] {
        let versions = [vendor(), busy()].map(|sample| {
            let parts = sample.data(path).parts(&shell());
            parts.iter().find(|it| it.id == "report-peerings").unwrap().html.clone()
        });
        assert_ne!(versions[0], versions[1], "{path}");
    }
}

#[test]
fn group_page_has_its_configuration_and_the_sum_of_its_calls() {
    let html = busy().html(GROUP);
    assert_eq!(direction(&html, "in"), "From the members 12 req/s 16% errors");
    assert_eq!(row(&html, "pay"), "pay 12 req/s 16% fail");
    assert!(rows(&html).contains(&"till Allow pay".to_owned()) && html.contains("8 per second"));
    assert!(
        rows(&html)[0].starts_with("ams1 Active")
            && rows(&html)[0].contains("till → pay port grpc: ")
    );
    assert!(busy().html(PEER).contains("href=\"/ui/fra1/peers/group%3Ashops\""));
}

#[test]
fn unknown_and_empty_groups_say_so() {
    let mut sample = vendor();
    let unknown = sample.data("fra1/peers/group:shop");
    assert!(!unknown.is_found() && unknown.html(&shell()).contains("no peer group named “shop”"));
    let terms = json!({"Partition": "default", "Name": "group:shop", "MaxRate": 3});
    apply(&mut sample, json!({"PeeringTermsPut": {"terms": terms}}));
    for path in ["fra1/peers/group:shop", "fra1/peers/group:shop/members"] {
        assert!(sample.html(path).contains("The group has no members"));
    }
}

#[test]
fn acls_hide_calls_and_configuration_without_claiming_their_absence() {
    let sample = busy();
    for path in [PEER, GROUP, MEMBERS] {
        let data = sample.data_with_rules(path, r#"peering = "read""#);
        let text = json!([&data.body, json!(data.traffic), json!(data.peer_traffic)]);
        let html = data.html(&shell());
        assert!(!text.to_string().contains("till") && !text.to_string().contains("pay"), "{text}");
        assert!(html.contains("Not reported") && !html.contains("No recent calls"), "{html}");
        assert!(!html.contains("No intention names") && !html.contains("exported to the group"));
    }
    let catalog = r#"service_prefix "" { policy = "read" } node_prefix "" { policy = "read" }"#;
    let data = sample.data_with_rules(GROUP, catalog);
    assert!(!data.is_found() && data.peer_traffic.is_none());
}

#[test]
fn thousand_members_are_paged_with_the_worst_first() {
    let mut sample = vendor();
    let mut flows = Vec::new();
    for index in 0..998 {
        let name = format!("shop-{index:03}");
        let state = if index == 700 { PeeringState::Failing } else { PeeringState::Active };
        sample.add_peer(100 + index, &name, state);
        let member = json!({"partition": "default", "name": name, "group": "shops"});
        apply(&mut sample, json!({"PeerGroupPut": member}));
        let failures: &[_] = if index == 900 { &[(Reason::ConnectFailed, 100)] } else { &[] };
        flows.push(flow(Inbound, [&format!("{name}/till"), "pay"], failures));
    }
    report(&mut sample, "pay-sidecar-proxy", flows);

    let mut reads = Vec::new();
    for path in ["fra1/peers/shop-001", GROUP, MEMBERS] {
        sample.traffic_reads.set(0);
        let html = sample.html(path);
        reads.push(sample.traffic_reads.get());
        let small = vendor().html(path).len();
        assert!(html.len() < small + 70_000, "{path}: {} and {small} bytes", html.len());
    }
    assert!(reads.iter().all(|count| (1..=reads[0]).contains(count)), "{reads:?}");

    let html = sample.html(MEMBERS);
    let names: Vec<_> = rows(&html).iter().map(|it| it[..8].to_owned()).collect();
    assert_eq!(names[..3], ["shop-700", "shop-900", "shop-000"]);
    assert!(names.len() == 50 && html.contains("1–50 of 1000"));
    let last = rows(&sample.html(&format!("{MEMBERS}?page=20")));
    assert!(last[49].starts_with("warehouse-leipzig Active No recent calls"), "{last:?}");
    let broken = rows(&sample.html(&format!("{MEMBERS}?status=broken")));
    assert!(broken.len() == 1 && broken[0].starts_with("shop-900 Active Broken"), "{broken:?}");
    assert!(direction(&sample.html(GROUP), "in").ends_with("10.0k req/s &#60;1% errors"));
}

#[test]
fn new_figures_update_only_their_own_parts() {
    for path in [PEER, GROUP, MEMBERS] {
        let mut sample = busy();
        let old = sample.data(path).parts(&shell());
        sample.flows.get_mut("web-sidecar-proxy").unwrap()[0].recent.calls = 300;
        let new = sample.data(path).parts(&shell());
        let changed = new.changed_since(&old);
        assert!(changed.iter().any(|part| part.html.contains("30 req/s")), "{path}");
        assert!(changed.iter().all(|part| !part.html.contains("<table")), "{path}");
    }
}

#[test]
fn calls_and_limits_are_escaped() {
    assert_every_string_is_escaped(&busy(), &[PEER, GROUP, MEMBERS]);
}

#[test]
fn group_in_the_topology_has_its_link_and_the_sum_of_its_rates() {
    let mut data = busy().data("fra1/topology");
    for peer in data.peers.iter_mut().filter(|it| it.name.starts_with(['a', 'w'])) {
        peer.group = Some("group:shops".into());
    }
    let html = data.html(&shell());
    let (_, graph) = html.split_once("<figure").unwrap();
    let (graph, _) = graph.split_once("</figure>").unwrap();
    assert!(graph.contains("/peers/group%3Ashops\"") && graph.contains(">12 req/s"), "{graph}");
    data.page = ui::Page::parse("fra1/peers", "").unwrap();
    data.body = ui::data::Body::Peers;
    assert!(data.html(&shell()).contains("/peers/group%3Ashops\""));
}

#[test]
fn named_ports_are_shown_where_they_are_listed_offered_and_called() {
    let mut sample = shop();
    let mut named = upstream("stock", "ams1");
    named["DestinationPort"] = "GRPC".into();
    let ports = json!([
        {"Name": "http", "Port": 80, "Default": true}, {"Name": "admin", "Port": 81},
    ]);
    let proxy = json!({"DestinationServiceName": "web", "DestinationServiceID": "web-1",
        "LocalServicePort": 80, "LocalServicePorts": ports, "Upstreams": [named]});
    // Only an imported proxy's metadata announces ports.
    let meta = json!({"proconsul-ports": "grpc,<b>"});
    let local = json!({"ID": "web-sidecar-proxy", "Service": "web-sidecar-proxy", "Meta": meta,
        "Kind": "connect-proxy", "Port": 21_000, "Proxy": proxy});
    let imported = json!({"ID": "stock-proxy", "Service": "stock-proxy", "Kind": "connect-proxy",
        "PeerName": "ams1", "Port": 21_000, "Proxy": {"DestinationServiceName": "stock"},
        "Meta": meta,
        "Connect": {"PeerMeta": {"SNI": ["stock.external"], "SpiffeID": ["spiffe://far/stock"]}}});
    register(&mut sample, local, "passing");
    register(&mut sample, imported, "passing");

    let instance = sample.html("fra1/services/web/instances/n1/web-1");
    assert!(visible(&instance).contains("httplocal port 80 (default)adminlocal port 81"));
    assert!(row(&instance, "stock").starts_with("stock in ams1 , port grpc"));
    assert!(instance.contains("destination-ns=default&amp;port=grpc\""), "{instance}");
    for (path, expected) in
        [("fra1/services/web", "admin, http"), (":ams1/fra1/services/stock", "grpc")]
    {
        assert!(sample.html(path).contains(&format!("Mesh ports</dt><dd>{expected}<")), "{path}");
    }
    assert!(row(&sample.html("fra1/peers/ams1/imported-services"), "stock").contains(" grpc "));
    assert!(!sample.html("fra1/services/api").contains("Mesh ports"));
}
