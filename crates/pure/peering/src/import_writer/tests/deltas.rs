//! Tests of a link, a writer and a store that import the deltas of a scripted peer.

use std::ops::Range;

use proptest::prelude::*;
use wire::peerstream::replication_message::{Delta, Heartbeat, Payload, Request, Response};
use wire::peerstream::{ExportedService, ExportedServiceList, Operation, ReplicationMessage};
use wire::service::{self as pb, CheckServiceNode as Entry};
use wire::{Any, Message, type_url};

use super::*;
use crate::delta::{instance_hash, proof_digest, put_removed};
use crate::import::{LocalNames, decode_service};
use crate::proof::build_proof;
use crate::{Effect, ExportCache, Link, LinkOptions, Role, StoreExports};

const ACK: i32 = 0;
const OVER_QUOTA: i32 = Code::ResourceExhausted.number();
const MISMATCH: i32 = Code::Aborted.number();
const REJECTED: i32 = Code::Internal.number();

/// Returns a typical instance, on its own node, for each number.
fn entries(name: &str, numbers: Range<usize>) -> Vec<Entry> {
    let entry = |number| Entry {
        node: Some(pb::Node {
            node: format!("Node-{number:05}"),
            address: "10.0.0.1".into(),
            ..Default::default()
        }),
        service: Some(pb::NodeService {
            id: name.into(),
            service: name.into(),
            tags: ["primary", "v1.2.3", "zone-a"].map(String::from).into(),
            meta: ["team", "version", "stage"]
                .map(|key| (key.into(), "a typical value".into()))
                .into(),
            ..Default::default()
        }),
        checks: vec![pb::HealthCheck {
            check_id: format!("{name}:overall-check"),
            service_id: name.into(),
            status: "passing".into(),
            ..Default::default()
        }],
    };
    numbers.map(entry).collect()
}

fn encode(entries: &[Entry]) -> Vec<u8> {
    ExportedService { nodes: entries.to_vec() }.encode_to_vec()
}

fn digest_of(rows: &[CheckServiceNode]) -> u128 {
    rows.iter().map(instance_hash).fold(0, u128::wrapping_add)
}

fn digest(name: &str, entries: &[Entry]) -> u128 {
    let local = LocalNames { peer_name: "east".into(), partition: "default".into() };
    digest_of(&decode_service(name, &encode(entries), &local).unwrap().instances)
}

/// Returns the last part of an update that results in `all`.
fn last_part(name: &str, all: &[Entry]) -> Delta {
    let after = digest(name, all).to_be_bytes().into();
    Delta { after, instances: all.len() as u64, ..Delta::default() }
}

struct Stream {
    fixture: Fixture,
    link: Link,
    now: u64,
    logged_bytes: usize,
    replies: Vec<Request>,
    resent: Vec<String>,
    failure: Option<String>,
}

impl Stream {
    fn new(fixture: Fixture) -> Self {
        let options = LinkOptions {
            role: Role::Acceptor,
            peer_name: "east".into(),
            partition: "default".into(),
        };
        Self {
            fixture,
            link: Link::new(options, 0),
            now: 0,
            logged_bytes: 0,
            replies: Vec::new(),
            resent: Vec::new(),
            failure: None,
        }
    }

    fn handle(&mut self, event: Event) {
        self.link.handle(event, self.now);
        while let Some(effect) = self.link.poll_effect() {
            match effect {
                Effect::Import(ticket, request) => self.fixture.writer.enqueue(ticket, request, 0),
                Effect::Fail { message, .. } => self.failure = Some(message),
                other => panic!("{other:?}"),
            }
        }
        let exports = StoreExports {
            store: self.fixture.store.clone().into(),
            cache: &ExportCache::default(),
            datacenter: &"west".into(),
            partition: "default",
            peer_name: "east",
            connect: false,
            suspended: false,
            server_addresses: |_| Vec::new(),
            former_gateways: &[],
        };
        while let Some(frame) = self.link.poll_transmit(self.now, &exports) {
            match frame.payload {
                Some(Payload::Request(reply)) if reply.abilities.is_none() => {
                    self.replies.push(reply)
                }
                Some(Payload::Resend(request)) => self.resent.push(request.resource_id),
                _ => {}
            }
        }
    }

