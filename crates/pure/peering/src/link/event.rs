//! Input events and output effects of a link.

use std::collections::BTreeSet;

use model::Str;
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
    /// An import was committed or has failed permanently. An exporter resends a rejected resource
    /// only when it changes, so the server retries before reporting failure (`peering/T-35`).
    Imported {
        ticket: Ticket,
        /// The error text is sent to the exporter and must not contain secrets.
        result: Result<(), String>,
    },
    /// Requests an immediate proof that the imported data is current.
    RequestProof {
        /// Non-zero, increasing sequence number. The responding proof carries this number or a
        /// higher one.
        number: u64,
    },
    /// The peering was deleted locally: notify the peer and end the stream.
    LocalDelete,
    /// The peer closed its side: a half-close seen by an acceptor, or status OK seen by a dialer. A
    /// stream error needs no event; the link is simply dropped.
    PeerEof,
    /// The deadline from `next_timeout` was reached.
    Timer,
}

/// Exports that need to be re-read. Over-reporting only costs time, because unchanged payloads are
/// not resent; under-reporting leaves the peer with stale data.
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
    /// Subset of `names` that gained or lost an instance. These are resent even if the payload is
    /// unchanged, because the peer may have moved the instance to another service in the meantime.
    pub membership_changed: BTreeSet<Str>,
    /// The mesh gateways changed.
    pub gateways: bool,
    /// The CA roots changed.
    pub bundle: bool,
    /// The server addresses changed.
    pub addresses: bool,
}

/// An action for the caller to perform.
#[derive(Clone, Debug, PartialEq)]
pub enum Effect {
    /// Write this request, in ticket order, and report the result with [`Event::Imported`].
    Import(Ticket, ImportRequest),
    /// The peer deleted the peering: mark it terminated. The stream then drains.
    Terminated,
    /// Close the sending side (dialer only). Emitted after the last frame was polled.
    HalfClose,
    /// End the stream with this error; the peering is failing.
    Fail { code: Code, message: String },
    /// The stream ended cleanly: an acceptor returns status OK, a dialer closes the connection.
    Ended,
}
