//! Tests of what an outbound-only cluster exports, and of the hub's proofs without a tunnel.

use model::{CheckStatus, peering::TunnelRole};
use peering::ExportSource;
use serde_json::json;

use crate::store_pair::{Cluster, StorePair};

fn add_gateway(cluster: &mut Cluster, node: &str, is_outbound_only: bool) {
    let fields = json!({
        "Kind": "mesh-gateway", "Address": "10.0.0.7",
        "TaggedAddresses": {"wan": {"Address": "10.0.0.8", "Port": 443}},
        "Proxy": {"Config": {"outbound_only": is_outbound_only}},
    });
    cluster.register("edge", node, "passing", &fields);
}

#[test]
fn address_of_an_outbound_only_gateway_is_never_exported() {
    let mut cluster = Cluster::new();
    let row = json!({"peering": {"ID": "hub", "Name": "hub"}, "manual_addresses": ["hub:443"]});
    cluster.apply_json(json!({"PeeringEstablish": {"peering": row, "active": "s"}}));
    let exported = |cluster: &Cluster, peer_name: &'static str| -> Vec<_> {
        let mut source = cluster.source();
        source.peer_name = peer_name;
        let gateways = source.gateways().unwrap();
        gateways.iter().map(|it| (it.dial_address(true).0.to_string(), it.status())).collect()
    };
    add_gateway(&mut cluster, "a", true);
    let unreachable = || "unreachable.invalid".to_owned();
    assert_eq!(exported(&cluster, "hub"), [(unreachable(), CheckStatus::Passing)]);
    // This peer has dialed the cluster, so it gets no tunnel.
    assert_eq!(exported(&cluster, "east"), [(unreachable(), CheckStatus::Critical)]);
    add_gateway(&mut cluster, "b", false);
    assert_eq!(exported(&cluster, "hub"), [(unreachable(), CheckStatus::Passing)]);
    assert_eq!(exported(&cluster, "east"), [("10.0.0.8".to_owned(), CheckStatus::Passing)]);
}

#[test]
fn site_exports_only_after_the_hub_has_confirmed() {
    for role in [None, Some(TunnelRole::Hub)] {
        let mut pair = StorePair::new();
        pair.importer.link.announce_tunnel(role);
        assert!(pair.exporter.link.withholds_exports(Some(TunnelRole::Site)));
        pair.run();
        assert_eq!(pair.exporter.link.withholds_exports(Some(TunnelRole::Site)), role.is_none());
        assert!(pair.exporter.link.withholds_exports(Some(TunnelRole::OneWay)));
    }
}

#[test]
fn missing_tunnel_breaks_no_proof() {
    let mut pair = StorePair::new();
    pair.importer.apply_json(json!({"PeeringTunnel": {"id": "east", "is_site": true}}));
    pair.exporter.export(&["web"]);
    // Enough instances that a change is sent as a delta, which is checked against the stored rows.
    for number in 0..200 {
        pair.exporter.register("web", &format!("n{number}"), "passing", &json!({}));
    }
    pair.run();
    pair.exporter.deregister("n0");
    pair.run();
    assert!(pair.is_proven());
    let status = pair.importer.link.status();
    assert!(status.deltas_received > 0 && status.repairs == 0, "{status:?}");
    let imported = pair.imported("web");
    assert_eq!(imported.len(), 199);
    assert!(imported.iter().all(|instance| instance.status() == CheckStatus::Critical));
}
