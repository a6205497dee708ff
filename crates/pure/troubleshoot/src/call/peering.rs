//! The hop over the peering through which the destination is imported.

use model::{Str, peering::PeeringState};
use syntax::spelling::closest;

use super::target::Target;
use crate::{
    commands::{Command, PeeringVerb, Scope},
    report::{Code, Finding},
};

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PeeringFacts {
    /// `None` if there is no such peering, or the token may not see it.
    pub state: Option<PeeringState>,
    /// Set if the token may read imported services, and so would see the peering.
    pub is_visible: bool,
    /// The stream's last problem.
    pub trouble: Option<String>,
    /// The names of the partition's peerings, if the token may read them.
    pub names: Vec<Str>,
    /// Set if instances of the target are imported.
    pub has_instances: bool,
}

/// The effect of a peering's state on the calls to one service.
#[derive(Clone, Copy, Debug)]
enum Condition {
    Active,
    /// The stream is up, but does not deliver every update.
    Degraded,
    /// The stream is down, but proxies keep calling the instances that were last imported.
    Stale,
    /// The stream is down, and no instance was imported.
    Down,
    /// The peering was deleted, so neither side trusts the other's certificates.
    Ended,
}

impl Condition {
    const fn of(state: PeeringState, has_instances: bool, has_trouble: bool) -> Self {
        match state {
            PeeringState::Active if has_trouble => Self::Degraded,
            PeeringState::Active => Self::Active,
            PeeringState::Deleting | PeeringState::Terminated => Self::Ended,
            _ if has_instances => Self::Stale,
            _ => Self::Down,
        }
    }
}

pub fn check(target: &Target, facts: &PeeringFacts) -> Finding {
    let peer = &target.peer;
    let Some(state) = facts.state else {
        if !facts.is_visible {
            return Finding::needs(Code::PeeringHidden, &format!("peer {peer}"), "peering:read");
        }
        let finding = Finding::new(Code::PeeringMissing, format!("there is no peer named {peer}"));
        return match closest(peer, facts.names.iter().map(|name| &**name)) {
            Some(name) => finding.evidence(format!("Did you mean {name}?")),
            None if facts.names.is_empty() => {
                finding.fix("Create it with `consul peering generate-token` or `establish`.")
            }
            None => finding.fix(
                "Create it with `consul peering generate-token` or `establish`, or find its name \
                 with `consul peering list`.",
            ),
        };
    };
    let summary = format!("the peering with {peer} is {state}");
    let mut finding = match Condition::of(state, facts.has_instances, facts.trouble.is_some()) {
        Condition::Active => return Finding::new(Code::Peering, summary),
        Condition::Degraded => {
            Finding::new(Code::PeeringDegraded, summary + ", but does not deliver every update")
        }
        Condition::Ended => Finding::new(Code::PeeringEnded, summary),
        Condition::Stale => Finding::new(Code::PeeringStale, summary).effect(format!(
            "The imported addresses and health of {} may be out of date.",
            target.service.name
        )),
        Condition::Down => Finding::new(Code::PeeringDown, summary)
            .evidence(format!("No instance of {} was imported.", target.service.name)),
    };
    finding.evidence.extend(facts.trouble.iter().map(|trouble| format!("Last error: {trouble}")));
    if finding.code == Code::PeeringEnded {
        return finding;
    }
    let scope = Scope::partition(&target.service.tenancy.partition);
    finding.command(Command::Peering { verb: PeeringVerb::Doctor, scope, name: peer })
}
