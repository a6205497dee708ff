//! Tests of a proxy plan's contents and of the changes that invalidate it.

use mesh::{ApplicationAddress, Plan, PlanError, Upstream, UpstreamError};
use serde_json::{Value, json};
use state::Reader;

use crate::cluster::{Cluster, plan_query};

fn web_sidecar(upstreams: &Value) -> Value {
    json!({
        "ID": "web-sidecar-proxy", "Service": "web-sidecar-proxy", "Kind": "connect-proxy", "Port": 21000,
        "Proxy": {
            "DestinationServiceName": "web", "LocalServicePort": 8080, "Upstreams": upstreams,
            "Config": {"local_connect_timeout_ms": "250", "bind_address": "127.0.0.1"},
        },
    })
}

fn db_sidecar(id: &str, port: u16) -> Value {
    json!({
        "ID": id, "Service": "db-sidecar-proxy", "Kind": "connect-proxy", "Port": port,
        "Proxy": {"DestinationServiceName": "db"}, "Weights": {"Passing": 3, "Warning": 1},
    })
}

fn plan(cluster: &Cluster) -> Plan {
    mesh::plan(&cluster.reader(), &plan_query("web-sidecar-proxy")).unwrap()
}

fn ports(upstream: &Upstream) -> Vec<(u16, u16)> {
    let endpoints = upstream.endpoint_groups.iter().flat_map(|group| &group.endpoints);
    endpoints.map(|endpoint| (endpoint.port, endpoint.weight)).collect()
}

#[test]
fn plan_of_registered_proxy_is_complete() {
    let mut cluster = Cluster::new();
    let upstreams = json!([{"DestinationName": "DB", "LocalBindPort": 9191}]);
    cluster.register("node-1", &web_sidecar(&upstreams), "passing");
    cluster.register("node-1", &db_sidecar("a", 1), "critical");
    assert_eq!(plan(&cluster).upstreams[0].error, Some(UpstreamError::Unhealthy));
    cluster.register("node-1", &db_sidecar("b", 2), "passing");
    cluster.register("node-2", &db_sidecar("c", 3), "warning");
    let plan = plan(&cluster);

    let inbound = plan.inbound.as_ref().unwrap();
    assert_eq!(inbound.listen.to_string(), "127.0.0.1:21000");
    assert!(
        matches!(&inbound.application, ApplicationAddress::Tcp(address) if address.to_string() == "127.0.0.1:8080")
    );
    assert_eq!(inbound.application_timeout.as_millis(), 250);
    let upstream = &plan.upstreams[0];
    assert_eq!(upstream.spec.listen.to_string(), "127.0.0.1:9191");
    assert_eq!((ports(upstream), upstream.error), (vec![(2, 3), (3, 1)], None));
    assert_eq!(&*upstream.endpoint_groups[0].sni, "db.default.dc1.internal.home.consul");
    assert_eq!(
        &*upstream.endpoint_groups[0].spiffe_ids[0],
        "spiffe://home.consul/ns/default/dc/dc1/svc/db"
    );
    assert_eq!(plan.trust.upstream_bundle("").unwrap().root_pems, ["home root"]);

    let json = serde_json::to_string(&plan).unwrap();
    assert_eq!(serde_json::from_str::<Plan>(&json).unwrap(), plan);
}

#[test]
fn external_service_is_reached_through_terminating_gateway() {
    let mut cluster = Cluster::new();
    let upstreams = json!([{"DestinationName": "mail", "LocalBindPort": 9191}]);
    cluster.register("node-1", &web_sidecar(&upstreams), "passing");
    let gateway =
        json!({"ID": "out", "Service": "out", "Kind": "terminating-gateway", "Port": 8443});
    cluster.register("node-2", &gateway, "passing");
    assert_eq!(plan(&cluster).upstreams[0].error, Some(UpstreamError::NoInstance));
    for linked in ["mail", "*"] {
        cluster.register("node-3", &json!({"ID": "m", "Service": "mail", "Port": 25}), "passing");
        cluster.write_config_entry(
            &json!({"Kind": "terminating-gateway", "Name": "out", "Services": [{"Name": linked}]}),
        );
        let upstream = &plan(&cluster).upstreams[0];
        assert_eq!((ports(upstream), upstream.error), (vec![(8443, 1)], None), "{linked}");
        assert_eq!(
            &*upstream.endpoint_groups[0].spiffe_ids[0],
            "spiffe://home.consul/ns/default/dc/dc1/svc/mail"
        );
    }
}

