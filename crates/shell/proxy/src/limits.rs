//! How much one client may take, and how long things may last that the plan says nothing about.

use std::time::Duration;

/// The defaults suit a sidecar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Handshakes that one client address may have under way. One more ends the oldest of them, so
    /// that whoever begins many and ends none keeps nobody out.
    pub half_open: usize,
    /// Connections that one client address may have open. One more is refused.
    pub open: usize,
    /// How long the authority may take to answer.
    pub authority: Duration,
    /// How long an instance that could not be reached is called only if no other can.
    pub avoid: Duration,
    /// Instances that are tried for one call.
    pub tries: usize,
    /// How long connections may go on when the proxy is to end, or is suspended.
    pub drain: Duration,
    /// Maximum time to deliver the bytes that one end sent before it failed to the other end.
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
