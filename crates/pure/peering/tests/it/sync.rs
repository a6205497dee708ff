//! Initial replication of exports, and propagation of later changes.

use peering::ExportsChanged;

use crate::catalog::{FakeCatalog, services_change};
use crate::simulation::Simulation;

/// Returns a simulation in which the acceptor exports `web` and the dialer exports `api`. `web` is
/// a mesh service with two instances, and the acceptor has one mesh gateway.
fn new_simulation() -> Simulation {
    let mut dialer = FakeCatalog::new("east");
    dialer.export("api", 1);
    let mut acceptor = FakeCatalog::new("west");
    acceptor.export("web", 1);
    acceptor.export("web", 2);
    acceptor.add_to_mesh("web");
    acceptor.register_gateway("west-node", ("203.0.113.7", 8443));
    Simulation::new(dialer, acceptor, 20)
}

fn synced_simulation() -> Simulation {
    let mut sim = new_simulation();
    sim.run_until(1_000);
    sim
}

#[test]
fn initial_sync_replicates_all_resources() {
    let sim = synced_simulation();
    let dialer = &sim.dialer;
    assert_eq!(
        dialer.services.keys().map(|name| &**name).collect::<Vec<_>>(),
        ["web", "web-sidecar-proxy"]
    );
    assert_eq!(dialer.list.as_deref(), Some(["web".into()].as_slice()));
    assert_eq!(dialer.addresses.as_deref(), Some(["west.example:8503".into()].as_slice()));
    let bundle = dialer.bundle.as_ref().expect("bundle");
    assert_eq!((&*bundle.trust_domain, &*bundle.peer_name), ("west.consul", "cluster-01"));

    let acceptor = &sim.acceptor;
    assert_eq!(acceptor.services.keys().map(|name| &**name).collect::<Vec<_>>(), ["api"]);
    assert!(acceptor.bundle.is_some());
    assert_eq!(acceptor.addresses, None, "an acceptor must not subscribe to server addresses");

    for side in [dialer, acceptor] {
        let status = side.link.status();
        assert_eq!((status.unacknowledged, status.unsent), (0, 0));
        assert_eq!(status.last_nack, None);
        assert!(status.last_send.is_some() && status.last_receive.is_some());
        assert!(status.last_ack.is_some() && status.last_frame.is_some());
    }
    for (importer, exporter) in [(dialer, acceptor), (acceptor, dialer)] {
        let exported: Vec<_> = exporter.link.status().exported.iter().cloned().collect();
        assert_eq!(importer.link.status().imported.display_names(), exported);
    }
}

#[test]
fn proxy_points_at_mesh_gateway() {
    let sim = synced_simulation();
    let row = &sim.dialer.services["web-sidecar-proxy"][0];
    assert_eq!(row.service.kind.as_str(), "connect-proxy");
    assert_eq!(&*row.service.tagged_addresses["wan"].address, "203.0.113.7");
    let meta = row.service.connect.peer_meta.as_ref().expect("peer meta");
    // The SNI contains the name under which the exporter knows the importer.
    assert_eq!(&*meta.sni[0], "web.default.default.cluster-02.external.west.consul");
}

#[test]
fn a_change_sends_the_service_and_nothing_else() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| catalog.set_status("web", 2, "critical"));
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web"]);
    assert_eq!(
        sim.dialer.statuses("web"),
        [("web-1".into(), "passing".into()), ("web-2".into(), "critical".into())]
    );
}

#[test]
fn a_change_without_effect_sends_nothing() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|_| ExportsChanged {
        index: 0,
        list: true,
        names: ["web".into(), "unknown".into()].into(),
        gateways: true,
        proxies: true,
        bundle: true,
        list_names: ["web".into()].into(),
        membership_changed: Default::default(),
        addresses: true,
    });
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["exported-service-list"; 0]);
}

/// Covers `peering/T-32` in `tests/inventory/peering.md`.
#[test]
fn removing_last_instance_sends_empty_service() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| {
        catalog.deregister("web", 1);
        catalog.deregister("web", 2)
    });
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web"]);
    assert!(!sim.dialer.services.contains_key("web"));
    assert_eq!(sim.dialer.list.as_deref(), Some(["web".into()].as_slice()));
}

/// The synthetic proxy is withdrawn before the service list without `web` is sent (`peering/I-11`
/// in `tests/inventory/peering.md`).
#[test]
fn unexporting_empties_the_proxy_and_shortens_the_list() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| catalog.unexport("web"));
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web-sidecar-proxy", "exported-service-list"]);
    assert!(sim.dialer.services.is_empty());
    assert_eq!(sim.dialer.list.as_deref(), Some([].as_slice()));
    assert!(sim.acceptor.link.status().exported.is_empty());
}

/// A service that changes while being unexported must not be sent after the service list that omits
/// it (`peering/T-13` in `tests/inventory/peering.md`).
#[test]
fn service_is_never_sent_after_list_that_omits_it() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    // Unexport the service while the first change is in flight and the second is waiting for its
    // ACK.
    sim.change_acceptor_exports(|catalog| catalog.set_status("web", 1, "warning"));
    sim.run_until(1_001);
    sim.change_acceptor_exports(|catalog| catalog.set_status("web", 1, "critical"));
    sim.run_until(1_002);
    sim.change_acceptor_exports(|catalog| catalog.unexport("web"));
    sim.change_acceptor_exports(|catalog| catalog.set_status("web", 1, "passing"));
    sim.run_until(3_000);
    let sent = sim.acceptor.sent_ids(before);
    assert_eq!(sent, ["web", "web-sidecar-proxy", "exported-service-list"]);
    assert!(sim.dialer.services.is_empty());
}

