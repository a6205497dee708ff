//! Freshness of the data imported from a peer. Consul peers send no proofs, so only the time of
//! their last message is known.

use serde::{Deserialize, Serialize};

use crate::Timestamp;

/// Stream status beyond Consul's fields. The leader overlays it on read; it is never stored.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LiveStatus {
    /// Freshness of the imported rows. `None` until the first message arrives.
    pub freshness: Option<Freshness>,
    /// The previous proof, which applies to rows read before the latest one arrived.
    #[serde(rename = "proved_before")]
    pub previous_proof: Option<Freshness>,
    /// Highest verification request number covered by this stream's last proof. `None` for peers
    /// that send no proofs.
    #[serde(rename = "answered")]
    pub last_verified_request: Option<u64>,
    /// Set if the stream is up, all exports are acknowledged and all services the peer lists are
    /// imported.
    pub synced: bool,
    /// Cause of the last stream failure, cleared when the peer responds again, or of the last
    /// rejection by either side.
    pub trouble: Option<String>,
    /// Start of the current outage, as observed by this server.
    #[serde(default)]
    pub broken_since: Option<Timestamp>,
    /// Number of times the peer has reconnected to this leader.
    #[serde(default)]
    pub reconnects: u64,
}

/// Freshness of imported rows. Times are from the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Freshness {
    /// A message arrived from the peer. This proves nothing about individual rows, but is all that
    /// Consul peers provide.
    #[serde(rename = "Heard")]
    Unverified {
        /// Time of the last message.
        at: Timestamp,
    },
    /// The peer proved that the imported rows exactly match its exports.
    Verified {
        /// Time of the last proof.
        at: Timestamp,
        /// The peer's store index that the proof covers.
        index: u64,
    },
}

impl Freshness {
    /// Returns the value of the freshness response header: `heard` or `verified`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Unverified { .. } => "heard",
            Self::Verified { .. } => "verified",
        }
    }

    /// Returns the age in milliseconds, never negative.
    pub fn age_millis(self, now: Timestamp) -> i64 {
        let (Self::Unverified { at } | Self::Verified { at, .. }) = self;
        now.0.saturating_sub(at.0).max(0) / 1_000_000
    }

    /// Returns the proof's index, if verified.
    pub const fn index(self) -> Option<u64> {
        match self {
            Self::Unverified { .. } => None,
            Self::Verified { index, .. } => Some(index),
        }
    }
}
