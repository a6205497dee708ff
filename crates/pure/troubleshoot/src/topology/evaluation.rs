//! Evaluates a call. The traffic that the proxies observe decides its state. The catalog, the
//! config entries, the proxies' status and the peerings supply the reasons.
//!
//! Without recent traffic, the best result means only that no known fact prevents the call, not
//! that the call works. Any fact that is missing or hidden makes such a call unknown.

use std::collections::BTreeSet;

use model::{PeeringState, mesh::traffic::FlowState};

use self::CallState::{Available, Blocked, Broken, Degraded, Unknown};
use super::{
    calls::{Call, DeliveryFault, Gateway},
    directory::Presence,
    proxies::ProxyFault,
};
use crate::{
    authorization::Verdict,
    call::{
        Target,
        peering::{PeeringFacts, check},
    },
    destination::Subject,
    health::Health,
    links::Origin,
    report::{Code, Finding, Group, Status, sentence},
};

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
    pub code: Code,
    /// The cause in at most two words, for the graph.
    pub label: &'static str,
    pub text: String,
    /// `false` if successful calls cannot disprove it, because those that it fails are not counted.
    is_observable: bool,
}

fn reason(state: CallState, code: Code, text: impl Into<String>) -> Reason {
    Reason { state, label: label(&code, state), code, text: text.into(), is_observable: true }
}

fn unknown(text: impl Into<String>) -> Reason {
    reason(Unknown, Code::DestinationUnchecked, text)
}

fn label(code: &Code, state: CallState) -> &'static str {
    match code {
        Code::TermsSuspended => "Suspended",
        Code::TermsEnded | Code::TermsEnding | Code::TermsOverdue => "End date",
        Code::TermsNotAllowed => "Not allowed",
        Code::TermsNoGateway => "No gateway",
        Code::PeeringMissing | Code::PeeringDown | Code::PeeringEnded => "No peering",
        Code::PeeringStale => "Peer offline",
        Code::PeeringDegraded => "Peer degraded",
        Code::PeeringQuotaExceeded
        | Code::PeeringQuotaPartial
        | Code::PeeringQuotaUnknown
        | Code::PeeringThrottled => "Import quota",
        Code::RouteInvalid => "No route",
        Code::RouteEmptySubset | Code::DestinationEmptySubset => "Subset down",
        Code::ImportMissing => "Not imported",
        Code::ExportMissing => "Not exported",
        Code::DestinationMissing | Code::DestinationUnregistered => "No instances",
        Code::SidecarMissing => "No sidecar",
        Code::SourceMissing => "Source down",
        Code::HealthStale => "Stale health",
        Code::ExtensionInbound | Code::ExtensionOutbound => "Extension",
        Code::IntentionL7 => "L7 rules",
        Code::IntentionJwt => "Needs JWT",
        Code::IntentionNotChecked => "Peer decides",
        Code::Instances => "Check warns",
        _ if state == Unknown => "Unknown",
        Code::LocalGatewayUnhealthy | Code::GatewayDown if state == Broken => "Gateway down",
        Code::LocalGatewayUnhealthy | Code::GatewayDown => "Gateway fault",
        Code::SidecarDown | Code::ApplicationDown | Code::NodeDown | Code::EndpointsUnhealthy
            if state == Broken =>
        {
            "Down"
        }
        _ => match code.group() {
            Group::Tunnel => "Tunnel fault",
            Group::Proxy => "Proxy fault",
            Group::Intention => "Denied",
            _ if state == Broken => "Calls fail",
            _ => "Checks fail",
        },
    }
}

