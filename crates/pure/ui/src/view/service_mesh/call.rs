//! Judges a call, and lists calls in the table that is the text equivalent of a graph.
//!
//! The judgement uses the catalog, the config entries and the state of the peerings. It dials
//! nothing, so its best result says that the configuration allows the call, not that the call
//! works.

use askama::{Template, filters::HtmlSafe};
use model::Str;

use super::party::{PartyLabel, UNKNOWN, prefix};
use crate::{
    context::{Badge, RenderContext, Tone},
    data::{Call, Effect, Gateway, GatewayRole, Health, Origin, Presence, ServiceRef, Verdict},
    page::CallDraft,
    shell::FeatureState,
    url::element_id,
    view::rule::effect_badge,
};

const BROKEN: Badge = Badge::small(Tone::Bad, "critical", "Broken");
const DEGRADED: Badge = Badge::small(Tone::Warn, "warning", "Degraded");
const BLOCKED: Badge = Badge::small(Tone::None, "lock", "Blocked");
const AVAILABLE: Badge = Badge::small(Tone::Ok, "passing", "Available");

/// A call in words.
#[derive(Clone, Debug)]
pub(super) struct CallRow {
    pub(super) id: String,
    pub(super) source: PartyLabel,
    pub(super) destination: PartyLabel,
    pub(super) state: Badge,
    pub(super) decision: Badge,
    /// The gateway or routing rule on the path; empty for a direct call.
    pub(super) path: String,
    /// Reasons for `state`, worst first.
    pub(super) note: String,
    /// Selector of the call's metrics for `mesh.js`; empty if there can be none.
    pub(super) rate: String,
    /// URL of the check that follows the call; empty if it cannot run in this cluster.
    pub(super) check_url: String,
}

impl CallRow {
    pub(super) fn new(context: &RenderContext<'_>, call: &Call) -> Self {
        let (from, to) = (&call.source.service, &call.destination.service);
        let source = PartyLabel::new(context, &call.source);
        let destination = PartyLabel::new(context, &call.destination);
        let (decision, objection) = authorization(context, call);
        let mut reasons: Vec<Reason> = objection.into_iter().collect();
        if let Origin::BrokenChain(error) = &call.origin {
            reasons.push((BROKEN, format!("The upstream has no route: {error}.")));
        }
        reasons.extend(peering(context, &from.peer).or_else(|| peering(context, &to.peer)));
        reasons.extend(call.gateway.and_then(gateway_reason));
        reasons.extend(destination_reason(call, &destination));
        for subset in &call.empty_subsets {
            reasons.push((DEGRADED, format!("The subset {subset} has no healthy instance.")));
        }
        if call.may_hide_sidecars {
            reasons.push((UNKNOWN, format!("ACLs may hide the sidecars of {}.", to.name)));
        }
        if from.peer.is_empty() && matches!(source.presence, Presence::Known { healthy: 0, .. }) {
            reasons.push((DEGRADED, "No instance of the source is healthy.".to_owned()));
        }
        reasons.sort_by_key(|(state, _)| rank(*state));
        let is_measured = from.peer.is_empty() && from.is_in_catalog() && to.is_in_catalog();
        let is_failover = matches!(call.origin, Origin::Failover(_));
        let is_checkable = is_measured && call.source.kind.is_empty();
        Self {
            id: element_id("call", &[names(from), names(to)].concat()),
            state: reasons.first().map_or(AVAILABLE, |(state, _)| *state),
            note: reasons.iter().map(|(_, text)| text.as_str()).collect::<Vec<_>>().join(" "),
            decision,
            path: path(call),
            rate: match is_measured && !is_failover {
                true => rate_selector(context, from, Some(to)),
                false => String::new(),
            },
            check_url: if is_checkable { check_url(context, from, to) } else { String::new() },
            source,
            destination,
        }
    }

    /// Returns the calls, worst first and otherwise in the order of their names.
    pub(super) fn sorted(context: &RenderContext<'_>, calls: &[Call]) -> Vec<Self> {
        let mut rows: Vec<Self> = calls.iter().map(|call| Self::new(context, call)).collect();
        rows.sort_by_key(|row| rank(row.state));
        rows
    }

    /// Returns the cluster at the far end of a call that crosses a peering.
    pub(super) fn peer(&self) -> &str {
        if self.source.cluster.is_empty() {
            &self.destination.cluster
        } else {
            &self.source.cluster
        }
    }
}

