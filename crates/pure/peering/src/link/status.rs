//! What a reader may know of a stream.

use std::collections::BTreeMap;

use imbl::OrdSet;
use model::Str;

use crate::PeerList;

/// A refusal, and when.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// Milliseconds of the link's clock.
    pub at: u64,
    /// Why.
    pub message: String,
}

/// The last proof of the peer that we hold all that it exports to us, and nothing else.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Verified {
    /// Milliseconds of the link's clock.
    pub at: u64,
    /// Index of the peer's store up to which its changes were part of the proof.
    pub index: u64,
    /// The highest number of our questions that had come to the peer; 0 if none.
    pub answers: u64,
}

/// The state of a stream. It is copied with each event: long lists are shared. Times are
/// milliseconds of the link's clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LinkStatus {
    /// Start of the stream.
    pub connected_at: u64,
    /// The last frame of any kind from the peer: it decides whether the peering is active.
    pub last_heard_any: Option<u64>,
    /// The peer's last heartbeat.
    pub last_heartbeat: Option<u64>,
    /// The last resource of the peer that was imported.
    pub last_receive: Option<u64>,
    /// The last resource that we sent.
    pub last_send: Option<u64>,
    /// The peer's last acknowledgement or subscription.
    pub last_ack: Option<u64>,
    /// The peer is of our own kind: it gives proofs.
    pub proves: bool,
    /// The last proof of the peer on this stream; peers of another make give none.
    pub verified: Option<Verified>,
    /// The peer's last heartbeat came without a proof, though it gives proofs: it has more for us.
    pub withheld: bool,
    /// Resources of the peer have come and are not written yet.
    pub importing: bool,
    /// The peer's list was imported, and every service on it.
    pub received_all: bool,
    /// Everything that we export was sent and acknowledged, as of `told`.
    pub sent_all: bool,
    /// Index of our store up to which changes were told to this stream.
    pub told: u64,
    /// The peer refused one of ours, and does not have everything since.
    pub last_nack: Option<Complaint>,
    /// We refused one of the peer's, and do not have everything since.
    pub last_refusal: Option<Complaint>,
    /// The peer's list, as last imported.
    pub imported: PeerList,
    /// Our list, as last sent.
    pub exported: OrdSet<Str>,
    /// Resources sent and not yet answered.
    pub unacknowledged: usize,
    /// Resources that wait to be looked at or sent.
    pub unsent: usize,
    /// Resources that are too large for the peer, with their size in bytes. The peer keeps what it
    /// had.
    pub too_large: BTreeMap<Str, usize>,
    /// Resources that the peer reports as too large to send to us, with their size in bytes.
    pub too_large_at_peer: BTreeMap<Str, u64>,
}

impl LinkStatus {
    pub(super) fn new(now: u64) -> Self {
        Self { connected_at: now, ..Self::default() }
    }
}
