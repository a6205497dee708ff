//! Judges a call from the catalog, the config entries, the proxies' status and the peerings.
//!
//! Nothing is dialed, so the best result says that no known fact stands against the call, not that
//! the call works. Every fact that is missing or hidden makes the call unknown.

use model::PeeringState;
use troubleshoot::report::Status;

use super::party::{PartyLabel, UNKNOWN};
use crate::{
    context::{Badge, RenderContext, Tone},
    data::{Call, Effect, Gateway, GatewayRole, Health, Origin, Presence, ProxyFault, Verdict},
    view::rule::effect_badge,
};

pub(super) const BROKEN: Badge = Badge::small(Tone::Bad, "critical", "Broken");
pub(super) const DEGRADED: Badge = Badge::small(Tone::Warn, "warning", "Degraded");
pub(super) const BLOCKED: Badge = Badge::small(Tone::None, "lock", "Blocked");
pub(super) const AVAILABLE: Badge = Badge::small(Tone::Ok, "passing", "Available");

/// Orders the states of calls, worst first. A blocked call precedes an unknown one, because it
/// fails whatever the unknown part is.
pub(super) fn rank(state: Badge) -> u8 {
    match state.tone {
        Tone::Bad => 0,
        Tone::Warn => 1,
        _ if state.word == BLOCKED.word => 2,
        Tone::None | Tone::Rule => 3,
        Tone::Ok => 4,
    }
}

/// One fact about a call.
#[derive(Clone, Debug)]
pub(super) struct Reason {
    pub(super) state: Badge,
    /// The cause in at most two words, for the graph.
    pub(super) label: &'static str,
    pub(super) text: String,
}

fn reason(state: Badge, label: &'static str, text: impl Into<String>) -> Reason {
    Reason { state, label, text: text.into() }
}

fn unknown(text: impl Into<String>) -> Reason {
    reason(UNKNOWN, UNKNOWN.word, text)
}

/// Returns the decision of the intentions, and the reasons for the call's state. The first reason
/// determines it.
pub(super) fn judge(
    context: &RenderContext<'_>,
    call: &Call,
    source: &PartyLabel,
    destination: &PartyLabel,
) -> (Badge, Vec<Reason>) {
    let (decision, authorization) = authorization(context, call);
    let mut reasons = Vec::new();
    if let Origin::BrokenChain(error) = &call.origin {
        reasons.push(reason(BROKEN, "No route", format!("The upstream has no route: {error}.")));
    }
    reasons.extend(peering(context, call));
    reasons.extend(call.gateways.iter().flat_map(|gateway| gateway_reasons(call, gateway)));
    if !call.destination.service.is_hidden() {
        reasons.extend(destination_reason(call, destination));
    }
    // A missing or unhealthy hop has a more specific label, and is usually the same fault.
    if let Some(summary) = &call.delivery_fault
        && reasons.iter().all(|it| rank(it.state) > rank(fault(call)))
    {
        reasons.push(reason(fault(call), "Calls fail", format!("Calls fail: {summary}.")));
    }
    for subset in &call.empty_subsets {
        let text = format!("The subset {subset} has no healthy instance.");
        reasons.push(reason(DEGRADED, "Subset down", text));
    }
    if call.may_hide_sidecars {
        reasons.push(unknown(format!("ACLs may hide the sidecars of {}.", destination.name)));
    }
    // A destination's proxy that stops fails its checks, so its status alone breaks no call.
    reasons.extend(call.destination.proxy_fault.iter().map(|it| proxy_reason(it, DEGRADED)));
    if call.source.service.peer.is_local() {
        reasons.extend(source_reason(call, source));
        reasons.extend(call.source.proxy_fault.iter().map(|it| proxy_reason(it, fault(call))));
    }
    // Among equals, a denial says the most, and a decision that is made elsewhere the least.
    let is_denial = authorization.as_ref().is_some_and(|it| rank(it.state) < rank(UNKNOWN));
    let position = if is_denial { 0 } else { reasons.len() };
    reasons.splice(position..position, authorization);
    // A call that nothing attempts and that is denied anyway does not get worse with other faults.
    reasons.sort_by_key(|it| (it.state.word != BLOCKED.word, rank(it.state)));
    reasons.dedup_by(|a, b| a.text == b.text);
    // Beside a known fault, doubts are noise.
    if reasons.iter().any(|it| rank(it.state) < rank(UNKNOWN)) {
        reasons.retain(|it| rank(it.state) < rank(UNKNOWN));
    }
    (decision, reasons)
}

