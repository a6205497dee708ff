//! Named ports and the caller header, where the tests with Envoy cannot show them.

use std::time::Duration;

use mesh::plan::{
    CallerHeader, Cluster, Destinations, Discovery, Endpoints, FilterChain, Forwarding, Plan,
    UpstreamError,
};
use xds::{
    Release, Renderer, ResourceType, proto,
    traffic::{Decoder, Sampler},
};

use crate::{fixture::*, traffic};

fn with_admin_port() -> Plan {
    let mut plan = plan();
    chain(&mut plan).forwarding = http(Vec::new());
    let default = chain(&mut plan).clone();
    let admin = FilterChain { port: Some("admin".into()), stat_prefix: "admin".into(), ..default };
    plan.listeners[0].filter_chains.push(admin);
    plan
}

#[test]
fn calls_are_reported_with_the_port_of_their_chain() {
    let ports = [("admin".into(), "admin".into())].into();
    let destinations = Some(Destinations { ports, ..Destinations::default() });
    let plan = Plan { destinations, ..with_admin_port() };
    let default = traffic::entry("r;+abcd;200;;-;via_upstream");
    for (entry, port) in
        [(default.replace("public_listener", "admin"), Some("admin")), (default, None)]
    {
        let report = traffic::report(&[entry]);
        let mut sampler = Sampler::default();
        let decoded = Decoder::default().decode(&report, &plan, 1, &mut sampler, Duration::ZERO);
        assert_eq!(decoded.unwrap().batches[0].key.port.as_deref(), port);
    }
}

#[test]
fn closed_port_keeps_its_condition() {
    let mut plan = with_admin_port();
    plan.listeners[0].filter_chains[1].forwarding = Forwarding::Closed { reason: "test".into() };
    let listener: proto::Listener = decode(&render(&plan), ResourceType::Listener, LISTENER);
    let describe = |chain: proto::FilterChain| {
        let protocols = chain.filter_chain_match.unwrap_or_default().application_protocols;
        format!("{protocols:?} {}", if chain.filters.is_empty() { "closed" } else { "open" })
    };
    let chains: Vec<String> = listener.filter_chains.into_iter().map(describe).collect();
    assert_eq!(chains, ["[] open", r#"["consul~"] closed"#, r#"["consul~admin"] closed"#]);
}

#[test]
fn cluster_that_cannot_select_its_port_has_no_endpoints() {
    let mut plan = plan();
    let cluster = plan.clusters.get_mut("db").unwrap();
    cluster.port = Some("admin".into());
    cluster.tls = None;
    let renderer = render(&plan);
    assert_warns(&renderer, "only mutual TLS can select its named port");
    assert!(renderer.resources().get(ResourceType::Endpoints, "db").is_none());
}

#[test]
fn unavailable_port_is_not_blamed_on_tls() {
    let mut plan = plan();
    let none = Discovery::Static(Endpoints::unavailable(UpstreamError::UnknownPeer));
    let cluster = Cluster { port: Some("admin".into()), ..Cluster::new("db".into(), none) };
    plan.clusters.insert("db".into(), cluster);
    assert!(!render(&plan).warnings().concat().contains("mutual TLS"));
}

#[test]
fn caller_header_is_removed_before_intentions() {
    let mut plan = plan();
    let Forwarding::Http(mut settings) = http(Vec::new()) else { panic!() };
    settings.caller_header = CallerHeader::Remove;
    chain(&mut plan).forwarding = Forwarding::Http(settings);
    let listener: proto::Listener = decode(&render(&plan), ResourceType::Listener, LISTENER);
    let last = listener.filter_chains[0].filters.last().unwrap();
    let manager: proto::HttpConnectionManager = unpack(last.typed_config.as_ref());
    let find = |name: &str| manager.http_filters.iter().position(|it| it.name == name).unwrap();
    assert!(find("consul_caller_header") < find("envoy.filters.http.rbac"));
}

#[test]
fn caller_header_disables_websockets_of_an_envoy_that_relays_declined_ones() {
    for (minor, setting, expected) in [
        (30, CallerHeader::Remove, 0),
        (30, CallerHeader::Ignore, 1),
        (31, CallerHeader::Remove, 1),
    ] {
        let mut plan = plan();
        let Forwarding::Http(mut settings) = http(Vec::new()) else { panic!() };
        settings.caller_header = setting;
        chain(&mut plan).forwarding = Forwarding::Http(settings);
        let mut renderer = Renderer::default().for_release(Release(1, minor));
        renderer.apply(&mesh::plan::Update { leaves: vec![leaf("key")], ..with_plan(&plan) });
        let listener: proto::Listener = decode(&renderer, ResourceType::Listener, LISTENER);
        let last = listener.filter_chains[0].filters.last().unwrap();
        let manager: proto::HttpConnectionManager = unpack(last.typed_config.as_ref());
        assert_eq!(manager.upgrade_configs.len(), expected, "{minor} {setting:?}");
        assert_eq!(renderer.warnings().concat().contains("WebSockets"), expected == 0);
    }
}
