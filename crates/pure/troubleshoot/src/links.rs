//! Derives the pairs of services that are configured to talk to each other.

mod service;

use std::{
    collections::{BTreeMap, BTreeSet, btree_map},
    sync::Arc,
};

use model::{
    MeshGatewayMode, NodeService, ProxyMode, Scope, ServiceKind, ServiceName, Str, Tenancy,
    catalog::{CompoundServiceName, Upstream},
    config_entry::{
        ApiGateway, Entries, EntryKind, HttpRoute, HttpRouteRule, Subset,
        permissions::required_to_read,
    },
    intention::iter_intentions,
    mesh::central_config::merge_central_config,
    mesh::config_graph::{RouteChecker, RouteVerdict, gateway_routes},
    mesh::discovery_chain::{Chain, ChainError, ChainRequest, Overrides, ServiceId},
};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

pub use self::service::{ServiceRef, WILDCARD};
use crate::destination::Subject;

/// Kinds of the config entries that can send a service's traffic elsewhere.
pub const ROUTING_KINDS: [&str; 3] = ["service-router", "service-splitter", "service-resolver"];

/// The configuration that links two services, most specific first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Origin {
    /// The source declares the call, or a proxy has observed it.
    Upstream,
    /// The discovery chain of this upstream sends traffic to the destination.
    Routed(ServiceName),
    /// The destination is a failover target in the discovery chain of this upstream.
    Failover(ServiceName),
    /// The discovery chain of the upstream does not compile, or a route is not attached.
    BrokenChain(Str),
    /// The source is a terminating gateway, and the destination one of its linked services.
    Linked,
    /// An intention names a source whose upstreams are not in the catalog: a service of a peer or
    /// of another partition, or one with a transparent proxy.
    Intention,
    /// The destination is exported to a peer that none of its intentions names.
    Export,
}

#[derive(Clone, Debug)]
pub struct Link {
    pub source: ServiceRef,
    pub destination: ServiceRef,
    pub origin: Origin,
    /// Mesh gateway mode: `local`, `remote`, `none` or empty.
    pub mode: MeshGatewayMode,
    /// The destination's subsets that get a part of the traffic, with their names.
    pub subsets: Vec<(Str, Subset)>,
    /// `true` if the source is an API gateway that requires a JWT for some of the requests.
    pub needs_jwt: bool,
    /// Keys of the services that the source names in its calls, before their chains apply.
    pub upstreams: BTreeSet<ServiceRef>,
    /// Keys of the services to which each of those chains leads. A chain's links share one list.
    pub chain_targets: Vec<Arc<[ServiceRef]>>,
    /// The port that the calls name. No discovery chain applies to such calls.
    pub port: Option<Str>,
    /// The links of the same pair to the destination's other ports.
    pub other_ports: Vec<Self>,
}

impl Link {
    /// Returns the keys of the other services to which the link's chains lead.
    pub(crate) fn other_targets(&self) -> impl Iterator<Item = &ServiceRef> {
        let own = self.destination.key();
        self.chain_targets.iter().flat_map(|chain| chain.iter()).filter(move |it| **it != own)
    }

    pub(crate) fn subject(&self) -> Subject {
        Subject::between(&self.source.flow_end(), &self.destination.flow_end())
            .at_port(self.port.clone())
    }

    /// Splits the link of a pair into one for each port.
    pub fn into_ports(mut self) -> impl Iterator<Item = Self> {
        let others = std::mem::take(&mut self.other_ports);
        std::iter::once(self).chain(others)
    }

    pub fn new(source: ServiceRef, destination: ServiceRef, origin: Origin) -> Self {
        Self {
            upstreams: [destination.key()].into(),
            chain_targets: Vec::new(),
            source,
            destination,
            origin,
            mode: MeshGatewayMode::Unset,
            subsets: Vec::new(),
            needs_jwt: false,
            port: None,
            other_ports: Vec::new(),
        }
    }
}

