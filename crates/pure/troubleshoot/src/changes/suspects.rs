//! The kinds of changes that can cause a finding.

use model::change::{Action, Change, ObjectKind};
use serde::{Deserialize, Serialize};

use crate::{
    links::ROUTING_KINDS,
    report::{Code, Finding, Group},
};

/// The changes on a call's path that a finding may cite.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Suspects {
    #[default]
    All,
    /// The mesh is not at fault.
    Nothing,
    /// The cause is in a peer's state. A change here can only have sent the calls to it.
    Routes,
    Intentions,
    Exports,
    Terms,
    Maintenance,
}

impl Suspects {
    pub fn of(finding: &Finding) -> Self {
        let code = &finding.code;
        let is_outside_mesh = matches!(
            code,
            Code::ApplicationDown
                | Code::ApplicationRefused
                | Code::ApplicationPort
                | Code::TrafficApplication
                | Code::InboundApplication
                | Code::InboundConnect
                | Code::TrafficFileLimit
        );
        let is_maintenance = matches!(
            code,
            Code::NodeMaintenance
                | Code::ApplicationMaintenance
                | Code::SidecarMaintenance
                | Code::GatewayMaintenance
        );
        let stored = match code.group() {
            _ if is_outside_mesh => return Self::Nothing,
            _ if is_maintenance => Self::Maintenance,
            Group::Inbound if *code == Code::InboundDenied => Self::Intentions,
            Group::Intention => Self::Intentions,
            Group::Export => Self::Exports,
            Group::Terms => Self::Terms,
            Group::Sidecar | Group::Destination if !finding.remedy.peer.is_empty() => Self::Routes,
            // A peer's proxy may report the effect of a setting here, such as a protocol.
            _ => return Self::All,
        };
        if finding.remedy.peer.is_empty() { stored } else { Self::Routes }
    }

    #[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
    pub(super) fn is_all(&self) -> bool {
        *self == Self::All
    }

    pub(super) fn include(self, change: &Change) -> bool {
        let is_entry = |kinds: &[&str]| {
            change.kind == ObjectKind::ConfigEntry && kinds.contains(&&*change.subkind)
        };
        let is_own = match self {
            Self::All => true,
            Self::Nothing => return false,
            Self::Routes => false,
            // A proxy also denies the calls of a removed host.
            Self::Intentions => {
                change.kind == ObjectKind::Intentions
                    || change.action == Action::GroupChanged
                    || (change.kind == ObjectKind::Host && change.action == Action::Removed)
                    || is_entry(&["jwt-provider"])
            }
            Self::Exports => {
                is_entry(&["exported-services"])
                    || change.action == Action::GroupChanged
                    || change.kind == ObjectKind::Terms
            }
            Self::Terms => {
                matches!(change.kind, ObjectKind::Terms | ObjectKind::Gateway)
                    || change.action == Action::GroupChanged
            }
            Self::Maintenance => change.kind == ObjectKind::Maintenance,
        };
        is_own
            || is_entry(&ROUTING_KINDS)
            || is_entry(&["sameness-group"])
            || change.action == Action::Restored
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finding_suspects_only_the_changes_that_can_cause_it() {
        let entry = |kind: &str| Change {
            subkind: kind.into(),
            ..Change::new(ObjectKind::ConfigEntry, "api", Action::Updated)
        };
        let changes = [
            ("defaults", entry("proxy-defaults")),
            ("resolver", entry("service-resolver")),
            ("exports", entry("exported-services")),
            ("intentions", Change::new(ObjectKind::Intentions, "api", Action::Deleted)),
            ("terms", Change::new(ObjectKind::Terms, "east", Action::Updated)),
            ("token", Change::new(ObjectKind::Peering, "east", Action::TokenGenerated)),
            ("maintenance", Change::new(ObjectKind::Maintenance, "api", Action::Enabled)),
        ];
        let all = "defaults resolver exports intentions terms token maintenance";
        for (code, peer, expected) in [
            (Code::TrafficConnect, "", all),
            (Code::InboundInvalidRequest, "east", all),
            (Code::InboundApplication, "", ""),
            (Code::ApplicationDown, "east", ""),
            (Code::IntentionMissing, "", "resolver intentions"),
            (Code::InboundDenied, "", "resolver intentions"),
            (Code::IntentionMissing, "east", "resolver"),
            (Code::SidecarDown, "east", "resolver"),
            (Code::ExportMissing, "", "resolver exports terms"),
            (Code::TermsSuspended, "", "resolver terms"),
            (Code::TermsSuspended, "east", "resolver"),
            (Code::ApplicationMaintenance, "", "resolver maintenance"),
        ] {
            let suspects = Suspects::of(&Finding::new(code.clone(), "").in_peer(peer));
            let cited = changes.iter().filter(|it| suspects.include(&it.1)).map(|it| it.0);
            assert_eq!(Vec::from_iter(cited).join(" "), expected, "{code} at {peer:?}");
        }
    }
}
