//! Assigns the flows that proxies report to the links of a topology.
//!
//! A source counts calls by upstream, whereas a link leads to one target of the upstream's
//! discovery chain. If the chain has several targets, only their own proxies can tell which target
//! got a call.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    Str,
    mesh::traffic::{FlowEnd, FlowState, Latency, Reason},
};
use serde::{Deserialize, Serialize};
use state::{Reader, query::LeaderView};

use super::peer_decision::peer_facts;
use crate::{
    call::StoredPaths,
    changes::with_changes,
    links::{Link, Origin, ServiceRef},
    pairs::{Pair, PairFlows, folded, worst_of},
    ports::may_include,
    report::{Code, Finding, Status},
    traffic::{Assessment, Cause, Hop, assess},
};

/// Maximum number of failing calls on one page whose cause is read from the store.
const MAX_CAUSES: usize = 50;

/// The verdict on the recent calls of one link, and their figures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentCalls {
    pub state: FlowState,
    pub status: Status,
    pub summary: String,
    /// `true` if calls currently succeed at this destination itself, even if the configuration
    /// predicts a failure.
    pub is_succeeding: bool,
    /// `true` if current calls pass the rules that decide each request, such as a JWT requirement.
    #[serde(default)]
    pub overrules_predictions: bool,
    /// The status of the calls, if they are denied on purpose or are a peer's denied calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tolerated_denial: Option<Status>,
    pub is_http: bool,
    pub calls: u64,
    pub failed: u64,
    /// The rate of calls. It is an integer, so that the data of two pages can be tested for
    /// equality.
    pub calls_per_hour: u32,
    pub latency: Option<Latency>,
    /// The cause of the failures and its remedy, as the trace gives them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cause: Option<Finding>,
}

impl RecentCalls {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the cast saturates"
    )]
    fn new(assessment: &Assessment, is_exact: bool) -> Self {
        Self {
            state: assessment.state,
            status: assessment.status(),
            summary: assessment.summary(),
            is_succeeding: is_exact && assessment.is_succeeding_now(),
            overrules_predictions: assessment.overrules(&Finding::new(Code::IntentionL7, "")),
            is_http: assessment.is_http,
            calls: assessment.recent.calls,
            failed: assessment.recent.failed(),
            calls_per_hour: (assessment.rate * 3_600.0).round() as u32,
            latency: assessment.latency,
            tolerated_denial: None,
            cause: None,
        }
    }

    fn at_port(mut self, port: Option<&str>) -> Self {
        let Some(port) = port else { return self };
        self.summary = format!("port {port}: {}", self.summary);
        self.cause = self.cause.map(|it| it.evidence(format!("The calls name port {port}.")));
        self
    }

    /// Combines the calls to two ports of a pair: the worse verdict, with the figures of both.
    pub(super) fn combine(first: Option<Self>, second: Option<Self>) -> Option<Self> {
        let mut both = Vec::from_iter(first.into_iter().chain(second));
        both.sort_by_key(|it| (it.status.severity(), it.state));
        let mut worse = both.pop()?;
        // The calls to one port must not overrule a predicted fault of another.
        worse.is_succeeding &= both.first().is_some_and(|it| it.is_succeeding);
        if let Some(other) = both.pop() {
            worse.overrules_predictions &= other.overrules_predictions;
            worse.calls = worse.calls.saturating_add(other.calls);
            worse.failed = worse.failed.saturating_add(other.failed);
            worse.calls_per_hour = worse.calls_per_hour.saturating_add(other.calls_per_hour);
            worse.latency =
                [worse.latency, other.latency].into_iter().flatten().max_by_key(|it| it.p95);
        } else {
            worse.overrules_predictions = false;
        }
        Some(worse)
    }
}

/// The recent calls of a partition, read once per page.
pub(super) struct FlowIndex<'l> {
    leader: &'l dyn LeaderView,
    partition: Str,
    all: PairFlows,
    /// The pairs that have a flow from or to each service.
    pairs: BTreeMap<FlowEnd, BTreeSet<Pair>>,
    unreported: BTreeSet<FlowEnd>,
    causes: usize,
}

impl<'l> FlowIndex<'l> {
    pub(super) fn new(
        reader: &Reader<'_>,
        leader: &'l dyn LeaderView,
        partition: &str,
        datacenter: &Str,
    ) -> Self {
        let all = PairFlows::read(reader, leader, partition, datacenter);
        let mut pairs = BTreeMap::<_, BTreeSet<Pair>>::new();
        for pair in all.pairs() {
            let active = all.of(pair).filter(|(_, flow)| flow.state() != FlowState::Idle);
            for end in active.flat_map(|(_, it)| it.key.source.iter().chain(&it.key.destination)) {
                pairs.entry(folded(end)).or_default().insert(pair.clone());
            }
        }
        let unreported = all.unreported.iter().map(folded).collect();
        Self { leader, partition: partition.into(), all, pairs, unreported, causes: 0 }
    }

    /// Returns a link for each flow of the recent calls that `service` made or received.
    pub(super) fn links(&self, service: &ServiceRef) -> Vec<Link> {
        let own = service.flow_end();
        let flows = self.pairs.get(&own).into_iter().flatten().flat_map(|pair| self.all.of(pair));
        let links = flows.filter_map(|(_, flow)| {
            let (from, to) = flow.key.source.as_ref().zip(flow.key.destination.as_ref())?;
            (from.matches(&own) || to.matches(&own)).then(|| Link {
                port: flow.key.port.clone(),
                ..Link::new(ServiceRef::of_end(from), ServiceRef::of_end(to), Origin::Upstream)
            })
        });
        links.collect()
    }

