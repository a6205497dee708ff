//! Flow control: the send window, backpressure and frame priority.

use model::NodeService;
use peering::{Event, ExportsChanged, Link, LinkOptions, Role};
use wire::Message;
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::{Payload, Response};
use wire::type_url;

use crate::catalog::{FakeCatalog, services_change};
use crate::scripted::{ack, response, subscription};
use crate::simulation::Simulation;

const MIB: usize = 1024 * 1024;

/// Returns an acceptor link that has sent its subscriptions and whose peer has subscribed to
/// services.
fn subscribed_link(catalog: &FakeCatalog) -> Link {
    let options = LinkOptions {
        role: Role::Acceptor,
        peer_name: "cluster-02".into(),
        partition: "default".into(),
    };
    let mut link = Link::new(options, 0);
    for _ in 0..3 {
        link.poll_transmit(0, catalog).expect("a subscription");
    }
    link.handle(Event::Frame(subscription(type_url::EXPORTED_SERVICE)), 0);
    link
}

/// Polls all responses that can be sent now.
fn drain_responses(link: &mut Link, catalog: &FakeCatalog) -> Vec<Response> {
    let frames = std::iter::from_fn(|| link.poll_transmit(0, catalog));
    frames
        .map(|frame| match frame.payload {
            Some(Payload::Response(response)) => response,
            other => panic!("not a response: {other:?}"),
        })
        .collect()
}

fn encoded_size(responses: &[Response]) -> usize {
    responses.iter().map(Message::encoded_len).sum()
}

/// Exports a service with a payload of about `bytes` bytes.
fn export_large(catalog: &mut FakeCatalog, service: &str, bytes: usize) {
    let mut row = NodeService::new(service.into(), service.into());
    row.tags = ["x".repeat(bytes).into()].into();
    let row = catalog.build_instance("node", row, &[]);
    catalog.instances.insert(service.into(), vec![row]);
    catalog.exported.insert(service.into());
}

#[test]
fn at_most_32_responses_are_in_flight() {
    let mut catalog = FakeCatalog::new("west");
    for number in 0..100 {
        catalog.export(&format!("service-{number:03}"), 1);
    }
    let mut link = subscribed_link(&catalog);
    let mut sent = drain_responses(&mut link, &catalog);
    assert_eq!(sent.len(), 32);
    assert_eq!((link.status().unacknowledged, link.status().unsent), (32, 69));
    // Each ACK frees one slot; an unknown nonce frees none.
    link.handle(Event::Frame(ack(type_url::EXPORTED_SERVICE, "0000ffff")), 0);
    assert!(drain_responses(&mut link, &catalog).is_empty());
    let mut acked = 0;
    while acked < sent.len() {
        let nonce = sent[acked].nonce.clone();
        link.handle(Event::Frame(ack(type_url::EXPORTED_SERVICE, &nonce)), 0);
        acked += 1;
        let more = drain_responses(&mut link, &catalog);
        assert!(more.len() <= 1);
        sent.extend(more);
    }
    assert_eq!(sent.len(), 101);
    assert_eq!(sent[100].resource_id, "exported-service-list");
    assert_eq!(sent[100].nonce, "00000065", "all resource types share one nonce counter");
}

#[test]
fn at_most_one_mebibyte_is_in_flight() {
    let mut catalog = FakeCatalog::new("west");
    for number in 0..20 {
        export_large(&mut catalog, &format!("service-{number:02}"), 300 * 1024);
    }
    let mut link = subscribed_link(&catalog);
    let sent = drain_responses(&mut link, &catalog);
    assert_eq!(sent.len(), 3);
    assert!(encoded_size(&sent) <= MIB);
}

#[test]
fn service_larger_than_window_is_sent_alone() {
    let mut catalog = FakeCatalog::new("west");
    catalog.export("a", 1);
    export_large(&mut catalog, "b", 3 * MIB);
    catalog.export("c", 1);
    let mut link = subscribed_link(&catalog);
    let first = drain_responses(&mut link, &catalog);
    assert_eq!(first.iter().map(|response| &*response.resource_id).collect::<Vec<_>>(), ["a"]);
    link.handle(Event::Frame(ack(type_url::EXPORTED_SERVICE, &first[0].nonce)), 0);
    let second = drain_responses(&mut link, &catalog);
    assert_eq!(second.iter().map(|response| &*response.resource_id).collect::<Vec<_>>(), ["b"]);
    link.handle(Event::Frame(ack(type_url::EXPORTED_SERVICE, &second[0].nonce)), 0);
    assert_eq!(drain_responses(&mut link, &catalog).len(), 2);
}

