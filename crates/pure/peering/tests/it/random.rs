//! Property tests: no sequence of frames and events causes a panic or unbounded memory use.

use std::collections::BTreeSet;

use peering::{Effect, Event, ExportsChanged, Link, Ticket};
use proptest::prelude::*;
use wire::peerstream::replication_message::{Open, Payload, Request, Response, Unchanged};
use wire::peerstream::{ExportedServiceList, ReplicationMessage};
use wire::status::Status;
use wire::{Any, type_url};

use crate::catalog::FakeCatalog;
use crate::rules::{acceptor_link, dialer_link};
use crate::scripted::{ack, heartbeat, nack, response, subscription, terminated, upsert};

/// One operation on a link.
#[derive(Clone, Debug)]
enum Step {
    Frame(ReplicationMessage),
    ChangeExports(ExportsChanged),
    Imported { index: usize, ok: bool },
    LocalDelete,
    PeerEof,
    Timer,
    AdvanceTime(u64),
    Send(usize),
    PollEffects(usize),
}

fn url() -> impl Strategy<Value = String> {
    prop_oneof![
        4 => Just(type_url::EXPORTED_SERVICE.to_owned()),
        2 => Just(type_url::EXPORTED_SERVICE_LIST.to_owned()),
        2 => Just(type_url::TRUST_BUNDLE.to_owned()),
        2 => Just(type_url::SERVER_ADDRESSES.to_owned()),
        1 => "\\PC{0,8}",
    ]
}

fn nonce() -> impl Strategy<Value = String> {
    prop_oneof![
        2 => Just(String::new()),
        5 => (1u32..80).prop_map(|number| format!("{number:08x}")),
        1 => "\\PC{0,12}",
    ]
}

/// Generates bytes of about the length of a fingerprint or digest.
fn hash_bytes() -> impl Strategy<Value = Vec<u8>> {
    proptest::collection::vec(any::<u8>(), 15..=17)
}

fn frame() -> impl Strategy<Value = ReplicationMessage> {
    let request = (url(), nonce(), any::<bool>(), "\\PC{0,4}", hash_bytes()).prop_map(
        |(resource_url, response_nonce, is_nack, peer_id, stored)| {
            let error = is_nack.then(Status::default);
            Payload::Request(Request {
                peer_id,
                response_nonce,
                resource_url,
                error,
                abilities: None,
                stored_names: stored.clone(),
                stored,
                mismatch: None,
            })
        },
    );
    let value = proptest::collection::vec(any::<u8>(), 0..40);
    let unchanged = (hash_bytes(), hash_bytes())
        .prop_map(|(fingerprint, digest)| Unchanged { fingerprint, digest });
    let payloads =
        (proptest::option::of((url(), value)), proptest::option::weighted(0.2, unchanged));
    let response = (url(), nonce(), "[a-z/]{0,8}", payloads, 0i32..4).prop_map(
        |(resource_url, nonce, resource_id, (resource, unchanged), operation)| {
            let resource = resource.map(|(type_url, value)| Any { type_url, value });
            Payload::Response(Response {
                nonce,
                resource_url,
                resource_id,
                resource,
                operation,
                unchanged,
                delta: None,
            })
        },
    );
    prop_oneof![
        4 => request.prop_map(|payload| ReplicationMessage { payload: Some(payload) }),
        4 => response.prop_map(|payload| ReplicationMessage { payload: Some(payload) }),
        // Include valid frames, so that the link gets past validation and exercises more of its
        // states.
        3 => url().prop_map(|url| subscription(&url)),
        3 => (url(), nonce()).prop_map(|(url, nonce)| ack(&url, &nonce)),
        3 => (nonce(), "[a-d]").prop_map(|(nonce, id)| {
            service_response(&nonce, &id)
        }),
        1 => Just(heartbeat()),
        1 => Just(terminated()),
        1 => Just(ReplicationMessage { payload: Some(Payload::Open(Open::default())) }),
        1 => Just(ReplicationMessage { payload: None }),
    ]
}

fn service_response(nonce: &str, id: &str) -> ReplicationMessage {
    response(type_url::EXPORTED_SERVICE, nonce, id)
}

fn step() -> impl Strategy<Value = Step> {
    let names = proptest::collection::btree_set("[a-d]", 0..3);
    let exports = (any::<bool>(), names, any::<bool>(), any::<bool>()).prop_map(
        |(list, names, gateways, other)| {
            let names: BTreeSet<_> = names.into_iter().map(|name| name.as_str().into()).collect();
            Step::ChangeExports(ExportsChanged {
                index: 0,
                list,
                list_names: names.clone(),
                names,
                gateways,
                proxies: other,
                bundle: other,
                membership_changed: Default::default(),
                addresses: other,
            })
        },
    );
    prop_oneof![
        10 => frame().prop_map(Step::Frame),
        3 => exports,
        4 => (0usize..100, any::<bool>()).prop_map(|(index, ok)| Step::Imported { index, ok }),
        1 => Just(Step::LocalDelete),
        1 => Just(Step::PeerEof),
        2 => Just(Step::Timer),
        3 => (0u64..40_000).prop_map(Step::AdvanceTime),
        5 => (0usize..50).prop_map(Step::Send),
        5 => (0usize..50).prop_map(Step::PollEffects),
    ]
}

