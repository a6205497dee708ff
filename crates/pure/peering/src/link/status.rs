//! Observable status of a replication stream.

use std::collections::BTreeMap;

use imbl::OrdSet;
use model::import_quota::{OverQuota, QuotaStatus};
use model::{QualifiedName, Str, peering::Period};
use serde::{Deserialize, Serialize};

use super::removal_feed::RemovalStatus;
use crate::PeerList;
use crate::import::imported_name;

/// A NACK sent or received, with its timestamp.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NackRecord {
    /// Time on the link's clock, in milliseconds.
    pub at: u64,
    pub message: String,
}

/// A verified freshness proof: confirmation that the imported data exactly matched the peer's
/// exports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct VerifiedProof {
    /// Time of verification on the link's clock, in milliseconds.
    pub at: u64,
    /// Index of the peer's state store up to which the imported data is known to be current.
    pub index: u64,
    /// Highest sequence number among the freshness proof requests that the peer had received, or 0
    /// if there were none.
    pub request_number: u64,
}

/// Status of a replication stream. Times are in milliseconds on the link's clock. The status is
/// cloned on every event, so its lists are persistent collections that are cheap to clone. They
/// are not serialized, because they are large and rarely change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkStatus {
    /// Time at which the stream started.
    pub connected_at: u64,
    /// Time of the last frame of any kind from the peer. Determines whether the peering is active.
    pub last_frame: Option<u64>,
    /// Time of the peer's last heartbeat.
    pub last_heartbeat: Option<u64>,
    /// Time of the last successful import.
    pub last_receive: Option<u64>,
    /// Time at which a resource was last sent.
    pub last_send: Option<u64>,
    /// Time of the peer's last ACK or subscription.
    pub last_ack: Option<u64>,
    /// `true` if the peer sends freshness proofs. Proconsul does; Consul does not.
    pub supports_proofs: bool,
    /// The last freshness proof verified on this stream. Always `None` for a Consul peer.
    pub verified: Option<VerifiedProof>,
    /// `true` if the peer's last heartbeat carried no freshness proof. If the peer supports proofs,
    /// this means that it still has data to deliver.
    pub proof_withheld: bool,
    /// `true` if received resources have not been committed yet.
    pub importing: bool,
    /// `true` while services that the allow-list excludes may still be stored.
    #[serde(default)]
    pub pruning: bool,
    /// `true` if the peer's list and every service on it have been imported.
    pub received_all: bool,
    /// `true` if all exports as of `notified_index` were sent and acknowledged.
    pub sent_all: bool,
    /// Local store index of the latest change notification that this stream has received.
    pub notified_index: u64,
    /// The last NACK from the peer. It is cleared when the peer has acknowledged all exports.
    pub last_nack: Option<NackRecord>,
    /// The last NACK sent to the peer, except for a quota. It is cleared once no rejected resource
    /// is outstanding.
    pub last_rejection: Option<NackRecord>,
    /// The peer's services whose last update was rejected, except for a quota.
    #[serde(skip)]
    pub rejected_services: OrdSet<QualifiedName>,
    /// The peer's service list, as last imported.
    #[serde(skip)]
    pub imported: PeerList,
    /// The local service list, as last sent.
    #[serde(skip)]
    pub exported: OrdSet<Str>,
    /// Number of resources in flight.
    pub unacknowledged: usize,
    /// Number of resources that are queued for sending, or deferred until their previous version is
    /// acknowledged.
    pub unsent: usize,
    /// Resources that are too large to send, with their sizes in bytes. The peer keeps the last
    /// version that it received of each.
    pub too_large: BTreeMap<Str, usize>,
    /// Resources that the peer reports as too large to send, with their sizes in bytes.
    pub too_large_at_peer: BTreeMap<Str, u64>,
    /// Describes the local exports that are not sent, because the peer could not use their names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted_exports: Option<String>,
    /// Describes the names on the peer's service list that cannot be imported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted_imports: Option<String>,
    /// `true` while the local store accepts no writes.
    #[serde(default)]
    pub cannot_write: bool,
    /// `true` if the peer's last heartbeat said that its store accepts no writes.
    #[serde(default)]
    pub peer_cannot_write: bool,
    /// The period that this cluster's heartbeats announce.
    #[serde(skip)]
    pub period: Period,
    /// The period that the peer's last heartbeat announced.
    #[serde(default)]
    pub peer_period: Period,
    /// The peer's services that are incomplete here because they exceed the import quota.
    #[serde(default)]
    pub over_quota: Option<OverQuota>,
    /// `true` while the rate limit delays imports.
    #[serde(default)]
    pub throttled: bool,
    /// The peer's import quota for the local exports, if the peer reports it.
    #[serde(default)]
    pub quota_at_peer: Option<QuotaStatus>,
    /// Number of deltas received, not counting comparisons.
    #[serde(default)]
    pub deltas_received: u64,
    /// Number of times that a service had to be repaired. The comparisons of a new stream and of a
    /// service over quota do not count.
    #[serde(default)]
    pub repairs: u64,
    /// `true` if the peer has confirmed that it calls this cluster through tunnels.
    #[serde(default)]
    pub peer_accepts_tunnel: bool,
    /// `true` if the peer dials, and has not shown that it reaches the servers' `ports.grpc_tls`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_need_grpc_port: bool,
    /// This cluster's addresses that the dialer has stored and acknowledged.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub confirmed_addresses: Vec<Str>,
    /// `true` if the dialer has stated that it dials those addresses, and not only its token's.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub follows_addresses: bool,
    /// `None` until the peer has subscribed to the trust bundle. Only the leader has it.
    #[serde(skip)]
    pub removals: Option<RemovalStatus>,
}

impl LinkStatus {
    pub(super) fn new(now: u64) -> Self {
        Self { connected_at: now, ..Self::default() }
    }

    /// Returns the peer's services whose health no longer follows the peer, because their updates
    /// are rejected or too large.
    pub fn outdated_services(&self) -> impl Iterator<Item = QualifiedName> {
        let too_large = self.too_large_at_peer.keys().map(|id| imported_name(id));
        too_large.chain(self.rejected_services.iter().cloned())
    }

    /// Returns `true` if both statuses share their service lists. This takes constant time, and may
    /// return `false` for equal lists.
    pub fn shares_lists_with(&self, other: &Self) -> bool {
        let are_empty = self.exported.is_empty() && other.exported.is_empty();
        self.imported.shares_entries_with(&other.imported)
            && (are_empty || self.exported.ptr_eq(&other.exported))
    }
}