/// Orders the states of calls, worst first. A blocked call precedes an unknown one, because it
/// fails whatever the unknown part is.
pub(super) fn rank(state: Badge) -> (u8, bool) {
    (state.tone.sort_key(), state.word != BLOCKED.word)
}

fn names(service: &ServiceRef) -> [&str; 6] {
    let ServiceRef { peer, datacenter, partition, namespace, name, is_query } = service;
    let kind = if *is_query { "query" } else { "" };
    [&**peer, &**datacenter, &**partition, &**namespace, &**name, kind]
}

/// A state with the sentence that explains it.
type Reason = (Badge, String);

fn authorization(context: &RenderContext<'_>, call: &Call) -> (Badge, Option<Reason>) {
    let (from, to) = (&call.source.service, &call.destination.service);
    // Without an upstream, nothing shows that the source wants to make the call.
    let denied = if matches!(call.origin, Origin::Intention | Origin::Export) {
        BLOCKED
    } else {
        standby_or_broken(call)
    };
    let policy = context.shell.intention_policy;
    let allows = if from.peer.is_empty() { policy.allows_local } else { policy.allows_peers };
    let deny = |text: String| (effect_badge(Effect::Deny), Some((denied, text)));
    let unknown = |text: String| (UNKNOWN, Some((UNKNOWN, text)));
    match call.verdict {
        Verdict::Intention(Effect::Allow) => (effect_badge(Effect::Allow), None),
        Verdict::Intention(Effect::Deny) => deny("An intention denies the call.".to_owned()),
        Verdict::Intention(Effect::L7) => {
            let text = "L7 permissions decide each request.".to_owned();
            (effect_badge(Effect::L7), Some((UNKNOWN, text)))
        }
        Verdict::DefaultPolicy if allows => {
            let text = "No intention matches, and the default policy allows the call.".to_owned();
            (effect_badge(Effect::Allow), Some((AVAILABLE, text)))
        }
        Verdict::DefaultPolicy => {
            deny("No intention matches, and the default policy denies the call.".to_owned())
        }
        Verdict::NotExported => deny(format!("{} is not exported to {}.", to.name, from.peer)),
        Verdict::NotInMesh => {
            let text = format!("{} has no sidecar, so the mesh cannot reach it.", to.name);
            let decision = Badge::small(Tone::None, "unknown", "Not in the mesh");
            (decision, Some((standby_or_broken(call), text)))
        }
        Verdict::Elsewhere if call.origin == Origin::Linked => {
            (Badge::small(Tone::None, "unknown", "Per caller"), None)
        }
        Verdict::Elsewhere if to.is_query => {
            unknown("The prepared query selects the destination.".to_owned())
        }
        Verdict::Elsewhere => {
            let text = format!("The intentions of {}{} decide.", to.peer, to.datacenter);
            (Badge::small(Tone::None, "unknown", "Peer decides"), Some((UNKNOWN, text)))
        }
        Verdict::Hidden => unknown(format!("The decision needs service:read on {}.", to.name)),
    }
}

/// Returns the state for a fault. A fault of a failover target affects no call yet.
const fn standby_or_broken(call: &Call) -> Badge {
    if matches!(call.origin, Origin::Failover(_)) { DEGRADED } else { BROKEN }
}

fn peering(context: &RenderContext<'_>, peer: &str) -> Option<Reason> {
    let row = context.data.peer(peer).filter(|row| row.is_stale())?;
    let state = Badge::peer(row).word.to_ascii_lowercase();
    Some((DEGRADED, format!("The peering with {peer} is {state}, so its data may be outdated.")))
}

fn gateway_reason(Gateway { role, presence }: Gateway) -> Option<Reason> {
    let name = gateway_name(role);
    match presence {
        Presence::Absent => Some((BROKEN, format!("No {name} is registered."))),
        Presence::Known { healthy: 0, .. } => Some((BROKEN, format!("No {name} is healthy."))),
        Presence::Known { status, .. } if status.is_failing() => {
            Some((DEGRADED, format!("A {name} has a failing check.")))
        }
        Presence::Hidden => Some((UNKNOWN, format!("ACLs may hide the {name}."))),
        Presence::Known { .. } | Presence::Untracked => None,
    }
}