    fn receive(&mut self, payload: Payload) {
        self.handle(Event::Frame(ReplicationMessage { payload: Some(payload) }));
    }

    fn receive_part(&mut self, name: &str, upserts: &[Entry], part: Delta) {
        let url = type_url::EXPORTED_SERVICE;
        self.receive(Payload::Response(Response {
            nonce: name.into(),
            resource_url: url.into(),
            resource_id: name.into(),
            resource: Some(Any { type_url: url.into(), value: encode(upserts) }),
            operation: Operation::Upsert as i32,
            unchanged: None,
            delta: Some(Box::new(part)),
        }));
    }

    /// Performs the writer's next step. Returns `false` if there is none.
    fn step(&mut self) -> bool {
        let Fixture { writer, store, .. } = &mut self.fixture;
        match writer.next_step(store, 0) {
            Some(ImportStep::Write(attempt)) => {
                self.logged_bytes += rmp_serde::to_vec_named(&attempt.command).unwrap().len();
                let reply = apply(store, attempt.command).into_result().unwrap();
                writer.on_write_result(Ok(reply), store);
            }
            Some(ImportStep::Notify(event)) => self.handle(event),
            Some(end) => panic!("{end:?}"),
            None => return false,
        }
        true
    }

    /// Imports a part, and returns the status code of its only reply.
    fn import(&mut self, name: &str, upserts: &[Entry], part: Delta) -> i32 {
        self.logged_bytes = 0;
        self.replies.clear();
        self.receive_part(name, upserts, part);
        while self.step() {}
        assert_eq!(self.replies.len(), 1);
        self.replies[0].error.as_ref().map_or(ACK, |error| error.code)
    }

    fn replace(&mut self, name: &str, all: &[Entry]) -> i32 {
        self.import(name, all, Delta { replace: vec![1], ..last_part(name, all) })
    }

    /// Imports the difference between two versions of `db`.
    fn change(&mut self, old: &[Entry], new: &[Entry]) -> i32 {
        let before = digest("db", old).to_be_bytes().into();
        let mut part = Delta { before, ..last_part("db", new) };
        for gone in old.iter().filter(|old| new.iter().all(|new| new.node != old.node)) {
            put_removed(&mut part.removed, &gone.node.as_ref().unwrap().node, "db");
        }
        let upserts: Vec<_> = new.iter().filter(|entry| !old.contains(entry)).cloned().collect();
        self.import("db", &upserts, part)
    }

    /// Returns `true` if the link accepts a proof of these services.
    fn proves(&mut self, services: &[(&str, &[Entry])]) -> bool {
        let sum =
            services.iter().fold(0, |sum, (name, all)| sum ^ proof_digest(name, digest(name, all)));
        self.now += 1;
        let proof = Some(build_proof(1, sum, 0));
        self.receive(Payload::Heartbeat(Heartbeat { proof, ..Heartbeat::default() }));
        self.link.status().verified.is_some_and(|proof| proof.at == self.now)
    }

    fn error(&self) -> &str {
        self.link.status().last_rejection.as_ref().map_or("", |error| &error.message)
    }
}

fn with_failed(all: &[Entry], position: usize) -> Vec<Entry> {
    let mut all = all.to_vec();
    all[position].checks[0].status = "critical".into();
    all
}

