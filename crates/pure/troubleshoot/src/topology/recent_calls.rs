//! Assigns the flows that proxies report to the links of a topology.
//!
//! A source counts calls by upstream, whereas a link leads to one target of the upstream's
//! discovery chain. If the chain has several targets, only their own proxies can tell which target
//! got a call.

use std::{collections::BTreeMap, rc::Rc};

use model::{
    CheckServiceNode, ServiceKind,
    mesh::traffic::{Direction, Flow, FlowEnd, FlowState, Latency, Reason},
};
use serde::{Deserialize, Serialize};
use state::{Reader, ServiceQuery, query::LeaderView};

use super::{
    directory::ServiceRef,
    links::{Link, Origin},
    peer_decision::peer_facts,
    sidecars::mesh_endpoints_query,
};
use crate::{
    observed::proxy_traffic,
    report::Status,
    traffic::{Assessment, Hop, assess},
};

/// The verdict on the recent calls of one link, and their figures.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentCalls {
    pub state: FlowState,
    pub status: Status,
    pub summary: String,
    /// `true` if calls currently succeed at this destination itself, even if the configuration
    /// predicts a failure.
    pub is_succeeding: bool,
    pub is_http: bool,
    pub calls: u64,
    pub failed: u64,
    /// The rate of calls. It is an integer, so that the data of two pages can be tested for
    /// equality.
    pub calls_per_hour: u32,
    pub latency: Option<Latency>,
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
            is_http: assessment.is_http,
            calls: assessment.recent.calls,
            failed: assessment.recent.failed(),
            calls_per_hour: (assessment.rate * 3_600.0).round() as u32,
            latency: assessment.latency,
        }
    }
}

type Flows = Vec<(Hop, Flow)>;

/// The flows of a group of proxies, by the keys of their destination and source.
#[derive(Default)]
struct Reports {
    flows: BTreeMap<Option<ServiceRef>, BTreeMap<Option<ServiceRef>, Flows>>,
    is_reporting: bool,
    /// `true` if a proxy does not report, or has omitted flows.
    has_gaps: bool,
}

fn service_of(end: &FlowEnd) -> ServiceRef {
    ServiceRef::new(&end.peer, &end.partition, &end.service.namespace, &end.service.name)
}

impl Reports {
    fn read(reader: &Reader<'_>, leader: &dyn LeaderView, proxies: &[CheckServiceNode]) -> Self {
        let mut reports = Self::default();
        let key = |end: Option<&FlowEnd>| end.map(|end| service_of(end).key());
        for proxy in proxies.iter().filter(|it| !it.service.kind.is_typical()) {
            let Some(traffic) = proxy_traffic(reader, leader, proxy) else {
                reports.has_gaps = true;
                continue;
            };
            reports.is_reporting = true;
            reports.has_gaps |= traffic.is_truncated;
            for flow in traffic.flows.into_iter().filter(|it| it.state() != FlowState::Idle) {
                let hop = match (flow.key.direction, &proxy.service.kind) {
                    (Direction::Outbound, _) => Hop::Source,
                    (Direction::Inbound, ServiceKind::MeshGateway) => Hop::Gateway,
                    (Direction::Inbound, _) => Hop::Destination,
                };
                let sources = reports.flows.entry(key(flow.key.destination.as_ref())).or_default();
                sources.entry(key(flow.key.source.as_ref())).or_default().push((hop, flow));
            }
        }
        reports
    }

    /// Returns `true` if a pair without a flow had no calls.
    const fn is_complete(&self) -> bool {
        self.is_reporting && !self.has_gaps
    }

    /// Returns the pair's flows at one hop, and those of unidentified callers.
    fn between(&self, hop: Hop, from: &ServiceRef, to: &ServiceRef) -> Flows {
        let mut found = Flows::new();
        if let Some(sources) = self.flows.get(&Some(to.key())) {
            if from.is_wildcard() {
                let covers =
                    |it: &ServiceRef| it.peer == from.peer && it.partition == from.partition;
                let covered =
                    sources.iter().filter(|(source, _)| source.as_ref().is_some_and(covers));
                found.extend(covered.flat_map(|(_, flows)| flows).cloned());
                // Ignore denied flows, because a more specific intention, which has its own link,
                // may cause them.
                found.retain(|(_, flow)| flow.latest.main_reason() != Some(Reason::Denied));
            }
            found.extend(
                [Some(from.key()), None].iter().filter_map(|it| sources.get(it)).flatten().cloned(),
            );
        }
        found.extend(
            self.flows.get(&None).and_then(|it| it.get(&None)).into_iter().flatten().cloned(),
        );
        found.retain(|(at, _)| *at == hop);
        found
    }
}

/// Reads the reports of each service's proxies once per page.
pub(super) struct FlowIndex<'l> {
    leader: &'l dyn LeaderView,
    mesh_gateways: Reports,
    services: BTreeMap<ServiceRef, Rc<Reports>>,
}

impl<'l> FlowIndex<'l> {
    pub(super) fn new(
        reader: &Reader<'_>,
        leader: &'l dyn LeaderView,
        mesh_gateways: &[CheckServiceNode],
    ) -> Self {
        Self {
            leader,
            mesh_gateways: Reports::read(reader, leader, mesh_gateways),
            services: BTreeMap::new(),
        }
    }

