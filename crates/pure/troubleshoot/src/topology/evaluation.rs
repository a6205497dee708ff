//! Evaluates a call. The traffic that the proxies observe decides its state. The catalog, the
//! config entries, the proxies' status and the peerings supply the reasons.
//!
//! Without recent traffic, the best result means only that no known fact prevents the call, not
//! that the call works. Any fact that is missing or hidden makes such a call unknown.

use model::{PeeringState, mesh::traffic::FlowState};

use self::CallState::{Available, Blocked, Broken, Degraded, Unknown};
use super::{
    calls::{Call, DeliveryFault, Gateway},
    directory::Presence,
    links::Origin,
    proxies::ProxyFault,
};
use crate::{
    authorization::{Effect, Verdict},
    call::peering::Condition,
    health::Health,
    report::{Code, Group, Status},
};

/// Labels of the reasons that state only a symptom, whose cause a hop of the trace names.
const SYMPTOMS: [&str; 5] = ["Down", "Checks fail", "Calls fail", "Gateway down", "Gateway fault"];
const PEER_DECIDES: &str = "Peer decides";
const PROXY_FAULT: &str = "Proxy fault";

/// The state of a call, worst first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum CallState {
    Broken,
    Degraded,
    /// The call would be denied, but no upstream declares it.
    Blocked,
    Unknown,
    Available,
}

/// The facts about a call that the agent which serves the page adds.
#[derive(Clone, Copy, Debug)]
pub struct CallContext<'a> {
    /// The destination's name, as the page shows it.
    pub destination: &'a str,
    /// `true` if the default policy allows calls from the source's cluster.
    pub allows_by_default: bool,
    /// State of the peering with [`Call::peer`]; `None` if there is none, or ACLs hide it.
    pub peering: Option<PeeringState>,
    /// `true` if a resource was rejected on the peering's stream.
    pub is_peering_degraded: bool,
}

/// One fact about a call.
#[derive(Clone, Debug)]
pub struct Reason {
    pub state: CallState,
    /// The cause in at most two words, for the graph.
    pub label: &'static str,
    pub text: String,
}

fn reason(state: CallState, label: &'static str, text: impl Into<String>) -> Reason {
    Reason { state, label, text: text.into() }
}

fn unknown(text: impl Into<String>) -> Reason {
    reason(Unknown, "Unknown", text)
}

/// Returns the reasons for the call's state. The first determines it, and a call without any is
/// available.
pub fn evaluate(call: &Call, context: &CallContext<'_>) -> Vec<Reason> {
    let mut reasons = Vec::new();
    if let Origin::BrokenChain(error) = &call.origin {
        reasons.push(reason(Broken, "No route", format!("The upstream has no route: {error}.")));
    }
    if let Some(DeliveryFault { status, summary, details }) = &call.quota_fault {
        reasons.push(reason(state_of(call, *status), "Import quota", paragraph(summary, details)));
    }
    if call.needs_jwt {
        reasons.push(reason(Unknown, "Needs JWT", "Some or all requests need a valid JWT."));
    }
    reasons.extend(peering(call, context));
    if call.destination.has_stale_health {
        let text =
            format!("An agent of {} cannot sync, so its health is stale.", context.destination);
        reasons.push(reason(Degraded, "Stale health", text));
    }
    reasons.extend(delivery_reasons(call, context));
    for subset in &call.empty_subsets {
        let text = format!(
            "The subset {subset} has no healthy instance. Compare its Filter with the instances."
        );
        reasons.push(reason(Degraded, "Subset down", text));
    }
    if call.may_hide_sidecars {
        reasons.push(unknown(format!("ACLs may hide the sidecars of {}.", context.destination)));
    }
    reasons.extend(call.destination.proxy_fault.iter().map(|it| receiver_reason(call, it)));
    if call.source.service.peer.is_local() {
        reasons.extend(source_reason(call));
        reasons.extend(call.source.outbound_extensions.iter().map(|names| {
            let text = format!("The source's proxy runs {names}, which can refuse calls.");
            reason(Unknown, "Extension", text)
        }));
        reasons.extend(call.source.proxy_fault.iter().map(|it| proxy_reason(it, fault(call))));
    }
    // Insert a denial first and any other decision last. The sort below is stable, so it keeps that
    // order among the reasons of one state.
    let authorization = authorization(call, context.allows_by_default);
    let is_denial = authorization.as_ref().is_some_and(|it| it.state < Unknown);
    let position = if is_denial { 0 } else { reasons.len() };
    reasons.splice(position..position, authorization);
    add_peer_reasons(call, &mut reasons);
    apply_recent_calls(call, &mut reasons);
    // Sort blocking reasons first, so that a denied, unused call is shown as blocked.
    reasons.sort_by_key(|it| (it.state != Blocked, it.state));
    reasons.dedup_by(|a, b| a.text == b.text);
    // Inconclusive reasons would distract from a known fault.
    if reasons.iter().any(|it| it.state < Unknown) {
        reasons.retain(|it| it.state < Unknown);
    }
    reasons
}

