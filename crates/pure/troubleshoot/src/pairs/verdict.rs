//! The verdict on one pair, with everything that the servers know about it.

use std::collections::BTreeMap;

use mesh::DefaultPolicy;
use model::{
    Scope, ServiceKind, Str,
    mesh::central_config::merge_central_config,
    mesh::traffic::{Flow, FlowEnd, FlowState, Reason},
};
use state::{
    Reader, ServiceQuery,
    query::{ConfigEntryList, KeyListPolicy, LeaderView, Query},
};

use super::{Pair, PairFlows, flows::add_figures};
use crate::{
    call::{
        PathFacts, StoredPaths, root_cause,
        settings::Settings,
        source_faults,
        symptom::{explain, name_hosts},
    },
    destination::{
        DestinationQuery, Facts, Subject, cached_peer_facts, is_denied_by_name, is_forbidden,
        service_in,
    },
    health::mesh_endpoints_query,
    links::{Chains, Link, Origin, ROUTING_KINDS, ServiceRef},
    report::{Code, Finding, Status},
    traffic::{Assessment, Cause, Context, DeniedBy, Hop, assess, assess_with},
};

#[derive(Debug)]
pub struct Verdict<'f> {
    pub pair: Pair,
    /// The port that the calls name.
    pub port: Option<Str>,
    pub assessment: Assessment,
    /// `true` if a peer's report could change the assessment, and has not arrived.
    pub lacks_peer_reply: bool,
    at_peer: Option<(Subject, Facts)>,
    all: &'f PairFlows,
}

impl PairFlows {
    /// Returns the verdict on the worst port of a pair, with the figures of all ports.
    pub fn verdict(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        pair: &Pair,
    ) -> Verdict<'_> {
        let mut ports = self.verdicts(reader, leader, pair);
        ports.sort_by_key(|it| (it.status().severity(), it.assessment.state));
        let mut worst = ports.pop().unwrap_or_else(|| self.verdict_at(reader, leader, pair, None));
        for other in &ports {
            add_figures(&mut worst.assessment, &other.assessment);
        }
        worst
    }

    /// Returns one verdict for each port that a pair's calls name.
    pub fn verdicts(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        pair: &Pair,
    ) -> Vec<Verdict<'_>> {
        let ports = self.ports(pair).into_iter();
        ports.map(|port| self.verdict_at(reader, leader, pair, port)).collect()
    }

    pub(crate) fn verdict_at(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        pair: &Pair,
        port: Option<Str>,
    ) -> Verdict<'_> {
        let assessment = match pair {
            (None, destination) => {
                let mut found = self.assess_unknown_source(pair, port.as_deref());
                // Envoy dials the application before the handshake, so also for a TCP health check.
                let is_dial =
                    |it: Cause| (it.hop, it.reason) == (Hop::Destination, Reason::ConnectFailed);
                found.is_harmless |= found.cause.is_some_and(is_dial)
                    && destination.as_ref().is_some_and(|end| !self.may_have_callers(reader, end));
                found
            }
            (Some(_), None) => {
                let own = self.flows.iter().filter(|(it, _)| it.0 == pair.0 && it.1.is_some());
                let routed = own.flat_map(|(_, flows)| flows).filter(|it| it.0 == Hop::Source);
                assess(self.at_port(pair, port.as_deref())).among(routed.map(|(_, flow)| flow))
            }
            (Some(_), Some(_)) => assess(self.at_port(pair, port.as_deref())),
        };
        let mut verdict = Verdict {
            pair: pair.clone(),
            port: port.clone(),
            assessment,
            lacks_peer_reply: false,
            at_peer: None,
            all: self,
        };
        verdict.add_context(reader, leader);
        // Other proxies' successes say nothing about the calls of a source that has gone silent.
        if let Some((node, hop, flow)) = self.stale.get(&(pair.clone(), port)) {
            let found = &mut verdict.assessment;
            if found.state == FlowState::Idle {
                *found = Assessment { stale_node: Some(node.clone()), ..assess([(*hop, flow)]) };
            } else if *hop == Hop::Source && found.status() != Status::Broken {
                found.stale_node = Some(node.clone());
            }
        }
        verdict
    }

    /// Returns `true` if a proxy has reported a caller of `end`, or a peer may call it unreported.
    fn may_have_callers(&self, reader: &Reader<'_>, end: &FlowEnd) -> bool {
        let is_named =
            |(source, destination): &Pair| source.is_some() && destination.as_ref() == Some(end);
        let exports = reader.exports(&end.partition).peers_by_pattern();
        self.pairs().any(is_named)
            || exports.keys().any(|it| &*it.name == "*" || it.name.matches(&end.service.name))
    }
}

