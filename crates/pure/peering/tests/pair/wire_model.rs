//! Network model: packets in flight, latency and loss.

use std::collections::VecDeque;

use wire::Message;
use wire::peerstream::ReplicationMessage;
use wire::peerstream::replication_message::Payload;

/// A unit of traffic on a stream, delivered in order.
#[derive(Clone, Debug)]
pub(crate) enum Packet {
    /// The acceptor has accepted the call.
    Headers,
    Frame(ReplicationMessage),
    /// A dialer's half-close, or an acceptor's status OK.
    Eof,
    /// A stream reset or gRPC error, with its status code.
    Error(i32),
}

impl Packet {
    pub(crate) fn is_heartbeat(&self) -> bool {
        let Self::Frame(frame) = self else { return false };
        matches!(frame.payload, Some(Payload::Heartbeat(_)))
    }

    /// Returns the encoded size in bytes if the packet is a `Response` frame.
    fn resource_bytes(&self) -> Option<usize> {
        match self {
            Self::Frame(ReplicationMessage { payload: Some(Payload::Response(response)) }) => {
                Some(response.encoded_len())
            }
            _ => None,
        }
    }
}

/// One direction of a stream.
#[derive(Debug, Default)]
pub(crate) struct Direction {
    /// Packets in flight with their arrival times.
    pub(crate) queue: VecDeque<(u64, Packet)>,
    /// `true` if all traffic is dropped for the rest of the stream, as when a firewall loses the
    /// connection's state.
    pub(crate) blackholed: bool,
    /// Number of dropped frames. Dropped frames are never acknowledged, so they keep occupying the
    /// send buffer.
    pub(crate) dropped: usize,
}

impl Direction {
    pub(crate) fn push(&mut self, due: u64, packet: Packet) {
        if self.blackholed {
            self.dropped += usize::from(matches!(packet, Packet::Frame(_)));
            return;
        }
        // Preserve ordering even if the latency changes.
        let due = self.queue.back().map_or(due, |(last, _)| due.max(*last));
        self.queue.push_back((due, packet));
    }

    pub(crate) fn has_capacity(&self, capacity: usize) -> bool {
        self.queue.len() + self.dropped < capacity
    }

    pub(crate) fn has_due_packet(&self, now: u64) -> bool {
        self.queue.front().is_some_and(|(due, _)| *due <= now)
    }

    pub(crate) fn pop(&mut self, now: u64) -> Option<Packet> {
        if self.has_due_packet(now) {
            self.queue.pop_front().map(|(_, packet)| packet)
        } else {
            None
        }
    }

    /// Returns the number and total size of the resources in flight.
    pub(crate) fn resources_in_flight(&self) -> (usize, usize) {
        let sizes = self.queue.iter().filter_map(|(_, packet)| packet.resource_bytes());
        sizes.fold((0, 0), |(count, bytes), size| (count + 1, bytes + size))
    }

    pub(crate) fn reset(&mut self, due: u64, code: i32) {
        self.queue.clear();
        self.push(due, Packet::Error(code));
    }
}

/// One connection between the two sides.
#[derive(Debug)]
pub(crate) struct Connection {
    pub(crate) dialer: usize,
    /// The two directions, indexed by receiving side.
    pub(crate) to: [Direction; 2],
    /// `true` for each side that has closed its end.
    pub(crate) closed: [bool; 2],
}

/// Network conditions shared by all connections.
#[derive(Debug)]
pub(crate) struct Network {
    /// Latency in milliseconds, indexed by receiving side.
    pub(crate) latency: [u64; 2],
    /// Time until which delivery is delayed, indexed by receiving side.
    pub(crate) stalled_until: [u64; 2],
    /// `true` for a side whose inbound traffic is dropped, on existing and new connections.
    pub(crate) partitioned: [bool; 2],
    /// Maximum number of frames in flight per direction.
    pub(crate) capacity: usize,
}