/// Returns `true` if the source declares the call, rather than being permitted to make it.
const fn is_attempted(call: &Call) -> bool {
    !matches!(call.origin, Origin::Intention | Origin::Export)
}

/// Returns the state for a fault. A fault of a failover target affects no call yet.
const fn fault(call: &Call) -> Badge {
    if matches!(call.origin, Origin::Failover(_)) { DEGRADED } else { BROKEN }
}

const fn denial(call: &Call) -> Badge {
    if is_attempted(call) { fault(call) } else { BLOCKED }
}

fn authorization(context: &RenderContext<'_>, call: &Call) -> (Badge, Option<Reason>) {
    let (from, to) = (&call.source.service, &call.destination.service);
    let policy = context.shell.intention_policy;
    let allows = if from.peer.is_local() { policy.allows_local } else { policy.allows_peers };
    let deny =
        |label, text: &str| (effect_badge(Effect::Deny), Some(reason(denial(call), label, text)));
    let neutral = |word| Badge::small(Tone::None, "unknown", word);
    match call.verdict {
        Verdict::Intention(Effect::Allow) => (effect_badge(Effect::Allow), None),
        Verdict::Intention(Effect::Deny) => deny("Denied", "An intention denies the call."),
        Verdict::EveryRequestDenied => deny("Denied", "An L7 permission denies every request."),
        Verdict::NoPermissionAllows if !allows => {
            deny("Denied", "The L7 permissions allow no request.")
        }
        Verdict::Intention(Effect::L7) | Verdict::NoPermissionAllows => {
            let text = "L7 permissions decide each request.";
            (effect_badge(Effect::L7), Some(reason(UNKNOWN, "L7 rules", text)))
        }
        Verdict::DefaultPolicy if allows => {
            let text = "No intention matches, and the default policy allows the call.";
            (effect_badge(Effect::Allow), Some(reason(AVAILABLE, "Allowed", text)))
        }
        Verdict::DefaultPolicy => {
            deny("Denied", "No intention matches, and the default policy denies the call.")
        }
        Verdict::NotExported => {
            let consumer = if from.peer.is_local() { &*from.partition } else { &*from.peer };
            deny("Not exported", &format!("{} is not exported to {consumer}.", to.name))
        }
        Verdict::NotInMesh => {
            let text = format!("{} has no sidecar, so the mesh cannot reach it.", to.name);
            // Peers can resolve such a service and connect directly, which nothing blocks.
            let (state, text) = if is_attempted(call) {
                (fault(call), text)
            } else {
                (UNKNOWN, text + " Intentions do not apply to direct connections.")
            };
            (neutral("Not in the mesh"), Some(reason(state, "No sidecar", text)))
        }
        Verdict::Elsewhere if call.origin == Origin::Linked => (neutral("Per caller"), None),
        Verdict::Elsewhere if to.is_query => {
            (UNKNOWN, Some(unknown("The prepared query selects the destination.")))
        }
        Verdict::Elsewhere => {
            let text = format!("The intentions of {}{} decide.", to.peer, to.datacenter);
            (neutral("Peer decides"), Some(reason(UNKNOWN, "Peer decides", text)))
        }
        Verdict::Hidden => {
            (UNKNOWN, Some(unknown("The decision needs service:read on the destination.")))
        }
    }
}

fn peering(context: &RenderContext<'_>, call: &Call) -> Option<Reason> {
    let peers = [&call.source.service.peer, &call.destination.service.peer];
    let peer = peers.into_iter().find(|peer| !peer.is_empty())?;
    let Some(row) = context.data.peer(peer) else {
        return Some(if call.may_hide_peering {
            unknown(format!("The state of the peering with {peer} needs peering:read."))
        } else {
            reason(denial(call), "No peering", format!("No peer is named {peer}."))
        });
    };
    let mark = Badge::peer(row);
    let text = format!("The peering with {peer} is {}", mark.word.to_ascii_lowercase());
    match row.state {
        PeeringState::Active if row.is_degraded() => {
            Some(reason(DEGRADED, "Peer degraded", text + ": a resource was rejected."))
        }
        PeeringState::Active => None,
        PeeringState::Failing => {
            Some(reason(DEGRADED, "Peer failing", text + ", so its data may be outdated."))
        }
        // Without a peering, neither side trusts the other's certificates.
        PeeringState::Pending
        | PeeringState::Establishing
        | PeeringState::Terminated
        | PeeringState::Deleting => Some(reason(denial(call), "No peering", text + ".")),
    }
}

