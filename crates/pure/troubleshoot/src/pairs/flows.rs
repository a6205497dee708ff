//! The flows of a partition's proxies, grouped by pair of services.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    NodeName, PeerName, Scope, ServiceKind, Str, Tenancy,
    mesh::{
        discovery_chain::ChainTarget,
        traffic::{Direction, Flow, FlowEnd, FlowState, Reason, WINDOW},
    },
};
use peering::used_resolvers;
use state::{Reader, exports::export_chain, query::LeaderView};

use crate::{
    health::{gets_calls, mesh_endpoints_query},
    observed::{Pair, all_proxies, folded, is_stale, last_traffic},
    ports::may_include,
    proxies::ProxyStatusQuery,
    traffic::{Assessment, Hop, assess},
};

/// A pair, and the port that its calls name.
pub(crate) type PairPort = (Pair, Option<Str>);

/// The flows that the caller may read, by pair.
#[derive(Debug, Default)]
pub struct PairFlows {
    pub(super) flows: BTreeMap<Pair, Vec<(Hop, Flow)>>,
    /// The last flow of a proxy that has stopped reporting, with its node.
    pub(super) stale: BTreeMap<PairPort, (NodeName, Hop, Flow)>,
    /// The ID and the node of a proxy at each hop whose calls do not all succeed.
    pub(super) witnesses: BTreeMap<(PairPort, Hop), (Str, NodeName)>,
    pub(crate) datacenter: Str,
    /// The services to which the discovery chain of a local destination sends calls.
    pub(super) targets: BTreeMap<FlowEnd, Targets>,
    pub(super) proxies: usize,
    /// The service of each proxy that reports none, or only some, of its calls.
    pub unreported: Vec<FlowEnd>,
}

#[derive(Debug, Default)]
pub(super) struct Targets {
    pub(super) in_use: BTreeSet<FlowEnd>,
    pub(super) with_failover: BTreeSet<FlowEnd>,
    pub(super) has_failed_over: bool,
}

