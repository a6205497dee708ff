//! The usual duration of an exchange, estimated as TCP does for retransmissions (RFC 6298).

use std::time::Duration;

/// The bound before the first sample.
const INITIAL_BOUND: Duration = Duration::from_secs(1);
/// Covers the scheduling delays of both ends, and one retransmission on a short path.
const MIN_BOUND: Duration = Duration::from_millis(250);

#[derive(Clone, Copy, Debug)]
pub(super) struct RoundTrip {
    /// `None` before the first sample.
    pub(super) usual: Option<Duration>,
    deviation: Duration,
    /// The duration beyond which an exchange is late.
    pub(super) bound: Duration,
}

impl Default for RoundTrip {
    fn default() -> Self {
        Self { usual: None, deviation: Duration::ZERO, bound: INITIAL_BOUND }
    }
}

impl RoundTrip {
    pub(super) fn record(&mut self, sample: Duration) {
        // An exchange that has waited out a fault must not delay the detection of the next one.
        let sample = sample.min(self.bound * 2);
        let before = self.usual.unwrap_or(sample);
        let usual = (before * 7 + sample) / 8;
        self.usual = Some(usual);
        self.deviation = (self.deviation * 3 + before.abs_diff(sample)) / 4;
        self.bound = (usual + usual.max(self.deviation * 4)).max(MIN_BOUND);
    }
}
