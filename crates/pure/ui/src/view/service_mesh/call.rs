//! A call in words, and the table of calls that is the text equivalent of a graph.

use std::collections::BTreeSet;

use askama::{Template, filters::HtmlSafe};
use model::Str;
use troubleshoot::topology::{Call, CallContext, CallState, Origin, ServiceRef, evaluate};

use super::{
    badges::{BROKEN, WARNING, decision_badge, rank, state_badge},
    party::{PartyLabel, prefix},
};
use crate::{
    context::{Badge, RenderContext, Tone},
    data::{Calls, PairRow},
    page::CallDraft,
    shell::FeatureState,
    url::element_id,
    view::{bar::FilterBar, figures::Figures, findings::status_badge, prose::lead},
};

/// A call in words.
#[derive(Clone, Debug)]
pub(super) struct CallRow {
    pub(super) id: String,
    pub(super) source: PartyLabel,
    pub(super) destination: PartyLabel,
    pub(super) state: Badge,
    /// `true` if the path has a fault, even if the recent calls are OK.
    pub(super) has_fault: bool,
    /// The worst reason in at most two words; empty if nothing needs attention.
    pub(super) label: &'static str,
    pub(super) decision: Badge,
    pub(super) has_gateway: bool,
    /// The routing rule on the path in one word; empty for none.
    pub(super) via: &'static str,
    /// The gateway or routing rule on the path; empty for a direct call.
    pub(super) path: String,
    /// Reasons for `state`, worst first.
    pub(super) note: String,
    /// `true` if the table shows `label`, and `note` only on request.
    pub(super) is_note_collapsed: bool,
    pub(super) figures: Option<Figures>,
    /// The numbers behind `figures`, for an edge that sums several calls.
    pub(super) calls: Option<Calls>,
    /// The reason why there are no figures.
    pub(super) no_figures: &'static str,
    pub(super) is_reported: bool,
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
        let policy = context.shell.intention_policy;
        let allows_by_default =
            if from.peer.is_local() { policy.allows_local } else { policy.allows_peers };
        let peer = call.peer().and_then(|peer| context.data.peer(peer));
        let facts = CallContext {
            destination: &destination.name,
            allows_by_default,
            peering: peer.map(|peer| peer.state),
            is_peering_degraded: peer.is_some_and(|peer| peer.is_degraded()),
        };
        let reasons = evaluate(call, &facts);
        let worst = reasons.first().map_or(CallState::Available, |reason| reason.state);
        let state = state_badge(call, &reasons);
        let is_prediction = worst == CallState::Broken && state.word != BROKEN.word;
        let texts = reasons.iter().map(|reason| reason.text.as_str());
        let texts = is_prediction.then_some("A new call would fail.").into_iter().chain(texts);
        let is_summary = from.is_wildcard() || to.is_wildcard();
        let is_named = from.is_in_catalog() && to.is_in_catalog();
        let is_measured = is_named && from.peer.is_local();
        let is_failover = matches!(call.origin, Origin::Failover(_));
        let is_checkable = is_named
            && matches!(
                call.source.kind,
                model::ServiceKind::Typical | model::ServiceKind::ApiGateway
            );
        Self {
            id: element_id("call", &[names(from), names(to)].concat()),
            state,
            has_fault: worst <= CallState::Degraded,
            label: reasons.first().map_or("", |reason| reason.label),
            note: texts.collect::<Vec<_>>().join(" "),
            is_note_collapsed: false,
            figures: call.recent.as_ref().filter(|_| !is_summary).and_then(Figures::new),
            calls: call.recent.as_ref().filter(|_| !is_summary).and_then(Calls::of_link),
            no_figures: match &call.recent {
                Some(recent) if recent.calls == 0 || !is_summary => "No recent calls",
                _ if is_summary => "Counted per service",
                _ => "Not reported",
            },
            is_reported: call.recent.is_some(),
            has_gateway: !call.gateways.is_empty(),
            via: match call.origin {
                Origin::Failover(_) => "failover",
                Origin::Routed(_) => "routed",
                _ => "",
            },
            decision: decision_badge(call, allows_by_default),
            path: path(call),
            rate: if is_measured && !is_failover {
                rate_selector(context, from, Some(to))
            } else {
                String::new()
            },
            check_url: if is_checkable { check_url(context, from, to) } else { String::new() },
            source,
            destination,
        }
    }

    /// Returns the calls, worst first, then those with traffic, then in the order of their names.
    pub(super) fn sorted<'c>(
        context: &RenderContext<'_>,
        calls: impl IntoIterator<Item = &'c Call>,
    ) -> Vec<Self> {
        let mut rows: Vec<Self> = calls.into_iter().map(|call| Self::new(context, call)).collect();
        rows.sort_by_key(|row| (!row.has_fault, rank(row.state), row.figures.is_none()));
        rows
    }

    /// Returns `note` as plain text.
    pub(super) fn tooltip(&self) -> String {
        self.note.replace('`', "")
    }

    pub(super) fn label_icon(&self) -> &'static str {
        if self.has_fault && self.state.word != BROKEN.word {
            WARNING.icon
        } else {
            self.state.icon
        }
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