impl PairFlows {
    pub fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        partition: &str,
        datacenter: &Str,
    ) -> Self {
        let mut this = Self { datacenter: datacenter.clone(), ..Self::default() };
        for proxy in all_proxies(reader, partition) {
            let row = &proxy.service;
            let traffic = last_traffic(reader, leader, &proxy);
            this.proxies += 1;
            // Count a disconnected proxy as not reporting, because calls through a stopped proxy
            // fail without being counted.
            let is_gone = is_stale(&proxy)
                || leader.proxy_status(&proxy).is_some_and(|it| !it.status.connected);
            if is_gone || traffic.as_ref().is_none_or(|it| it.is_truncated) {
                let name = if row.kind.is_gateway() {
                    &row.service
                } else {
                    &row.proxy.destination_service_name
                };
                this.unreported.push(FlowEnd::new(&row.peer_name, partition, &row.namespace, name));
            }
            for flow in traffic.into_iter().flat_map(|it| it.flows) {
                let hop = match flow.key.direction {
                    Direction::Outbound => Hop::Source,
                    Direction::Inbound if row.kind == ServiceKind::MeshGateway => Hop::Gateway,
                    Direction::Inbound => Hop::Destination,
                };
                let pair = (
                    flow.key.source.as_ref().map(folded),
                    flow.key.destination.as_ref().map(folded),
                );
                let key = (pair, flow.key.port.clone());
                if flow.state() > FlowState::Succeeding
                    || flow.history.as_ref().is_some_and(|it| it.recurs())
                {
                    let name = (row.id.clone(), proxy.node.node.clone());
                    this.witnesses.insert((key.clone(), hop), name);
                }
                let current = this.flows.entry(key.0.clone()).or_default();
                if !is_gone {
                    current.push((hop, flow));
                } else if flow.key.source.is_some()
                    && flow.state() != FlowState::Idle
                    && flow.last_call_age < WINDOW
                    && this.stale.get(&key).is_none_or(|it| hop < it.1)
                {
                    this.stale.insert(key, (proxy.node.node.clone(), hop, flow));
                }
            }
        }
        let tenancy = Tenancy::all_namespaces(&Str::from(partition));
        let all = ProxyStatusQuery { tenancy, service: None };
        for proxy in all.withdrawn(reader, leader) {
            this.proxies += 1;
            let end = FlowEnd::new(&PeerName::local(), partition, &proxy.namespace, &proxy.service);
            this.unreported.push(end);
        }
        this.follow_chains(reader, datacenter);
        this
    }

    /// Moves the flows of each chain's targets to the pair that the source reports. A source
    /// reports a call under the service at the start of the discovery chain, whereas the
    /// destination's sidecar reports it under its own service. Calls that name a port follow no
    /// chain.
    fn follow_chains(&mut self, reader: &Reader<'_>, datacenter: &Str) {
        let is_start =
            |(hop, flow): &(Hop, Flow)| *hop < Hop::Destination && flow.key.port.is_none();
        let starts = self.flows.iter().filter(|(_, flows)| flows.iter().any(is_start));
        let starts: BTreeSet<Pair> = starts.map(|(pair, _)| pair.clone()).collect();
        let mut moved = Vec::new();
        for start in &starts {
            let (Some(_), Some(destination)) = start else { continue };
            let targets = self.targets.entry(destination.clone());
            let targets = targets.or_insert_with(|| {
                Targets::read(reader, destination, datacenter).unwrap_or_default()
            });
            let ends = targets.with_failover.iter().map(|it| (start.0.clone(), Some(it.clone())));
            for end in ends.filter(|end| !starts.contains(end)) {
                let mut flows = self.flows.get(&end).cloned().unwrap_or_default();
                flows.retain(|(_, flow)| flow.key.port.is_none());
                self.flows.entry(start.clone()).or_default().extend(flows);
                moved.push(end);
            }
        }
        for pair in moved {
            if self.ports(&pair).iter().all(Option::is_none) {
                self.flows.remove(&pair);
            } else if let Some(flows) = self.flows.get_mut(&pair) {
                flows.retain(|(_, flow)| flow.key.port.is_some());
            }
        }
    }

    pub fn pairs(&self) -> impl Iterator<Item = &Pair> {
        self.flows.keys()
    }

    /// Returns the ports that a pair's calls name.
    pub fn ports(&self, pair: &Pair) -> BTreeSet<Option<Str>> {
        let current = self.flows.get(pair).into_iter().flatten().map(|(_, flow)| &flow.key.port);
        let stale = self.stale.range((pair.clone(), None)..).map(|(key, _)| key);
        let stale = stale.take_while(|key| key.0 == *pair).map(|key| &key.1);
        current.chain(stale).cloned().collect()
    }

    /// Like [`Self::of`], for the calls to one port.
    pub(crate) fn at_port<'a>(
        &'a self,
        pair: &'a Pair,
        port: Option<&'a str>,
    ) -> impl Iterator<Item = (Hop, &'a Flow)> {
        self.of(pair).filter(move |(hop, flow)| may_include(&flow.key, *hop == Hop::Gateway, port))
    }

    /// Returns a pair's flows, and those of unknown sources that may explain its failures.
    pub(crate) fn of(&self, pair: &Pair) -> impl Iterator<Item = (Hop, &Flow)> {
        let unknown = pair.1.as_ref().and_then(|end| self.flows.get(&(None, Some(end.clone()))));
        self.flows.get(pair).into_iter().chain(unknown).flatten().map(|(hop, flow)| (*hop, flow))
    }

    /// Returns the services at which calls to `destination` end now.
    pub(crate) fn targets<'a>(
        &'a self,
        destination: &'a FlowEnd,
    ) -> impl Iterator<Item = &'a FlowEnd> {
        let chain = self.targets.get(destination).into_iter().flat_map(|it| &it.in_use);
        chain.chain((!destination.peer.is_local()).then_some(destination))
    }

    /// Returns the service of a peer at which calls to `port` of `destination` end now.
    pub fn peer_target<'a>(
        &'a self,
        destination: &'a FlowEnd,
        port: Option<&str>,
    ) -> Option<&'a FlowEnd> {
        let target = self.targets(destination).find(|it| !it.peer.is_local());
        target.filter(|it| port.is_none() || *it == destination)
    }

    /// Assesses the connections that a proxy handled without knowing their source.
    pub(crate) fn assess_unknown_source(&self, pair: &Pair, port: Option<&str>) -> Assessment {
        let flows = self.flows.get(pair).into_iter().flatten();
        let flows = flows.filter(|(_, flow)| flow.key.port.as_deref() == port);
        let flows = flows
            .filter(|(hop, flow)| *hop == Hop::Destination || flow.state() > FlowState::Succeeding);
        let anyone = FlowEnd::new(&PeerName::local(), "", "", "");
        let identified: Vec<(Hop, Flow)> = flows
            .map(|(hop, flow)| {
                let mut flow = flow.clone();
                flow.key.source = Some(anyone.clone());
                (*hop, flow)
            })
            .collect();
        let others = self.flows.iter().filter(|(it, _)| it.0.is_some() && it.1 == pair.1);
        let others = others.flat_map(|(_, flows)| flows).map(|(_, flow)| flow);
        let others = others.filter(|flow| {
            identified.iter().any(|it| it.0 == Hop::Gateway) || flow.key.port.as_deref() == port
        });
        let mut found = assess(identified.iter().map(|(hop, flow)| (*hop, flow)));
        // A mesh gateway sees a refused TCP connection only as a reset, and not who waits on one.
        // The pair that the destination reports has the verdict.
        let explanations: &[Reason] = match found.cause.map(|cause| cause.reason) {
            Some(Reason::Reset) => &[Reason::Denied, Reason::HostRemoved],
            Some(Reason::Canceled) => &[Reason::Denied, Reason::HostRemoved, Reason::Canceled],
            Some(Reason::Unanswered) => &[Reason::Unanswered],
            _ => &[],
        };
        found.is_harmless |= others.clone().any(|flow| {
            flow.last_call_age < WINDOW
                && explanations.iter().any(|reason| flow.latest.failed_for(*reason) > 0)
        });
        found.among(others)
    }
}