/// Adds a hop of a trace. It replaces the text of a symptom that is as severe, and otherwise counts
/// only if it is worse than every reason so far, which usually describe the same fault.
fn add_hop(reasons: &mut Vec<Reason>, hop: Reason) {
    let mut symptoms = reasons.iter_mut().filter(|it| SYMPTOMS.contains(&it.label));
    if let Some(symptom) = symptoms.find(|it| it.state == hop.state) {
        symptom.text = hop.text;
    } else if reasons.iter().all(|it| it.state > hop.state) {
        reasons.push(hop);
    }
}

/// Adds the faults that the destination's peer reports.
fn add_peer_reasons(call: &Call, reasons: &mut Vec<Reason>) {
    for finding in call.peer_decision.iter().flat_map(|it| it.faults.iter().rev()) {
        let state = state_of(call, finding.status);
        let label = match &finding.code {
            Code::IntentionL7 => "L7 rules",
            Code::IntentionJwt => "Needs JWT",
            Code::HealthStale => "Stale health",
            Code::ExportMissing => "Not exported",
            _ if state == Unknown => "Unknown",
            code if code.group() == Group::Intention => "Denied",
            _ => "Fault at peer",
        };
        let summary = format!("in {}: {}", call.destination.service.peer, finding.summary);
        add_hop(reasons, reason(state, label, paragraph(&summary, &finding.explanation())));
    }
}

/// Lets the observed calls overrule the predictions in `reasons`.
fn apply_recent_calls(call: &Call, reasons: &mut Vec<Reason>) {
    let Some(recent) = &call.recent else { return };
    if recent.overrules_predictions && !call.source.service.is_wildcard() {
        reasons.retain(|it| it.state != Unknown || it.label == PROXY_FAULT);
    } else if recent.state == FlowState::Succeeding {
        reasons.retain(|it| it.label != PEER_DECIDES);
    }
    if recent.is_succeeding {
        // Calls succeed, so downgrade each predicted fault. It becomes unknown, not OK, because the
        // calls may precede the fault or use open connections. Keep a proxy's fault, because a call
        // that does not reach the source's proxy is not counted.
        for predicted in
            reasons.iter_mut().filter(|it| it.state == Broken && it.label != PROXY_FAULT)
        {
            predicted.state = Unknown;
            predicted.text += " The latest calls still succeeded.";
        }
    }
    let state = match recent.status {
        Status::Ok => return,
        Status::Broken => Broken,
        status => state_of(call, status),
    };
    let label = match recent.state {
        FlowState::ApplicationErrors | FlowState::Succeeding => "App errors",
        FlowState::FailedEarlier => "Failed earlier",
        FlowState::Degraded => "Some fail",
        _ => "Calls fail",
    };
    // Insert an observed failure last, so that a predicted fault, which names the cause, stays the
    // first reason.
    let position = if state == Unknown { 0 } else { reasons.len() };
    let mut text = paragraph(&recent.summary, &[]);
    let is_named = reasons.iter().any(|it| it.state <= state);
    if let Some(cause) = recent.cause.as_ref().filter(|_| !is_named) {
        text = format!("{text} {}", paragraph(&cause.summary, &cause.explanation()));
    }
    reasons.insert(position, reason(state, label, text));
}

/// Returns the reasons about the gateways and the destination.
fn delivery_reasons(call: &Call, context: &CallContext<'_>) -> Vec<Reason> {
    let mut reasons: Vec<_> =
        call.gateways.iter().flat_map(|it| gateway_reasons(call, it)).collect();
    if !call.destination.service.is_hidden() {
        reasons.extend(destination_reason(call, context));
    }
    let worst = call.delivery_faults.iter().min_by_key(|it| state_of(call, it.status));
    if let Some(DeliveryFault { status, summary, details }) = worst {
        let label = match status {
            Status::Broken => "Calls fail",
            Status::Warning => "Checks fail",
            Status::Unknown | Status::Ok => "Unknown",
        };
        add_hop(&mut reasons, reason(state_of(call, *status), label, paragraph(summary, details)));
    }
    reasons
}

