//! Evaluates calls against one version of the store.
//!
//! Proxies and peers have not seen the version after the writes, so only stored facts count. Its
//! imports are those from before, and the terms decide which of them would remain.

use std::{
    collections::{BTreeMap, BTreeSet},
    rc::Rc,
    sync::Arc,
};

use mesh::{DefaultPolicy, Rule};
use model::{
    CheckServiceNode, MeshGatewayMode, PeerName, PeeringState, Str, Tenancy, Timestamp,
    intention::{Caller, Service},
    mesh::{
        discovery_chain::{ChainNode, ChainTarget},
        proxy_status::ReportedStatus,
        traffic::FlowEnd,
    },
    peering::StoredPeering,
};
use state::{
    Reader, Store,
    exports::{Consumers, has_mesh_gateway},
    query::{self, LeaderView},
};

use crate::{
    authorization::{self, Effect, Verdict},
    call::{self, PathFacts, StoredPaths, root_cause},
    destination::{caller_of, delivery_findings, service_in},
    groups,
    links::{Link, Links, Origin, ServiceRef, compile},
    observed::folded,
    ports::Offered,
    report::{Code, Finding, Group, Status},
};

/// A source, and the service and the port that it names in its calls. All are case-folded.
pub(super) type Pair = (FlowEnd, FlowEnd, Option<Str>);

/// The leader's memory, with the terms of the version instead of those in effect.
struct View<'a> {
    leader: &'a dyn LeaderView,
    store: &'a Store,
    health: Health,
}

impl LeaderView for View<'_> {
    fn now(&self) -> Timestamp {
        self.leader.now()
    }

    fn with_live_state(&self, row: &StoredPeering) -> StoredPeering {
        let mut row = match self.health {
            Health::Current => self.leader.with_live_state(row),
            Health::Assumed => StoredPeering { live: None, tunnel: None, ..row.clone() },
        };
        let reader = Reader::new(self.store);
        if row.peering.state.is_live() {
            if self.health == Health::Assumed {
                row.peering.state = PeeringState::Active;
            }
            let live = row.live.get_or_insert_default();
            live.terms = reader.peering_terms(&row.peering.partition, &row.peering.name);
            live.member_terms =
                groups::member_terms(&reader, &row.peering.partition, &row.peering.name);
        }
        row
    }

    fn with_stream_status(&self, row: &Arc<StoredPeering>) -> Arc<StoredPeering> {
        Arc::new(self.with_live_state(row))
    }

    fn denies_calls_by_default(&self) -> bool {
        self.leader.denies_calls_by_default()
    }

    fn proxy_status(&self, proxy: &CheckServiceNode) -> Option<ReportedStatus> {
        self.leader.proxy_status(proxy)
    }
}

/// The treatment of outages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Health {
    Current,
    /// Instances, peerings and tunnels count as working, so that an outage does not hide the effect
    /// of the writes.
    Assumed,
}

/// The outcome of the calls that one resolver of a discovery chain gets.
#[derive(Debug)]
pub(super) struct Route {
    pub(super) target: FlowEnd,
    pub(super) subset: Str,
    /// The root cause, if the calls fail.
    pub(super) fault: Option<Code>,
    /// `true` if an intention decides each request.
    pub(super) is_per_request: bool,
}

/// The targets of an upstream.
#[derive(Debug)]
struct Targets {
    /// For each resolver that gets calls, its target and then its failover targets. The links'
    /// source is the upstream itself, which `Version::link_from` replaces with each caller.
    resolvers: Vec<Vec<Link>>,
    has_router: bool,
}

/// The intention that decides a source's calls.
#[derive(Debug)]
pub(super) struct Decision {
    pub(super) rule: Option<Rule>,
    pub(super) allows_by_default: bool,
}

impl Decision {
    fn verdict(&self) -> Verdict {
        Verdict::of(self.rule.as_ref())
    }

    pub(super) fn effect(&self) -> Effect {
        self.verdict().effect(self.allows_by_default).unwrap_or(Effect::Deny)
    }
}