/// Returns the reasons for the call's state. The first determines it, and a call without any is
/// available.
pub fn evaluate(call: &Call, context: &CallContext<'_>) -> Vec<Reason> {
    let mut reasons = Vec::new();
    if call.source.service.peer.is_local() {
        reasons.extend(call.source.proxy_fault.iter().map(|it| proxy_reason(it, fault(call))));
        reasons.extend(source_reason(call));
        reasons.extend(call.source.outbound_extensions.iter().map(|names| {
            let text = format!("The source's proxy runs {names}, which can refuse calls.");
            reason(Unknown, Code::ExtensionOutbound, text)
        }));
    }
    if let Origin::BrokenChain(error) = &call.origin {
        let text = format!("The upstream has no route: {error}.");
        reasons.push(reason(Broken, Code::RouteInvalid, text));
    }
    let decision = authorization(call, context.allows_by_default);
    // The route of an API gateway can require a JWT although the intention does not.
    if call.needs_jwt && decision.as_ref().is_none_or(|it| it.code != Code::IntentionJwt) {
        reasons.push(reason(Unknown, Code::IntentionJwt, "Some or all requests need a valid JWT."));
    }
    let causes: Vec<Reason> = call.causes.iter().map(|hop| of_hop(call, hop)).collect();
    let mut symptoms = symptoms(call, context);
    symptoms.retain(|it| it.state == Unknown || causes.iter().all(|cause| cause.state > it.state));
    // The export precedes the destination's health on the path, and the intentions follow it.
    let position = if call.verdict == Verdict::NotExported { 0 } else { symptoms.len() };
    symptoms.splice(position..position, decision);
    reasons.extend(causes.into_iter().chain(symptoms));
    apply_recent_calls(call, &mut reasons);
    // Sort blocking reasons first, so that a denied, unused call is shown as blocked. The reasons
    // of one state stay in path order.
    reasons.sort_by_key(|it| (it.state != Blocked, it.state));
    let mut texts = BTreeSet::new();
    reasons.retain(|it| texts.insert(it.text.clone()));
    // Inconclusive reasons would distract from a known fault.
    if reasons.iter().any(|it| it.state < Unknown) {
        reasons.retain(|it| it.state < Unknown);
    }
    reasons
}

fn of_hop(call: &Call, hop: &Finding) -> Reason {
    let state = match hop.code {
        Code::PeeringMissing
        | Code::PeeringDown
        | Code::PeeringEnded
        | Code::TermsSuspended
        | Code::TermsEnded => denial(call),
        _ if hop.is_broken() && hop.code.group() == Group::Intention => denial(call),
        _ => state_of(call, hop.status),
    };
    let place = if hop.remedy.peer.is_empty() {
        String::new()
    } else {
        format!("in {}: ", hop.remedy.peer)
    };
    let summary = place + &hop.summary;
    reason(state, hop.code.clone(), paragraph(&summary, &hop.details()))
}

fn subject(call: &Call) -> Subject {
    let (from, to) = (&call.source.service, &call.destination.service);
    let mut subject = Subject::between(&from.flow_end(), &to.flow_end());
    // The names of a flow's ends are case-folded.
    subject.destination.name = to.name.clone();
    subject.source.service.name =
        if from.is_hidden() { "a hidden service".into() } else { from.name.clone() };
    subject
}

