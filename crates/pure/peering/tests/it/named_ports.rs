//! The named ports that an importer learns of, between real stores.

use std::collections::BTreeMap;

use model::mesh::port::{GATEWAY_META, PORTS_META};
use serde_json::{Value, json};
use wire::Message;
use wire::peerstream::ExportedService;

use crate::{store_pair::StorePair, terms::set_terms};

/// Registers a sidecar whose own `Meta` claims another port.
fn sidecar(pair: &mut StorePair, node: &str, names: &[&str]) {
    let port = |(name, it): (&&str, u16)| json!({"Name": name, "Port": it, "Default": it == 1});
    let ports: Value = names.iter().zip(1..).map(port).collect();
    let proxy = json!({"DestinationServiceName": "api", "LocalServicePorts": ports});
    let fields = json!({"Kind": "connect-proxy", "Meta": {PORTS_META: "forged"}, "Proxy": proxy});
    pair.exporter.register("p", node, "passing", &fields);
}

/// Registers a mesh gateway on a node with an agent.
fn gateway(pair: &mut StorePair, node: &str, is_current: bool) {
    let key = if is_current { GATEWAY_META } else { PORTS_META };
    let meta = json!({key: "forged"});
    pair.exporter.apply_json(json!({"Register": {
        "scope": {"partition": "default", "peer": ""},
        "node": {"Node": node, "Address": "10.0.0.1", "Datacenter": "dc1"},
        "service": {"ID": "id", "Service": "g", "Kind": "mesh-gateway", "Port": 443, "Meta": meta},
        "checks": [{"Node": node, "CheckID": "serfHealth", "Status": "passing"}],
    }}));
}

/// Runs the stream, and compares the number of imported proxies for each list of names.
#[track_caller]
fn assert_announced(pair: &mut StorePair, expected: &[(&str, usize)]) {
    pair.run();
    assert!(pair.is_proven());
    let rows = pair.imported("api-sidecar-proxy");
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for row in &rows {
        *counts.entry(row.service.meta.get(PORTS_META).map_or("", |it| it)).or_default() += 1;
    }
    assert_eq!(counts.into_iter().collect::<Vec<_>>(), expected);
}

fn exporting_api() -> StorePair {
    let mut pair = StorePair::new();
    sidecar(&mut pair, "a", &["HTTP", "grpc"]);
    pair.exporter.export(&["api"]);
    pair
}

#[test]
fn each_sidecar_announces_its_own_list_and_never_its_meta() {
    let mut pair = exporting_api();
    pair.exporter.register("api", "app", "passing", &json!({"Meta": {PORTS_META: "forged"}}));
    sidecar(&mut pair, "b", &[]);
    assert_announced(&mut pair, &[("", 1), ("grpc,http", 1)]);
    assert!(pair.imported("api")[0].service.meta.is_empty());
    let proxy = pair.sent.iter().find(|it| it.resource_id == "api-sidecar-proxy").unwrap();
    let sent = ExportedService::decode(&proxy.resource.as_ref().unwrap().value[..]).unwrap();
    let services = sent.nodes.iter().flat_map(|it| &it.service);
    let counts: Vec<usize> = services.map(|it| it.ports.len() + it.legacy_ports.len()).collect();
    assert_eq!(counts, [0, 0]);

    // So many sidecars have the shared encoding, and change by deltas.
    for number in 0..100 {
        sidecar(&mut pair, &format!("n{number}"), &["http"]);
    }
    assert_announced(&mut pair, &[("", 1), ("grpc,http", 1), ("http", 100)]);
    sidecar(&mut pair, "a", &[]);
    sidecar(&mut pair, "n7", &["admin"]);
    assert_announced(&mut pair, &[("", 2), ("admin", 1), ("http", 99)]);
    pair.reconnect();
    assert_announced(&mut pair, &[("", 2), ("admin", 1), ("http", 99)]);
}

#[test]
fn gateways_follow_the_sidecars_and_the_resolver() {
    let mut pair = exporting_api();
    gateway(&mut pair, "old", false);
    assert_announced(&mut pair, &[("grpc,http", 1)]);
    sidecar(&mut pair, "b", &["http", "admin"]);
    assert_announced(&mut pair, &[("http", 1)]);
    sidecar(&mut pair, "b", &[]);
    assert_announced(&mut pair, &[("", 1)]);
    pair.exporter.deregister("b");
    assert_announced(&mut pair, &[("grpc,http", 1)]);
    let other = json!({"Service": "other"});
    let resolver =
        |field: &str, rule| json!({"Kind": "service-resolver", "Name": "api", field: rule});
    pair.exporter.write(&resolver("Failover", json!({"*": other})));
    assert_announced(&mut pair, &[("", 1)]);

    // An HTTP gateway bypasses the resolver for a named port.
    gateway(&mut pair, "old", true);
    let config = json!({"protocol": "http"});
    pair.exporter.write(&json!({"Kind": "proxy-defaults", "Name": "global", "Config": config}));
    assert_announced(&mut pair, &[("grpc,http", 1)]);
    pair.exporter.write(&resolver("Redirect", other));
    assert_announced(&mut pair, &[("grpc,http", 1)]);
    sidecar(&mut pair, "a", &["http"]);
    assert_announced(&mut pair, &[("http", 1)]);
}

#[test]
fn http_export_follows_the_gateways_agents_even_if_they_are_hidden() {
    for is_hidden in [false, true] {
        let mut pair = exporting_api();
        set_terms(&mut pair.exporter, |terms| terms.hide_instances = is_hidden);
        pair.exporter
            .write(&json!({"Kind": "service-defaults", "Name": "api", "Protocol": "http"}));
        gateway(&mut pair, "first", true);
        gateway(&mut pair, "second", false);
        assert_announced(&mut pair, &[("", 2)]);
        gateway(&mut pair, "second", true);
        assert_announced(&mut pair, &[("grpc,http", 2)]);
        gateway(&mut pair, "first", false);
        assert_announced(&mut pair, &[("", 2)]);
    }
}
