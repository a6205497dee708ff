//! Tests that an exporter still responds to freshness proof requests when it cannot build a proof,
//! and that it reports oversized resources.

use model::NodeService;
use peering::Event;
use wire::peerstream::replication_message::{Heartbeat, Oversized, Payload};

use crate::catalog::{FakeCatalog, services_change};
use crate::scripted::frame;
use crate::simulation::Simulation;

fn new_simulation() -> Simulation {
    let mut acceptor = FakeCatalog::new("west");
    acceptor.export("web", 1);
    acceptor.export("huge", 1);
    Simulation::new(FakeCatalog::new("east"), acceptor, 20)
}

/// Requests a freshness proof between heartbeats, as `consul peering doctor` does, and returns
/// `true` if the peer responds.
fn responds_to_proof_request(sim: &mut Simulation, now: u64) -> bool {
    sim.dialer.link.handle(Event::RequestProof { number: now }, now);
    sim.run_until(now + 500);
    sim.dialer.link.status().last_frame >= Some(now)
}

#[test]
fn reports_oversized_service_to_importer_until_it_fits() {
    let mut sim = new_simulation();
    sim.run_until(1_000);
    let small = sim.acceptor.catalog.instances["huge"].clone();
    sim.change_acceptor_exports(|catalog| {
        let mut row = NodeService::new("huge".into(), "huge".into());
        row.tags = ["x".repeat(9 << 20).into()].into();
        let row = catalog.build_instance("node", row, &[]);
        catalog.instances.insert("huge".into(), vec![row]);
        services_change(false, &["huge"])
    });
    sim.run_until(2_000);
    assert!(sim.dialer.link.status().too_large_at_peer["huge"] > 9 << 20);
    assert!(responds_to_proof_request(&mut sim, 2_000));
    sim.change_acceptor_exports(|catalog| {
        catalog.instances.insert("huge".into(), small);
        services_change(false, &["huge"])
    });
    sim.run_until(4_000);
    let status = sim.dialer.link.status();
    assert!(status.too_large_at_peer.is_empty() && !status.proof_withheld, "{status:?}");
}

#[test]
fn exporter_responds_to_proof_request_after_nack() {
    let mut sim = new_simulation();
    sim.dialer.rejected_import = Some(("huge".into(), "no space".to_owned()));
    sim.run_until(2_000);
    assert!(responds_to_proof_request(&mut sim, 2_000));
}

#[test]
fn received_oversized_list_is_bounded() {
    let mut link = new_simulation().dialer.link;
    let long = |number| Oversized { resource_id: format!("{number:x<9999}"), bytes: 1 };
    let heartbeat = Heartbeat { oversized: (0..100).map(long).collect(), ..Heartbeat::default() };
    link.handle(Event::Frame(frame(Payload::Heartbeat(heartbeat))), 1);
    let lengths: Vec<usize> = link.status().too_large_at_peer.keys().map(|id| id.len()).collect();
    assert_eq!(lengths, [256; 16]);
}