#[test]
fn imported_upstream_uses_exporter_sni_and_address() {
    let mut cluster = Cluster::new();
    let upstream_in =
        |peer: &str| json!({"DestinationName": "api", "DestinationPeer": peer, "LocalBindPort": 1});
    let upstreams = json!([upstream_in("East"), upstream_in("nobody"), upstream_in("liar")]);
    cluster.register("node-1", &web_sidecar(&upstreams), "passing");
    assert_eq!(plan(&cluster).upstreams[0].error, Some(UpstreamError::UnknownPeer));
    let epoch = cluster.add_peer("east", "east.consul");
    cluster.add_peer("liar", "home.consul");
    assert_eq!(plan(&cluster).upstreams[0].error, Some(UpstreamError::NoInstance));

    let proxy = |id: &str, meta: Value| {
        json!({
            "Node": {"Node": "far", "Address": "10.9.9.9", "Datacenter": "dc2"},
            "Service": {
                "Kind": "connect-proxy", "ID": id, "Service": "api-sidecar-proxy", "Port": 8443, "Address": "10.9.9.8",
                "TaggedAddresses": {"wan": {"Address": "192.0.2.1", "Port": 443}},
                "Proxy": {"DestinationServiceName": "api"}, "Connect": {"PeerMeta": meta},
            },
            "Checks": [],
        })
    };
    let meta =
        json!({"SNI": ["api.sni"], "SpiffeID": ["spiffe://east.consul/x"], "Protocol": "tcp"});
    cluster.apply(&json!({"ReplaceImported": {"id": "east", "epoch": epoch, "services": [{
        "name": "api-sidecar-proxy", "instances": [proxy("1", meta), proxy("2", json!({}))],
    }]}}));
    let plan = plan(&cluster);
    let groups = &plan.upstreams[0].endpoint_groups;
    assert_eq!((groups.len(), &*groups[0].sni), (1, "api.sni"));
    let endpoint = &groups[0].endpoints[0];
    assert_eq!((&*endpoint.address, endpoint.port), ("192.0.2.1", 443));
    assert_eq!(plan.trust.upstream_bundle("east").unwrap().root_pems, ["east root"]);
    assert_eq!(plan.upstreams[1].error, Some(UpstreamError::UnknownPeer));
    assert_eq!(plan.upstreams[2].error, Some(UpstreamError::TrustDomainConflict));
    assert_eq!(
        plan.trust.inbound_bundles().len(),
        1,
        "an upstream peer is not trusted for inbound connections"
    );
}

#[test]
fn missing_proxy_registers_a_watch() {
    let cluster = Cluster::new();
    let reader = cluster.reader();
    let missing = mesh::plan(&reader, &plan_query("web-sidecar-proxy"));
    assert!(matches!(missing, Err(PlanError::ProxyNotRegistered { .. })));
    assert!(!reader.finish().1.is_empty());
}

#[test]
fn plan_index_changes_only_for_relevant_writes() {
    let mut cluster = Cluster::new();
    cluster.register(
        "node-1",
        &web_sidecar(&json!([{"DestinationName": "db", "LocalBindPort": 1}])),
        "passing",
    );
    let index = |cluster: &Cluster| {
        let reader = Reader::new(&cluster.store);
        mesh::plan(&reader, &plan_query("web-sidecar-proxy")).unwrap();
        reader.finish().0
    };
    let before = index(&cluster);
    cluster.register("node-3", &json!({"ID": "x", "Service": "x", "Port": 1}), "passing");
    let other = json!({"Kind": "service-intentions", "Name": "x", "Sources": [{"Name": "y", "Action": "deny"}]});
    cluster.write_config_entry(&other);
    cluster.register("node-1", &json!({"ID": "neighbour", "Service": "y", "Port": 1}), "passing");
    assert_eq!(index(&cluster), before);
    cluster.register("node-2", &db_sidecar("a", 1), "passing");
    let instance = index(&cluster);
    assert!(instance > before);
    cluster.write_config_entry(&json!({"Kind": "service-intentions", "Name": "web", "Sources": [{"Name": "y", "Action": "deny"}]}));
    assert!(index(&cluster) > instance);
}