/// The links of one page.
#[derive(Debug)]
pub struct Links {
    /// One link per pair of services, in a stable order.
    pub all: Vec<Link>,
    /// `true` if the page's service has a transparent proxy.
    pub is_transparent: bool,
    /// Keys of the services that have a sidecar.
    pub meshed: BTreeSet<ServiceRef>,
}

impl Links {
    /// Returns one link for each port of each pair.
    pub(crate) fn into_ports(self) -> Vec<Link> {
        self.all.into_iter().flat_map(Link::into_ports).collect()
    }

    /// Reads the links from and to `focus`, or all links of the partition if it is `None`.
    ///
    /// An intention whose wildcard destination covers `focus` becomes a link to `focus` itself.
    pub fn read(
        reader: &Reader<'_>,
        tenancy: &Tenancy,
        datacenter: &Str,
        focus: Option<&ServiceRef>,
    ) -> Self {
        let partition = &tenancy.partition;
        let key = focus.map(ServiceRef::key);
        let is_wanted = |link: &Link| match &key {
            Some(key) => link.source.key() == *key || link.destination.key() == *key,
            None => true,
        };
        let mut chains = Chains::new(datacenter);
        let mut all = Vec::new();
        let mut sidecars: BTreeMap<ServiceRef, Vec<&NodeService>> = BTreeMap::new();
        let query = query::InstancesOfKind {
            scope: Scope::local(partition),
            kind: ServiceKind::ConnectProxy,
        };
        let instances = reader.query(&query);
        for proxy in instances.iter().map(|instance| &*instance.service) {
            sidecars.entry(source_of(partition, proxy).key()).or_default().push(proxy);
            let mut links_of = |proxy: &NodeService| -> Vec<Link> {
                let upstreams = proxy.proxy.upstreams.iter().filter(|it| !it.centrally_configured);
                let links =
                    upstreams.flat_map(|it| chains.upstream_links(reader, partition, proxy, it));
                links.filter(is_wanted).collect()
            };
            let links = links_of(proxy);
            // Merging is costly, and adds only the mesh gateway mode, which local calls ignore.
            let is_remote = links.iter().any(|link| link.destination.is_remote());
            let merged = is_remote.then(|| merge_central_config(reader, proxy)).flatten();
            all.extend(merged.map_or(links, |proxy| links_of(&proxy)));
        }
        let is_transparent = |service: &ServiceRef| {
            let proxies = sidecars.get(&service.key()).into_iter().flatten();
            let mut merged = proxies.filter_map(|proxy| merge_central_config(reader, proxy));
            merged.any(|proxy| proxy.proxy.mode == ProxyMode::Transparent)
        };
        let local = |name: &CompoundServiceName| {
            let or_own = if name.partition.is_empty() { partition } else { &name.partition };
            ServiceRef::new("", or_own, &name.namespace, &name.name)
        };
        for link in reader.query(&query::AllGatewayServices { partition: partition.clone() }) {
            let source = local(&link.gateway);
            let destination = local(&link.service);
            if destination.is_wildcard() || !source.is_readable(reader) {
                continue;
            }
            if link.gateway_kind == ServiceKind::IngressGateway {
                let link = Link::new(source, destination, Origin::Upstream);
                all.extend(chains.expand(reader, link));
            } else if link.gateway_kind == ServiceKind::TerminatingGateway
                && focus.is_some_and(|focus| focus.key() == source.key())
            {
                // On other pages, a terminating gateway is a hop of the calls that it serves.
                all.push(Link::new(source, destination, Origin::Linked));
            }
        }
        all.extend(api_gateway_links(reader, partition, datacenter));
        all.retain(is_wanted);
        // The other sources declare their calls as upstreams.
        let lacks_upstreams = |source: &ServiceRef| {
            !source.peer.is_local() || source.partition != *partition || is_transparent(source)
        };
        let intentions = intention_links(reader, partition, focus).into_iter().filter(is_wanted);
        all.extend(intentions.filter(|link| lacks_upstreams(&link.source)));
        for link in &mut all {
            hide_unreadable(reader, tenancy, link);
        }
        all.retain(is_wanted);
        Self {
            all: merge_duplicates(all),
            is_transparent: focus.is_some_and(is_transparent),
            meshed: sidecars.into_keys().collect(),
        }
    }
}

