//! The badges for the state of a call and for the decision of its intentions.

use model::mesh::traffic::FlowState;
use troubleshoot::{
    authorization::Verdict,
    report::{Group, Status},
    topology::{Call, CallState, Origin, Reason},
};

use super::party::UNKNOWN;
use crate::{
    context::{Badge, Tone},
    view::{findings::status_badge, rule::effect_badge},
};

pub(super) const BROKEN: Badge = status_badge(Status::Broken);
pub(super) const WARNING: Badge = status_badge(Status::Warning);
pub(super) const BLOCKED: Badge = Badge::small(Tone::None, "lock", "Blocked");
pub(super) const OK: Badge = status_badge(Status::Ok);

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

/// Returns the status of a call on every page. `reasons` has the worst first. As in `doctor`,
/// observed failures decide it, and a fault of an unused upstream is a warning.
pub(super) fn state_badge(call: &Call, reasons: &[Reason]) -> Badge {
    let state = reasons.first().map_or(CallState::Available, |it| it.state);
    let is_degraded = reasons
        .iter()
        .any(|it| it.state == CallState::Degraded && it.code.group() != Group::Intention);
    let from = &call.source.service;
    let is_broken = state == CallState::Broken;
    // A proxy that is down counts no failures, so its figures prove nothing.
    let is_uncounted = is_broken && call.source.proxy_fault.as_ref().is_some_and(|it| it.is_total);
    let recent = call.recent.as_ref().filter(|_| !from.is_wildcard() && !is_uncounted);
    match recent.map(|it| (it.state, it.status)) {
        // A peer's calls may fail before they reach a proxy of this cluster.
        Some((FlowState::Idle, Status::Ok)) if is_broken && from.peer.is_local() => WARNING,
        // A fault may have begun after the latest call.
        None | Some((FlowState::Idle, _) | (FlowState::Succeeding, Status::Ok)) => {
            predicted_badge(state)
        }
        // Harmless failures, such as deliberate denials, must not hide another fault.
        Some((_, Status::Ok)) if is_broken => BROKEN,
        Some((_, Status::Ok)) if is_degraded => WARNING,
        Some((_, status)) => status_badge(status),
    }
}

const fn predicted_badge(state: CallState) -> Badge {
    match state {
        CallState::Broken => BROKEN,
        CallState::Degraded => WARNING,
        CallState::Blocked => BLOCKED,
        CallState::Unknown => UNKNOWN,
        CallState::Available => OK,
    }
}

pub(super) fn decision_badge(call: &Call, allows_by_default: bool) -> Badge {
    // The call is refused before any intention is evaluated, so one may well allow it.
    if call.verdict == Verdict::NotExported {
        return Badge::small(Tone::None, "unknown", "Not evaluated");
    }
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
        Verdict::Elsewhere => "Per result",
        Verdict::Hidden => "Hidden by ACLs",
        _ => return UNKNOWN,
    };
    Badge::small(Tone::None, "unknown", word)
}
