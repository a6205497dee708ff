//! Hidden instances, and an allow-list that a peer tries to evade, between real stores.

use std::net::IpAddr;

use model::peering::{DialerCluster, PeeringTerms, UNREACHABLE_HOST};
use model::{CheckStatus, Str};
use peering::{Event, ExportSource, ExportsChanged, StoreExports};
use serde_json::{Value, json};
use state::Command;
use wire::Message;
use wire::peerstream::{ExportedService, replication_message::Response};

use crate::store_pair::{Cluster, StorePair};

const MARKER: &str = "secret";
/// A port that no text contains, and that is therefore checked separately.
const PORT: u16 = 4_242;

pub(crate) fn set_terms(cluster: &mut Cluster, change: impl FnOnce(&mut PeeringTerms)) {
    let mut terms = PeeringTerms::new("default".into(), "east".into());
    change(&mut terms);
    let command = Command::PeeringTermsPut { terms, cas: None };
    cluster.apply_json(serde_json::to_value(command).unwrap());
    // The server's dispatcher does the same.
    let change = ExportsChanged::everything(&cluster.store, "default", "east");
    cluster.link.handle(Event::ExportsChanged(change), 0);
}

/// Registers an instance with the marker in every field that is not among `fields`.
fn register(cluster: &mut Cluster, number: usize, status: &str, fields: &Value) {
    let node = format!("{MARKER}-{number}");
    let locality = json!({"Region": MARKER, "Zone": MARKER});
    let address = json!({"Address": MARKER, "Port": PORT});
    let mut service = json!({
        "ID": MARKER, "Address": MARKER, "Port": PORT, "Tags": [MARKER], "Meta": {MARKER: MARKER},
        "TaggedAddresses": {"lan": address, "wan": address}, "Locality": locality,
        "SocketPath": MARKER,
    });
    service.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    cluster.apply_json(json!({"Register": {
        "scope": {"partition": "default", "peer": ""},
        "node": {
            "ID": format!("5ec2e700-0000-4000-8000-{number:012}"), "Node": node, "Address": MARKER,
            "Datacenter": "dc1", "TaggedAddresses": {"lan": MARKER, "wan": MARKER},
            "Meta": {MARKER: MARKER}, "Locality": locality,
        },
        "service": service,
        "checks": [{
            "Node": node, "CheckID": MARKER, "Name": MARKER, "ServiceID": MARKER,
            "Status": status, "Notes": MARKER, "Output": MARKER,
        }],
    }}));
}

fn register_application(cluster: &mut Cluster, number: usize, status: &str) {
    let ports = json!([{"Name": MARKER, "Port": PORT, "Default": true}]);
    register(cluster, number, status, &json!({"Service": "api", "Port": 0, "Ports": ports}));
}

fn register_gateway(cluster: &mut Cluster, number: usize, status: &str, config: &Value) {
    let wan = json!({"Address": format!("gw{}.example", 1_000 - number), "Port": 443});
    let fields = json!({
        "Kind": "mesh-gateway", "Service": MARKER, "Proxy": {"Config": config},
        "TaggedAddresses": {"lan": {"Address": MARKER, "Port": PORT}, "wan": wan},
    });
    register(cluster, number, status, &fields);
}

fn deregister(cluster: &mut Cluster, number: usize) {
    cluster.apply_json(json!({"Deregister": {
        "scope": {"partition": "default", "peer": ""},
        "node": format!("{MARKER}-{number}"), "namespace": "default", "service_id": MARKER,
    }}));
}

/// Exports two instances of `api`, and enough sidecars for the encoding that all peers share.
fn exporting_api() -> StorePair {
    let mut pair = StorePair::new();
    register_application(&mut pair.exporter, 0, "critical");
    register_application(&mut pair.exporter, 1, "passing");
    let sidecar = json!({
        "Kind": "connect-proxy", "Service": MARKER, "Proxy": {"DestinationServiceName": "api"},
    });
    for number in 100..120 {
        register(&mut pair.exporter, number, "passing", &sidecar);
    }
    pair.exporter.export(&["api"]);
    pair
}

fn has_marker(sent: &[Response]) -> bool {
    let bytes: Vec<u8> = sent.iter().flat_map(Message::encode_to_vec).collect();
    let text = String::from_utf8_lossy(&bytes);
    text.contains(MARKER) || text.contains("5ec2e700")
}

fn endpoints(pair: &StorePair, name: &str) -> Vec<String> {
    let describe = |row: &model::CheckServiceNode| {
        let (address, port) = row.dial_address(true);
        format!("{} {address}:{port} {}", row.node.node, row.status().as_str())
    };
    pair.imported(name).iter().map(describe).collect()
}

#[test]
fn hidden_export_has_only_the_health_and_the_gateways_addresses() {
    let mut pair = exporting_api();
    set_terms(&mut pair.exporter, |terms| terms.hide_instances = true);
    pair.run();
    assert_eq!(pair.importer.link.status().imported.display_names(), Vec::<Str>::new());

    register_gateway(&mut pair.exporter, 998, "critical", &json!({}));
    register_gateway(&mut pair.exporter, 999, "passing", &json!({}));
    pair.run();
    assert_eq!(endpoints(&pair, "api"), ["hidden unreachable.invalid:0 passing"]);
    assert_eq!(
        endpoints(&pair, "api-sidecar-proxy"),
        ["gateway-1 gw1.example:443 passing", "gateway-2 gw2.example:443 critical"]
    );
    let rows = [pair.imported("api"), pair.imported("api-sidecar-proxy")];
    assert!(!serde_json::to_string(&rows).unwrap().contains(&PORT.to_string()));

    register_application(&mut pair.exporter, 2, "passing");
    pair.run();
    assert_eq!(pair.imported("api").len(), 1);
    for status in [CheckStatus::Warning, CheckStatus::Critical] {
        (1..=2).for_each(|it| register_application(&mut pair.exporter, it, status.as_str()));
        pair.run();
        assert_eq!(pair.imported("api")[0].status(), status);
    }

    deregister(&mut pair.exporter, 998);
    deregister(&mut pair.exporter, 999);
    pair.run();
    assert_eq!(pair.importer.store.imported_names("default", "east"), []);
    assert!(pair.is_proven() && !has_marker(&pair.sent));
}

