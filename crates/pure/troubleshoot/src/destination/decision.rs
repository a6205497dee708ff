//! The trace's hops for a report that knows only the verdict on a call, as the topology does.

use super::{
    facts::{Access, Facts, Target, Verdict},
    findings::View,
    wording::{Subject, qualified},
};
use crate::{authorization, report::Finding};

impl Subject {
    /// Returns the hop of the intentions, without their text, which needs `intention:read`.
    pub(crate) fn intention_hop(
        &self,
        verdict: authorization::Verdict,
        allows_by_default: bool,
        needs_jwt: bool,
    ) -> Finding {
        let access = Access {
            verdict: Verdict::under_policy(verdict, allows_by_default),
            needs_jwt,
            is_wildcard_denial: false,
            group: None,
            evidence: Vec::new(),
        };
        let view = View { facts: &Facts::default(), subject: self };
        view.intention(&access, &qualified(&self.destination), None)
    }

    /// Returns the hop of a destination to which no proxy leads.
    pub(crate) fn absence_hop(&self, is_registered: bool) -> Finding {
        let target = Target { is_destination: true, is_registered, ..Target::default() };
        let view = View { facts: &Facts::default(), subject: self };
        view.absence(&target, &qualified(&self.destination))
    }
}

impl Verdict {
    pub(super) const fn under_policy(
        verdict: authorization::Verdict,
        allows_by_default: bool,
    ) -> Self {
        use authorization::{
            Effect::{Allow, Deny, L7},
            Verdict::{DefaultPolicy, Intention},
        };
        match (verdict, verdict.effect(allows_by_default)) {
            (DefaultPolicy, Some(Allow)) => Self::AllowedByDefault,
            (DefaultPolicy, _) => Self::DeniedByDefault,
            (_, Some(Allow)) => Self::Allowed,
            (_, Some(L7)) => Self::PerRequest,
            (Intention(_), _) => Self::Denied,
            (_, Some(Deny)) => Self::NoRequestAllowed,
            (_, None) => Self::Other,
        }
    }
}
