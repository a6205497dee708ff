//! JSON representation of a peering with additional stream details, returned for `?details`.

use model::{
    Timestamp,
    import_quota::QuotaStatus,
    peering::{Peering, PeeringTerms, Period, StoredPeering, TunnelSummary, referenced_group},
};
use serde::Serialize;

/// Consul's peering fields plus Proconsul's extensions.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct PeeringDetails<'a> {
    #[serde(flatten)]
    peering: &'a Peering,
    /// Reason for the last stream failure or rejection; `null` if healthy.
    trouble: Option<&'a str>,
    /// `true` once both clusters have received all of each other's exports.
    synced: bool,
    /// Age of the imported data; `null` until the first message from the peer.
    freshness: Option<Freshness>,
    /// This cluster's quota for the peer; `null` until the first stream.
    import_quota: Option<&'a QuotaStatus>,
    /// The peer's quota for this cluster; `null` unless the peer reports it.
    export_quota: Option<&'a QuotaStatus>,
    /// Present only if one of the two clusters is outbound-only.
    #[serde(skip_serializing_if = "Option::is_none")]
    tunnel: Option<&'a TunnelSummary>,
    #[serde(skip_serializing_if = "Option::is_none")]
    terms: Option<&'a PeeringTerms>,
    /// The suspension or end date that the peer has announced.
    #[serde(skip_serializing_if = "Option::is_none")]
    peer_terms: Option<Period>,
    /// This cluster's addresses that the peer has acknowledged. Present only if the peer dials.
    #[serde(skip_serializing_if = "Option::is_none")]
    confirmed_addresses: Option<&'a [model::Str]>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    follows_addresses: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<&'a str>,
    /// Absent until the peer has sent its CA roots.
    #[serde(skip_serializing_if = "Option::is_none")]
    trust_domain: Option<&'a str>,
}

/// Freshness of the data imported from a peer.
#[derive(Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Freshness {
    /// The reference point of the age: `verified` for the last round trip that confirmed the
    /// imported data was current, or `heard` for the peer's last message.
    kind: &'static str,
    age_ms: i64,
    /// The peer's Raft index at the last verification that the imported data was current.
    #[serde(skip_serializing_if = "Option::is_none")]
    index: Option<u64>,
}

impl<'a> PeeringDetails<'a> {
    pub(crate) fn new(stored: &'a StoredPeering, now: Timestamp) -> Self {
        let live = stored.live.as_ref();
        let freshness = live.and_then(|live| live.freshness);
        Self {
            peering: &stored.peering,
            confirmed_addresses: live
                .filter(|_| !stored.is_dialer())
                .map(|live| &live.confirmed_addresses[..]),
            follows_addresses: live.is_some_and(|live| live.follows_addresses),
            group: live.and_then(|live| referenced_group(&live.member_terms.as_ref()?.group.name)),
            trust_domain: live.and_then(|live| live.trust_domain.as_deref()),
            trouble: live.and_then(|live| live.trouble.as_deref()),
            synced: live.is_some_and(|live| live.synced),
            freshness: freshness.map(|freshness| Freshness {
                kind: freshness.as_str(),
                age_ms: freshness.age_millis(now),
                index: freshness.index(),
            }),
            import_quota: live.and_then(|live| live.import_quota.as_deref()),
            export_quota: live.and_then(|live| live.export_quota.as_deref()),
            tunnel: live.and_then(|live| live.tunnel.as_deref()),
            terms: live.and_then(|live| live.terms.as_deref()),
            peer_terms: live.map(|live| live.peer_period).filter(|it| *it != Period::default()),
        }
    }
}