/// A payload that is waiting for window space is not rebuilt on every poll.
#[test]
fn blocked_payload_is_not_rebuilt() {
    let mut catalog = FakeCatalog::new("west");
    for service in ["a", "b"] {
        export_large(&mut catalog, service, 700 * 1024);
    }
    let mut link = subscribed_link(&catalog);
    assert_eq!(drain_responses(&mut link, &catalog).len(), 1);
    let reads_before = catalog.instance_reads.get();
    for _ in 0..100 {
        assert_eq!(link.poll_transmit(0, &catalog), None);
    }
    assert_eq!(catalog.instance_reads.get(), reads_before);
}

/// A frame over the peer's size limit would end the stream on every attempt. The oversized service
/// must be skipped without blocking other services (`peering/I-13` in
/// `tests/inventory/peering.md`).
#[test]
fn oversized_service_is_reported_not_sent() {
    let mut catalog = FakeCatalog::new("west");
    export_large(&mut catalog, "big", 9 * MIB);
    catalog.export("web", 1);
    let mut link = subscribed_link(&catalog);
    let sent = drain_responses(&mut link, &catalog);
    let ids: Vec<&str> = sent.iter().map(|response| &*response.resource_id).collect();
    assert_eq!(ids, ["web", "exported-service-list"]);
    assert!(link.status().too_large["big"] > 9 * MIB);

    export_large(&mut catalog, "big", 100);
    link.handle(Event::ExportsChanged(services_change(false, &["big"])), 0);
    assert_eq!(drain_responses(&mut link, &catalog).len(), 1);
    assert!(link.status().too_large.is_empty());
}

#[test]
fn oversized_proxy_report_clears_when_service_leaves_mesh() {
    let mut catalog = FakeCatalog::new("west");
    catalog.export("web", 1);
    catalog.add_to_mesh("web");
    catalog.register_gateway("node", (&"x".repeat(9 * MIB), 443));
    let mut link = subscribed_link(&catalog);
    drain_responses(&mut link, &catalog);
    let too_large: Vec<_> = link.status().too_large.keys().map(|id| id.to_string()).collect();
    assert_eq!(too_large, ["web-sidecar-proxy"]);

    catalog.mesh_services.clear();
    link.handle(Event::ExportsChanged(services_change(true, &[])), 0);
    drain_responses(&mut link, &catalog);
    assert!(link.status().too_large.is_empty());
}

/// The peer identifies an instance by node and ID. When an instance moves to another service, the
/// peer removes it from the original service, so that service must be resent if the instance moves
/// back.
#[test]
fn resends_instance_that_returns_from_another_service() {
    let mut catalog = FakeCatalog::new("west");
    catalog.export("a", 1);
    catalog.export("b", 1);
    let mut link = subscribed_link(&catalog);
    drain_responses(&mut link, &catalog);
    let original = catalog.instances["a"].clone();
    let notify_moved = |link: &mut Link| {
        let membership_changed = ["a".into(), "b".into()].into();
        link.handle(
            Event::ExportsChanged(ExportsChanged {
                membership_changed,
                ..services_change(true, &["a", "b"])
            }),
            0,
        );
    };
    catalog.instances.insert("a".into(), Vec::new());
    notify_moved(&mut link);
    catalog.instances.insert("a".into(), original);
    notify_moved(&mut link);
    for nonce in 1..=3 {
        link.handle(Event::Frame(ack(type_url::EXPORTED_SERVICE, &format!("{nonce:08x}"))), 0);
    }
    let resent = drain_responses(&mut link, &catalog);
    assert!(resent.iter().any(|response| response.resource_id == "a"), "{resent:?}");
}

