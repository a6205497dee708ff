//! Per-client limits, and timeouts that the plan does not specify.

use std::time::Duration;

/// Resource limits and timeouts. The defaults suit a sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum pending handshakes per client address. Exceeding it evicts the oldest, so stalled
    /// handshakes cannot block new ones.
    pub max_handshakes: usize,
    /// Maximum open connections per client address; further ones are rejected.
    pub max_connections: usize,
    /// Timeout for an authorization decision from the authority.
    pub authorize_timeout: Duration,
    /// Time for which an unreachable instance is used only as a last resort.
    pub ejection_time: Duration,
    /// Maximum number of instances tried per outbound connection.
    pub max_dial_attempts: usize,
    /// Grace period for open connections on shutdown or suspension.
    pub drain_timeout: Duration,
    /// Maximum time to deliver a failed side's remaining data to the other side.
    pub linger_timeout: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_handshakes: 1_024,
            max_connections: 32_768,
            authorize_timeout: Duration::from_secs(2),
            ejection_time: Duration::from_secs(10),
            max_dial_attempts: 5,
            drain_timeout: Duration::from_secs(10),
            linger_timeout: Duration::from_secs(600),
        }
    }
}