/// Harness that applies random operations to a link, with its own clock and export source.
struct RandomWalk {
    link: Link,
    catalog: FakeCatalog,
    now: u64,
    tickets: Vec<Ticket>,
    ended: bool,
}

impl RandomWalk {
    fn apply(&mut self, step: Step) {
        match step {
            Step::Frame(frame) => self.link.handle(Event::Frame(frame), self.now),
            Step::ChangeExports(change) => {
                // Mutate the catalog along with the event, sometimes in ways that the event does
                // not report.
                for name in &change.names {
                    if !self.catalog.exported.remove(name) {
                        self.catalog.export(name, 1);
                        self.catalog.add_to_mesh(name);
                    }
                }
                if change.gateways {
                    self.catalog.register_gateway("node", ("203.0.113.7", 1));
                }
                self.link.handle(Event::ExportsChanged(change), self.now);
            }
            Step::Imported { index, ok } => {
                if let Some(ticket) = self.tickets.get(index) {
                    let result = if ok { Ok(()) } else { Err("refused".to_owned()) };
                    self.link.handle(Event::Imported { ticket: *ticket, result }, self.now);
                }
            }
            Step::LocalDelete => self.link.handle(Event::LocalDelete, self.now),
            Step::PeerEof => self.link.handle(Event::PeerEof, self.now),
            Step::Timer => self.link.handle(Event::Timer, self.now),
            Step::AdvanceTime(time) => self.now += time,
            Step::Send(count) => {
                for _ in 0..count {
                    if self.link.poll_transmit(self.now, &self.catalog).is_none() {
                        break;
                    }
                    assert!(!self.ended, "a frame was sent after the stream ended");
                }
            }
            Step::PollEffects(count) => {
                for _ in 0..count {
                    match self.link.poll_effect() {
                        Some(Effect::Import(ticket, _)) => self.tickets.push(ticket),
                        Some(Effect::Fail { .. } | Effect::Ended) => self.ended = true,
                        Some(Effect::Terminated | Effect::HalfClose) => {}
                        None => break,
                    }
                }
            }
        }
        assert!(self.link.status().unacknowledged <= 32);
        assert!(!self.ended || self.link.next_timeout().is_none());
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn no_sequence_panics(
        is_dialer in any::<bool>(),
        steps in proptest::collection::vec(step(), 0..120),
    ) {
        let link = if is_dialer { dialer_link(0) } else { acceptor_link(0) };
        let mut walk =
            RandomWalk { link, catalog: FakeCatalog::new("east"), now: 0, tickets: Vec::new(), ended: false };
        walk.catalog.export("a", 1);
        for step in steps {
            walk.apply(step);
        }
    }
}

/// Feeds frames to a link without polling it or honouring backpressure. Returns the peak backlog,
/// in bytes.
fn flood(link: &mut Link, mut frame: impl FnMut(u32) -> ReplicationMessage, count: u32) -> usize {
    let mut peak = 0;
    for number in 0..count {
        link.handle(Event::Frame(frame(number)), 0);
        peak = peak.max(link.backlog_bytes());
    }
    peak
}

/// Drains the effects and returns `true` if the only one is a ResourceExhausted failure.
fn failed_with_resource_exhausted(link: &mut Link) -> bool {
    let effects: Vec<Effect> = std::iter::from_fn(|| link.poll_effect()).collect();
    matches!(effects.as_slice(), [Effect::Fail { code: peering::Code::ResourceExhausted, .. }])
}

const MAX_BACKLOG_BYTES: usize = 256 * 1024 * 1024;

#[test]
fn a_flood_of_small_responses_ends_the_stream() {
    let mut link = acceptor_link(0);
    let frame = |number| service_response(&format!("{number:08x}"), "web");
    assert!(flood(&mut link, frame, 200_000) <= MAX_BACKLOG_BYTES);
    assert!(failed_with_resource_exhausted(&mut link));
    assert_eq!(link.backlog_bytes(), 0);
}

#[test]
fn a_flood_of_large_responses_ends_the_stream() {
    let mut link = acceptor_link(0);
    let names = ExportedServiceList { services: vec!["x".repeat(1024); 8 * 1024] };
    let list = upsert(type_url::EXPORTED_SERVICE_LIST, "00000001", "", &names);
    assert!(flood(&mut link, |_| list.clone(), 40) <= MAX_BACKLOG_BYTES);
    assert!(failed_with_resource_exhausted(&mut link));
}

/// The queue of unsent NACKs is bounded.
#[test]
fn a_flood_of_bad_responses_ends_the_stream() {
    let mut link = acceptor_link(0);
    let frame = |number| response("unknown", &format!("{number:08x}"), "web");
    assert!(flood(&mut link, frame, 200_000) <= MAX_BACKLOG_BYTES);
    assert!(failed_with_resource_exhausted(&mut link));
}

#[test]
fn flood_of_nacks_uses_bounded_memory() {
    let mut link = acceptor_link(0);
    link.handle(Event::Frame(subscription(type_url::EXPORTED_SERVICE)), 0);
    let long = "x".repeat(10_000);
    let frame = |number| nack(type_url::EXPORTED_SERVICE, &format!("{number:08x}"), &long);
    assert_eq!(flood(&mut link, frame, 10_000), 0);
    assert_eq!(link.poll_effect(), None);
    assert!(link.status().last_nack.as_ref().expect("noted").message.len() <= 256);
}