/// Returns the links from the partition's API gateways to the backends of their routes.
fn api_gateway_links(reader: &Reader<'_>, partition: &Str, datacenter: &Str) -> Vec<Link> {
    let mut chains = Chains::new(datacenter);
    let mut checker = RouteChecker::new(reader);
    let local = |ServiceId { tenancy, name }: &ServiceId| {
        ServiceRef::new("", &tenancy.partition, &tenancy.namespace, name)
    };
    let mut links = Vec::new();
    for gateway in reader.all_of_kind::<ApiGateway>() {
        let at = &gateway.tenancy;
        let source =
            ServiceRef::new("", at.partition(), at.namespace(), &gateway.name.clone().into());
        if source.partition != *partition || !source.is_readable(reader) {
            continue;
        }
        let required = required_to_read(&source.tenancy(), HttpRoute::KIND, &Str::default());
        if reader.missing_permission(&required).is_some() {
            reader.mark_filtered(true);
            continue;
        }
        for route in gateway_routes(reader, gateway) {
            let rules = HttpRoute::of(route.entry).into_iter().flat_map(|it| it.rules.iter());
            let needs_jwt = rules
                .flat_map(HttpRouteRule::jwt_requirements)
                .chain(route.listeners.iter().flat_map(|it| it.jwt_requirements()))
                .any(|it| !it.providers.is_empty());
            let verdict = RouteVerdict::stored(route.entry);
            let is_partial = matches!(verdict, Some(RouteVerdict::PartiallyInvalid { .. }));
            let problem = match verdict {
                Some(RouteVerdict::Rejected { message, .. }) => Some(message),
                _ if route.listeners.is_empty() => {
                    Some("its route entry fits no listener of the gateway".into())
                }
                _ => None,
            };
            for backend in &route.services {
                let link = Link::new(source.clone(), local(backend), Origin::Upstream);
                let own =
                    is_partial.then(|| checker.backend_problem(backend, &model::Protocol::Http));
                if let Some(reason) = problem.clone().or_else(|| own.flatten()) {
                    links.push(Link { origin: Origin::BrokenChain(reason), ..link });
                } else {
                    links.extend(chains.expand(reader, Link { needs_jwt, ..link }));
                }
            }
        }
    }
    links
}

/// Replaces each end that the token may not read with one nameless service. A source in a peer is
/// only a name in an intention, which the token has read.
pub(crate) fn hide_unreadable(reader: &Reader<'_>, tenancy: &Tenancy, link: &mut Link) {
    let hides = |end: &ServiceRef| !end.is_wildcard() && !end.is_query && !end.is_readable(reader);
    let hidden = || ServiceRef::new("", &tenancy.partition, &tenancy.namespace, &"".into());
    if link.source.peer.is_local() && hides(&link.source) {
        link.source = hidden();
    }
    if hides(&link.destination) {
        *link = Link::new(link.source.clone(), hidden(), link.origin.clone());
    }
}

/// Returns one link for each pair, which holds those to the pair's other ports.
pub(crate) fn merge_duplicates(links: Vec<Link>) -> Vec<Link> {
    let mut pairs: Vec<Link> = Vec::new();
    for mut link in merge_by_port(links.into_iter().flat_map(Link::into_ports).collect()) {
        let is_same_pair = |first: &&mut Link| {
            link.port.is_some()
                && first.source.key() == link.source.key()
                && first.destination.key() == link.destination.key()
        };
        let Some(first) = pairs.last_mut().filter(is_same_pair) else {
            pairs.push(link);
            continue;
        };
        // The first link decides whether the pair counts as declared, or only as possible.
        let is_possible = matches!(first.origin, Origin::Failover(_) | Origin::Intention);
        if is_possible && link.origin == Origin::Upstream {
            std::mem::swap(first, &mut link);
        }
        first.other_ports.push(link);
    }
    pairs
}