/// Returns `true` if the source declares or makes the call, rather than being permitted to.
fn is_attempted(call: &Call) -> bool {
    let has_calls = call.recent.as_ref().is_some_and(|it| it.state != FlowState::Idle);
    !matches!(call.origin, Origin::Intention | Origin::Export)
        || (has_calls && !call.source.service.is_wildcard())
}

/// Returns the state for a fault. A fault of a failover target affects no call yet.
const fn fault(call: &Call) -> CallState {
    if matches!(call.origin, Origin::Failover(_)) { Degraded } else { Broken }
}

/// Returns the state for the status of a hop in a trace.
const fn state_of(call: &Call, status: Status) -> CallState {
    match status {
        Status::Ok => Available,
        Status::Warning => Degraded,
        Status::Unknown => Unknown,
        Status::Broken => fault(call),
    }
}

fn denial(call: &Call) -> CallState {
    if is_attempted(call) { fault(call) } else { Blocked }
}

fn authorization(call: &Call, allows_by_default: bool) -> Option<Reason> {
    let from = &call.source.service;
    let to = &call.destination.service;
    let denied = |text: &str| reason(denial(call), "Denied", text);
    Some(match (call.verdict, call.verdict.effect(allows_by_default)) {
        (_, Some(Effect::Allow)) => return None,
        (_, Some(Effect::L7)) if call.needs_jwt => return None,
        (_, Some(Effect::L7)) => reason(Unknown, "L7 rules", "L7 permissions decide each request."),
        (Verdict::Intention(_), _) => denied("An intention denies the call."),
        (Verdict::EveryRequestDenied, _) => denied("An L7 permission denies every request."),
        (Verdict::NoPermissionAllows, _) => denied("The L7 permissions allow no request."),
        (Verdict::DefaultPolicy, _) => {
            denied("No intention matches, and the default policy denies the call.")
        }
        (Verdict::NotExported, _) => {
            let consumer = if from.peer.is_local() { &*from.partition } else { &*from.peer };
            let text = format!("{} is not exported to {consumer}.", to.name);
            reason(denial(call), "Not exported", text)
        }
        (Verdict::NotInMesh, _) => {
            let text = format!("{} has no sidecar, so the mesh cannot reach it.", to.name);
            if is_attempted(call) {
                reason(fault(call), "No sidecar", text)
            } else {
                // Do not show the call as blocked: peers can resolve a service without a sidecar
                // and connect to it directly.
                let text = text + " Intentions do not apply to direct connections.";
                reason(Unknown, "No sidecar", text)
            }
        }
        (Verdict::Elsewhere, _)
            if call.origin == Origin::Linked || call.peer_decision.is_some() =>
        {
            return None;
        }
        (Verdict::Elsewhere, _) if to.is_query => {
            unknown("The prepared query selects the destination.")
        }
        (Verdict::Elsewhere, _) => {
            let text = format!("The intentions of {}{} decide.", to.peer, to.datacenter);
            reason(Unknown, PEER_DECIDES, text)
        }
        (Verdict::Hidden, _) => unknown("The decision needs service:read on the destination."),
    })
}

fn peering(call: &Call, context: &CallContext<'_>) -> Option<Reason> {
    let peer = call.peer()?;
    let Some(state) = context.peering else {
        return Some(if call.may_hide_peering {
            unknown(format!("The state of the peering with {peer} needs peering:read."))
        } else {
            reason(denial(call), "No peering", format!("No peer is named {peer}."))
        });
    };
    let is_outbound = call.source.service.peer.is_local();
    let has_instances = match call.destination.presence {
        Presence::Known { .. } if is_outbound => true,
        Presence::Absent if is_outbound => false,
        // The caller's imports are not visible here. Assume that it still has instances if the
        // peering is failing, because imports outlast an outage.
        _ => state == PeeringState::Failing,
    };
    let text = format!("The peering with {peer} is {}", state.as_str().to_ascii_lowercase());
    let has_trouble = context.is_peering_degraded && !call.has_only_quota_trouble;
    match Condition::of(state, has_instances, has_trouble) {
        Condition::Active => None,
        Condition::Degraded => {
            let cause = call.peering_trouble.as_deref().unwrap_or("an update was rejected");
            let text = format!("The peering with {peer} is degraded: {cause}.");
            Some(reason(Degraded, "Peer degraded", text))
        }
        Condition::Stale => {
            let label =
                if state == PeeringState::Failing { "Peer failing" } else { "Peer pending" };
            Some(reason(Degraded, label, text + ", so its data may be outdated."))
        }
        Condition::Down | Condition::Ended => Some(reason(denial(call), "No peering", text + ".")),
    }
}