/// Returns the status of a pair, which is that of its worst edge in the graph, and never better
/// than that of its recent calls. Also returns the cause, if those calls do not show it.
pub(in crate::view) fn pair_state(
    context: &RenderContext<'_>,
    pair: &PairRow,
) -> (Badge, Option<String>) {
    let Some((status, _)) = pair.recent else {
        return (Badge::small(Tone::None, "unknown", "No recent calls"), None);
    };
    let observed = status_badge(status);
    let edges = pair.edges.iter().filter_map(|call| {
        let row = CallRow::new(context, call);
        // Another target of the route may be unknown only because it gets no calls.
        let is_direct = pair.is_between(&call.source.service, &call.destination.service);
        (is_direct || row.has_fault).then_some(row)
    });
    let worst = edges.min_by_key(|it| rank(it.state)).filter(|it| rank(it.state) < rank(observed));
    worst.map_or((observed, None), |it| (it.state, Some(lead(&it.note).to_owned())))
}

/// Reduces `rows` to those that match the page's filters, and returns the bar that sets these.
pub(super) fn filter(
    context: &RenderContext<'_>,
    path: &str,
    rows: &mut Vec<CallRow>,
) -> FilterBar {
    let list = &context.data.page.list;
    rows.retain(|row| {
        list.matches(row.peer(), [&*row.source.name, &*row.destination.name, row.peer()])
    });
    let statuses: Vec<_> = rows.iter().map(|row| (row.state.word, row.state.tone)).collect();
    rows.retain(|row| list.matches_status(row.state.word));
    FilterBar::new(context, path, "Search service or peer", &statuses)
}

fn names(service: &ServiceRef) -> [&str; 6] {
    let ServiceRef { peer, datacenter, partition, namespace, name, is_query } = service;
    let kind = if *is_query { "query" } else { "" };
    [&**peer, &**datacenter, &**partition, &**namespace, &**name, kind]
}

fn path(call: &Call) -> String {
    let origin = match &call.origin {
        Origin::Routed(upstream) => Some(format!("routed from {upstream}")),
        Origin::Failover(upstream) => Some(format!("failover for {upstream}")),
        Origin::Intention => Some("from an intention".to_owned()),
        Origin::Export => Some("from the export".to_owned()),
        Origin::Linked => Some("linked service".to_owned()),
        Origin::Upstream | Origin::BrokenChain(_) => {
            (!call.source.kind.is_typical()).then(|| call.source.kind.as_str().replace('-', " "))
        }
    };
    let gateways = call.gateways.iter().map(|it| format!("via {}", it.role.label()));
    let ports = call.ports.iter().map(|port| {
        port.as_ref().map_or_else(|| "default port".to_owned(), |name| format!("port {name}"))
    });
    ports.chain(gateways).chain(origin).collect::<Vec<_>>().join(", ")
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
        |to| format!("{}/{}/{}", to.peer.unicode_key(), to.namespace.to_lowercase(), to.name.key()),
    );
    serde_json::json!([&*from.name, &*from.namespace, cluster]).to_string()
}

pub(in crate::view) fn check_url(
    context: &RenderContext<'_>,
    from: &ServiceRef,
    to: &ServiceRef,
) -> String {
    let unless =
        |name: &Str, implied: &str| if **name == *implied { "".into() } else { name.clone() };
    // The page is in the tenancy of the local end, and of the source if both are local.
    let local = if from.peer.is_local() { from } else { to };
    let implied = |end: &ServiceRef| if end.peer.is_local() { &*local.namespace } else { "" };
    let draft = CallDraft {
        source: from.name.clone().into(),
        source_peer: from.peer.clone().into(),
        source_namespace: unless(&from.namespace, implied(from)),
        destination: to.name.clone().into(),
        peer: to.peer.clone().into(),
        namespace: unless(&to.namespace, implied(to)),
        partition: unless(&to.partition, &local.partition),
        port: Str::default(),
    };
    format!("{}call{}", prefix(context, local, ""), draft.query())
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
    pub(super) fn new(
        context: &RenderContext<'_>,
        caption: String,
        mut rows: Vec<CallRow>,
    ) -> Self {
        // Collapse a note that an earlier row already shows. Also collapse it if the call is not at
        // fault and its label already names the cause.
        let mut shown = BTreeSet::new();
        for row in rows.iter_mut().filter(|row| !row.note.is_empty()) {
            let label_suffices = !row.has_fault && row.label != row.state.word;
            row.is_note_collapsed = label_suffices || !shown.insert(row.note.clone());
        }
        Self { caption, rows, has_rates: context.shell.metrics == FeatureState::On }
    }
}

/// The note that explains the figures of the calls. If Prometheus is configured, it also names the
/// script that loads the rates from there.
#[derive(Clone, Debug, Template)]
#[template(path = "rates.html")]
pub(super) struct RatesNote {
    has_prometheus: bool,
    script: String,
    datacenter: String,
}

impl HtmlSafe for RatesNote {}

impl RatesNote {
    pub(super) fn new(context: &RenderContext<'_>) -> Self {
        let has_prometheus = context.shell.metrics == FeatureState::On;
        let datacenter = context.local_name().to_string();
        Self { has_prometheus, script: context.asset("mesh.js"), datacenter }
    }
}
