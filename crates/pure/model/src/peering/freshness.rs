//! Freshness of the data imported from a peer.
//!
//! A Proconsul peer sends freshness proofs, which confirm that the imported data matches the peer's
//! exports. A Consul peer sends no such proofs, so only the time of its last message is known.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::group::MemberTerms;
use super::terms::{PeeringTerms, Period};
use super::tunnel::TunnelSummary;
use crate::{Str, Timestamp, import_quota::QuotaStatus};

/// Stream status that Proconsul reports in addition to Consul's fields. The leader fills it in when
/// the peering is read. It is never stored.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct LiveStatus {
    /// Freshness of the imported rows. `None` until the first message arrives.
    pub freshness: Option<Freshness>,
    /// The previous freshness proof, which applies to rows read before the latest proof arrived.
    #[serde(rename = "proved_before")]
    pub previous_proof: Option<Freshness>,
    /// Sequence number of the last verification request covered by a freshness proof on this
    /// stream. `None` if the peer does not send freshness proofs.
    #[serde(rename = "answered")]
    pub last_verified_request: Option<u64>,
    /// `true` if the stream is up, the peer has acknowledged all exports, and every service that
    /// the peer exports has been imported.
    pub synced: bool,
    /// The most recent error: a stream failure, or a resource rejected by either side. A stream
    /// failure is cleared once the peer responds again.
    pub trouble: Option<String>,
    /// Start of the current outage, as observed by this server.
    #[serde(default)]
    #[serde(rename = "broken_since")]
    pub outage_started_at: Option<Timestamp>,
    /// Number of times the peer has reconnected to this leader.
    #[serde(default)]
    pub reconnects: u64,
    /// Time since which this leader has waited for its first proof that the imported data is
    /// current. Any proof that an earlier leader received is older than this time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unverified_since: Option<Timestamp>,
    /// This cluster's quota for the peer's exports. `None` from a server of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub import_quota: Option<Box<QuotaStatus>>,
    /// The peer's quota for this cluster's exports. `None` unless the peer reports it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub export_quota: Option<Box<QuotaStatus>>,
    /// This cluster's terms for the peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terms: Option<Arc<PeeringTerms>>,
    /// The origins of `terms`, if the peer is in a group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub member_terms: Option<Box<MemberTerms>>,
    /// The suspension and the end date that the peer last announced.
    #[serde(default)]
    pub peer_period: Period,
    /// `true` if this cluster is a site, and the peer has not confirmed that it accepts tunnels.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub peer_rejects_tunnel: bool,
    /// This cluster's addresses that the dialer has acknowledged to this leader. Set only for a
    /// read of the peering itself.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmed_addresses: Vec<Str>,
    /// `true` if the dialer has stated that it dials those addresses, and not only its token's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_addresses: bool,
    /// Set only for a read of the peering itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tunnel: Option<Box<TunnelSummary>>,
    /// The trust domain in the peer's certificates. Set only for a read of the peering itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trust_domain: Option<Str>,
}

impl LiveStatus {
    /// Returns the value of `trouble` for a stream whose only problem is a quota on either side.
    pub fn quota_trouble(&self) -> Option<String> {
        if let Some(rejected) = self.import_quota.as_ref().and_then(|it| it.rejected.as_ref()) {
            return Some(format!("this cluster's import quota rejects instances of {rejected}"));
        }
        // Do not name the rejected exports. Every token that may read imports sees this text, even
        // if it may not read those local services.
        let is_rejected = self.export_quota.as_ref()?.rejected.is_some();
        is_rejected.then(|| "the peer's import quota rejects exported instances".to_owned())
    }
}

/// Freshness of imported rows. Times are from the leader's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Freshness {
    /// The peer has sent a message but no freshness proof, so the rows are not known to be current.
    /// Consul peers never send proofs.
    #[serde(rename = "Heard")]
    Unverified {
        /// Time of the last message.
        at: Timestamp,
    },
    /// The peer sent a freshness proof, which confirms that the imported rows exactly match the
    /// peer's exports.
    Verified {
        /// Time of the last freshness proof.
        at: Timestamp,
        /// The peer's state store index at which the imported rows were confirmed to be current.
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

    /// Returns the time since the last message or freshness proof, in milliseconds. The result is
    /// never negative.
    pub fn age_millis(self, now: Timestamp) -> i64 {
        let (Self::Unverified { at } | Self::Verified { at, .. }) = self;
        now.0.saturating_sub(at.0).max(0) / 1_000_000
    }

    /// Returns the peer's store index that the freshness proof covers, or `None` if the data is
    /// unverified.
    pub const fn index(self) -> Option<u64> {
        match self {
            Self::Unverified { .. } => None,
            Self::Verified { index, .. } => Some(index),
        }
    }
}