/// Keeps the most specific link to each port of a pair, with every hop that any of them needs.
/// The result is sorted by pair, with the default port first.
fn merge_by_port(mut links: Vec<Link>) -> Vec<Link> {
    links.sort_by(|a, b| a.origin.cmp(&b.origin));
    let mut pairs: BTreeMap<(ServiceRef, ServiceRef, Option<Str>), Link> = BTreeMap::new();
    for link in links {
        let pair = (link.source.key(), link.destination.key(), link.port.clone());
        let first = match pairs.entry(pair) {
            btree_map::Entry::Occupied(entry) => entry.into_mut(),
            btree_map::Entry::Vacant(entry) => {
                entry.insert(link);
                continue;
            }
        };
        if link.mode == MeshGatewayMode::Local {
            first.mode = link.mode;
        }
        first.needs_jwt |= link.needs_jwt;
        first.upstreams.extend(link.upstreams);
        for chain in link.chain_targets {
            if !first.chain_targets.iter().any(|known| Arc::ptr_eq(known, &chain)) {
                first.chain_targets.push(chain);
            }
        }
        for subset in link.subsets {
            if first.subsets.iter().all(|(name, _)| *name != subset.0) {
                first.subsets.push(subset);
            }
        }
    }
    pairs.into_values().collect()
}

fn intention_links(reader: &Reader<'_>, partition: &Str, focus: Option<&ServiceRef>) -> Vec<Link> {
    let tenancy = Tenancy::all_namespaces(partition);
    let entries = reader.query(&query::IntentionList { tenancy, keep_groups: false });
    let mut links = Vec::new();
    for intention in iter_intentions(entries.iter().map(|entry| &**entry)) {
        let caller = intention.caller();
        let to = intention.destination();
        let from = &caller.service;
        let is_local = caller.peer.is_local();
        let source_partition = if is_local { &from.tenancy.partition } else { partition };
        let source =
            ServiceRef::new(&caller.peer, source_partition, &from.tenancy.namespace, &from.name);
        let mut destination = ServiceRef::new("", partition, &to.tenancy.namespace, &to.name);
        if let Some(focus) = focus
            && destination.is_wildcard()
            && focus.peer.is_local()
            && focus.key() != source.key()
            && (&*destination.namespace == WILDCARD || destination.namespace == focus.namespace)
        {
            destination = focus.clone();
        }
        links.push(Link::new(source, destination, Origin::Intention));
    }
    links
}

fn source_of(partition: &Str, proxy: &NodeService) -> ServiceRef {
    ServiceRef::new("", partition, &proxy.namespace, &proxy.proxy.destination_service_name)
}

/// Compiles a service's discovery chain without checking ACLs.
///
/// # Errors
/// Fails if the config entries form no valid chain.
pub fn compile(
    reader: &Reader<'_>,
    service: &ServiceRef,
    datacenter: &Str,
) -> Result<Chain, ChainError> {
    let request = ChainRequest {
        service: ServiceId { tenancy: service.tenancy(), name: service.name.clone() },
        datacenter: datacenter.clone(),
        overrides: Overrides::default(),
    };
    // No page shows an SNI, so the trust domain is irrelevant and the CA need not exist.
    request.compile(reader, &"".into())
}

/// Compiles each upstream's discovery chain once per page.
#[derive(Debug)]
pub struct Chains {
    datacenter: Str,
    /// Links from each upstream to the targets of its chain.
    reach: BTreeMap<ServiceRef, Vec<Link>>,
}

impl Chains {
    pub fn new(datacenter: &Str) -> Self {
        Self { datacenter: datacenter.clone(), reach: BTreeMap::new() }
    }