#[test]
fn logs_only_the_change_also_on_a_new_stream() {
    let mut stream = Stream::new(Fixture::new());
    let old = entries("db", 0..400);
    let new = with_failed(&old, 7);
    assert_eq!(stream.replace("db", &old), ACK);
    assert_eq!(stream.change(&old, &new), ACK);
    assert!((1..=2_048).contains(&stream.logged_bytes), "{}", stream.logged_bytes);

    stream.fixture.writer = new_writer(&mut stream.fixture.store);
    let mut stream = Stream::new(stream.fixture);
    let compare = |all: &[Entry]| Delta { compare: true, range_bits: 4, ..last_part("db", all) };
    assert_eq!((stream.import("db", &[], compare(&new)), stream.logged_bytes), (ACK, 0));
    assert_eq!(stream.import("db", &[], compare(&old[1..])), MISMATCH);
    assert_eq!(stream.replies[0].mismatch.as_ref().unwrap().ranges.len(), 16 * 16);
    assert_eq!(stream.replace("db", &old[1..]), ACK);
    assert!((1..=2_048).contains(&stream.logged_bytes), "{}", stream.logged_bytes);
    assert!(stream.proves(&[("db", &old[1..])]));
    assert_eq!(stream.link.status().repairs, 0);
}

#[test]
fn hundred_thousand_typical_instances_fit_the_default_limits() {
    let mut stream = Stream::new(Fixture::new());
    stream.receive_part("db", &entries("db", 0..100), Delta { more: true, ..Delta::default() });
    stream.receive_part("db", &[], Delta { part: 1, ..last_part("db", &[]) });
    assert!(stream.fixture.writer.requests[0].bytes * 1_000 < MAX_UPDATE_BYTES);
    while stream.step() {}
    let Fixture { store, writer, .. } = &stream.fixture;
    let used = state::imports::usage(store, &writer.scope());
    let available = state::imports::available(store, &writer.scope());
    assert_eq!(used.instances, 100);
    assert!(used.bytes * 1_000 < available.bytes && available.instances >= 100_000);
}

#[test]
fn parts_are_published_at_once_at_every_apply_version() {
    for version in [IMPORT_PATCHES_VERSION - 1, IMPORT_PATCHES_VERSION] {
        let mut stream = Stream::new(Fixture::at_version(version));
        let all = entries("db", 0..4);
        assert_eq!(stream.import("db", &all[..2], Delta { more: true, ..Delta::default() }), ACK);
        assert!(stream.logged_bytes == 0 && stream.link.status().importing);
        assert_eq!(stream.import("db", &all[2..], Delta { part: 1, ..last_part("db", &all) }), ACK);
        let new = with_failed(&entries("db", 1..5), 0);
        assert_eq!(stream.change(&all, &new), ACK);
        assert_eq!(digest_of(&stream.fixture.stored("db")), digest("db", &new));
    }
}

#[test]
fn small_service_passes_a_staged_update() {
    let mut stream = Stream::new(Fixture::new());
    stream.fixture.writer.options.max_entry_bytes = 4_096;
    let db = entries("db", 0..20);
    let web = entries("web", 0..1);
    stream.receive_part("db", &db, last_part("db", &db));
    stream.receive_part("web", &web, last_part("web", &web));
    while stream.replies.is_empty() && stream.step() {}
    assert_eq!(stream.replies[0].response_nonce, "web");
    assert_eq!((stream.fixture.stored("web").len(), stream.fixture.stored("db").len()), (1, 0));
    while stream.step() {
        assert!([0, 20].contains(&stream.fixture.stored("db").len()));
    }
    assert!(stream.proves(&[("db", &db), ("web", &web)]));
}

