//! Fuzzes a peer stream (`peering::Link`) together with the store that imports from it (`state`).
//!
//! The input is a sequence of events. The first byte of each event selects its kind: receive a
//! frame (followed by a two-byte length and the frame), commit the pending imports, send frames,
//! advance the clock, or raise a local event.

use std::{collections::BTreeSet, sync::Arc};

use model::{Secret, Str};
use peering::{
    Effect, Event, ExportsChanged, ImportStep, ImportWriter, ImportWriterOptions, Link,
    LinkOptions, Role, StoreExports,
};
use state::{Command, Reply, Store};
use wire::{Message, peerstream::ReplicationMessage};

use super::store;
use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = super::grpc_message::DICTIONARY;

/// Maximum number of bytes that a peering link may buffer for its peer.
const MAX_BACKLOG_BYTES: usize = 256 << 20;

/// Exclusive upper bound of the event tags that mean "receive a frame". Such a tag is followed by a
/// length-prefixed frame.
pub const FRAME_TAG_END: u8 = 200;

/// Checks that no frame is sent after the stream ends, that buffering is bounded, that imports
/// leave local catalog data unchanged, and that sent frames can be decoded. The first input byte
/// selects the role: dialer if odd, acceptor if even.
///
/// # Panics
///
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    let Some((first, events)) = data.split_first() else { return };
    let role = match first % 2 {
        0 => Role::Acceptor,
        _ => Role::Dialer {
            remote_id: "7f32665f-0c4d-2a02-de51-62f9723374da".into(),
            secret: Secret::new("secret".to_owned()),
            datacenter: "dc1".into(),
        },
    };
    let mut driver = Driver::new(role);
    let mut input = events;
    while let Some((event, rest)) = input.split_first() {
        input = rest;
        driver.apply_event(*event, &mut input);
    }
    driver.commit_imports();
    driver.send_frames(200);
    assert_eq!(store::local_rows(&driver.store), driver.local_rows, "imports modified local rows");
    let text = format!("{:?}", driver.link.status().last_rejection);
    invariant::assert_bounded("a rejection", text.len(), data);
}

/// Test driver for one end of a peer stream and the state store that receives its imports.
struct Driver {
    link: Link,
    store: Store,
    local_rows: state::query::CatalogRows,
    now: u64,
    writer: ImportWriter,
    ended: bool,
}

impl Driver {
    fn new(role: Role) -> Self {
        let mut store = store::store();
        store::apply(&mut store, Command::RaiseApplyVersion { version: state::APPLY_VERSION });
        let begin = Command::ImportBegin { id: store::ACCEPTOR_PEERING_ID.into(), peer_id: None };
        let Reply::Index(epoch) = store::apply(&mut store, begin) else {
            panic!("expected `ImportBegin` to return an epoch")
        };
        let options =
            LinkOptions { role, peer_name: store::PEER_NAME.into(), partition: "default".into() };
        let local_rows = store::local_rows(&store);
        let link = Link::new(options, 0);
        let writer = ImportWriter::new(ImportWriterOptions {
            id: store::ACCEPTOR_PEERING_ID.into(),
            epoch,
            partition: "default".into(),
            peer_name: store::PEER_NAME.into(),
            // Small enough for short inputs to be staged.
            max_entry_bytes: 4_096,
            check_roots: |_| Ok(()),
        });
        Self { link, store, local_rows, now: 0, writer, ended: false }
    }

    fn apply_event(&mut self, event: u8, input: &mut &[u8]) {
        match event {
            ..FRAME_TAG_END => {
                let Some((length, rest)) = input.split_first_chunk() else { return };
                let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
                let (frame, rest) = rest.split_at(length);
                *input = rest;
                if let Ok(frame) = ReplicationMessage::decode(frame) {
                    self.handle(Event::Frame(frame));
                }
            }
            FRAME_TAG_END..220 => {
                self.handle(Event::ExportsChanged(exports_changed_from_bits(next_byte(input))))
            }
            220..230 => self.commit_imports(),
            230 => self.handle(Event::LocalDelete),
            231 => self.handle(Event::PeerEof),
            232 => self.handle(Event::Timer),
            233..240 => self.now += u64::from(next_byte(input)) * 500,
            240..250 => self.send_frames(usize::from(next_byte(input))),
            250.. => self.handle(Event::RequestProof { number: u64::from(next_byte(input)) + 1 }),
        }
    }

    fn handle(&mut self, event: Event) {
        self.link.handle(event, self.now);
        while let Some(effect) = self.link.poll_effect() {
            match effect {
                Effect::Import(ticket, request) => self.writer.enqueue(ticket, request, self.now),
                Effect::Fail { message, .. } => {
                    assert!(!message.is_empty() && message.len() < 2_000, "{message}");
                    self.ended = true;
                }
                Effect::Ended => self.ended = true,
                Effect::Terminated | Effect::HalfClose => {}
            }
        }
        assert!(self.link.backlog_bytes() <= MAX_BACKLOG_BYTES);
        assert!(self.link.status().unacknowledged <= 32);
        assert!(
            !self.ended || self.link.next_timeout().is_none(),
            "no timer may be pending after the stream ends"
        );
    }

    /// Applies pending imports and reports the results to the link.
    fn commit_imports(&mut self) {
        while let Some(step) = self.writer.next_step(&self.store, self.now) {
            match step {
                ImportStep::Write(attempt) => {
                    let reply = store::apply(&mut self.store, attempt.command);
                    let result = reply.into_result().map_err(Into::into);
                    self.writer.on_write_result(result, &self.store);
                }
                ImportStep::Notify(event) => self.handle(event),
                ImportStep::End { message, .. } => {
                    panic!("the import writer failed on a healthy store: {message}")
                }
            }
        }
    }

    /// Sends up to `count` frames.
    fn send_frames(&mut self, count: usize) {
        let exports = StoreExports {
            cache: &peering::ExportCache::default(),
            store: Arc::new(self.store.clone()),
            datacenter: &"dc1".into(),
            partition: "default",
            peer_name: store::PEER_NAME,
            connect: true,
            suspended: false,
            server_addresses: |_| vec!["192.0.2.1:8503".to_owned()],
            former_gateways: &[],
        };
        for _ in 0..count {
            let Some(frame) = self.link.poll_transmit(self.now, &exports) else { return };
            assert!(!self.ended, "a frame was sent after the stream ended");
            let bytes = frame.encode_to_vec();
            assert_eq!(ReplicationMessage::decode(bytes.as_slice()), Ok(frame));
        }
    }
}

fn next_byte(input: &mut &[u8]) -> u8 {
    let Some((next_byte, rest)) = input.split_first() else { return 0 };
    *input = rest;
    *next_byte
}

/// Builds an `ExportsChanged` event in which each bit of `bits` selects one kind of change.
fn exports_changed_from_bits(bits: u8) -> ExportsChanged {
    let bit = |number: u8| bits & 1 << number != 0;
    let names = [("web", 0), ("db", 1), ("nobody", 2)];
    let names: BTreeSet<Str> =
        names.iter().filter(|(_, number)| bit(*number)).map(|(name, _)| (*name).into()).collect();
    ExportsChanged {
        index: u64::from(bits),
        list: bit(3),
        list_names: if bit(7) { names.clone() } else { BTreeSet::new() },
        names,
        gateways: bit(4),
        proxies: bit(4),
        bundle: bit(5),
        membership_changed: Default::default(),
        addresses: bit(6),
    }
}