    /// Returns a link to each service that can receive an upstream's traffic.
    pub fn upstream_links(
        &mut self,
        reader: &Reader<'_>,
        partition: &Str,
        proxy: &NodeService,
        upstream: &Upstream,
    ) -> Vec<Link> {
        let or = |name: &Str, other: &Str| if name.is_empty() { other } else { name }.clone();
        let peer = &upstream.destination_peer;
        let mut destination = ServiceRef::new(
            peer,
            &or(&upstream.destination_partition, partition),
            &or(&upstream.destination_namespace, &proxy.namespace),
            &upstream.destination_name,
        )
        .in_datacenter(&upstream.datacenter, &self.datacenter);
        destination.is_query = &*upstream.destination_type == "prepared_query";
        let mode = match &upstream.mesh_gateway.mode {
            MeshGatewayMode::Unset => proxy.proxy.mesh_gateway.mode.clone(),
            mode => mode.clone(),
        };
        let source = source_of(partition, proxy);
        let port = model::mesh::port::folded(&upstream.destination_port);
        self.expand(reader, Link { mode, port, ..Link::new(source, destination, Origin::Upstream) })
    }

    /// Replaces a link's destination with the targets of its discovery chain, because intentions
    /// apply to those.
    pub(crate) fn expand(&mut self, reader: &Reader<'_>, link: Link) -> Vec<Link> {
        let upstream = &link.destination;
        if !upstream.peer.is_local() || !upstream.is_in_catalog() || link.port.is_some() {
            return vec![link];
        }
        let datacenter = &self.datacenter;
        let targets =
            self.reach.entry(upstream.key()).or_insert_with(|| reach(reader, upstream, datacenter));
        let to_link = |target: &Link| Link {
            source: link.source.clone(),
            needs_jwt: link.needs_jwt,
            mode: if link.mode.is_empty() { &target.mode } else { &link.mode }.clone(),
            upstreams: [upstream.key()].into(),
            ..target.clone()
        };
        targets.iter().map(to_link).collect()
    }
}

fn reach(reader: &Reader<'_>, upstream: &ServiceRef, datacenter: &Str) -> Vec<Link> {
    // Fast path: skip compiling the chain if the service is its only target.
    let tenancy = upstream.tenancy();
    let has_entry = |kind: &str| Entries::entry(reader, &tenancy, kind, &upstream.name).is_some();
    let is_routed = ROUTING_KINDS.into_iter().any(has_entry)
        || !Entries::sameness_groups(reader, &upstream.partition).is_empty();
    if !is_routed || !upstream.is_readable(reader) {
        return vec![Link::new(upstream.clone(), upstream.clone(), Origin::Upstream)];
    }
    let chain = match compile(reader, upstream, datacenter) {
        Ok(chain) => chain,
        Err(error) => {
            let origin = Origin::BrokenChain(error.to_string().into());
            return vec![Link::new(upstream.clone(), upstream.clone(), origin)];
        }
    };
    // A target gets no calls behind a route that matches every request, or with a weight of 0.
    let resolvers = peering::used_resolvers(&chain);
    let primary: BTreeSet<_> = resolvers.iter().map(|it| &it.target).collect();
    let failovers = resolvers.iter().filter_map(|it| it.failover.as_ref());
    let standby: BTreeSet<_> = failovers.flat_map(|it| &it.targets).collect();
    let mut found: BTreeMap<ServiceRef, Link> = BTreeMap::new();
    for (id, target) in &chain.targets {
        let service = ServiceRef::from_target(target, datacenter);
        let origin = match (primary.contains(id), service.key() == upstream.key()) {
            (true, true) => Origin::Upstream,
            (true, false) => Origin::Routed(upstream.name.clone()),
            (false, _) if standby.contains(id) => Origin::Failover(upstream.name.clone()),
            (false, _) => continue,
        };
        let link = found.entry(service.key()).or_insert_with(|| Link {
            mode: target.mesh_gateway.mode.clone(),
            ..Link::new(upstream.clone(), service, origin.clone())
        });
        link.origin = origin.min(link.origin.clone());
        if primary.contains(id) && !target.service_subset.is_empty() {
            link.subsets.push((target.service_subset.clone(), target.subset.clone()));
        }
    }
    let mut links: Vec<Link> = found.into_values().collect();
    links.sort_by(|a, b| a.origin.cmp(&b.origin));
    let targets: Arc<[ServiceRef]> = links.iter().map(|it| it.destination.key()).collect();
    for link in &mut links {
        link.chain_targets.push(Arc::clone(&targets));
    }
    links
}
