//! Stream termination: deletion on either side, heartbeat timeout and unexpected EOF.

use peering::link::DRAIN_TIMEOUT_MS;
use peering::{Effect, Event};
use wire::peerstream::replication_message::Payload;

use crate::catalog::FakeCatalog;
use crate::rules::{acceptor_link, dialer_link, next_failure};
use crate::scripted::{heartbeat, response, terminated};
use crate::simulation::{Simulation, StreamEnd};

fn synced_simulation() -> Simulation {
    let mut acceptor = FakeCatalog::new("west");
    acceptor.export("web", 1);
    let mut sim = Simulation::new(FakeCatalog::new("east"), acceptor, 20);
    sim.run_until(1_000);
    sim
}

#[test]
fn deletion_at_dialer_ends_both_sides_cleanly() {
    let mut sim = synced_simulation();
    sim.dialer.link.handle(Event::LocalDelete, sim.now);
    sim.run_until(2_000);
    assert_eq!(
        (&sim.dialer.end, &sim.acceptor.end),
        (&Some(StreamEnd::Clean), &Some(StreamEnd::Clean))
    );
    assert!(sim.acceptor.terminated && !sim.dialer.terminated);
    let last = sim.dialer.sent.last().expect("a frame");
    assert!(matches!(last.1.payload, Some(Payload::Terminated(_))));
}

#[test]
fn deletion_at_acceptor_ends_both_sides_cleanly() {
    let mut sim = synced_simulation();
    sim.acceptor.link.handle(Event::LocalDelete, sim.now);
    sim.run_until(2_000);
    assert_eq!(
        (&sim.dialer.end, &sim.acceptor.end),
        (&Some(StreamEnd::Clean), &Some(StreamEnd::Clean))
    );
    assert!(sim.dialer.terminated && !sim.acceptor.terminated);
}

/// A peering that is being deleted locally stays in the deleting state and ignores the peer's
/// `Terminated` frame (`peering/I-24` in `tests/inventory/peering.md`).
#[test]
fn simultaneous_deletion_terminates_neither_side() {
    let mut sim = synced_simulation();
    sim.dialer.link.handle(Event::LocalDelete, sim.now);
    sim.acceptor.link.handle(Event::LocalDelete, sim.now);
    sim.run_until(2_000);
    assert_eq!(
        (&sim.dialer.end, &sim.acceptor.end),
        (&Some(StreamEnd::Clean), &Some(StreamEnd::Clean))
    );
    assert!(!sim.dialer.terminated && !sim.acceptor.terminated);
}

#[test]
fn terminated_preempts_pending_frames() {
    let mut catalog = FakeCatalog::new("west");
    for number in 0..50 {
        catalog.export(&format!("service-{number}"), 1);
    }
    let mut link = acceptor_link(0);
    while link.poll_transmit(0, &catalog).is_some() {}
    for resource in [wire::type_url::EXPORTED_SERVICE, wire::type_url::TRUST_BUNDLE] {
        link.handle(Event::Frame(crate::scripted::subscription(resource)), 0);
    }
    link.handle(Event::Frame(response(wire::type_url::EXPORTED_SERVICE, "1", "x")), 0);
    link.handle(Event::LocalDelete, 0);
    let frame = link.poll_transmit(0, &catalog).expect("a frame");
    assert!(matches!(frame.payload, Some(Payload::Terminated(_))));
    assert_eq!(link.poll_transmit(60_000, &catalog), None);
    assert_eq!(link.poll_effect(), None, "the unpolled import is dropped");
}

#[test]
fn dialer_deleted_before_open_still_sends_open() {
    let catalog = FakeCatalog::new("east");
    let mut link = dialer_link(0);
    link.handle(Event::LocalDelete, 0);
    let frames: Vec<_> = std::iter::from_fn(|| link.poll_transmit(0, &catalog)).collect();
    assert!(matches!(frames.first().and_then(|f| f.payload.as_ref()), Some(Payload::Open(_))));
    let last = frames.last().and_then(|f| f.payload.as_ref());
    assert!(matches!(last, Some(Payload::Terminated(_))));
    assert_eq!(link.poll_effect(), Some(Effect::HalfClose));
}