pub(super) struct Version<'a> {
    pub(super) reader: Reader<'a>,
    pub(super) datacenter: &'a Str,
    pub(super) partitions: Vec<Str>,
    /// The declared upstreams, each with the reason if its route is not attached or invalid.
    pub(super) declared: BTreeMap<Pair, Option<Str>>,
    /// The consumers of each service, without the peers that may not call.
    pub(super) exports: BTreeMap<FlowEnd, Consumers>,
    /// The peerings that are neither deleted nor terminated, by partition and case-folded name.
    pub(super) peerings: BTreeMap<(Str, PeerName), Arc<StoredPeering>>,
    leader: &'a dyn LeaderView,
    default: DefaultPolicy,
    /// The mesh gateway mode of each declared source and target.
    modes: BTreeMap<Pair, MeshGatewayMode>,
    /// One for each [`Health`].
    paths: [StoredPaths; 2],
    targets: BTreeMap<FlowEnd, Rc<Targets>>,
    /// The faults of each destination and port, for local sources (`true`) and for peers.
    deliveries: BTreeMap<(FlowEnd, Option<Str>, bool), Vec<Finding>>,
    /// The rules of each destination by their source's peer, because a group has one per member.
    rules: BTreeMap<Service, BTreeMap<PeerName, Vec<Rule>>>,
}

impl<'a> Version<'a> {
    pub(super) fn read(
        store: &'a Store,
        leader: &'a dyn LeaderView,
        datacenter: &'a Str,
        default: DefaultPolicy,
    ) -> Self {
        let partitions = store.query(&query::PartitionList);
        let mut this = Self {
            reader: Reader::new(store),
            datacenter,
            partitions: partitions.iter().map(|it| it.name.clone()).collect(),
            declared: BTreeMap::new(),
            exports: BTreeMap::new(),
            peerings: BTreeMap::new(),
            leader,
            default: default.with_servers_default(leader.denies_calls_by_default()),
            modes: BTreeMap::new(),
            paths: Default::default(),
            targets: BTreeMap::new(),
            deliveries: BTreeMap::new(),
            rules: BTreeMap::new(),
        };
        for partition in this.partitions.clone() {
            this.read_upstreams(&partition);
            this.read_exports(&partition);
        }
        this
    }

    fn read_upstreams(&mut self, partition: &Str) {
        let tenancy = Tenancy::of_partition(partition);
        for link in Links::read(&self.reader, &tenancy, self.datacenter, None).into_ports() {
            if matches!(link.origin, Origin::Intention | Origin::Export | Origin::Linked) {
                continue;
            }
            let source = link.source.flow_end();
            for upstream in link.upstreams.iter().filter(|it| it.is_in_catalog()) {
                let problem = match &link.origin {
                    Origin::BrokenChain(reason) => Some(reason.clone()),
                    _ => None,
                };
                self.declared
                    .insert((source.clone(), upstream.flow_end(), link.port.clone()), problem);
            }
            self.modes.insert((source, link.destination.flow_end(), link.port), link.mode);
        }
    }

    fn read_exports(&mut self, partition: &Str) {
        let rows = self.reader.query(&query::PeeringList { partition: partition.clone() });
        let is_closed = |row: &StoredPeering| {
            !row.admits_calls() || peering::is_withheld(&self.reader, partition, &row.peering.name)
        };
        let closed: BTreeSet<_> =
            rows.iter().filter(|row| is_closed(row)).map(|row| &row.peering.name).collect();
        for export in self.reader.query(&query::ExportedServices { partition: partition.clone() }) {
            let service =
                FlowEnd::new(&PeerName::local(), partition, &export.namespace, &export.service);
            let consumers = self.exports.entry(folded(&service)).or_default();
            consumers.partitions.extend(export.consumers.partitions);
            let peers = export.consumers.peers.into_iter();
            consumers.peers.extend(peers.filter(|peer| !closed.contains(peer)));
        }
        let live = rows.into_iter().filter(|row| row.peering.state.is_live());
        self.peerings.extend(live.map(|row| ((partition.clone(), row.peering.name.folded()), row)));
    }

