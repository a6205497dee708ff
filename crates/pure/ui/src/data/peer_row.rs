//! Peer summaries, which are included in the data of every page.

use model::{
    PeerName, PeeringState, Str, Timestamp,
    peering::{Freshness, PeriodStatus, StoredPeering},
};
use serde::{Deserialize, Serialize};
use troubleshoot::{report::Finding, terms, tunnels};

/// A peer's state and the age of its imported data.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerRow {
    /// The local name of the peering.
    pub name: PeerName,
    /// The local UUID of the peering.
    pub id: Str,
    /// Peering state as reported by the leader.
    pub state: PeeringState,
    /// `true` if this cluster is the dialer.
    pub is_dialer: bool,
    /// The peer's datacenter; empty until the peer reports it.
    pub datacenter: Str,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<Str>,
    /// The peer's group, as `group:NAME`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<PeerName>,
    /// Time of the last message from the peer.
    pub last_contact: Option<Timestamp>,
    /// The latest confirmation that imported data is current.
    pub freshness: Option<Freshness>,
    /// `true` if each cluster has imported all of the other's exports.
    pub synced: bool,
    /// The error that ended the stream, or the reason a resource was rejected.
    pub trouble: Option<String>,
    /// Number of imported services, or `None` until the peering stream has reported the count.
    pub imported: Option<usize>,
    /// Number of exported services, or `None` until the peering stream has reported the count.
    pub exported: Option<usize>,
    /// The worst finding about the peering's terms and tunnels, without its details.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub condition: Option<Box<Finding>>,
    /// The end date that this cluster has set, if it is near.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub near_end: Option<Timestamp>,
}

impl PeerRow {
    pub(super) fn new(row: &StoredPeering, now: Timestamp) -> Self {
        let (peering, live) = (&row.peering, row.live.as_ref());
        let status = &peering.stream_status;
        let freshness = live.and_then(|live| live.freshness);
        let confirmed_at = freshness.map(|known| match known {
            Freshness::Unverified { at } | Freshness::Verified { at, .. } => at,
        });
        let count = |names: &Vec<Str>| live.is_some().then_some(names.len());
        let summary = live.and_then(|live| live.tunnel.as_ref());
        let tunnel = summary.and_then(|it| tunnels::finding(&peering.name, it, now));
        let conditions = terms::periods(row, now).into_iter().chain(tunnel);
        let condition = conditions.min_by_key(|finding| !finding.is_broken());
        let near_end = match live.and_then(|it| it.terms.as_ref()).map(|it| it.period().status(now))
        {
            Some(PeriodStatus::EndsSoon(end)) => Some(end),
            _ => None,
        };
        Self {
            name: peering.name.clone(),
            id: peering.id.clone(),
            state: peering.state,
            is_dialer: row.is_dialer(),
            datacenter: peering.remote.datacenter.clone(),
            region: peering.remote.locality.as_ref().map(|it| it.region.clone()),
            group: live.and_then(|it| it.member_terms.as_ref()).map(|it| it.group.name.clone()),
            last_contact: [status.last_heartbeat, status.last_receive, confirmed_at]
                .into_iter()
                .max()
                .flatten(),
            freshness,
            synced: live.is_some_and(|live| live.synced),
            trouble: live.and_then(|live| live.trouble.clone()),
            imported: count(&status.imported_services),
            exported: count(&status.exported_services),
            condition: condition
                .map(|it| Box::new(Finding::new(it.code, it.summary).with_status(it.status))),
            near_end,
        }
    }

    /// Returns `true` if the peering is active but does not deliver every update.
    pub fn is_degraded(&self) -> bool {
        self.state == PeeringState::Active && self.trouble.is_some()
    }

    /// Returns the reason why calls fail although the stream is up.
    pub(crate) fn blocker(&self) -> Option<&Finding> {
        self.condition.as_deref().filter(|it| it.is_broken() && self.state == PeeringState::Active)
    }

    /// Returns `true` if imported data may be out of date.
    pub fn is_stale(&self) -> bool {
        self.state != PeeringState::Active
    }
}