/// The service changes once per millisecond for one second, over a connection with a round-trip
/// time of 100 ms.
#[test]
fn a_flapping_service_costs_one_frame_per_round_trip() {
    let mut acceptor = FakeCatalog::new("west");
    acceptor.export("web", 1);
    let mut sim = Simulation::new(FakeCatalog::new("east"), acceptor, 50);
    sim.run_until(1_000);
    let before = sim.acceptor.sent.len();
    for round in 0..1_000 {
        let status = if round % 2 == 0 { "critical" } else { "passing" };
        sim.change_acceptor_exports(|catalog| catalog.set_status("web", 1, status));
        sim.run_until(1_001 + round);
    }
    sim.change_acceptor_exports(|catalog| catalog.set_status("web", 1, "warning"));
    sim.run_until(3_000);
    let frames = sim.acceptor.sent_ids(before).len();
    assert!((9..=12).contains(&frames), "{frames} frames");
    assert_eq!(sim.dialer.statuses("web"), [("web-1".into(), "warning".into())]);
}

/// If the peer never ACKs, the send window fills up but heartbeats are still sent (`peering/T-8` in
/// `tests/inventory/peering.md`).
#[test]
fn heartbeats_and_acks_bypass_full_window() {
    let mut catalog = FakeCatalog::new("west");
    for number in 0..500 {
        export_large(&mut catalog, &format!("service-{number:03}"), 200 * 1024);
    }
    let mut link = subscribed_link(&catalog);
    assert!(encoded_size(&drain_responses(&mut link, &catalog)) <= MIB);
    link.handle(Event::Frame(response(type_url::EXPORTED_SERVICE, "", "")), 14_000);
    let kinds: Vec<&str> = std::iter::from_fn(|| link.poll_transmit(15_000, &catalog))
        .map(|ReplicationMessage { payload }| match payload {
            Some(Payload::Heartbeat(_)) => "heartbeat",
            Some(Payload::Request(_)) => "answer",
            _ => "other",
        })
        .collect();
    assert_eq!(kinds, ["heartbeat", "answer"]);
}

/// While the store is stalled, the link applies backpressure and does not time out.
#[test]
fn stalled_store_applies_backpressure() {
    let mut acceptor = FakeCatalog::new("west");
    for number in 0..40 {
        export_large(&mut acceptor, &format!("service-{number:03}"), 400 * 1024);
    }
    let mut sim = Simulation::new(FakeCatalog::new("east"), acceptor, 10);
    sim.dialer.store_stalled = true;
    sim.run_until(1_000);
    // The exporter's send window fills up, because the importer acknowledges nothing while its
    // store is stalled.
    assert_eq!(sim.dialer.link.status().last_receive, None);
    assert!(sim.dialer.link.backlog_bytes() > 0);
    sim.run_until(200_000);
    assert_eq!(sim.dialer.end, None);
    sim.dialer.store_stalled = false;
    sim.run_until(201_000);
    assert_eq!(sim.dialer.services.len(), 40);
    assert_eq!(sim.dialer.link.backlog_bytes(), 0);
}

/// Consul has no send window, so the importer pauses reading at its own limit and resumes later.
#[test]
fn pauses_reading_while_imports_are_pending() {
    let catalog = FakeCatalog::new("west");
    let mut link = subscribed_link(&catalog);
    let mut tickets = Vec::new();
    let mut received = 0u32;
    while link.is_ready() {
        received += 1;
        let nonce = format!("{received:08x}");
        let frame = response(type_url::EXPORTED_SERVICE, &nonce, "web");
        link.handle(Event::Frame(frame), 1_000);
        while let Some(peering::Effect::Import(ticket, _)) = link.poll_effect() {
            tickets.push(ticket);
        }
        assert!(received < 10_000, "the link never paused reading");
    }
    // The peer's heartbeats are queued behind unread frames, so the timeout must not fire.
    assert!(link.next_timeout().is_some_and(|due| due < 120_000));
    link.handle(Event::Timer, 500_000);
    assert!(link.next_timeout().is_some(), "the stream must not time out while reading is paused");
    for ticket in tickets {
        link.handle(Event::Imported { ticket, result: Ok(()) }, 500_000);
    }
    assert!(link.is_ready());
}