    /// Assesses the link's calls that arrived at `to`. Also returns `true` if all would be seen.
    fn arrivals(&self, reader: &Reader<'_>, link: &Link, to: &ServiceRef) -> (Assessment, bool) {
        if let Some((facts, _)) =
            peer_facts(reader, self.leader, &link.source, to, link.port.clone())
        {
            return (assess(facts.flows()), facts.is_reporting());
        }
        let from = link.source.flow_end();
        let end = to.flow_end();
        let is_linked = link.origin == Origin::Linked;
        let is_summary = is_linked || link.source.is_wildcard();
        let covers = |it: &FlowEnd| {
            *it == from
                || is_linked
                || (is_summary && it.peer == from.peer && it.partition == from.partition)
        };
        let pairs = self.pairs.get(&end).into_iter().flatten();
        let pairs = pairs.filter(|pair| pair.0.as_ref().is_some_and(covers));
        // A summary omits denied flows. They never reach a linked service, and a more specific
        // intention than a wildcard has its own link.
        let flows = pairs.flat_map(|pair| self.all.of(pair)).filter(|(hop, flow)| {
            *hop != Hop::Source
                && flow.key.destination.as_ref().is_some_and(|it| it.matches(&end))
                && !(is_summary && flow.latest.main_reason() == Some(Reason::Denied))
        });
        let observer = if is_linked { &from } else { &end };
        let flows: Vec<_> = flows.collect();
        let mut ports = BTreeSet::from([link.port.as_deref()]);
        ports.extend(flows.iter().filter(|_| is_summary).map(|(_, it)| it.key.port.as_deref()));
        let seen = ports.into_iter().map(|port| {
            let flows = flows.iter().copied();
            assess(flows.filter(|(hop, it)| may_include(&it.key, *hop == Hop::Gateway, port)))
        });
        (worst_of(seen), self.is_reporting(observer))
    }

    fn is_reporting(&self, service: &FlowEnd) -> bool {
        service.peer.is_local()
            && service.partition == self.partition
            && !self.unreported.contains(service)
    }

    /// Assesses the link's recent calls. Returns `None` if no proxy reports them, which is
    /// different from a link without calls.
    pub(super) fn recent_calls(
        &mut self,
        reader: &Reader<'_>,
        link: &Link,
        paths: &mut StoredPaths,
    ) -> Option<RecentCalls> {
        Some(self.assess_link(reader, link, paths)?.at_port(link.port.as_deref()))
    }

    fn assess_link(
        &mut self,
        reader: &Reader<'_>,
        link: &Link,
        paths: &mut StoredPaths,
    ) -> Option<RecentCalls> {
        let from = &link.source;
        if !link.destination.is_in_catalog() || !from.is_readable(reader) || from.is_hidden() {
            return None;
        }
        let (arrived, destination_reports) = self.arrivals(reader, link, &link.destination);
        let has_arrived = arrived.state != FlowState::Idle;
        let pairs: Vec<Pair> =
            link.upstreams.iter().map(|it| (Some(from.flow_end()), Some(it.flow_end()))).collect();
        let verdicts = pairs
            .iter()
            .map(|pair| self.all.verdict_at(reader, self.leader, pair, link.port.clone()));
        let verdict =
            verdicts.max_by_key(|it| (it.assessment.status().severity(), it.assessment.state))?;
        let sent = &verdict.assessment;
        let is_caller =
            from.peer.is_local() && !from.is_wildcard() && link.origin != Origin::Linked;
        let source_reports = is_caller && self.is_reporting(&from.flow_end());
        // Ignore connections that the source's proxies did not report, because they are probably
        // the probes of traces and not real calls.
        if source_reports && !sent.is_http && sent.measured_at != Some(Hop::Source) {
            return Some(RecentCalls::new(&Assessment::default(), false));
        }
        if sent.state == FlowState::Idle {
            let is_known = has_arrived || (destination_reports && !is_caller);
            return is_known.then(|| RecentCalls::new(&arrived, false));
        }
        // Attribute the source's failures to this link if no other target explains them, unless the
        // link is a failover that gets no calls.
        let is_standby = matches!(link.origin, Origin::Failover(_)) && !has_arrived;
        let fails = |other: &ServiceRef| self.arrivals(reader, link, other).0.cause.is_some();
        let fails_here = (sent.cause.is_some() || sent.is_about_endpoints())
            && !is_standby
            && (arrived.cause.is_some() || !link.other_targets().any(fails));
        let is_only = link.other_targets().next().is_none();
        if !is_only && !fails_here && (destination_reports || has_arrived) {
            return Some(RecentCalls::new(&arrived, true));
        }
        let is_explained = sent.status() != Status::Ok && self.causes < MAX_CAUSES;
        let cause = is_explained.then(|| verdict.finding(reader, self.leader, paths));
        let cause = cause.map(|it| with_changes(it, reader, &self.all.datacenter, &verdict.pair));
        let is_tolerated = sent.is_denied_on_purpose()
            || (sent.is_at_most_warning && sent.cause.is_some_and(Cause::is_denial));
        let tolerated_denial = is_tolerated.then(|| sent.status());
        let recent = RecentCalls { tolerated_denial, cause, ..RecentCalls::new(sent, is_only) };
        self.causes += usize::from(is_explained);
        (!is_standby).then_some(recent)
    }
}
