//! Tests inquiries, and the report of an exporter that cannot write, between two links.

use peering::{Event, InquiryEffect};

use crate::catalog::FakeCatalog;
use crate::simulation::Simulation;

fn connected() -> Simulation {
    let mut acceptor = FakeCatalog::new("west");
    acceptor.export("web", 1);
    let mut sim = Simulation::new(FakeCatalog::new("east"), acceptor, 20);
    sim.run_until(1_000);
    sim
}

#[test]
fn acceptor_can_ask_dialer() {
    let mut sim = connected();
    sim.acceptor.link.handle(Event::Inquire { number: 7, body: vec![1] }, 1_000);
    sim.run_until(2_000);
    let received = InquiryEffect::Received { number: 7, body: vec![1] };
    assert_eq!(sim.dialer.link.poll_inquiry(), Some(received));
    sim.dialer.link.handle(Event::Reply { number: 7, body: vec![2] }, 2_000);
    sim.run_until(3_000);
    let finished = InquiryEffect::Finished { number: 7, result: Ok(vec![2]) };
    assert_eq!(sim.acceptor.link.poll_inquiry(), Some(finished));
}

#[test]
fn exporter_that_cannot_write_sends_no_proof_until_it_recovers() {
    let mut sim = connected();
    let before = sim.dialer.link.status().verified;
    assert!(before.is_some());
    sim.acceptor.link.handle(Event::WriteHealth { cannot_write: true }, 1_000);
    sim.run_until(2_000);
    assert!(sim.dialer.link.status().peer_cannot_write);
    sim.dialer.link.handle(Event::RequestProof { number: 1 }, 2_000);
    sim.run_until(3_000);
    assert!(sim.dialer.link.status().last_frame > Some(2_000));
    sim.run_until(40_000);
    assert_eq!(sim.dialer.link.status().verified, before);
    sim.acceptor.link.handle(Event::WriteHealth { cannot_write: false }, 40_000);
    sim.run_until(41_000);
    let status = sim.dialer.link.status();
    assert!(!status.peer_cannot_write && status.verified != before, "{status:?}");
}

#[test]
fn a_changed_period_reaches_the_peer_before_the_next_regular_heartbeat() {
    use model::{Timestamp, peering::Period};

    let mut sim = connected();
    let ending = Period { suspended: true, ends_at: Some(Timestamp(7)) };
    for (period, now) in [(ending, 1_000), (Period::default(), 3_000)] {
        sim.acceptor.link.handle(Event::PeriodChanged(period), now);
        sim.run_until(now + 1_000);
        // The request for a proof is a heartbeat without these fields.
        sim.acceptor.link.handle(Event::RequestProof { number: now }, now + 1_000);
        sim.run_until(now + 2_000);
        assert_eq!(sim.dialer.link.status().peer_period, period);
    }
}