    fn reports(&mut self, reader: &Reader<'_>, service: &ServiceRef) -> Rc<Reports> {
        if !service.peer.is_local() || !service.is_in_catalog() {
            return Rc::default();
        }
        let read = || {
            let query = mesh_endpoints_query(service.scope(), &service.namespace, &service.name);
            let mut proxies = reader.query(&query);
            proxies.extend(reader.query(&ServiceQuery { connect: false, ..query }));
            Rc::new(Reports::read(reader, self.leader, &proxies))
        };
        Rc::clone(self.services.entry(service.key()).or_insert_with(read))
    }

    /// Returns the source and destination of the recent calls that `service` made or received.
    pub(super) fn pairs(
        &mut self,
        reader: &Reader<'_>,
        service: &ServiceRef,
    ) -> Vec<(ServiceRef, ServiceRef)> {
        let reports = self.reports(reader, service);
        let key = service.key();
        let at_gateways = self.mesh_gateways.flows.get(&Some(key.clone()));
        let groups = reports.flows.values().chain(at_gateways).flat_map(BTreeMap::values);
        let pairs = groups.filter_map(|flows| {
            let ends = &flows.first()?.1.key;
            Some((service_of(ends.source.as_ref()?), service_of(ends.destination.as_ref()?)))
        });
        pairs.filter(|(from, to)| from.key() == key || to.key() == key).collect()
    }

    /// Returns the flows from `from` to `to` at the mesh gateways and the destination's proxies,
    /// and `true` if the destination's proxies report all of their calls.
    fn arrivals(
        &mut self,
        reader: &Reader<'_>,
        from: &ServiceRef,
        to: &ServiceRef,
    ) -> (Flows, bool) {
        let mut flows = Flows::new();
        if from.is_remote() || to.is_remote() || from.partition != to.partition {
            flows = self.mesh_gateways.between(Hop::Gateway, from, to);
        }
        if let Some((facts, _)) = peer_facts(reader, self.leader, from, to) {
            flows.extend(facts.flows().map(|(hop, flow)| (hop, flow.clone())));
            return (flows, facts.is_reporting());
        }
        let reports = self.reports(reader, to);
        flows.extend(reports.between(Hop::Destination, from, to));
        (flows, reports.is_complete())
    }

    /// Assesses the link's recent calls. Returns `None` if no proxy reports them, which is
    /// different from a link without calls.
    pub(super) fn recent_calls(&mut self, reader: &Reader<'_>, link: &Link) -> Option<RecentCalls> {
        let from = &link.source;
        if !link.destination.is_in_catalog() || !from.is_readable(reader) || from.is_hidden() {
            return None;
        }
        if link.origin == Origin::Linked {
            // Use the terminating gateway's flows from all sources, except the denied ones, which
            // never reach the linked service.
            let gateway = self.reports(reader, from);
            let sources = gateway.flows.get(&Some(link.destination.key()));
            let flows = sources.into_iter().flat_map(BTreeMap::values).flatten();
            let passed =
                flows.filter(|(_, flow)| flow.latest.main_reason() != Some(Reason::Denied));
            let seen = assess(passed.map(|(hop, flow)| (*hop, flow)));
            return (gateway.is_complete() || sources.is_some())
                .then(|| RecentCalls::new(&seen, false));
        }
        let assess_all = |flows: &Flows| assess(flows.iter().map(|(hop, flow)| (*hop, flow)));
        let (mut flows, destination_reports) = self.arrivals(reader, from, &link.destination);
        let arrived = assess_all(&flows);
        let source = self.reports(reader, from);
        flows.extend(link.upstreams.iter().flat_map(|it| source.between(Hop::Source, from, it)));
        let own_flows = flows.len();
        for other in &link.other_targets {
            flows.extend(self.arrivals(reader, from, other).0);
        }
        let sent = assess_all(&flows);
        // Ignore connections that the source's proxies did not report, because they are probably
        // the probes of traces and not real calls.
        let has_only_probes =
            source.is_complete() && !sent.is_http && sent.measured_at != Some(Hop::Source);
        if sent.state == FlowState::Idle || has_only_probes {
            let is_known = if from.peer.is_local() && !from.is_wildcard() {
                source.is_complete()
            } else {
                destination_reports
            };
            return is_known.then(|| RecentCalls::new(&Assessment::default(), false));
        }
        if link.other_targets.is_empty() {
            return Some(RecentCalls::new(&sent, !from.is_wildcard()));
        }
        // Attribute the source's failures to this link if no other target explains them, unless the
        // link is a failover that gets no calls.
        let is_failover = matches!(link.origin, Origin::Failover(_));
        let is_standby = is_failover && arrived.state == FlowState::Idle;
        let may_fail_here = sent.cause.is_some_and(|it| it.flow < own_flows) && !is_standby;
        if may_fail_here && sent.state > arrived.state {
            Some(RecentCalls::new(&sent, false))
        } else if destination_reports || arrived.state != FlowState::Idle {
            Some(RecentCalls::new(&arrived, true))
        } else {
            (!is_failover).then(|| RecentCalls::new(&sent, false))
        }
    }
}