#[test]
fn list_passes_a_staged_update_unless_it_removes_the_service() {
    for (listed, order, stored) in [("db", ["list", "db"], 20), ("web", ["db", "list"], 0)] {
        let mut stream = Stream::new(Fixture::new());
        stream.fixture.writer.options.max_entry_bytes = 4_096;
        let db = entries("db", 0..20);
        stream.receive_part("db", &db, last_part("db", &db));
        let url = type_url::EXPORTED_SERVICE_LIST;
        let value = ExportedServiceList { services: vec![listed.into()] }.encode_to_vec();
        stream.receive(Payload::Response(Response {
            nonce: "list".into(),
            resource_url: url.into(),
            resource: Some(Any { type_url: url.into(), value }),
            operation: Operation::Upsert as i32,
            ..Response::default()
        }));
        while stream.step() {}
        assert!(stream.replies.iter().map(|reply| reply.response_nonce.as_str()).eq(order));
        assert_eq!(stream.fixture.stored("db").len(), stored);
    }
}

#[test]
fn instances_that_differ_in_a_final_sigma_keep_their_own_checks() {
    let all = ["AΣ", "aσ"].map(|id| {
        let mut entry = with_failed(&entries(id, 0..1), 0).remove(0);
        entry.service.as_mut().unwrap().service = "db".into();
        entry
    });
    let mut stream = Stream::new(Fixture::new());
    assert_eq!(stream.replace("db", &all), ACK);
    let stored = stream.fixture.stored("db");
    assert!(stored.iter().map(CheckServiceNode::status).eq([model::CheckStatus::Critical; 2]));
}

#[test]
fn lost_delta_is_detected_before_the_next_is_applied() {
    let mut stream = Stream::new(Fixture::new());
    stream.replace("db", &entries("db", 0..1));
    assert_eq!(stream.change(&entries("db", 0..2), &entries("db", 0..3)), MISMATCH);
    assert_eq!((stream.logged_bytes, stream.link.status().repairs, stream.error()), (0, 1, ""));
    assert!(!stream.proves(&[]) && stream.failure.is_some());
}

#[test]
fn repeated_wrong_digest_is_reported_until_repaired() {
    let mut stream = Stream::new(Fixture::new());
    let all = entries("db", 0..2);
    for _ in 0..4 {
        assert_eq!(stream.error(), "");
        assert_eq!(stream.import("db", &all, last_part("db", &all[..1])), MISMATCH);
    }
    assert!(stream.error().contains("\"db\" does not have the exporter's digest"));
    assert_eq!((stream.replace("db", &all), stream.error()), (ACK, ""));
}

#[test]
fn unknown_keys_and_keys_of_other_services_are_ignored() {
    let mut stream = Stream::new(Fixture::new());
    stream.replace("web", &entries("web", 0..1));
    let mut part = last_part("db", &[]);
    put_removed(&mut part.removed, "node-00000", "web");
    put_removed(&mut part.removed, "unknown", "db");
    assert_eq!((stream.import("db", &[], part), stream.logged_bytes), (ACK, 0));
}

#[test]
fn endless_update_is_rejected_at_the_limit() {
    let mut stream = Stream::new(Fixture::new());
    // Every instance is charged for the first row of its node, so small parts suffice.
    let mut first = entries("db", 0..1);
    first[0].node.as_mut().unwrap().address = "x".repeat(256 * 1024);
    let more = |part| Delta { part, more: true, ..Delta::default() };
    assert_eq!(stream.import("db", &first, more(0)), ACK);
    let next = entries("db", 0..1);
    let last = (1..1_024).find(|part| stream.import("db", &next, more(*part)) == REJECTED).unwrap();
    assert_eq!(stream.import("db", &next, more(last + 1)), MISMATCH);
    assert!(stream.error().contains("exceed 268435456 bytes"), "{}", stream.error());
    assert!(stream.fixture.stored("db").is_empty() && !stream.link.status().importing);
}

#[test]
fn update_expires_only_without_progress() {
    let mut stream = Stream::new(Fixture::new());
    for minute in 0..16 {
        assert_eq!(stream.error(), "");
        stream.now += 60_000;
        if minute <= 10 {
            stream.import("db", &[], Delta { part: minute, more: true, ..Delta::default() });
        }
        stream.receive(Payload::Heartbeat(Heartbeat::default()));
        stream.handle(Event::Timer);
    }
    assert!(stream.error().contains("no further part") && !stream.link.status().importing);
}