    const fn view(&self, health: Health) -> View<'a> {
        View { leader: self.leader, store: self.reader.store(), health }
    }

    pub(super) fn live_peering(&self, partition: &Str, peer: &PeerName) -> Option<&StoredPeering> {
        self.peerings.get(&(partition.clone(), peer.folded())).map(|row| &**row)
    }

    /// Returns `true` if `service` is exported to the source's peer or partition, or need not be.
    pub(super) fn is_exported(&self, source: &FlowEnd, service: &FlowEnd) -> bool {
        let consumers = self.exports.get(service);
        if source.peer.is_local() {
            source.partition == service.partition
                || consumers.is_some_and(|it| it.partitions.contains(&source.partition))
        } else {
            consumers.is_some_and(|it| it.peers.contains(&source.peer))
        }
    }

    /// Decides as the destination's proxies do. Either end may be a wildcard.
    pub(super) fn decide(&mut self, source: &Caller, destination: &Service) -> Decision {
        let rules = self.rules(destination).get(&source.peer.folded());
        let rule = rules.into_iter().flatten().find(|rule| rule.matches_caller(source)).cloned();
        Decision { rule, allows_by_default: mesh::decide(&[], source, self.default).allowed }
    }

    /// Returns the rules for `destination` by their source's peer, in precedence order.
    pub(super) fn rules(&mut self, destination: &Service) -> &BTreeMap<PeerName, Vec<Rule>> {
        self.rules.entry(destination.clone()).or_insert_with(|| {
            let mut by_peer: BTreeMap<_, Vec<_>> = BTreeMap::new();
            for rule in mesh::rules_for(&self.reader, destination) {
                by_peer.entry(rule.source.peer.folded()).or_default().push(rule);
            }
            by_peer
        })
    }

    /// Returns `true` if the path or the headers of a request choose among the pair's routes.
    pub(super) fn has_router(&mut self, pair: &Pair) -> bool {
        self.targets(pair).has_router
    }

    pub(super) fn routes(&mut self, pair: &Pair, health: Health) -> Vec<Route> {
        let (source, upstream, port) = pair;
        if let Some(Some(_)) = self.declared.get(pair) {
            return vec![Route::failing(upstream, Code::RouteInvalid)];
        }
        let is_inbound = !source.peer.is_local();
        if is_inbound && self.live_peering(&source.partition, &source.peer).is_none() {
            return vec![Route::failing(upstream, Code::PeeringEnded)];
        }
        if let Some(port) = port.as_deref().filter(|_| is_inbound)
            && self.withholds(upstream, port, health)
        {
            return vec![Route::failing(upstream, Code::EndpointsUnknownPort)];
        }
        let targets = self.targets(pair);
        let route = |candidates: &Vec<Link>| {
            // A mesh gateway forwards a peer's calls only within its own partition.
            let is_forwarded =
                |to: &ServiceRef| !to.is_remote() && to.partition == upstream.partition;
            let links = candidates.iter().filter(|it| !is_inbound || is_forwarded(&it.destination));
            let mut links: Vec<Link> = links.map(|it| self.link_from(source, it)).collect();
            if links.is_empty() {
                return Route::failing(upstream, Code::DestinationChain);
            }
            // A proxy fails over for a lack of endpoints, and not for a denial.
            let has_standby = links.len() > 1;
            let has_endpoints = |link: &Link| {
                let facts = self.endpoints(upstream, link, health);
                self.root_cause(link, facts, health).is_none()
            };
            let chosen = has_standby.then(|| links.iter().position(has_endpoints)).flatten();
            let link = links.swap_remove(chosen.unwrap_or(0));
            self.route(upstream, &link, health)
        };
        targets.resolvers.iter().map(route).collect()
    }

    /// Returns `true` if peers cannot call `port`. A service without sidecars is an outage.
    fn withholds(
        &self,
        FlowEnd { partition, service, .. }: &FlowEnd,
        port: &str,
        health: Health,
    ) -> bool {
        (health == Health::Current || self.reader.has_proxy(partition, service))
            && !Offered::to_peers(&self.reader, partition, service, port).contains(port)
    }

    fn link_from(&self, source: &FlowEnd, target: &Link) -> Link {
        let mode =
            self.modes.get(&(source.clone(), target.destination.flow_end(), target.port.clone()));
        Link {
            source: ServiceRef::of_end(source),
            mode: mode.unwrap_or(&target.mode).clone(),
            ..target.clone()
        }
    }

    fn route(&mut self, upstream: &FlowEnd, link: &Link, health: Health) -> Route {
        let target = link.destination.flow_end();
        let mut facts = self.endpoints(upstream, link, health);
        let mut is_per_request = false;
        if target.peer.is_local() {
            if health == Health::Current {
                let source = &link.source.peer;
                facts.destination.extend(self.delivery(
                    source,
                    exported(upstream, link),
                    link.port.clone(),
                ));
            }
            let call = link.subject();
            let decision = self.decide(&caller_of(&link.source.flow_end()), &call.destination);
            let needs_jwt = decision.rule.as_ref().is_some_and(authorization::needs_jwt);
            let hop = call.intention_hop(decision.verdict(), decision.allows_by_default, needs_jwt);
            facts.destination.push(hop);
            is_per_request = decision.effect() == Effect::L7;
        }
        let subset = link.subsets.first().map(|(name, _)| name.clone()).unwrap_or_default();
        Route { target, subset, fault: self.root_cause(link, facts, health), is_per_request }
    }

    /// Returns the facts that decide whether the source gets endpoints for `link`.
    fn endpoints(&mut self, upstream: &FlowEnd, link: &Link, health: Health) -> PathFacts<'static> {
        let view = self.view(health);
        let mut facts = self.paths[health as usize].endpoints(&self.reader, &view, link);
        let is_outage = |hop: &call::Verdict| {
            matches!(
                hop.finding().code,
                Code::EndpointsMissing
                    | Code::EndpointsUnhealthy
                    | Code::LocalGatewayUnhealthy
                    | Code::ImportMissing
            )
        };
        // `link` is the exact subset that gets the calls, so its lack of endpoints is conclusive.
        let conclusive = |hop: call::Verdict| {
            call::Verdict::Final(hop.finding().clone().with_status(Status::Broken))
        };
        let hop = facts.endpoints.filter(|hop| health == Health::Current || !is_outage(hop));
        facts.endpoints = hop.map(conclusive);
        facts.has_instances |= link.destination.peer.is_local();
        let service = exported(upstream, link);
        if service.peer.is_local() && !self.is_exported(&link.source.flow_end(), &service) {
            facts.endpoints = None;
            facts.destination.push(Finding::new(Code::ExportMissing, "it is not exported"));
        }
        facts
    }

    fn root_cause(&mut self, link: &Link, facts: PathFacts<'_>, health: Health) -> Option<Code> {
        let view = self.view(health);
        let hops = self.paths[health as usize].causes(&self.reader, &view, &link.subject(), facts);
        root_cause(&hops).filter(|it| it.is_broken()).map(|it| it.code.clone())
    }

    fn delivery(
        &mut self,
        peer: &PeerName,
        destination: FlowEnd,
        port: Option<Str>,
    ) -> Vec<Finding> {
        let key = (destination.clone(), port.clone(), peer.is_local());
        let service = service_in(&destination.partition, &destination.service);
        let view = self.view(Health::Current);
        let find = || {
            let mut hops =
                delivery_findings(&self.reader, &view, peer, service, port, self.datacenter);
            hops.retain(Finding::is_broken);
            // Each route has its own endpoints, whereas these hops cover the whole chain.
            hops.retain(|hop| hop.code.group() != Group::Destination);
            hops
        };
        self.deliveries.entry(key).or_insert_with(find).clone()
    }

    fn targets(&mut self, (source, upstream, port): &Pair) -> Rc<Targets> {
        let service = ServiceRef::of_end(upstream);
        let direct = |origin: Origin| Targets {
            resolvers: vec![vec![Link {
                port: port.clone(),
                ..Link::new(service.clone(), service.clone(), origin)
            }]],
            has_router: false,
        };
        // Only a mesh gateway applies the discovery chain to a peer's calls.
        if port.is_some()
            || !upstream.peer.is_local()
            || (!source.peer.is_local() && !has_mesh_gateway(&self.reader, &upstream.partition))
        {
            return Rc::new(direct(Origin::Upstream));
        }
        let read = || {
            let chain = match compile(&self.reader, &service, self.datacenter) {
                Ok(chain) => chain,
                Err(error) => {
                    return Rc::new(direct(Origin::BrokenChain(error.to_string().into())));
                }
            };
            let link = |target: &ChainTarget| {
                let mut to = ServiceRef::from_target(target, self.datacenter);
                if !to.peer.is_local() {
                    to.partition = upstream.partition.clone();
                }
                let subset = Some((target.service_subset.clone(), target.subset.clone()));
                Link {
                    mode: target.mesh_gateway.mode.clone(),
                    subsets: subset.into_iter().filter(|(name, _)| !name.is_empty()).collect(),
                    ..Link::new(service.clone(), to, Origin::Upstream)
                }
            };
            let resolvers = peering::used_resolvers(&chain).into_iter().map(|resolver| {
                let failover = resolver.failover.iter().flat_map(|it| &it.targets);
                let ids = std::iter::once(&resolver.target).chain(failover);
                ids.filter_map(|id| chain.targets.get(id)).map(link).collect()
            });
            let start = chain.nodes.get(&chain.start_node);
            let has_router = matches!(start, Some(ChainNode::Router { .. }));
            Rc::new(Targets { resolvers: resolvers.collect(), has_router })
        };
        Rc::clone(self.targets.entry(upstream.clone()).or_insert_with(read))
    }
}

impl Route {
    pub(super) fn failing(target: &FlowEnd, fault: Code) -> Self {
        let target = target.clone();
        Self { target, subset: Str::default(), fault: Some(fault), is_per_request: false }
    }
}

/// Returns the service that must be exported for `link`. A peer calls the exported name, whereas a
/// local proxy resolves the discovery chain itself.
fn exported(upstream: &FlowEnd, link: &Link) -> FlowEnd {
    if link.source.peer.is_local() { link.destination.flow_end() } else { upstream.clone() }
}
