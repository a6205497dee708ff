//! Explanations and remedies for a peering that is not healthy.

use model::PeeringState;

use crate::data::{Peer, PeerRow};

/// User-facing description of a peering problem: a headline, advice, and the server's error
/// message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PeeringProblem {
    pub(super) headline: String,
    pub(super) advice: String,
    pub(super) message: String,
}

impl PeeringProblem {
    /// Describes the instances that a quota rejects on either side of an active peering.
    pub(super) fn for_quota(row: &PeerRow, peer: &Peer) -> Option<Self> {
        let quotas =
            [("this cluster", &peer.import_quota), (row.name.as_str(), &peer.export_quota)];
        let (owner, rejected) = quotas
            .into_iter()
            .find_map(|(owner, quota)| Some((owner, quota.as_ref()?.rejected.as_ref()?)))?;
        row.is_degraded().then(|| Self {
            headline: format!("The import quota of {owner} rejects instances of {rejected}."),
            advice: "Health changes and removals still apply. The rest is imported once the limit is raised or less is exported.".to_owned(),
            message: row.trouble.clone().unwrap_or_default(),
        })
    }

    /// Describes the peer's problem, or returns `None` if it is healthy.
    pub(super) fn for_peer(peer: &PeerRow) -> Option<Self> {
        let name = &peer.name;
        let message = peer.trouble.clone().unwrap_or_default();
        let (headline, advice) = match peer.state {
            PeeringState::Active if peer.is_degraded() => {
                return Some(Self {
                    headline: format!("Connected, but {}.", message.trim_end_matches('.')),
                    advice: "The importing cluster keeps the data that it had.".to_owned(),
                    message: String::new(),
                });
            }
            PeeringState::Active => return None,
            PeeringState::Failing if peer.is_dialer => (
                format!("Cannot reach any server of {name}."),
                "The last known instances stay in the catalog, but changes in the peer are not received. The peering diagnosis looks for the cause.".to_owned(),
            ),
            PeeringState::Failing => (
                format!("{name} is not responding."),
                "The last known instances stay in the catalog, but changes in the peer are not received. The peer dials this cluster, so if the peering diagnosis finds no cause, check the peering's page there.".to_owned(),
            ),
            PeeringState::Pending => (
                "The token has not been used yet.".to_owned(),
                "In the other cluster, open Peers, select Add peer connection, and paste the token under Establish peering.".to_owned(),
            ),
            PeeringState::Establishing => {
                ("Connecting.".to_owned(), "Waiting for the first connection to the peer.".to_owned())
            }
            PeeringState::Terminated => (
                "The peer deleted this peering.".to_owned(),
                "Its imported services were removed. Delete the peering here too; peering again requires a new token.".to_owned(),
            ),
            PeeringState::Deleting => {
                ("This peering is being deleted.".to_owned(), "Its imported data is being removed.".to_owned())
            }
        };
        Some(Self { headline, advice, message })
    }
}