#[test]
fn no_proof_while_another_service_has_changed_the_rows() {
    let db = entries("db", 0..1);
    let mut moved_node = entries("web", 0..1);
    moved_node[0].node.as_mut().unwrap().address = "10.0.0.2".into();
    let mut moved_id = db.clone();
    moved_id[0].service.as_mut().unwrap().service = "web".into();
    for web in [moved_node, moved_id] {
        let mut stream = Stream::new(Fixture::new());
        assert_eq!(stream.replace("db", &db), ACK);
        assert_eq!([stream.replace("web", &web), stream.replace("web", &[])], [ACK; 2]);
        assert!((0..10).all(|_| !stream.proves(&[("db", &db)])));
        assert_eq!(stream.resent, ["db"; 3]);
        assert!(stream.error().contains("still differs"));
        stream.now += 60_000;
        stream.handle(Event::Timer);
        assert_eq!(stream.resent.len(), 4);
        stream.replace("db", &db);
        assert!(stream.proves(&[("db", &db)]) && stream.error().is_empty());
    }
}

#[test]
fn health_changes_and_deploys_apply_above_the_quota() {
    let mut stream = Stream::new(Fixture::new());
    let mut old = entries("db", 0..3);
    stream.replace("db", &old);
    stream.fixture.limit_instances(1);
    for first in 0..4 {
        let added = entries("db", first..first + 4);
        let failed = with_failed(&added, 0);
        assert_eq!((stream.change(&old, &added), stream.logged_bytes), (OVER_QUOTA, 0));
        assert_eq!(stream.change(&added, &failed), OVER_QUOTA);
        assert!((1..=2_048).contains(&stream.logged_bytes));
        assert_eq!(stream.link.status().over_quota.as_ref().unwrap().missing.instances, 1);
        old = failed[1..].to_vec();
        assert_eq!(stream.change(&failed, &old), ACK, "the withheld instance replaces the old one");
    }
    assert!(stream.proves(&[("db", &old)]));
}

/// Generates a part that is valid except for at most one field, with its upserts.
fn any_part() -> impl Strategy<Value = (Vec<Entry>, Delta)> {
    let bytes = prop::collection::vec(any::<u8>(), 0..18);
    (0..4_usize, 0..2_u32, any::<[bool; 2]>(), 0..12_u8, bytes, any::<u32>()).prop_map(
        |(count, part, [more, compare], field, bytes, number)| {
            let all = entries("db", 0..count);
            let mut delta = Delta { part, more, compare, ..last_part("db", &all) };
            match field {
                0 => delta.removed = bytes,
                1 => delta.before = bytes,
                2 => delta.after = bytes,
                3 => delta.replace = bytes,
                4 => delta.range_bits = number >> (number % 32),
                5 => delta.part = number,
                6 => delta.instances = u64::MAX - u64::from(number),
                7 => put_removed(&mut delta.removed, "node-00001", "DB"),
                _ => delta.replace = vec![1],
            }
            (all, delta)
        },
    )
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn any_acknowledged_update_has_its_digest_in_the_store(
        parts in prop::collection::vec(any_part(), 1..10),
        limit in 1..5_u64,
    ) {
        let mut stream = Stream::new(Fixture::new());
        stream.fixture.limit_instances(limit);
        for (upserts, part) in parts {
            let code = stream.import("db", &upserts, part.clone());
            if part.more || code == REJECTED {
                prop_assert_eq!(stream.logged_bytes, 0);
            } else if code == ACK {
                prop_assert_eq!(part.after, digest_of(&stream.fixture.stored("db")).to_be_bytes());
            }
        }
        prop_assert_eq!(stream.replace("db", &[]), ACK);
        prop_assert!(stream.proves(&[]) && stream.link.backlog_bytes() == 0);
    }
}