impl Targets {
    pub(super) fn read(reader: &Reader<'_>, of: &FlowEnd, datacenter: &Str) -> Option<Self> {
        let of = of.peer.is_local().then_some(of)?;
        let chain = export_chain(reader, &of.partition, &of.service, datacenter)?;
        let end = |it: &ChainTarget| {
            let partition = if it.peer.is_local() { &it.partition } else { &of.partition };
            let name = peering::target_name(it);
            folded(&FlowEnd::new(&it.peer, partition, &name.namespace, &name.name))
        };
        let is_usable = |FlowEnd { partition, service, peer }: &FlowEnd| {
            let scope = Scope::peer(partition, peer);
            let query = mesh_endpoints_query(scope, &service.namespace, &service.name);
            reader.query_unfiltered(&query).iter().any(|row| gets_calls(row, false))
        };
        let with_failover = chain.targets.values().map(end).collect();
        let mut this = Self { with_failover, ..Self::default() };
        for resolver in used_resolvers(&chain) {
            let Some(primary) = chain.targets.get(&resolver.target).map(end) else { continue };
            let standby = resolver.failover.iter().filter(|_| !is_usable(&primary));
            let standby = standby.flat_map(|it| &it.targets).filter_map(|id| chain.targets.get(id));
            let failover = standby.map(end).find(is_usable);
            this.has_failed_over |= failover.is_some();
            this.in_use.insert(failover.unwrap_or(primary));
        }
        Some(this)
    }
}

/// Returns the worst of the assessments of several ports, with the figures of all.
pub(crate) fn worst_of(ports: impl IntoIterator<Item = Assessment>) -> Assessment {
    let mut ports = Vec::from_iter(ports);
    ports.sort_by_key(|it| (it.status().severity(), it.state));
    let mut worst = ports.pop().unwrap_or_default();
    for other in &ports {
        add_figures(&mut worst, other);
    }
    worst
}

/// Adds the calls of `other` to the figures, but not to the latest calls, which decide the status.
pub(super) fn add_figures(sum: &mut Assessment, other: &Assessment) {
    sum.recent.add(&other.recent);
    sum.rate += other.rate;
    sum.latency = [sum.latency, other.latency].into_iter().flatten().max_by_key(|it| it.p95);
}