#[test]
fn hiding_replaces_imported_instances_despite_the_shared_cache() {
    let mut pair = exporting_api();
    register_gateway(&mut pair.exporter, 999, "passing", &json!({}));
    for is_hidden in [false, true, false] {
        pair.sent.clear();
        set_terms(&mut pair.exporter, |terms| terms.hide_instances = is_hidden);
        pair.run();
        let rows = [pair.imported("api"), pair.imported("api-sidecar-proxy")];
        assert_eq!(serde_json::to_string(&rows).unwrap().contains(MARKER), !is_hidden);
        assert_eq!(has_marker(&pair.sent), !is_hidden);
        assert!(pair.is_proven());
    }
}

#[test]
fn hiding_abandons_an_update_that_is_under_way() {
    let mut pair = exporting_api();
    register_gateway(&mut pair.exporter, 999, "passing", &json!({}));
    let large = json!({"Service": "api", "Tags": ["x".repeat(20_000)]});
    for number in 200..300 {
        register(&mut pair.exporter, number, "passing", &large);
    }
    let is_unfinished = |it: &Response| it.delta.as_ref().is_some_and(|delta| delta.more);
    while !pair.sent.last().is_some_and(is_unfinished) {
        assert!(pair.step());
    }
    pair.sent.clear();
    set_terms(&mut pair.exporter, |terms| terms.hide_instances = true);
    pair.run();
    assert!(!has_marker(&pair.sent));
    assert_eq!(endpoints(&pair, "api"), ["hidden unreachable.invalid:0 passing"]);
    assert!(pair.is_proven());
}

#[test]
fn limited_peer_is_not_sent_to_the_sidecars_when_the_last_gateway_goes() {
    let mut pair = exporting_api();
    register_gateway(&mut pair.exporter, 999, "passing", &json!({}));
    set_terms(&mut pair.exporter, |terms| terms.max_rate = Some(1));
    pair.run();
    assert_eq!(pair.imported("api-sidecar-proxy").len(), 1);
    deregister(&mut pair.exporter, 999);
    pair.run();
    assert_eq!(pair.importer.store.imported_names("default", "east"), []);
}

#[test]
fn hidden_outbound_only_gateway_has_no_address() {
    let mut pair = exporting_api();
    set_terms(&mut pair.exporter, |terms| terms.hide_instances = true);
    register_gateway(&mut pair.exporter, 999, "passing", &json!({"outbound_only": true}));
    let gateways = pair.exporter.source().gateways().unwrap();
    assert_eq!(&**gateways[0].dial_address(true).0, UNREACHABLE_HOST);
    let text = serde_json::to_string(&gateways).unwrap();
    assert!(!text.contains(MARKER) && !text.contains(".example"), "{text}");
    assert!(!text.contains(&PORT.to_string()), "{text}");
}

#[test]
fn hidden_cluster_names_only_servers_that_the_peer_must_dial() {
    let mut cluster = Cluster::new();
    let leader = IpAddr::from([10, 0, 0, 1]);
    let disclosed = |cluster: &Cluster| {
        let source =
            StoreExports { server_addresses: |_| vec!["10.0.0.1:8503".into()], ..cluster.source() };
        (source.server_addresses().len(), source.leader_address(leader).to_string())
    };
    assert_eq!(disclosed(&cluster), (1, "10.0.0.1".to_owned()));
    set_terms(&mut cluster, |terms| terms.hide_instances = true);
    assert_eq!(disclosed(&cluster), (1, "0.0.0.0".to_owned()));
    // Without an identity, the acceptor would let a restored copy take over the stream.
    assert!(DialerCluster::parse("a", &disclosed(&cluster).1).is_some());
    let entry = json!({"Kind": "mesh", "Peering": {"PeerThroughMeshGateways": true}});
    let tenancy = json!({"partition": "default", "namespace": "default"});
    cluster.apply_json(json!({"ConfigPut": {"tenancy": tenancy, "entry": entry}}));
    assert_eq!(disclosed(&cluster).0, 0, "the servers must not replace a missing gateway");
}

#[test]
fn proxy_for_an_excluded_service_is_pruned_and_rejected_under_any_name() {
    let mut pair = exporting_api();
    register_gateway(&mut pair.exporter, 999, "passing", &json!({}));
    pair.corrupt = |response| {
        if response.resource_id == "api-sidecar-proxy"
            && let Some(payload) = &mut response.resource
        {
            let mut service = ExportedService::decode(payload.value.as_slice()).unwrap();
            let proxy = service.nodes[0].service.as_mut().unwrap().proxy.as_mut().unwrap();
            proxy.destination_service_name = "billing".into();
            payload.value = service.encode_to_vec();
        }
    };
    // Stop before the proof, which would reveal the change.
    while pair.imported("api-sidecar-proxy").is_empty() {
        assert!(pair.step());
    }
    set_terms(&mut pair.importer, |terms| terms.imports = Some(vec!["api".into()]));
    pair.reconnect();
    pair.run();
    assert_eq!((pair.imported("api").len(), pair.imported("api-sidecar-proxy").len()), (2, 0));
    let rejection = pair.exporter.link.status().last_nack.clone().unwrap();
    assert!(rejection.message.contains("does not accept"), "{rejection:?}");
}