fn gateway_reasons(call: &Call, gateway: &Gateway) -> Vec<Reason> {
    let name = gateway_name(gateway.role);
    let health = match gateway.presence {
        Presence::Absent => {
            Some(reason(fault(call), "No gateway", format!("No {name} is registered.")))
        }
        Presence::Known { healthy: 0, .. } => {
            Some(reason(fault(call), "Gateway down", format!("No {name} is healthy.")))
        }
        Presence::Known { status, .. } if status.is_failing() => {
            Some(reason(DEGRADED, "Gateway fault", format!("A {name} has a failing check.")))
        }
        Presence::Hidden => Some(unknown(format!("ACLs may hide a {name}."))),
        Presence::Known { .. } | Presence::Untracked => None,
    };
    let status = gateway.proxy_fault.iter().map(|it| proxy_reason(it, DEGRADED));
    health.into_iter().chain(status).collect()
}

/// Words a fault of proxies. `total` is the call's state if all of them are broken.
fn proxy_reason(fault: &ProxyFault, total: Badge) -> Reason {
    let mut chars = fault.summary.chars();
    let first = chars.next().map(|c| c.to_ascii_uppercase());
    let text: String = first.into_iter().chain(chars).chain(['.']).collect();
    match fault.status {
        Status::Unknown => unknown(text),
        _ => reason(if fault.is_total { total } else { DEGRADED }, "Proxy fault", text),
    }
}

fn source_reason(call: &Call, label: &PartyLabel) -> Option<Reason> {
    let down = |text| Some(reason(DEGRADED, "Source down", text));
    match label.presence {
        Presence::Known { healthy: 0, .. } => down("No instance of the source is healthy."),
        Presence::Absent if is_attempted(call) => down("No instance of the source is registered."),
        Presence::Absent => Some(unknown("No instance of the source is registered.")),
        Presence::Hidden => Some(unknown("The source needs service:read and node:read.")),
        Presence::Known { .. } | Presence::Untracked => None,
    }
}

fn destination_reason(call: &Call, label: &PartyLabel) -> Option<Reason> {
    let (name, to) = (&label.name, &call.destination.service);
    let down = |word, text: String| Some(reason(fault(call), word, text));
    match label.presence {
        Presence::Absent if to.is_remote() => down(
            "Not imported",
            format!("No instance of {name} is imported from {}.", label.cluster),
        ),
        Presence::Absent => down("No instances", format!("No instance of {name} is registered.")),
        Presence::Known { healthy: 0, .. } => {
            down("Down", format!("No instance of {name} is healthy."))
        }
        Presence::Known { status: Health::Warning | Health::Critical, .. } => {
            Some(reason(DEGRADED, "Checks fail", format!("{name} has failing checks.")))
        }
        Presence::Known { status: Health::Unchecked, .. } => {
            Some(unknown(format!("{name} has no health checks.")))
        }
        Presence::Hidden => {
            Some(unknown(format!("The health of {name} needs service:read and node:read.")))
        }
        Presence::Untracked if to.is_wildcard() => Some(reason(
            UNKNOWN,
            "Per service",
            "A more specific intention, the export and the health of each service decide.",
        )),
        Presence::Untracked if !to.is_remote() && !to.is_query => {
            Some(unknown(format!("The addresses of {name} are outside the catalog.")))
        }
        Presence::Known { .. } | Presence::Untracked => None,
    }
}

pub(super) const fn gateway_name(role: GatewayRole) -> &'static str {
    match role {
        GatewayRole::LocalMesh => "local mesh gateway",
        GatewayRole::RemoteMesh => "remote mesh gateway",
        GatewayRole::Terminating => "terminating gateway",
    }
}
