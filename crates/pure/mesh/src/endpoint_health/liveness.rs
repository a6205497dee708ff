//! Decides whether a shared HTTP/2 connection may take new calls. It never ends an open one.

use std::time::Duration;

use super::round_trip::RoundTrip;

/// Time beyond a late round trip after which a connection is suspect.
const RESPONSE_DELAY: Duration = Duration::from_millis(750);
/// Maximum number of pings for gRPC calls between two responses. The other end may relay TCP to a
/// gRPC server, which closes the connection at the fourth, and one ping can cross a response.
const MAX_PINGS: u8 = 2;

#[derive(Debug, Default)]
pub struct Liveness {
    round_trip: RoundTrip,
    reads: u64,
    /// The start of the wait for any byte.
    waiting_since: Option<Duration>,
    /// `true` if the other end must respond at once, as to a ping, so that silence is a fault.
    is_response_due: bool,
    pings: u8,
}

impl Liveness {
    /// Returns a number that changes whenever bytes arrive.
    pub const fn reads(&self) -> u64 {
        self.reads
    }

    pub const fn record_read(&mut self) {
        self.reads += 1;
        self.waiting_since = None;
        self.is_response_due = false;
    }

    pub fn record_round_trip(&mut self, sample: Duration) {
        self.round_trip.record(sample);
    }

    /// Records the head of an HTTP response, which permits further pings.
    pub const fn record_response(&mut self) {
        self.pings = 0;
    }

    /// Records a frame to which the other end responds at once.
    pub fn expect_response(&mut self, now: Duration) {
        self.waiting_since.get_or_insert(now);
        self.is_response_due = true;
    }

    /// Handles a late or cancelled request, which was sent at the given count of [`Self::reads`].
    /// Returns `true` if the caller must send a ping.
    pub fn verify(&mut self, reads: u64, is_grpc: bool, now: Duration) -> bool {
        if reads != self.reads || self.waiting_since.is_some() {
            return false;
        }
        self.waiting_since = Some(now);
        self.is_response_due = !is_grpc || self.pings < MAX_PINGS;
        self.pings = self.pings.saturating_add(1);
        self.is_response_due
    }

    /// Returns `true` if the connection has not proved in time that it is alive.
    pub fn is_suspect(&self, now: Duration) -> bool {
        self.has_waited(1, now)
    }

    /// Like [`Self::is_suspect`], but `false` if a slow application can explain the silence.
    pub fn is_silent(&self, now: Duration) -> bool {
        self.is_response_due && self.has_waited(1, now)
    }

    /// Returns `true` if the silence is too long for a few lost packets.
    pub fn is_lost(&self, now: Duration) -> bool {
        self.is_response_due && self.has_waited(5, now)
    }

    fn has_waited(&self, deadlines: u32, now: Duration) -> bool {
        let limit = || (self.round_trip.bound + RESPONSE_DELAY) * deadlines;
        self.waiting_since.is_some_and(|since| now >= since + limit())
    }
}