/// Lets the observed calls overrule the predictions in `reasons`.
fn apply_recent_calls(call: &Call, reasons: &mut Vec<Reason>) {
    let Some(recent) = &call.recent else { return };
    if recent.overrules_predictions && !call.source.service.is_wildcard() {
        reasons.retain(|it| it.state != Unknown || !it.is_observable);
    } else if recent.state == FlowState::Succeeding {
        reasons.retain(|it| it.code != Code::IntentionNotChecked);
    }
    if recent.is_succeeding {
        // Calls succeed, so downgrade each predicted fault. It becomes unknown, not OK, because the
        // calls may precede the fault or use open connections. Keep a proxy's fault, because a call
        // that does not reach the source's proxy is not counted.
        for predicted in reasons.iter_mut().filter(|it| it.state == Broken && it.is_observable) {
            predicted.state = Unknown;
            predicted.text += " The latest calls still succeeded.";
        }
    }
    if matches!(recent.tolerated_denial, Some(Status::Ok | Status::Warning)) {
        let is_from_peer = !call.source.service.peer.is_local();
        let is_denial = |code: &Code| {
            *code == Code::IntentionDenied || (is_from_peer && code.group() == Group::Intention)
        };
        for denied in reasons.iter_mut().filter(|it| it.state == Broken && is_denial(&it.code)) {
            denied.state = Degraded;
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
        let explanation = paragraph(&cause.summary, &cause.details());
        let is_repeated = recent.summary.ends_with(&cause.summary);
        text = if is_repeated { explanation } else { format!("{text} {explanation}") };
    }
    let code = recent.cause.as_ref().map_or(Code::TrafficFailing, |it| it.code.clone());
    reasons.insert(position, Reason { label, ..reason(state, code, text) });
}

/// Describes the health that the page shows for each part of the path. It decides if no cause is as
/// severe, for example because ACLs hide the cause, or the server runs release 0.5.0.
fn symptoms(call: &Call, context: &CallContext<'_>) -> Vec<Reason> {
    let name = context.destination;
    let of_fault = |code, it: &DeliveryFault| {
        reason(state_of(call, it.status), code, paragraph(&it.summary, &it.details))
    };
    let mut reasons = Vec::from_iter(peering(call, context));
    reasons.extend(call.quota_fault.iter().map(|it| of_fault(Code::PeeringQuotaExceeded, it)));
    if call.destination.has_stale_health {
        let text = format!("An agent of {name} cannot sync, so its health is stale.");
        reasons.push(reason(Degraded, Code::HealthStale, text));
    }
    reasons.extend(call.gateways.iter().flat_map(|it| gateway_reasons(call, it)));
    if !call.destination.service.is_hidden() {
        reasons.extend(destination_reason(call, context));
    }
    reasons.extend(call.delivery_faults.iter().map(|it| of_fault(Code::EndpointsDegraded, it)));
    reasons.extend(call.peer_decision.iter().flat_map(|it| &it.faults).map(|it| of_hop(call, it)));
    for subset in &call.empty_subsets {
        let text = format!(
            "The subset {subset} has no healthy instance. Compare its Filter with the instances."
        );
        reasons.push(reason(Degraded, Code::RouteEmptySubset, text));
    }
    if call.may_hide_sidecars {
        reasons.push(unknown(format!("ACLs may hide the sidecars of {name}.")));
    }
    reasons.extend(call.destination.proxy_fault.iter().map(|it| receiver_reason(call, it)));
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
    Some(match call.verdict {
        Verdict::Intention(_)
        | Verdict::DefaultPolicy
        | Verdict::NoPermissionAllows
        | Verdict::EveryRequestDenied => {
            let hop = subject(call).intention_hop(call.verdict, allows_by_default, call.needs_jwt);
            return (hop.status != Status::Ok).then(|| of_hop(call, &hop));
        }
        Verdict::NotExported => {
            let consumer = if from.peer.is_local() { &*from.partition } else { &*from.peer };
            let text = format!("{} is not exported to {consumer}.", to.name);
            reason(denial(call), Code::ExportMissing, text)
        }
        Verdict::NotInMesh if is_attempted(call) => of_hop(call, &subject(call).absence_hop(true)),
        // Peers can resolve a service without a sidecar, and connect to it directly.
        Verdict::NotInMesh => {
            let summary = subject(call).absence_hop(true).summary;
            let text = format!("{summary}. Intentions do not apply to direct connections.");
            reason(Unknown, Code::SidecarMissing, text)
        }
        Verdict::Elsewhere if call.origin == Origin::Linked || call.peer_decision.is_some() => {
            return None;
        }
        Verdict::Elsewhere if to.is_query => unknown("The prepared query selects the destination."),
        Verdict::Elsewhere => {
            let text = format!("The intentions of {}{} decide.", to.peer, to.datacenter);
            reason(Unknown, Code::IntentionNotChecked, text)
        }
        Verdict::Hidden => unknown("The decision needs service:read on the destination."),
    })
}

fn peering(call: &Call, context: &CallContext<'_>) -> Option<Reason> {
    let peer = call.peer()?;
    let state = context.peering;
    let is_outbound = call.source.service.peer.is_local();
    let has_instances = match call.destination.presence {
        Presence::Known { .. } if is_outbound => true,
        Presence::Absent if is_outbound => false,
        // The caller's imports are not visible here. Assume that it still has instances if the
        // peering is failing, because imports outlast an outage.
        _ => state == Some(PeeringState::Failing),
    };
    let trouble = (context.is_peering_degraded && !call.has_only_quota_trouble)
        .then(|| call.peering_trouble.as_deref().unwrap_or("an update was rejected").to_owned());
    let is_visible = !call.may_hide_peering;
    let facts = PeeringFacts { state, is_visible, trouble, names: Vec::new(), has_instances };
    let to = &call.destination.service;
    let hop = check(&Target::new(peer, to.tenancy(), &to.name), &facts);
    (hop.status != Status::Ok).then(|| of_hop(call, &hop))
}

fn gateway_reasons(call: &Call, gateway: &Gateway) -> Vec<Reason> {
    let name = gateway.role.label();
    let health = match gateway.presence {
        Presence::Absent => Some(reason(
            fault(call),
            Code::LocalGatewayUnhealthy,
            format!("No {name} is registered."),
        )),
        presence if presence.is_down() => {
            Some(reason(fault(call), Code::GatewayDown, format!("No {name} is healthy.")))
        }
        presence if presence.status() == Status::Warning => {
            Some(reason(Degraded, Code::GatewayDown, format!("A {name} has a failing check.")))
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
    details.iter().fold(sentence(summary), |text, line| text + " " + line)
}

/// Converts a fault of a service's proxies to a reason. `total` is the call's state if the fault
/// affects all of the proxies.
fn proxy_reason(fault: &ProxyFault, total: CallState) -> Reason {
    let text = paragraph(&fault.summary, &[]);
    match fault.status {
        Status::Unknown => unknown(text),
        _ => {
            let state = if fault.is_total { total } else { Degraded };
            let code = fault.code.clone().unwrap_or(Code::ProxyUnverified);
            Reason { is_observable: false, ..reason(state, code, text) }
        }
    }
}

fn source_reason(call: &Call) -> Option<Reason> {
    let down = |text| Some(reason(Degraded, Code::SourceMissing, text));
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
    let down = |code, text: String| Some(reason(fault(call), code, text));
    match call.destination.current_presence(is_stale) {
        Presence::Absent if to.is_remote() => down(
            Code::ImportMissing,
            format!("No instance of {name} is imported from {}{}.", to.peer, to.datacenter),
        ),
        Presence::Absent => Some(of_hop(call, &subject(call).absence_hop(false))),
        presence if presence.is_down() => {
            down(Code::EndpointsUnhealthy, format!("No instance of {name} is healthy."))
        }
        presence @ Presence::Known { status, .. }
            if presence.status() == Status::Warning || status == Health::Critical =>
        {
            Some(reason(Degraded, Code::EndpointsDegraded, format!("{name} has failing checks.")))
        }
        Presence::Known { status: Health::Warning, .. } => {
            let text = format!("A check of {name} warns, but every instance gets calls.");
            Some(reason(Available, Code::Instances, text))
        }
        // Missing checks matter only without a reply from the peer, which knows more about its
        // instances than the imported checks show.
        Presence::Known { status: Health::Unchecked, .. } if call.peer_decision.is_none() => {
            Some(unknown(format!("{name} has no health checks.")))
        }
        Presence::Hidden => {
            Some(unknown(format!("The health of {name} needs service:read and node:read.")))
        }
        Presence::Untracked if to.is_wildcard() => Some(unknown(
            "A more specific intention, the export and the health of each service decide.",
        )),
        Presence::Untracked if !to.is_remote() && !to.is_query => {
            Some(unknown(format!("The addresses of {name} are outside the catalog.")))
        }
        Presence::Known { .. } | Presence::Untracked => None,
    }
}
