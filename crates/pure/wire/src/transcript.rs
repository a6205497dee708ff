//! Recordings of the peering stream between two Consul servers, for tests (feature `transcript`).
//!
//! A recording is a text file that is divided into phases. Each phase starts with a line such as
//! `=== 4.024s title` and contains HTTP/2 events. An event starts with a line such as `4.026s
//! connection 1 acceptor -> dialer MESSAGE stream 1 StreamResources 842 bytes` and ends with an
//! empty line. A `MESSAGE` event also contains the message as JSON, and a `hex …` line with the
//! encoded bytes.

mod parse;

use prost::{DecodeError, Message};

use crate::peerstream::ReplicationMessage;

pub use parse::TranscriptError;

/// A recording of a peering between two Consul 1.22 clusters. At the end, the acceptor (the cluster
/// that generated the token) deletes the peering.
pub const GENERATOR_DELETES: &str = include_str!("../tests/data/1.22-generator-deletes.txt");

/// A recording of a peering between two Consul 1.22 clusters. At the end, the dialer deletes the
/// peering.
pub const DIALER_DELETES: &str = include_str!("../tests/data/1.22-dialer-deletes.txt");

/// A parsed recording.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Transcript {
    /// Phases in chronological order.
    pub phases: Vec<Phase>,
}

/// One step of the recorded scenario and the events that it caused.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Phase {
    /// Start time, in milliseconds since the start of the recording.
    pub start_ms: u64,
    /// Description of the step, such as `exporter: un-export all`.
    pub title: String,
    /// Events in chronological order.
    pub events: Vec<Event>,
}

/// One HTTP/2 event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// Milliseconds since the start of the recording.
    pub time_ms: u64,
    /// Zero-based number of the TCP connection.
    pub connection: u32,
    pub direction: Direction,
    /// HTTP/2 stream ID; 0 for connection-level events.
    pub stream: u32,
    pub kind: EventKind,
}

/// Direction in which an event was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    /// Sent by the dialer, which established the peering with the token.
    DialerToAcceptor,
    /// Sent by the acceptor, which generated the peering token.
    AcceptorToDialer,
}

/// Type and content of an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A SETTINGS frame, whose content is not parsed.
    Settings,
    /// A GOAWAY frame.
    GoAway,
    /// A HEADERS frame. It carries trailers if `end` is `true`.
    Headers {
        /// Header names and values, in order.
        fields: Vec<(String, String)>,
        /// `true` if the frame also half-closed the stream.
        end: bool,
    },
    /// One gRPC message.
    Message {
        /// Last segment of the method's path, e.g. `StreamResources`.
        method: String,
        /// The message as JSON. The fields of an `Any` are inlined next to `@type`.
        json: String,
        /// The encoded message, without gRPC's five-byte prefix.
        bytes: Vec<u8>,
    },
    /// The sender half-closed the stream.
    End,
}

impl Transcript {
    /// Parses a recording. On failure, the error identifies the first invalid line.
    pub fn parse(text: &str) -> Result<Self, TranscriptError> {
        parse::transcript(text)
    }
}

impl Event {
    /// Decodes the `ReplicationMessage` that this event carries. Returns `None` unless the event is
    /// a `StreamResources` message.
    pub fn frame(&self) -> Option<Result<ReplicationMessage, DecodeError>> {
        match &self.kind {
            EventKind::Message { method, bytes, .. } if method == "StreamResources" => {
                Some(ReplicationMessage::decode(bytes.as_slice()))
            }
            _ => None,
        }
    }
}
