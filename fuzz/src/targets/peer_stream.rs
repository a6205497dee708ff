//! Fuzzes a peer stream (`peering::Link`) together with the store that imports from it (`state`).
//!
//! The input is a sequence of events, each selected by its first byte: a frame with a two-byte
//! length prefix, a commit of pending imports, send capacity, elapsed time or a local event.

use std::{collections::BTreeSet, sync::Arc};

use model::{Secret, Str};
use peering::{
    Effect, Event, ExportsChanged, ImportStep, ImportWriter, ImportWriterOptions, Link,
    LinkOptions, Role, StoreExports,
};
use state::{Command, Reply, Store};
use wire::{Message, peerstream::ReplicationMessage};

use super::store;
use crate::law;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = super::grpc_message::DICTIONARY;

/// Maximum number of bytes that a link may buffer for its peer.
const BACKLOG: usize = 256 << 20;

/// Event bytes below this value introduce a frame.
pub const FRAMES: u8 = 200;

/// Checks that no frame is sent after the stream ends, buffering is bounded, imports leave local
/// rows unchanged and sent frames decode. An odd first byte selects the dialer role and an even one
/// the acceptor.
///
/// # Panics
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
    let mut walk = Walk::new(role);
    let mut input = events;
    while let Some((event, rest)) = input.split_first() {
        input = rest;
        walk.take(*event, &mut input);
    }
    walk.commit();
    walk.send(200);
    assert_eq!(store::local_rows(&walk.store), walk.ours, "imports modified local rows");
    let text = format!("{:?}", walk.link.status().last_refusal);
    law::assert_bounded("a rejection", text.len(), data);
}

/// One end of a stream and its state store.
struct Walk {
    link: Link,
    store: Store,
    ours: state::query::CatalogRows,
    now: u64,
    writer: ImportWriter,
    over: bool,
}

impl Walk {
    fn new(role: Role) -> Self {
        let mut store = store::store();
        let begin = Command::ImportBegin { id: store::ACCEPTOR.into(), peer_id: None };
        let Reply::Index(epoch) = store::apply(&mut store, begin) else { panic!("no epoch") };
        let options =
            LinkOptions { role, peer_name: store::PEER.into(), partition: "default".into() };
        let ours = store::local_rows(&store);
        let link = Link::new(options, 0);
        let writer = ImportWriter::new(ImportWriterOptions {
            id: store::ACCEPTOR.into(),
            epoch,
            partition: "default".into(),
            peer_name: store::PEER.into(),
            check_roots: |_| Ok(()),
        });
        Self { link, store, ours, now: 0, writer, over: false }
    }

    fn take(&mut self, event: u8, input: &mut &[u8]) {
        match event {
            ..FRAMES => {
                let Some((length, rest)) = input.split_first_chunk() else { return };
                let length = usize::from(u16::from_be_bytes(*length)).min(rest.len());
                let (frame, rest) = rest.split_at(length);
                *input = rest;
                if let Ok(frame) = ReplicationMessage::decode(frame) {
                    self.hand(Event::Frame(frame));
                }
            }
            FRAMES..220 => self.hand(Event::ExportsChanged(change(byte(input)))),
            220..230 => self.commit(),
            230 => self.hand(Event::LocalDelete),
            231 => self.hand(Event::PeerEof),
            232 => self.hand(Event::Timer),
            233..240 => self.now += u64::from(byte(input)) * 500,
            240..250 => self.send(usize::from(byte(input))),
            250.. => self.hand(Event::AskForProof { number: u64::from(byte(input)) + 1 }),
        }
    }

    fn hand(&mut self, event: Event) {
        self.link.handle(event, self.now);
        while let Some(effect) = self.link.poll_effect() {
            match effect {
                Effect::Import(ticket, request) => self.writer.take(ticket, request),
                Effect::Fail { message, .. } => {
                    assert!(!message.is_empty() && message.len() < 2_000, "{message}");
                    self.over = true;
                }
                Effect::Ended => self.over = true,
                Effect::Terminated | Effect::HalfClose => {}
            }
        }
        assert!(self.link.backlog_bytes() <= BACKLOG);
        assert!(self.link.status().unacknowledged <= 32);
        assert!(
            !self.over || self.link.next_timeout().is_none(),
            "no timer may be pending after the stream ends"
        );
    }

    /// Applies pending imports and reports the results to the link.
    fn commit(&mut self) {
        while let Some(step) = self.writer.next_step(&self.store) {
            match step {
                ImportStep::Write(attempt) => {
                    let result = match store::apply(&mut self.store, attempt.command) {
                        Reply::Refused(refusal) => Err(refusal.into()),
                        _ => Ok(()),
                    };
                    self.writer.written(result, &self.store);
                }
                ImportStep::Tell(event) => self.hand(event),
                ImportStep::End { message, .. } => {
                    panic!("the import writer failed on a healthy store: {message}")
                }
            }
        }
    }

    /// Sends up to `count` frames.
    fn send(&mut self, count: usize) {
        let exports = StoreExports {
            store: Arc::new(self.store.clone()),
            datacenter: &"dc1".into(),
            partition: "default",
            peer_name: store::PEER,
            connect: true,
            held_back: false,
            server_addresses: |_| vec!["192.0.2.1:8503".to_owned()],
        };
        for _ in 0..count {
            let Some(frame) = self.link.poll_transmit(self.now, &exports) else { return };
            assert!(!self.over, "a frame was sent after the stream ended");
            let bytes = frame.encode_to_vec();
            assert_eq!(ReplicationMessage::decode(bytes.as_slice()), Ok(frame));
        }
    }
}

fn byte(input: &mut &[u8]) -> u8 {
    let Some((byte, rest)) = input.split_first() else { return 0 };
    *input = rest;
    *byte
}

/// Builds an export change notification with one flag per bit.
fn change(bits: u8) -> ExportsChanged {
    let bit = |number: u8| bits & 1 << number != 0;
    let names = [("web", 0), ("db", 1), ("nobody", 2)];
    let names: BTreeSet<Str> =
        names.iter().filter(|(_, number)| bit(*number)).map(|(name, _)| (*name).into()).collect();
    ExportsChanged {
        index: u64::from(bits),
        list: bit(3),
        relisted: if bit(7) { names.clone() } else { BTreeSet::new() },
        names,
        gateways: bit(4),
        bundle: bit(5),
        regrouped: Default::default(),
        addresses: bit(6),
    }
}
