//! Incremental changes to the exported service list.

use crate::catalog::{FakeCatalog, list_change};
use crate::simulation::Simulation;

const LIST_ID: &str = "exported-service-list";
/// Maximum number of responses in flight.
const WINDOW_FRAMES: usize = 32;

/// Returns a simulation in which the dialer has imported `count` services, each with its proxy.
fn synced_simulation(count: usize) -> Simulation {
    let mut catalog = FakeCatalog::new("west");
    for name in (0..count).map(|number| format!("old-{number}")) {
        catalog.export(&name, 1);
        catalog.add_to_mesh(&name);
    }
    catalog.register_gateway("west-node", ("203.0.113.7", 8443));
    let mut sim = Simulation::new(FakeCatalog::new("east"), catalog, 20);
    sim.run_until(1_000);
    assert_eq!(sim.dialer.services.len(), 2 * count);
    sim
}

#[test]
fn new_export_does_not_reread_other_services() {
    let proxy_lookups = |count: usize| {
        let mut sim = synced_simulation(count);
        let before = sim.acceptor.sent.len();
        sim.acceptor.catalog.proxy_lookups.set(0);
        sim.change_acceptor_exports(|catalog| catalog.export("new", 1));
        sim.run_until(2_000);
        assert_eq!(sim.acceptor.sent_ids(before), ["new", LIST_ID]);
        assert_eq!(sim.dialer.link.status().imported.display_names().len(), count + 1);
        sim.acceptor.catalog.proxy_lookups.get()
    };
    assert_eq!(proxy_lookups(3), proxy_lookups(100));
}

/// The service list that removes `brief` is identical to the last list sent, but the exporter must
/// still send it.
#[test]
fn removes_service_added_and_dropped_between_lists() {
    let mut sim = synced_simulation(1);
    sim.change_acceptor_exports(|catalog| catalog.export("new", 1));
    sim.run_until(1_001);
    sim.change_acceptor_exports(|catalog| catalog.export("brief", 1));
    sim.run_until(1_002);
    sim.change_acceptor_exports(|catalog| catalog.unexport("brief"));
    sim.run_until(2_000);
    assert!(sim.acceptor.sent_ids(0).contains(&"brief".to_owned()));
    assert!(!sim.dialer.services.contains_key("brief"));
    assert_eq!(sim.dialer.end, None);
}

#[test]
fn retries_rejected_withdrawal_on_next_list_change() {
    let proxy = "old-0-sidecar-proxy";
    let mut sim = synced_simulation(1);
    sim.dialer.rejected_import = Some((proxy.into(), "not now".to_owned()));
    sim.acceptor.catalog.mesh_services.clear();
    sim.change_acceptor_exports(|_| list_change("old-0"));
    sim.run_until(2_000);
    assert!(sim.dialer.services.contains_key(proxy));
    sim.dialer.rejected_import = None;
    sim.change_acceptor_exports(|catalog| catalog.export("new", 1));
    sim.run_until(3_000);
    assert!(!sim.dialer.services.contains_key(proxy));
    assert!(sim.acceptor.link.status().sent_all);
}

#[test]
fn retried_withdrawal_keeps_proxy_of_later_case_variant() {
    let mut sim = synced_simulation(1);
    sim.dialer.rejected_import = Some(("old-0-sidecar-proxy".into(), "not now".to_owned()));
    sim.change_acceptor_exports(|catalog| catalog.unexport("old-0"));
    sim.run_until(2_000);
    let before = sim.acceptor.sent.len();
    sim.dialer.rejected_import = None;
    sim.acceptor.catalog.add_to_mesh("OLD-0");
    sim.change_acceptor_exports(|catalog| catalog.export("OLD-0", 1));
    sim.run_until(3_000);
    let sent = sim.acceptor.sent_ids(before);
    assert_eq!(sent, ["old-0-sidecar-proxy", "OLD-0-sidecar-proxy", "OLD-0", LIST_ID]);
    assert!(sim.dialer.services.contains_key("OLD-0-sidecar-proxy"));
    assert!(sim.acceptor.link.status().sent_all);
}

#[test]
fn respelled_proxy_is_sent_before_new_services() {
    let mut sim = synced_simulation(1);
    let before = sim.acceptor.sent.len();
    sim.acceptor.catalog.add_to_mesh("OLD-0");
    sim.change_acceptor_exports(|catalog| catalog.unexport("old-0"));
    sim.change_acceptor_exports(|catalog| catalog.export("OLD-0", 1));
    for number in 0..3 * WINDOW_FRAMES {
        sim.change_acceptor_exports(|catalog| catalog.export(&format!("new-{number}"), 1));
    }
    sim.run_until(3_000);
    let sent = sim.acceptor.sent_ids(before);
    assert_eq!(sent[..2], ["old-0-sidecar-proxy", "OLD-0-sidecar-proxy"]);
    assert!(sim.dialer.services.contains_key("OLD-0-sidecar-proxy"));
    assert!(sim.acceptor.link.status().sent_all);
}

/// The service list takes the last slot of the second send window. The proxy's withdrawal therefore
/// stays queued while the list removes the proxy at the peer.
#[test]
fn resends_proxy_removed_by_list_when_service_returns() {
    let mut sim = synced_simulation(1);
    for number in 0..2 * WINDOW_FRAMES - 1 {
        sim.change_acceptor_exports(|catalog| catalog.export(&format!("new-{number}"), 1));
    }
    sim.run_until(1_001);
    sim.change_acceptor_exports(|catalog| catalog.unexport("old-0"));
    // The second batch of frames arrives at 1,060 ms, and the ACKs for that batch arrive at 1,080
    // ms.
    sim.run_until(1_070);
    assert!(!sim.dialer.services.contains_key("old-0-sidecar-proxy"));
    assert_eq!(sim.acceptor.link.status().unsent, 1);
    sim.change_acceptor_exports(|catalog| catalog.export("old-0", 2));
    sim.run_until(2_000);
    assert!(sim.dialer.services.contains_key("old-0-sidecar-proxy"));
    assert_eq!(sim.dialer.end, None);
}

#[test]
fn queue_stays_bounded_under_churn_with_stalled_peer() {
    let mut sim = synced_simulation(1);
    sim.dialer.store_stalled = true;
    for name in (0..10 * WINDOW_FRAMES).map(|number| format!("brief-{number}")) {
        sim.change_acceptor_exports(|catalog| catalog.export(&name, 1));
        sim.run_until(sim.now + 1);
        sim.change_acceptor_exports(|catalog| catalog.unexport(&name));
    }
    let unsent = sim.acceptor.link.status().unsent;
    assert!(unsent < 5, "{unsent}");
}
