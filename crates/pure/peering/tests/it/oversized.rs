//! An exporter that cannot prove completeness still answers, and names what is too large to send.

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

/// Asks for a proof between two heartbeats, as the doctor does.
fn is_answered(world: &mut World, now: u64) -> bool {
    world.dialer.link.handle(Event::AskForProof { number: now }, now);
    world.run_until(now + 500);
    world.dialer.link.status().last_heard_any >= Some(now)
}

#[test]
fn the_importer_learns_which_service_is_too_large_until_it_fits() {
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
fn an_exporter_whose_service_was_rejected_still_answers() {
    let mut world = world();
    world.dialer.refuses = Some(("huge".into(), "no space".to_owned()));
    world.run_until(2_000);
    assert!(is_answered(&mut world, 2_000));
}

#[test]
fn a_peer_s_list_of_oversized_services_is_bounded() {
    let mut link = world().dialer.link;
    let long = |number| Oversized { resource_id: format!("{number:x<9999}"), bytes: 1 };
    let heartbeat = Heartbeat { oversized: (0..100).map(long).collect(), ..Heartbeat::default() };
    link.handle(Event::Frame(frame(Payload::Heartbeat(heartbeat))), 1);
    let lengths: Vec<usize> = link.status().too_large_at_peer.keys().map(|id| id.len()).collect();
    assert_eq!(lengths, [256; 16]);
}