/// Covers `peering/I-10` in `tests/inventory/peering.md`.
#[test]
fn exporting_again_sends_everything_again() {
    let mut sim = synced_simulation();
    sim.change_acceptor_exports(|catalog| catalog.unexport("web"));
    sim.run_until(2_000);
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| {
        catalog.exported.insert("web".into());
        services_change(true, &[])
    });
    sim.run_until(3_000);
    let mut sent = sim.acceptor.sent_ids(before);
    sent.sort();
    assert_eq!(sent, ["exported-service-list", "web", "web-sidecar-proxy"]);
    assert_eq!(sim.dialer.statuses("web").len(), 2);
}

#[test]
fn new_service_is_sent_with_updated_list() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| catalog.export("db", 1));
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["db", "exported-service-list"]);
    assert_eq!(sim.dialer.statuses("db").len(), 1);
}

#[test]
fn proxies_wait_until_gateways_are_known() {
    let mut acceptor = FakeCatalog::new("west");
    acceptor.export("web", 1);
    acceptor.add_to_mesh("web");
    acceptor.gateways = None;
    let mut sim = Simulation::new(FakeCatalog::new("east"), acceptor, 20);
    sim.run_until(1_000);
    assert!(!sim.acceptor.sent_ids(0).contains(&"web-sidecar-proxy".to_owned()));

    // Once the gateway list is known to be empty, the proxy is sent without instances.
    sim.change_acceptor_exports(|catalog| {
        catalog.gateways = Some(Vec::new());
        ExportsChanged { gateways: true, ..ExportsChanged::default() }
    });
    let before = sim.acceptor.sent.len();
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web-sidecar-proxy"]);

    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| {
        catalog.register_gateway("west-node", ("203.0.113.7", 8443))
    });
    sim.run_until(3_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web-sidecar-proxy"]);
    assert_eq!(sim.dialer.statuses("web-sidecar-proxy").len(), 1);
}

#[test]
fn a_new_protocol_resends_the_proxy_only() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| {
        catalog.protocols.insert("web".into(), "http".into());
        services_change(false, &["web"])
    });
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web-sidecar-proxy"]);
    let row = &sim.dialer.services["web-sidecar-proxy"][0];
    assert_eq!(row.service.connect.peer_meta.as_ref().expect("meta").protocol.as_str(), "http");
}

#[test]
fn a_service_that_leaves_the_mesh_loses_its_proxy() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| {
        catalog.mesh_services.clear();
        services_change(false, &["web"])
    });
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web-sidecar-proxy"]);
    assert!(!sim.dialer.services.contains_key("web-sidecar-proxy"));
    assert!(sim.dialer.services.contains_key("web"));
}

/// Covers `peering/I-8` in `tests/inventory/peering.md`.
#[test]
fn replicates_new_roots_and_server_addresses() {
    let mut sim = synced_simulation();
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| {
        catalog.roots.push("second root\n".into());
        catalog.addresses = vec!["moved.example:8503".into()];
        ExportsChanged { bundle: true, addresses: true, ..ExportsChanged::default() }
    });
    sim.run_until(2_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["roots", "server-addrs"]);
    assert_eq!(sim.dialer.bundle.as_ref().expect("bundle").root_pems.len(), 2);

    // Empty CA roots or server addresses are never sent, because they would prevent the peer from
    // reconnecting.
    let before = sim.acceptor.sent.len();
    sim.change_acceptor_exports(|catalog| {
        catalog.roots.clear();
        catalog.addresses.clear();
        ExportsChanged { bundle: true, addresses: true, ..ExportsChanged::default() }
    });
    sim.run_until(3_000);
    assert!(sim.acceptor.sent_ids(before).is_empty());
}

/// Covers `peering/T-35` in `tests/inventory/peering.md`.
#[test]
fn rejected_import_is_reported_and_resent_on_change() {
    let mut sim = new_simulation();
    sim.dialer.rejected_import = Some(("web".into(), "no space left".into()));
    sim.run_until(1_000);
    let text = "upsert error, ResourceURL: \"type.googleapis.com/hashicorp.consul.internal.\
                peerstream.ExportedService\", ResourceID: \"web\": no space left";
    let nack = sim.acceptor.link.status().last_nack.clone().expect("a NACK");
    assert_eq!(nack.message, text);
    let rejection = sim.dialer.link.status().last_rejection.clone().expect("a rejection");
    assert_eq!(rejection.message, text);
    // The stream stays open.
    assert!(sim.dialer.services.contains_key("web-sidecar-proxy"));

    let before = sim.acceptor.sent.len();
    sim.run_until(10_000);
    assert!(sim.acceptor.sent_ids(before).is_empty(), "nothing is retried automatically");
    sim.dialer.rejected_import = None;
    sim.change_acceptor_exports(|_| services_change(false, &["web"]));
    sim.run_until(11_000);
    assert_eq!(sim.acceptor.sent_ids(before), ["web"]);
    assert_eq!(sim.dialer.statuses("web").len(), 2);
}

#[test]
fn address_is_confirmed_only_while_the_dialer_is_known_to_store_it() {
    let mut sim = synced_simulation();
    for (until, is_stalled, addresses, expected) in
        [(2_000, false, ["a:1", "b:1"], "a:1 b:1"), (3_000, true, ["b:1", "c:1"], "b:1")]
    {
        sim.dialer.store_stalled = is_stalled;
        sim.change_acceptor_exports(|catalog| {
            catalog.addresses = addresses.map(str::to_owned).into();
            ExportsChanged { addresses: true, ..ExportsChanged::default() }
        });
        sim.run_until(until);
        assert_eq!(sim.acceptor.link.status().confirmed_addresses.join(" "), expected);
    }
}
