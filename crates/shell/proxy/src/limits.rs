//! Per-client limits, and the timeouts that are not part of the service's proxy configuration.

use std::time::Duration;

/// Resource limits and timeouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Maximum number of pending handshakes per client address. At the limit, a new connection
    /// evicts the oldest pending handshake, so that stalled handshakes cannot block new clients.
    pub max_handshakes: usize,
    /// Maximum number of pending handshakes of all clients. At the limit, a new connection evicts
    /// the oldest one.
    pub max_total_handshakes: usize,
    /// Maximum number of open connections per client address. Further connections are rejected.
    pub max_connections: usize,
    /// Timeout for an authorization decision from the [`crate::Authority`].
    pub authorize_timeout: Duration,
    /// Grace period for open connections on shutdown or suspension, and after a gateway stops
    /// forwarding their server name.
    pub drain_timeout: Duration,
    /// Maximum time spent flushing already received data to the other end after one end of a
    /// connection fails.
    pub linger_timeout: Duration,
    /// Interval at which the end that has closed its half of a connection is checked for failure.
    pub half_close_interval: Duration,
    /// Interval at which a tunnel is pinged. It is closed after at most 2.5 intervals of silence.
    pub ping_interval: Duration,
    /// Maximum size of the data from all tunnels that waits for its readers, in bytes.
    pub max_unread_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            max_handshakes: 1_024,
            max_total_handshakes: 8_192,
            max_connections: 32_768,
            authorize_timeout: Duration::from_secs(2),
            drain_timeout: Duration::from_secs(10),
            linger_timeout: Duration::from_secs(600),
            half_close_interval: Duration::from_secs(15),
            ping_interval: Duration::from_secs(10),
            max_unread_bytes: 256 << 20,
        }
    }
}
