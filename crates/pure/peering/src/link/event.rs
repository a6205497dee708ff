//! Input events and output effects of a link.

use std::collections::BTreeSet;

use model::import_quota::{ImportLimits, ImportUsage};
use model::{QualifiedName, Str, peering::Period};
use state::imports::Withheld;
use wire::peerstream::ReplicationMessage;

use crate::{Code, ImportRequest};

/// Correlates an [`Effect::Import`] with its [`Event::Imported`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Ticket(pub(crate) u64);

/// Input to a link.
#[derive(Clone, Debug)]
pub enum Event {
    /// A frame arrived from the peer.
    Frame(ReplicationMessage),
    /// Exported data may have changed.
    ExportsChanged(ExportsChanged),
    /// An import was committed or has failed permanently. The server must retry transient failures
    /// before it reports an error, because the exporter resends a rejected resource only when that
    /// resource changes (`peering/T-35` in `tests/inventory/peering.md`).
    Imported {
        ticket: Ticket,
        /// Result of the import. The error text is sent to the exporter and must not contain
        /// secrets.
        result: Result<(), String>,
    },
    /// A service was imported without the instances that exceed the quota. Reported instead of
    /// [`Self::Imported`].
    OverQuota { ticket: Ticket, withheld: Withheld },
    /// A delta was written, but the stored service does not have the peer's digest. Reported
    /// instead of [`Self::Imported`].
    Mismatched { ticket: Ticket, mismatch: DeltaMismatch },
    /// The stored rows of these services, by lowercase name, differ from their acknowledged
    /// version. Each event has the complete set, and supersedes the previous one.
    Diverged(Vec<QualifiedName>),
    /// The removal of the services that the allow-list excludes has begun or ended.
    Pruning { is_done: bool },
    /// The peering's quota or its use has changed.
    QuotaChanged(LocalQuota),
    /// Asks the peer for an immediate freshness proof, which confirms that the imported data is
    /// current.
    RequestProof {
        /// Sequence number of the request, non-zero and increasing. The peer's reply carries this
        /// number or a higher one.
        number: u64,
    },
    /// Sends an inquiry to the peer. Numbers must increase.
    Inquire { number: u64, body: Vec<u8> },
    /// Replies to an inquiry of the peer.
    Reply { number: u64, body: Vec<u8> },
    /// The local store stopped or resumed accepting writes. While it accepts none, its data may be
    /// outdated, so the link sends no freshness proofs and tells the peer the reason.
    WriteHealth { cannot_write: bool },
    /// The suspension or the end date in this cluster's terms changed. The link tells the peer.
    PeriodChanged(Period),
    /// The peering was deleted locally. The link notifies the peer and ends the stream.
    LocalDelete,
    /// The peer closed its side of the stream. An acceptor sees this as a half-close, and a dialer
    /// as gRPC status OK. There is no event for a stream error; the caller just drops the link.
    PeerEof,
    /// The deadline from `next_timeout` was reached.
    Timer,
}

/// The stored version of a service that differs from the peer's after a delta.
#[derive(Clone, Debug)]
pub struct DeltaMismatch {
    pub(crate) stored_instances: u64,
    /// Encoded range digests, if the peer asked for them.
    pub(crate) ranges: Option<Vec<u8>>,
    /// The instances of this delta that exceeded the quota.
    pub(crate) withheld: Option<Withheld>,
}

/// The state of this cluster's import quota for one peering.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LocalQuota {
    pub usage: ImportUsage,
    pub limits: ImportLimits,
    /// Capacity left under both the peering's limits and the total. Zero until the stream first
    /// exceeds the quota.
    pub available: ImportUsage,
    /// `true` while the rate limit delays imports.
    pub throttled: bool,
}

/// Describes which exported resources may have changed and must be re-read. False positives only
/// cost time, because unchanged payloads are not resent. False negatives leave the peer with stale
/// data.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ExportsChanged {
    /// Store index up to which all changes have been reported.
    pub index: u64,
    /// `true` if any service may have been exported or unexported, or gained or lost its synthetic
    /// proxy.
    pub list: bool,
    /// Lowercase names of individual services that may have been exported or unexported, or gained
    /// or lost their synthetic proxy.
    pub list_names: BTreeSet<Str>,
    /// Lowercase names of services whose instances, checks, nodes or discovery chain changed. Names
    /// that are not exported are ignored.
    pub names: BTreeSet<Str>,
    /// Subset of `names` that gained or lost an instance. These services are resent even if their
    /// payload is unchanged, because the peer may meanwhile have moved the instance to another
    /// service.
    pub membership_changed: BTreeSet<Str>,
    /// `true` if the mesh gateways changed.
    pub gateways: bool,
    /// `true` if any synthetic proxy may have changed.
    pub proxies: bool,
    /// `true` if the CA roots or the removed hosts changed.
    pub bundle: bool,
    /// `true` if the server addresses changed.
    pub addresses: bool,
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Instructs the caller to write this import request to the store, in ticket order, and report
    /// the result with [`Event::Imported`].
    Import(Ticket, ImportRequest),
    /// The peer deleted the peering, so the caller must mark it as terminated. The stream then
    /// drains.
    Terminated,
    /// Instructs the dialer to close its sending side. Emitted after the last frame has been
    /// polled.
    HalfClose,
    /// Instructs the caller to end the stream with this error and report the peering as failing.
    /// [`Code::FailedPrecondition`] instead asks for a restart, which is not a failure.
    Fail { code: Code, message: String },
    /// The stream ended cleanly. An acceptor should return gRPC status OK, and a dialer should
    /// close the connection.
    Ended,
}