fn gateway_reasons(call: &Call, gateway: &Gateway) -> Vec<Reason> {
    let name = gateway.role.label();
    let health = match gateway.presence {
        Presence::Absent => {
            Some(reason(fault(call), "No gateway", format!("No {name} is registered.")))
        }
        presence if presence.is_down() => {
            Some(reason(fault(call), "Gateway down", format!("No {name} is healthy.")))
        }
        presence if presence.status() == Status::Warning => {
            Some(reason(Degraded, "Gateway fault", format!("A {name} has a failing check.")))
        }
        Presence::Hidden => Some(unknown(format!("ACLs may hide a {name}."))),
        Presence::Known { .. } | Presence::Untracked => None,
    };
    let status = gateway.proxy_fault.iter().map(|it| receiver_reason(call, it));
    health.into_iter().chain(status).collect()
}

/// Describes a fault in the status of the proxies that receive the call.
///
/// The call is at worst degraded, because a proxy that has stopped also fails its checks, which is
/// a separate reason. The call's state is unknown if one of its `delivery_faults` is inconclusive.
fn receiver_reason(call: &Call, fault: &ProxyFault) -> Reason {
    let mut found = proxy_reason(fault, Degraded);
    if call.delivery_faults.iter().any(|it| it.status == Status::Unknown) {
        found.state = Unknown;
    }
    found
}

/// Formats a finding's summary as a sentence, followed by its details.
fn paragraph(summary: &str, details: &[String]) -> String {
    let mut chars = summary.chars();
    let first = chars.next().map(|c| c.to_ascii_uppercase());
    let sentence: String = first.into_iter().chain(chars).chain(['.']).collect();
    details.iter().fold(sentence, |text, line| text + " " + line)
}

/// Converts a fault of a service's proxies to a reason. `total` is the call's state if the fault
/// affects all of the proxies.
fn proxy_reason(fault: &ProxyFault, total: CallState) -> Reason {
    let text = paragraph(&fault.summary, &[]);
    match fault.status {
        Status::Unknown => unknown(text),
        _ => reason(if fault.is_total { total } else { Degraded }, PROXY_FAULT, text),
    }
}

fn source_reason(call: &Call) -> Option<Reason> {
    let down = |text| Some(reason(Degraded, "Source down", text));
    match call.source.presence {
        Presence::Known { healthy: 0, .. } => down("No instance of the source is healthy."),
        Presence::Absent if is_attempted(call) => down("No instance of the source is registered."),
        Presence::Absent => Some(unknown("No instance of the source is registered.")),
        Presence::Hidden => Some(unknown("The source needs service:read and node:read.")),
        Presence::Known { .. } | Presence::Untracked => None,
    }
}

fn destination_reason(call: &Call, context: &CallContext<'_>) -> Option<Reason> {
    let name = context.destination;
    let to = &call.destination.service;
    let is_stale =
        !to.peer.is_local() && context.peering.is_some_and(|it| it != PeeringState::Active);
    let down = |word, text: String| Some(reason(fault(call), word, text));
    match call.destination.current_presence(is_stale) {
        Presence::Absent if to.is_remote() => down(
            "Not imported",
            format!("No instance of {name} is imported from {}{}.", to.peer, to.datacenter),
        ),
        Presence::Absent => down("No instances", format!("No instance of {name} is registered.")),
        presence if presence.is_down() => {
            down("Down", format!("No instance of {name} is healthy."))
        }
        presence @ Presence::Known { status, .. }
            if presence.status() == Status::Warning || status == Health::Critical =>
        {
            Some(reason(Degraded, "Checks fail", format!("{name} has failing checks.")))
        }
        Presence::Known { status: Health::Warning, .. } => {
            let text = format!("A check of {name} warns, but every instance gets calls.");
            Some(reason(Available, "Check warns", text))
        }
        // Missing checks matter only without a reply from the peer, which knows more about its
        // instances than the imported checks show.
        Presence::Known { status: Health::Unchecked, .. } if call.peer_decision.is_none() => {
            Some(unknown(format!("{name} has no health checks.")))
        }
        Presence::Hidden => {
            Some(unknown(format!("The health of {name} needs service:read and node:read.")))
        }
        Presence::Untracked if to.is_wildcard() => Some(reason(
            Unknown,
            "Per service",
            "A more specific intention, the export and the health of each service decide.",
        )),
        Presence::Untracked if !to.is_remote() && !to.is_query => {
            Some(unknown(format!("The addresses of {name} are outside the catalog.")))
        }
        Presence::Known { .. } | Presence::Untracked => None,
    }
}
