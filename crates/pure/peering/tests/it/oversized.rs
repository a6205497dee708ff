//! An exporter that cannot prove completeness still responds to proof requests and reports
//! oversized resources.

use model::NodeService;
use peering::Event;
use wire::peerstream::replication_message::{Heartbeat, Oversized, Payload};

use crate::scripted::frame;
use crate::shop::{Shop, changed};
use crate::world::World;

fn world() -> World {
    let mut acceptor = Shop::new("west");
    acceptor.export("web", 1);
    acceptor.export("huge", 1);
    World::new(Shop::new("east"), acceptor, 20)
}

/// Requests a proof between heartbeats, as `peering doctor` does, and returns `true` if the peer
/// responds.
fn is_answered(world: &mut World, now: u64) -> bool {
    world.dialer.link.handle(Event::AskForProof { number: now }, now);
    world.run_until(now + 500);
    world.dialer.link.status().last_heard_any >= Some(now)
}

#[test]
fn reports_oversized_service_to_importer_until_it_fits() {
    let mut world = world();
    world.run_until(1_000);
    let small = world.acceptor.shop.instances["huge"].clone();
    world.acceptor_exports(|shop| {
        let mut row = NodeService::new("huge".into(), "huge".into());
        row.tags = vec!["x".repeat(9 << 20).into()];
        let row = shop.row("node", row, &[]);
        shop.instances.insert("huge".into(), vec![row]);
        changed(false, &["huge"])
    });
    world.run_until(2_000);
    assert!(world.dialer.link.status().too_large_at_peer["huge"] > 9 << 20);
    assert!(is_answered(&mut world, 2_000));
    world.acceptor_exports(|shop| {
        shop.instances.insert("huge".into(), small);
        changed(false, &["huge"])
    });
    world.run_until(4_000);
    let status = world.dialer.link.status();
    assert!(status.too_large_at_peer.is_empty() && !status.withheld, "{status:?}");
}

#[test]
fn exporter_responds_to_proof_request_after_nack() {
    let mut world = world();
    world.dialer.refuses = Some(("huge".into(), "no space".to_owned()));
    world.run_until(2_000);
    assert!(is_answered(&mut world, 2_000));
}

#[test]
fn received_oversized_list_is_bounded() {
    let mut link = world().dialer.link;
    let long = |number| Oversized { resource_id: format!("{number:x<9999}"), bytes: 1 };
    let heartbeat = Heartbeat { oversized: (0..100).map(long).collect(), ..Heartbeat::default() };
    link.handle(Event::Frame(frame(Payload::Heartbeat(heartbeat))), 1);
    let lengths: Vec<usize> = link.status().too_large_at_peer.keys().map(|id| id.len()).collect();
    assert_eq!(lengths, [256; 16]);
}
