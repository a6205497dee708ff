//! The badges for the state of a call and for the decision of its intentions.

use troubleshoot::{
    authorization::Verdict,
    topology::{Call, CallState, Origin},
};

use super::party::UNKNOWN;
use crate::{
    context::{Badge, Tone},
    view::rule::effect_badge,
};

pub(super) const BROKEN: Badge = Badge::small(Tone::Bad, "critical", "Broken");
pub(super) const DEGRADED: Badge = Badge::small(Tone::Warn, "warning", "Degraded");
pub(super) const BLOCKED: Badge = Badge::small(Tone::None, "lock", "Blocked");
pub(super) const AVAILABLE: Badge = Badge::small(Tone::Ok, "passing", "Available");

/// Returns the sort key of a call's state, worst first. A blocked call precedes an unknown one,
/// because a blocked call is certain to fail.
pub(super) fn rank(state: Badge) -> u8 {
    match state.tone {
        Tone::Bad => 0,
        Tone::Warn => 1,
        _ if state.word == BLOCKED.word => 2,
        Tone::None | Tone::Rule => 3,
        Tone::Ok => 4,
    }
}

pub(super) const fn state_badge(state: CallState) -> Badge {
    match state {
        CallState::Broken => BROKEN,
        CallState::Degraded => DEGRADED,
        CallState::Blocked => BLOCKED,
        CallState::Unknown => UNKNOWN,
        CallState::Available => AVAILABLE,
    }
}

pub(super) fn decision_badge(call: &Call, allows_by_default: bool) -> Badge {
    let at_peer = call.peer_decision.as_ref().and_then(|it| it.effect);
    if let Some(effect) = call.verdict.effect(allows_by_default).or(at_peer) {
        let mut badge = effect_badge(effect);
        if call.verdict == Verdict::DefaultPolicy {
            badge.word = if allows_by_default { "Allow by default" } else { "Deny by default" };
        }
        return badge;
    }
    let word = match call.verdict {
        Verdict::NotInMesh => "Not in the mesh",
        Verdict::Elsewhere if call.origin == Origin::Linked => "Per caller",
        Verdict::Elsewhere if !call.destination.service.is_query => "Peer decides",
        _ => return UNKNOWN,
    };
    Badge::small(Tone::None, "unknown", word)
}