fn destination_reason(call: &Call, label: &PartyLabel) -> Option<Reason> {
    let (name, fault) = (&label.name, standby_or_broken(call));
    match label.presence {
        Presence::Absent if !label.cluster.is_empty() => {
            Some((fault, format!("No instance of {name} is imported from {}.", label.cluster)))
        }
        Presence::Absent => Some((fault, format!("No instance of {name} is registered."))),
        Presence::Known { healthy: 0, .. } => {
            Some((fault, format!("No instance of {name} is healthy.")))
        }
        Presence::Known { status: Health::Warning | Health::Critical, .. } => {
            Some((DEGRADED, format!("{name} has failing checks.")))
        }
        Presence::Hidden => {
            Some((UNKNOWN, format!("The health of {name} needs service:read and node:read.")))
        }
        Presence::Known { .. } | Presence::Untracked => None,
    }
}

const fn gateway_name(role: GatewayRole) -> &'static str {
    match role {
        GatewayRole::LocalMesh => "local mesh gateway",
        GatewayRole::RemoteMesh => "remote mesh gateway",
        GatewayRole::Terminating => "terminating gateway",
    }
}

fn path(call: &Call) -> String {
    let origin = match &call.origin {
        Origin::Routed(upstream) => Some(format!("routed from {upstream}")),
        Origin::Failover(upstream) => Some(format!("failover for {upstream}")),
        Origin::Intention => Some("from an intention".to_owned()),
        Origin::Export => Some("from the export".to_owned()),
        Origin::Linked => Some("linked service".to_owned()),
        Origin::Upstream | Origin::BrokenChain(_) => {
            (!call.source.kind.is_empty()).then(|| call.source.kind.replace('-', " "))
        }
    };
    let gateway = call.gateway.map(|gateway| format!("via {}", gateway_name(gateway.role)));
    gateway.into_iter().chain(origin).collect::<Vec<_>>().join(", ")
}

/// Returns the JSON array of a proxy's service, its namespace, and the Envoy cluster to measure.
/// Without `to`, that is the cluster of the local application. The result is empty if the agent has
/// no metrics provider.
pub(super) fn rate_selector(
    context: &RenderContext<'_>,
    from: &ServiceRef,
    to: Option<&ServiceRef>,
) -> String {
    if context.shell.metrics != FeatureState::On {
        return String::new();
    }
    let cluster = to.map_or_else(
        || "local_app".to_owned(),
        |to| format!("{}/{}/{}", to.peer, to.namespace, to.name).to_lowercase(),
    );
    serde_json::json!([&*from.name, &*from.namespace, cluster]).to_string()
}

fn check_url(context: &RenderContext<'_>, from: &ServiceRef, to: &ServiceRef) -> String {
    let unless =
        |name: &Str, implied: &str| if **name == *implied { "".into() } else { name.clone() };
    let draft = CallDraft {
        source: from.name.clone(),
        destination: to.name.clone(),
        peer: to.peer.clone(),
        namespace: unless(&to.namespace, if to.peer.is_empty() { &from.namespace } else { "" }),
        partition: unless(&to.partition, &from.partition),
    };
    format!("{}call{}", prefix(context, from, ""), draft.query())
}

#[derive(Clone, Debug, Template)]
#[template(path = "calls.html")]
pub(super) struct CallTable {
    caption: String,
    rows: Vec<CallRow>,
    has_rates: bool,
}

impl HtmlSafe for CallTable {}

impl CallTable {
    pub(super) fn new(context: &RenderContext<'_>, caption: String, rows: Vec<CallRow>) -> Self {
        Self { caption, rows, has_rates: context.shell.metrics == FeatureState::On }
    }
}

/// The line that loads the rates and says where they come from, or why there are none.
#[derive(Clone, Debug, Template)]
#[template(path = "rates.html")]
pub(super) struct RatesNote {
    /// The configuration that would enable rates; empty if they are enabled.
    setting: String,
    script: String,
    datacenter: String,
}

impl HtmlSafe for RatesNote {}

impl RatesNote {
    pub(super) fn new(context: &RenderContext<'_>) -> Self {
        let setting = match &context.shell.metrics {
            FeatureState::On => String::new(),
            FeatureState::Off { setting } => setting.to_string(),
        };
        let datacenter = context.local_name().to_string();
        Self { setting, script: context.asset("mesh.js"), datacenter }
    }
}
