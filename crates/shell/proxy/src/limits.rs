//! Per-client limits, and timeouts that the plan does not specify.

use std::time::Duration;

/// Resource limits and timeouts. The defaults suit a sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum pending handshakes per client address. Exceeding it evicts the oldest, so stalled
    /// handshakes cannot block new ones.
    pub half_open: usize,
    /// Maximum open connections per client address; further ones are rejected.
    pub open: usize,
    /// Timeout for an authorization decision from the authority.
    pub authority: Duration,
    /// Time for which an unreachable instance is used only as a last resort.
    pub avoid: Duration,
    /// Maximum number of instances tried per outbound connection.
    pub tries: usize,
    /// Grace period for open connections on shutdown or suspension.
    pub drain: Duration,
    /// Maximum time to deliver a failed side's remaining data to the other side.
    pub linger: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            half_open: 1_024,
            open: 32_768,
            authority: Duration::from_secs(2),
            avoid: Duration::from_secs(10),
            tries: 5,
            drain: Duration::from_secs(10),
            linger: Duration::from_secs(600),
        }
    }
}
