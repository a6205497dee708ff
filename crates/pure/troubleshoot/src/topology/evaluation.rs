//! Evaluates a call. The traffic that the proxies observe decides its state. The catalog, the
//! config entries, the proxies' status and the peerings supply findings, each with its effect on
//! this call as its status. `Reason::of` maps a finding to a state and a label.
//!
//! Without recent traffic, the best result means only that no known fact prevents the call, not
//! that the call works. Any fact that is missing or hidden makes such a call unknown.

use std::collections::BTreeSet;

use model::{PeeringState, mesh::traffic::FlowState};

use self::CallState::{Available, Blocked, Broken, Degraded, Unknown};
use super::{
    calls::{Call, DeliveryFault},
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

/// A finding as the topology shows it.
#[derive(Clone, Debug)]
pub struct Reason {
    pub state: CallState,
    pub code: Code,
    /// The cause in at most two words, for the graph.
    pub label: &'static str,
    pub text: String,
}

impl Reason {
    fn of(call: &Call, finding: Finding) -> Self {
        let Finding { code, status, summary, evidence, remedy, .. } = finding;
        let is_blocked = status == Status::Broken && is_denial(call, &code) && !is_attempted(call);
        let state = if is_blocked { Blocked } else { state_of(call, status) };
        let peer = remedy.peer;
        let summary = if peer.is_empty() { summary } else { format!("in {peer}: {summary}") };
        Self { state, label: label(&code, state), code, text: paragraph(&summary, &evidence) }
    }
}

/// Returns `true` for a cause that is no fault unless the call is attempted.
fn is_denial(call: &Call, code: &Code) -> bool {
    code.group() == Group::Intention
        || matches!(code, Code::PeeringMissing | Code::PeeringDown | Code::PeeringEnded)
        || matches!(code, Code::TermsSuspended | Code::TermsEnded)
        || (*code == Code::ExportMissing && call.verdict == Verdict::NotExported)
}

const fn state_of(call: &Call, status: Status) -> CallState {
    match status {
        Status::Ok => Available,
        Status::Warning => Degraded,
        Status::Unknown => Unknown,
        // A fault of a failover target affects no call yet.
        Status::Broken if matches!(call.origin, Origin::Failover(_)) => Degraded,
        Status::Broken => Broken,
    }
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
        _ if state == Unknown && code.group() != Group::Proxy => "Unknown",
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
    let reason = |finding| Reason::of(call, finding);
    let decision = authorization(call, context.allows_by_default);
    let mut reasons: Vec<_> = source(call, decision.as_ref()).into_iter().map(reason).collect();
    let causes: Vec<_> = call.causes.iter().map(advised).map(reason).collect();
    let mut symptoms: Vec<_> = fallback(call, context).into_iter().map(reason).collect();
    symptoms.retain(|it| it.state == Unknown || causes.iter().all(|cause| cause.state > it.state));
    // The export precedes the destination's health on the path, and the intentions follow it.
    let position = if call.verdict == Verdict::NotExported { 0 } else { symptoms.len() };
    symptoms.splice(position..position, decision.map(reason));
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

/// Returns `false` for a proxy's known fault. Successful calls cannot disprove it, because the
/// calls that it fails are not counted.
fn is_observable(call: &Call, reason: &Reason) -> bool {
    let ends = [&call.source.proxy_fault, &call.destination.proxy_fault];
    let mut faults = call.gateways.iter().map(|it| &it.proxy_fault).chain(ends).flatten();
    !faults.any(|it| it.status != Status::Unknown && it.code() == reason.code)
}

/// Lets the observed calls overrule the predictions in `reasons`.
fn apply_recent_calls(call: &Call, reasons: &mut Vec<Reason>) {
    let Some(recent) = &call.recent else { return };
    if recent.overrules_predictions && !call.source.service.is_wildcard() {
        reasons.retain(|it| it.state != Unknown || !is_observable(call, it));
    } else if recent.state == FlowState::Succeeding {
        reasons.retain(|it| it.code != Code::IntentionNotChecked);
    }
    if recent.is_succeeding {
        // Calls succeed, so downgrade each predicted fault. It becomes unknown, not OK, because the
        // calls may precede the fault or use open connections.
        for predicted in
            reasons.iter_mut().filter(|it| it.state == Broken && is_observable(call, it))
        {
            predicted.state = Unknown;
            predicted.text += " The latest calls still succeeded.";
        }
    }
    if matches!(recent.tolerated_denial, Some(Status::Ok | Status::Warning)) {
        let is_from_peer = !call.source.service.peer.is_local();
        let is_tolerated = |code: &Code| {
            *code == Code::IntentionDenied || (is_from_peer && code.group() == Group::Intention)
        };
        for denied in reasons.iter_mut().filter(|it| it.state == Broken && is_tolerated(&it.code)) {
            denied.state = Degraded;
        }
    }
    let state = match recent.status {
        Status::Ok => return,
        Status::Broken => Broken,
        status => state_of(call, status),
    };
    let code = recent.cause.as_ref().map(|it| &it.code);
    let label = match recent.state {
        _ if matches!(code, Some(Code::TrafficEjected | Code::TrafficFailedDials)) => "Rerouted",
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
    reasons.insert(position, Reason { state, code, label, text });
}

/// Formats a finding's summary as a sentence, followed by its details.
fn paragraph(summary: &str, details: &[String]) -> String {
    details.iter().fold(sentence(summary), |text, line| text + " " + line)
}

/// Returns `true` if the source declares or makes the call, rather than being permitted to.
fn is_attempted(call: &Call) -> bool {
    let has_calls = call.recent.as_ref().is_some_and(|it| it.state != FlowState::Idle);
    !matches!(call.origin, Origin::Intention | Origin::Export)
        || (has_calls && !call.source.service.is_wildcard())
}

/// Adds the effect and the remedy of a cause to its evidence, which is all that a page shows.
fn advised(cause: &Finding) -> Finding {
    let mut finding = cause.clone();
    finding.evidence = cause.details();
    finding
}

fn unknown(summary: impl Into<String>) -> Finding {
    Finding::new(Code::DestinationUnchecked, summary)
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

/// Returns the findings about the source and its route. `decision` is the [`authorization`].
fn source(call: &Call, decision: Option<&Finding>) -> Vec<Finding> {
    let source = &call.source;
    let mut found = Vec::new();
    if source.service.peer.is_local() {
        let status = |it: &ProxyFault| if it.is_total { Status::Broken } else { Status::Warning };
        found.extend(source.proxy_fault.iter().map(|it| proxy(it, status(it))));
        let own = health("the source", source.presence, Code::SourceMissing);
        found.extend(own.and_then(|own| match source.presence {
            Presence::Absent if !is_attempted(call) => Some(unknown(own.summary)),
            Presence::Hidden => Some(own),
            _ => own.is_broken().then(|| own.with_status(Status::Warning)),
        }));
        found.extend(source.outbound_extensions.iter().map(|names| {
            let summary = format!("the source's proxy runs {names}, which can refuse calls");
            Finding::new(Code::ExtensionOutbound, summary)
        }));
    }
    if let Origin::BrokenChain(error) = &call.origin {
        found.push(Finding::new(Code::RouteInvalid, format!("the upstream has no route: {error}")));
    }
    // The route of an API gateway can require a JWT although the intention does not.
    if call.needs_jwt && decision.is_none_or(|it| it.code != Code::IntentionJwt) {
        found.push(Finding::new(Code::IntentionJwt, "some or all requests need a valid JWT"));
    }
    found
}

fn authorization(call: &Call, allows_by_default: bool) -> Option<Finding> {
    let from = &call.source.service;
    let to = &call.destination.service;
    Some(match call.verdict {
        Verdict::Intention(_)
        | Verdict::DefaultPolicy
        | Verdict::NoPermissionAllows
        | Verdict::EveryRequestDenied => {
            let hop = subject(call).intention_hop(call.verdict, allows_by_default, call.needs_jwt);
            return (hop.status != Status::Ok).then(|| advised(&hop));
        }
        Verdict::NotExported => {
            let consumer = if from.peer.is_local() { &*from.partition } else { &*from.peer };
            Finding::new(Code::ExportMissing, format!("{} is not exported to {consumer}", to.name))
        }
        Verdict::NotInMesh if is_attempted(call) => advised(&subject(call).absence_hop(true)),
        // Peers can resolve a service without a sidecar, and connect to it directly.
        Verdict::NotInMesh => {
            let hop = subject(call).absence_hop(true).with_status(Status::Unknown);
            hop.evidence("Intentions do not apply to direct connections.")
        }
        Verdict::Elsewhere if call.origin == Origin::Linked || call.peer_decision.is_some() => {
            return None;
        }
        Verdict::Elsewhere if to.is_query => unknown("the prepared query selects the destination"),
        Verdict::Elsewhere => {
            let summary = format!("the intentions of {}{} decide", to.peer, to.datacenter);
            Finding::new(Code::IntentionNotChecked, summary)
        }
        Verdict::Hidden => unknown("the decision needs service:read on the destination"),
    })
}

/// Describes the health that the page shows for each part of the path. It decides if no cause is as
/// severe, for example because ACLs hide the cause, or the server runs release 0.5.0.
fn fallback(call: &Call, context: &CallContext<'_>) -> Vec<Finding> {
    let name = context.destination;
    let of_fault = |code, fault: &DeliveryFault| {
        let finding = Finding::new(code, &fault.summary).with_status(fault.status);
        finding.evidence_lines(fault.details.clone())
    };
    // A receiving proxy's fault is at most a warning, because one that has stopped also fails its
    // checks, which is a separate finding.
    let is_inconclusive = call.delivery_faults.iter().any(|it| it.status == Status::Unknown);
    let receiver = if is_inconclusive { Status::Unknown } else { Status::Warning };
    let mut found = Vec::from_iter(peering(call, context));
    found.extend(call.quota_fault.iter().map(|it| of_fault(Code::PeeringQuotaExceeded, it)));
    if call.destination.has_stale_health {
        let summary = format!("an agent of {name} cannot sync, so its health is stale");
        found.push(Finding::new(Code::HealthStale, summary));
    }
    for gateway in &call.gateways {
        let name = format!("a {}", gateway.role.label());
        found.extend(health(&name, gateway.presence, Code::GatewayDown));
        found.extend(gateway.proxy_fault.iter().map(|it| proxy(it, receiver)));
    }
    found.extend(destination(call, context));
    found.extend(call.delivery_faults.iter().map(|it| of_fault(Code::EndpointsDegraded, it)));
    found.extend(call.peer_decision.iter().flat_map(|it| &it.faults).map(advised));
    for subset in &call.empty_subsets {
        let summary = format!("the subset {subset} has no healthy instance");
        let finding = Finding::new(Code::RouteEmptySubset, summary).with_status(Status::Warning);
        found.push(finding.evidence("Compare its Filter with the instances."));
    }
    if call.may_hide_sidecars {
        found.push(unknown(format!("ACLs may hide the sidecars of {name}")));
    }
    found.extend(call.destination.proxy_fault.iter().map(|it| proxy(it, receiver)));
    found
}

/// Describes the instances of the source, a gateway or the destination, unless all get calls.
fn health(name: &str, presence: Presence, code: Code) -> Option<Finding> {
    let summary = match (presence, presence.status()) {
        (Presence::Untracked, _) | (_, Status::Ok) => return None,
        (_, Status::Unknown) => {
            return Some(unknown(format!("the health of {name} needs service:read and node:read")));
        }
        (Presence::Absent, _) => format!("no instance of {name} is registered"),
        (_, Status::Broken) => format!("no instance of {name} is healthy"),
        (_, Status::Warning) => format!("{name} has failing checks"),
    };
    Some(Finding::new(code, summary).with_status(presence.status()))
}

/// Describes the fault of a service's proxies, which has `status` if it is known.
fn proxy(fault: &ProxyFault, status: Status) -> Finding {
    match fault.status {
        Status::Unknown => unknown(&fault.summary),
        _ => Finding::new(fault.code(), &fault.summary).with_status(status),
    }
}

fn peering(call: &Call, context: &CallContext<'_>) -> Option<Finding> {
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
    (hop.status != Status::Ok).then(|| advised(&hop))
}

fn destination(call: &Call, context: &CallContext<'_>) -> Option<Finding> {
    let name = context.destination;
    let to = &call.destination.service;
    let is_stale =
        !to.peer.is_local() && context.peering.is_some_and(|it| it != PeeringState::Active);
    Some(match call.destination.current_presence(is_stale) {
        _ if to.is_hidden() => return None,
        Presence::Absent if to.is_remote() => Finding::new(
            Code::ImportMissing,
            format!("no instance of {name} is imported from {}{}", to.peer, to.datacenter),
        ),
        Presence::Absent => advised(&subject(call).absence_hop(false)),
        Presence::Untracked if to.is_wildcard() => {
            unknown("a more specific intention, the export and the health of each service decide")
        }
        Presence::Untracked if !to.is_remote() && !to.is_query => {
            unknown(format!("the addresses of {name} are outside the catalog"))
        }
        presence if presence.status() != Status::Ok => {
            return health(name, presence, Code::EndpointsUnhealthy);
        }
        Presence::Known { status: Health::Critical, .. } => {
            Finding::new(Code::EndpointsDegraded, format!("{name} has failing checks"))
        }
        Presence::Known { status: Health::Warning, .. } => {
            let summary = format!("a check of {name} warns, but every instance gets calls");
            Finding::new(Code::Instances, summary)
        }
        // Missing checks matter only without a reply from the peer, which knows more about its
        // instances than the imported checks show.
        Presence::Known { status: Health::Unchecked, .. } if call.peer_decision.is_none() => {
            unknown(format!("{name} has no health checks"))
        }
        _ => return None,
    })
}