/// Covers `peering/T-18` in `tests/inventory/peering.md`.
#[test]
fn discards_frames_while_draining() {
    let catalog = FakeCatalog::new("west");
    let mut link = acceptor_link(0);
    link.handle(Event::Frame(terminated()), 10);
    assert_eq!(link.poll_effect(), Some(Effect::Terminated));
    link.handle(Event::Frame(response(wire::type_url::EXPORTED_SERVICE, "1", "x")), 11);
    link.handle(Event::Frame(terminated()), 12);
    assert_eq!(link.poll_effect(), None);
    assert_eq!(link.poll_transmit(20_000, &catalog), None);
    link.handle(Event::PeerEof, 20_000);
    assert_eq!(link.poll_effect(), Some(Effect::Ended));
    assert_eq!(link.next_timeout(), None);
}

#[test]
fn draining_times_out() {
    let mut link = dialer_link(0);
    link.handle(Event::Frame(terminated()), 10);
    assert_eq!(link.poll_effect(), Some(Effect::Terminated));
    assert_eq!(link.poll_effect(), Some(Effect::HalfClose));
    assert_eq!(link.next_timeout(), Some(10 + DRAIN_TIMEOUT_MS));
    link.handle(Event::Timer, 10 + DRAIN_TIMEOUT_MS - 1);
    assert_eq!(link.poll_effect(), None);
    link.handle(Event::Timer, 10 + DRAIN_TIMEOUT_MS);
    assert_eq!(link.poll_effect(), Some(Effect::Ended));
}

/// Covers `peering/I-9` in `tests/inventory/peering.md`.
#[test]
fn dead_connection_times_out_on_both_sides() {
    let mut sim = synced_simulation();
    sim.run_until(40_000);
    // The last heartbeats arrived at t = 30.02 s.
    sim.partitioned = true;
    sim.run_until(150_019);
    assert_eq!((&sim.dialer.end, &sim.acceptor.end), (&None, &None));
    sim.run_until(150_020);
    let timeout = Some(StreamEnd::Failed("2 heartbeat timeout".into()));
    assert_eq!((&sim.dialer.end, &sim.acceptor.end), (&timeout, &timeout));
}

/// Only heartbeats reset the receive timeout; data frames do not (`peering/T-8` in
/// `tests/inventory/peering.md`).
#[test]
fn only_heartbeats_keep_a_stream_alive() {
    let mut link = acceptor_link(0);
    link.handle(Event::Frame(heartbeat()), 100_000);
    link.handle(Event::Frame(response(wire::type_url::EXPORTED_SERVICE, "1", "x")), 200_000);
    link.handle(Event::Timer, 219_999);
    assert_eq!(link.status().last_frame, Some(200_000));
    assert!(matches!(link.poll_effect(), Some(Effect::Import(..))));
    assert_eq!(link.poll_effect(), None);
    link.handle(Event::Timer, 220_000);
    let Some(Effect::Fail { message, .. }) = link.poll_effect() else {
        panic!("expected the stream to fail");
    };
    assert_eq!(message, "heartbeat timeout");
}

#[test]
fn heartbeats_keep_idle_links_alive() {
    let mut sim = synced_simulation();
    let before = sim.dialer.sent.len();
    sim.run_until(3_600_000);
    assert_eq!((&sim.dialer.end, &sim.acceptor.end), (&None, &None));
    assert_eq!(sim.dialer.sent.len() - before, 240);
}

#[test]
fn eof_without_terminated_is_a_failure() {
    for mut link in [acceptor_link(0), dialer_link(0)] {
        link.handle(Event::PeerEof, 5);
        let failure = next_failure(&mut link);
        assert_eq!(failure, Some((2, "stream ended unexpectedly".into())));
        // A failed link ignores further events.
        link.handle(Event::Frame(heartbeat()), 6);
        link.handle(Event::LocalDelete, 6);
        link.handle(Event::Timer, 500_000);
        assert_eq!(link.poll_effect(), None);
        assert_eq!(link.poll_transmit(500_000, &FakeCatalog::new("east")), None);
    }
}