impl Verdict<'_> {
    /// Assesses the calls again, with the peer's report, the history and the intentions.
    fn add_context(&mut self, reader: &Reader<'_>, leader: &dyn LeaderView) {
        let Self { all, pair, assessment: own, .. } = &*self;
        let port = self.port.as_deref();
        let (Some(source), Some(destination)) = pair else { return };
        // A TCP proxy does not see every failure at later hops.
        if own.is_http && own.status() == Status::Ok && own.denial.is_none() {
            return;
        }
        let subject = all.peer_target(destination, port).map(|target| self.subject(source, target));
        let facts = subject.as_ref().and_then(|it| cached_peer_facts(reader, leader, it));
        let is_forbidden_here = |(_, flow): (Hop, &Flow)| {
            let denied = flow.key.destination.iter().filter(|_| is_denied(flow));
            let mut calls = denied.map(|target| Subject::between(source, target));
            calls.any(|call| is_forbidden(reader, &call.source, &call.destination))
        };
        let mut context = Context::read(leader, source, destination);
        context.should_succeed |=
            port.is_none() && all.targets.get(destination).is_some_and(|it| it.has_failed_over);
        let denied = all.at_port(pair, port).filter(|(_, flow)| is_denied(flow));
        let denied = denied.filter_map(|(_, flow)| flow.key.destination.as_ref());
        if denied
            .map(|target| Subject::between(source, target))
            .any(|call| is_denied_by_name(reader, &call.source, &call.destination))
            || facts.as_ref().is_some_and(Facts::denies_source_by_name)
        {
            context.denied_by = DeniedBy::NamedRule;
        }
        context.is_forbidden = all.at_port(pair, port).any(is_forbidden_here)
            || facts.as_ref().is_some_and(Facts::forbids_source);
        let flows = all.at_port(pair, port).chain(facts.iter().flat_map(Facts::flows));
        self.assessment = assess_with(flows, &context);
        self.lacks_peer_reply = subject.is_some() && facts.is_none();
        self.at_peer = subject.zip(facts);
    }

    fn subject(&self, source: &FlowEnd, target: &FlowEnd) -> Subject {
        Subject::between(source, target).at_port(self.port.clone())
    }

    pub fn status(&self) -> Status {
        // Connections of an unknown source that fail at once may be a port scan.
        let reason = self.assessment.cause.filter(|_| self.pair.0.is_none()).map(|it| it.reason);
        match self.assessment.status() {
            Status::Broken if matches!(reason, Some(Reason::CallerTls | Reason::NoRoute)) => {
                Status::Unknown
            }
            status => status,
        }
    }

    /// Returns the root cause of the pair's failures, with its remedy.
    pub fn finding(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        paths: &mut StoredPaths,
    ) -> Finding {
        let seen = &self.assessment;
        if self.status() == Status::Ok {
            return explain(seen, &[], &Settings::default());
        }
        let destinations = self.destinations(reader, leader);
        let mut finding = explain(seen, &destinations, &self.settings(reader));
        let witness = |pair: Pair, hop| self.all.witnesses.get(&((pair, self.port.clone()), hop));
        let witness = if seen.is_about_endpoints() {
            witness(self.pair.clone(), Hop::Source)
                .or_else(|| witness(self.pair.clone(), Hop::Gateway))
                .or_else(|| {
                    self.all.witnesses.get(&(((None, self.pair.1.clone()), None), Hop::Gateway))
                })
        } else {
            witness(self.pair.clone(), seen.cause.map_or(Hop::Source, |cause| cause.hop))
        };
        if let Some((proxy, node)) = witness {
            finding.evidence.insert(0, format!("Seen by {proxy} on node {node}."));
            let gateways = self.pair.0.as_ref().map(|end| reader.mesh_gateways(&end.partition));
            finding = name_hosts(finding, seen, node, &gateways.unwrap_or_default());
        }
        let observed = seen.with_effect(finding, leader.now()).with_status(self.status());
        let (Some(source), Some(destination)) = &self.pair else { return observed };
        if !observed.is_broken() {
            return observed;
        }
        let links = self.declared_links(reader, source, destination);
        for target in self.targets(source, destination) {
            let call = self.subject(source, target);
            let link = links.get(target).filter(|_| !target.peer.is_local());
            let facts = if let Some(link) = link {
                Some(paths.endpoints(reader, leader, link))
            } else {
                let [from, to] = [source, target].map(ServiceRef::of_end);
                let link =
                    Link { port: self.port.clone(), ..Link::new(from, to, Origin::Upstream) };
                paths.port_fault(reader, leader, &link)
            };
            let mut facts =
                facts.unwrap_or_else(|| PathFacts { has_instances: true, ..PathFacts::default() });
            // A faulty sidecar does not explain the failures that a working one reports.
            let faults: Option<Vec<_>> = source_faults(reader, leader, &call).into_iter().collect();
            facts.source = faults.unwrap_or_default();
            let own = destinations.iter().filter(|it| it.0 == call);
            let hops = own.flat_map(|it| it.1.findings(&call));
            facts.destination = hops.map(|hop| self.confirm(hop)).collect();
            facts.observed = Some(observed.clone());
            let hops = paths.causes(reader, leader, &call, facts);
            if let Some(cause) = root_cause(&hops).filter(|it| **it != observed) {
                return seen.with_effect(cause.clone(), leader.now());
            }
        }
        observed
    }

    /// Lets a failed dial confirm the suspicion about a local sidecar's `bind_address`.
    fn confirm(&self, hop: Finding) -> Finding {
        let is_dial = |it: Cause| it.hop != Hop::Destination && it.reason == Reason::ConnectFailed;
        let is_confirmed = hop.code == Code::SidecarBindAddress
            && self.assessment.cause.is_some_and(is_dial)
            && self.at_peer.is_none()
            && !self.assessment.fails_at_local_gateway;
        if is_confirmed { hop.with_status(Status::Broken) } else { hop }
    }

    /// Returns the links of the source's upstream by target, with their mesh gateway modes.
    fn declared_links(
        &self,
        reader: &Reader<'_>,
        source: &FlowEnd,
        destination: &FlowEnd,
    ) -> BTreeMap<FlowEnd, Link> {
        if !source.peer.is_local()
            || self.all.peer_target(destination, self.port.as_deref()).is_none()
        {
            return BTreeMap::new();
        }
        let sidecars = reader.sidecars(&source.partition, &source.service);
        let Some(sidecar) = sidecars.first() else { return BTreeMap::new() };
        let merged = merge_central_config(reader, &sidecar.service);
        let proxy = merged.as_ref().unwrap_or(&*sidecar.service);
        let upstreams = proxy.proxy.upstreams.iter().filter(|it| {
            it.destination_peer.matches(&destination.peer)
                && destination.service.name.matches(&it.destination_name)
        });
        let mut chains = Chains::new(&self.all.datacenter);
        let links =
            upstreams.flat_map(|it| chains.upstream_links(reader, &source.partition, proxy, it));
        let links = links.filter(|link| link.port == self.port);
        links.map(|link| (link.destination.flow_end(), link)).collect()
    }

    fn targets<'a>(&'a self, source: &FlowEnd, destination: &'a FlowEnd) -> Vec<&'a FlowEnd> {
        let targets = Vec::from_iter(self.all.targets(destination));
        // The facts about a peer's call include the discovery chain.
        if targets.is_empty() || !source.peer.is_local() || self.port.is_some() {
            vec![destination]
        } else {
            targets
        }
    }

    fn destinations(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Vec<(Subject, Facts)> {
        let mut found = Vec::from_iter(self.at_peer.clone());
        let (Some(source), Some(destination)) = &self.pair else { return found };
        let targets = self.targets(source, destination);
        let is_denial = |cause: Cause| cause.reason == Reason::Denied;
        let denies =
            leader.denies_calls_by_default() || self.assessment.cause.is_some_and(is_denial);
        for target in targets.into_iter().filter(|it| it.peer.is_local()) {
            let subject = self.subject(source, target);
            let query = DestinationQuery {
                source: subject.source.clone(),
                destination: subject.destination.clone(),
                port: subject.port.clone(),
                datacenter: self.all.datacenter.clone(),
                default: DefaultPolicy::Explicit(!denies),
            };
            let required = query.required_permissions(KeyListPolicy::Disabled);
            if reader.missing_permission(&required).is_none() {
                found.push((subject, query.run(reader, leader)));
            }
        }
        found
    }

    fn settings(&self, reader: &Reader<'_>) -> Settings {
        let Some(caller) = &self.pair.0 else { return Settings::default() };
        let source = service_in(&caller.partition, &caller.service);
        let called = self.pair.1.iter().map(|end| Subject::between(caller, end));
        let called: Vec<Subject> = called.collect();
        let local = called.iter().filter(|it| it.peer.is_local()).map(|it| &it.destination);
        let mut queries = Settings::queries(&source, local);
        let mut proxies = Vec::new();
        if caller.peer.is_local() {
            let scope = Scope::local(&caller.partition);
            let query =
                mesh_endpoints_query(scope, &caller.service.namespace, &caller.service.name);
            for connect in [true, false] {
                let rows = reader.query(&ServiceQuery { connect, ..query.clone() });
                proxies.extend(rows.into_iter().take(1).map(|row| row.service));
            }
        } else {
            queries.retain(|it| matches!(&*it.kind, "service-router" | "service-resolver"));
        }
        queries.retain(|it| self.port.is_none() || !ROUTING_KINDS.contains(&&*it.kind));
        let mut entries: Vec<_> = queries.iter().filter_map(|it| reader.query(it)).collect();
        if proxies.iter().any(|proxy| proxy.kind == ServiceKind::ApiGateway) {
            let query = ConfigEntryList { tenancy: source.tenancy, kind: "http-route".into() };
            entries.extend(reader.query(&query));
        }
        let names: Vec<_> = called.iter().map(|it| &it.destination.name).collect();
        Settings::new(&entries, &proxies, &names)
    }
}

pub(super) fn is_denied(flow: &Flow) -> bool {
    flow.latest.failed_for(Reason::Denied) > 0
}
