//! Reads the facts about a destination from the store.

use std::collections::{BTreeMap, BTreeSet};

use mesh::{
    DefaultPolicy, InboundPolicy,
    plan::{Direction, Forwarding},
    planner::{PlanQuery, ProxyRef, plan},
};
use model::{
    CheckServiceNode, PeerName, QualifiedName, Scope, Str, Tenancy,
    acl::{Access::Read, Permission, Required, Resource},
    catalog::{SIDECAR_SUFFIX, selectors::InstanceFilter},
    config_entry::{Entries, EntryKind, ServiceIntentions, Subset, TerminatingGateway},
    intention::{Caller, Service},
    mesh::discovery_chain::{Chain, ChainNode, ChainResolver, ChainTarget},
    peering::is_outbound_only,
};
use peering::{is_withheld, used_resolvers};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    exports::{export_chain, is_mesh_service, terminating_gateways},
    query::{
        ConfigEntryList, ExportedServices, KeyListPolicy, LeaderView, PeeringGet, Query,
        ServiceList,
    },
};
use syntax::spelling::closest;

use super::{
    access,
    facts::{Facts, Fault, MAX_TARGETS, Path, PathKind, Paths, Target},
    paths::Rows,
    proxies::{Proxies, Proxy},
    reachability::GatewayDials,
    wording::{service_in, service_name},
};
use crate::{
    address::ServerMachines,
    extensions::Filters,
    groups::{self, ExportConsumers},
    ports::{Offered, is_offered_by},
    proxies::{ProxyReport, ProxyStatusQuery},
};

/// Query for the [`Facts`] about a service of this cluster.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct DestinationQuery {
    /// A local service, or one in a peer. The discovery chain applies only to a peer's calls here,
    /// because a local source resolves it itself.
    pub source: Caller,
    pub destination: Service,
    /// The port that the call names. No discovery chain applies to such a call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    /// The agent's datacenter, which the store does not record.
    pub datacenter: Str,
    /// Policy for connections that match no intention, from the agent's configuration.
    pub default: DefaultPolicy,
}

impl Query for DestinationQuery {
    type Output = Facts;

    const READS_STREAMS: bool = true;

    /// Reads the facts, with advice that only this cluster's operators may see.
    fn run(&self, reader: &Reader<'_>, leader: &dyn LeaderView) -> Facts {
        let (mut facts, _) = self.read_without_export_hints(reader, leader);
        facts.hints =
            if facts.is_exported { self.inherited(reader) } else { self.export_hints(reader) };
        facts
    }

    fn required_permissions(&self, _: KeyListPolicy) -> Required {
        let Service { name, tenancy } = &self.destination;
        let mut required =
            vec![Permission::named(Resource::Service, Read, tenancy, name.as_shared())];
        if !self.source.peer.is_local() {
            let partition = Tenancy::of_partition(&tenancy.partition);
            required.push(Permission::unnamed(Resource::Mesh, Read, &partition));
        }
        Required::All(required)
    }

    fn is_filtered(&self) -> bool {
        true
    }

    /// Returns `false`, because the links of terminating gateways are not tracked.
    fn is_cacheable(&self) -> bool {
        false
    }

    fn row_count(_: &Facts) -> usize {
        1
    }
}

impl DestinationQuery {
    /// Reads nothing else about a service that is not exported to the source's peer.
    pub fn read_without_export_hints(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
    ) -> (Facts, GatewayDials) {
        let peer = &self.source.peer;
        let candidates = BTreeSet::from([service_name(&self.destination).case_folded()]);
        if !peer.is_local()
            && (is_withheld(reader, self.partition(), peer)
                || reader.exports(self.partition()).to_peer_among(peer, &candidates).is_empty())
        {
            return (self.unexported(), GatewayDials::default());
        }
        let (mut facts, proxies) = self.read_paths(reader, leader);
        for target in &mut facts.targets {
            // A target has no name if the token may not read it.
            let Some(name) = &target.name else { continue };
            let service = service_in(self.partition(), name);
            target.access = Some(access::read(reader, &self.source, &service, self.default));
            if !target.is_registered && !target.paths.is_hidden {
                target.hints.splice(0..0, self.registration_hint(reader, name));
            } else if target.paths.total == 0 && !target.paths.is_hidden {
                target.hints.extend(self.link_hint(reader, name));
            }
        }
        let call = (&self.source, &self.destination, self.port.as_deref());
        facts.observe(reader, leader, call, &proxies);
        let dials = facts.gateway_dials(&proxies);
        (facts, dials)
    }

    fn unexported(&self) -> Facts {
        let consumer = self.source.peer.clone();
        Facts { consumer, partition: self.partition().clone(), ..Facts::default() }
    }

    /// Reads the gateways, proxies and applications. Assumes that the destination is exported, and
    /// evaluates no intention.
    pub(super) fn read_paths(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
    ) -> (Facts, Proxies) {
        let mut proxies = Proxies::default();
        let partition = self.partition();
        let peer = &self.source.peer;
        let name = service_name(&self.destination);
        let mut facts = Facts {
            is_exported: true,
            is_about_port: self.port.is_some(),
            other_ports: self.other_ports(reader, &name).map(Box::new),
            ..self.unexported()
        };
        // A peer must neither cause a connection to a port that it is not offered, nor learn of it.
        if facts.other_ports.is_some() {
            return (facts, proxies);
        }
        let gateways = if !peer.is_local() && is_mesh_service(reader, partition, &name) {
            let mut gateways = reader.mesh_gateways(partition);
            let query = PeeringGet { partition: partition.clone(), name: peer.clone() };
            if let Some(row) = reader.query_unfiltered(&query) {
                state::tunnels::retain_carriers(&row, &mut gateways);
            }
            gateways
        } else {
            Vec::new()
        };
        let servers = (!peer.is_local()).then(|| ServerMachines::read(reader.store()));
        let servers = servers.as_ref();
        if gateways.is_empty() {
            let target = self.target(reader, leader, &name, &Subset::default(), servers);
            (facts.targets, proxies.targets) = [target].into_iter().unzip();
            return (facts, proxies);
        }
        // No peer dials the address of an outbound-only gateway, so it may be loopback.
        let servers = servers.filter(|_| gateways.iter().any(|it| !is_outbound_only(&it.service)));
        let extensions = &Filters::default();
        let diagnose = |proxy| {
            diagnose(Rows {
                kind: PathKind::MeshGateway,
                proxy,
                application: None,
                servers,
                leader,
                only_passing: false,
                port: None,
                extensions,
            })
        };
        facts.gateways = if self.may_read_all(reader, &gateways) {
            let paths;
            (paths, proxies.gateways) = gateways.iter().map(diagnose).unzip();
            Paths::sample(paths, &proxies.gateways)
        } else {
            Paths { is_hidden: true, ..Paths::default() }
        };
        if self.port.is_some() {
            let target = self.target(reader, leader, &name, &Subset::default(), None);
            (facts.targets, proxies.targets) = [target].into_iter().unzip();
        } else if let Some(chain) = export_chain(reader, partition, &name, &self.datacenter) {
            let start = chain.nodes.get(&chain.start_node);
            let resolvers = used_resolvers(&chain);
            if let Some(ChainNode::Router { routes, .. }) = start {
                let mut destinations = routes.iter().flat_map(|it| &it.definition.destination);
                facts.has_rewrite = destinations.any(|it| !it.prefix_rewrite.is_empty());
                facts.is_routed = true;
            }
            facts.has_more_targets = resolvers.len() > MAX_TARGETS;
            let targets = resolvers.into_iter().take(MAX_TARGETS);
            let targets = targets.map(|it| self.chain_target(reader, leader, &chain, it));
            (facts.targets, proxies.targets) = targets.collect::<Option<_>>().unwrap_or_default();
        }
        (facts, proxies)
    }

    /// Returns the ports of the destination, if it has proxies and they do not offer the call's.
    fn other_ports(&self, reader: &Reader<'_>, name: &QualifiedName) -> Option<Offered> {
        let port = self.port.as_deref()?;
        let mut proxies = reader.sidecars(self.partition(), name);
        proxies.extend(terminating_gateways(reader, self.partition(), name));
        if proxies.is_empty() || !self.may_read_all(reader, &proxies) {
            return None;
        }
        let offered = if self.source.peer.is_local() {
            Offered::by_proxies(&proxies, port)
        } else {
            Offered::to_peers(reader, self.partition(), name, port)
        };
        (!offered.contains(port)).then_some(offered)
    }

    const fn partition(&self) -> &Str {
        &self.destination.tenancy.partition
    }

    fn tenancy(&self, namespace: &Str) -> Tenancy {
        Tenancy { partition: self.partition().clone(), namespace: namespace.clone() }
    }

    fn may_read(&self, reader: &Reader<'_>, kind: Resource, namespace: &Str, name: &Str) -> bool {
        let required = Permission::named(kind, Read, &self.tenancy(namespace), name);
        reader.missing_permission(&required).is_none()
    }

    fn may_read_all(&self, reader: &Reader<'_>, rows: &[CheckServiceNode]) -> bool {
        rows.iter().all(|CheckServiceNode { node, service, .. }| {
            let may_read = |kind, name: &Str| self.may_read(reader, kind, &service.namespace, name);
            may_read(Resource::Service, service.service.as_shared())
                && may_read(Resource::Node, node.node.as_shared())
        })
    }

    /// Returns the target that a mesh gateway uses for `resolver`, or `None` if it has none in this
    /// partition.
    fn chain_target(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        chain: &Chain,
        resolver: &ChainResolver,
    ) -> Option<(Target, Vec<Proxy>)> {
        let is_local = |target: &&ChainTarget| {
            target.peer.is_local()
                && target.datacenter == self.datacenter
                && target.partition == *self.partition()
        };
        let read = |chosen: &ChainTarget| {
            let namespace = chosen.namespace.clone();
            let name = chosen.service.clone();
            let name = QualifiedName { namespace, name };
            let (mut target, proxies) = self.target(reader, leader, &name, &chosen.subset, None);
            if target.is_empty_subset {
                let subset = &chosen.service_subset;
                let filter = &chosen.subset.filter;
                let hint = format!("Subset {subset} of service-resolver {name} selects: {filter}");
                target.hints.push(hint);
            }
            (target, proxies)
        };
        let failover = resolver.failover.iter().flat_map(|failover| &failover.targets);
        let ids = std::iter::once(&resolver.target).chain(failover);
        let candidates = ids.filter_map(|id| chain.targets.get(id)).filter(is_local);
        let mut candidates = candidates.take(MAX_TARGETS).map(read);
        let primary = candidates.next()?;
        let is_used = |(target, _): &(Target, Vec<Proxy>)| {
            target.paths.in_service > 0 || target.paths.is_hidden
        };
        let failover = if is_used(&primary) { None } else { candidates.find(is_used) };
        Some(failover.unwrap_or(primary))
    }

    /// `servers` is set if a peer's proxies dial the target's sidecars themselves.
    fn target(
        &self,
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        name: &QualifiedName,
        subset: &Subset,
        servers: Option<&ServerMachines>,
    ) -> (Target, Vec<Proxy>) {
        let is_destination = name.case_folded() == service_name(&self.destination).case_folded();
        let paths = Paths { is_hidden: true, ..Paths::default() };
        let mut target = Target { is_destination, paths, ..Target::default() };
        if !self.may_read(reader, Resource::Service, &name.namespace, name.name.as_shared()) {
            return (target, Vec::new());
        }
        let service = service_in(self.partition(), name);
        target.name = Some(name.clone());
        if let Some(problem) = jwt_problem(reader, &service) {
            target.is_closed_by_jwt = true;
            if self.may_read(reader, Resource::Intention, &name.namespace, name.name.as_shared()) {
                target.hints.push(problem);
            }
        }

        let instances = reader.exported_instances(self.partition(), name);
        let mut sidecars = reader.sidecars(self.partition(), name);
        let mut gateways = terminating_gateways(reader, self.partition(), name);
        if ![&instances, &sidecars, &gateways].iter().all(|rows| self.may_read_all(reader, rows)) {
            return (target, Vec::new());
        }
        if let Some(port) = &self.port {
            sidecars.retain(|row| is_offered_by(row, port));
            gateways.clear();
        }
        let defaults = reader.service_defaults(&service.tenancy, &service.name);
        let only_passing = subset.only_passing;
        let is_selected = selector(subset);
        let filters = Filters::read(reader, &service);
        let rows = |kind, proxy, application| Rows {
            kind,
            proxy,
            application,
            servers,
            leader,
            only_passing,
            port: self.port.as_deref(),
            extensions: &filters,
        };
        let applications = Applications::new(&instances);
        let has_sidecars = !sidecars.is_empty();
        let sidecars = sidecars.iter().filter(|row| is_selected(row) && row.service.port != 0);
        let mut all: Vec<(Path, Proxy)> = sidecars
            .map(|proxy| {
                if proxy.service.kind.is_typical() {
                    diagnose(rows(PathKind::Native, proxy, Some(proxy)))
                } else {
                    diagnose(rows(PathKind::Sidecar, proxy, applications.behind(proxy)))
                }
            })
            .collect();
        let best = instances.iter().filter(|row| is_selected(row)).min_by_key(|row| row.status());
        if best.is_some() || defaults.is_some_and(|defaults| defaults.destination.is_some()) {
            let diagnose = |proxy| diagnose(rows(PathKind::TerminatingGateway, proxy, best));
            all.extend(gateways.iter().map(diagnose));
        }
        let (mut paths, proxies): (Vec<_>, Vec<_>) = all.into_iter().unzip();
        paths.extend(withdrawn_sidecars(reader, leader, &service));
        target.is_registered = !instances.is_empty() || !paths.is_empty();
        target.is_empty_subset = paths.is_empty()
            && !subset.filter.is_empty()
            && (has_sidecars || (target.is_registered && best.is_none()));
        target.paths = Paths::sample(paths, &proxies);
        for path in &mut target.paths.listed {
            self.explain_closed_listener(reader, &service.tenancy, path);
        }
        (target, proxies)
    }

    /// Refines a configuration fault to `ListenerClosed` by planning the proxy, because its health
    /// check does not distinguish the causes.
    fn explain_closed_listener(&self, reader: &Reader<'_>, tenancy: &Tenancy, path: &mut Path) {
        let is_suspect = path.kind == PathKind::Sidecar && path.fault == Some(Fault::ProxyConfig);
        let Some(internal) = path.internal.as_mut().filter(|_| is_suspect) else { return };
        let tenancy = tenancy.clone();
        let node = path.node.clone();
        let id = internal.proxy_id.clone();
        let proxy = ProxyRef::Registered { tenancy, node, id };
        let query = PlanQuery::new(proxy, self.datacenter.clone(), self.default);
        let Ok(plan) = plan(&Reader::new(reader.store()), &query) else { return };
        let inbound = plan.listeners.iter().filter(|it| it.direction == Direction::Inbound);
        let mut chains = inbound.flat_map(|listener| &listener.filter_chains);
        if chains.any(|chain| matches!(chain.forwarding, Forwarding::Closed { .. })) {
            path.fault = Some(Fault::ListenerClosed);
        }
    }

    fn registration_hint(&self, reader: &Reader<'_>, name: &QualifiedName) -> Option<String> {
        let scope = Scope::local(self.partition());
        let namespace = name.namespace.clone();
        let registered = reader.query(&ServiceList { scope, namespace });
        let names = registered.keys().map(|name| &**name);
        let names = names.filter(|it| **it != *name.name && !it.ends_with(SIDECAR_SUFFIX));
        closest(&name.name, names).map(|name| format!("Did you mean {name}?"))
    }

    /// Finds a terminating gateway that was probably meant to serve `name`.
    fn link_hint(&self, reader: &Reader<'_>, name: &QualifiedName) -> Option<String> {
        let tenancy = Tenancy::all_namespaces(self.partition());
        let entries =
            reader.query(&ConfigEntryList { tenancy, kind: TerminatingGateway::KIND.into() });
        entries.iter().find_map(|entry| {
            let gateway = entry.name();
            let links = TerminatingGateway::of(entry)?.services.iter().map(|it| &*it.name);
            if links.clone().any(|link| name.name.matches(link)) {
                return Some(format!(
                    "terminating-gateway/{gateway} links it; check that a gateway has that name."
                ));
            }
            let link = closest(&name.name, links)?;
            Some(format!("Near miss: terminating-gateway/{gateway} links {link}, not {name}."))
        })
    }

    /// Describes the origin of the export and of the terms, if the source's peer is in a group.
    fn inherited(&self, reader: &Reader<'_>) -> Vec<String> {
        let partition = self.partition();
        let peer = &self.source.peer;
        let Some(group) = groups::of_peer(reader, partition, peer) else { return Vec::new() };
        let name = service_name(&self.destination);
        let origin = ExportConsumers::read(reader, partition).origin(&name, peer, &group);
        let mut lines = groups::describe(reader, partition, peer);
        lines.push(format!("Export: {name} ({origin})"));
        lines
    }

    fn export_hints(&self, reader: &Reader<'_>) -> Vec<String> {
        let name = service_name(&self.destination).case_folded();
        let peer = &self.source.peer;
        if is_withheld(reader, self.partition(), peer) {
            return vec![format!("Nothing is exported to {peer}: its terms need a mesh gateway.")];
        }
        let mut hints = Vec::new();
        for export in reader.query(&ExportedServices { partition: self.partition().clone() }) {
            let exported = QualifiedName { namespace: export.namespace, name: export.service };
            let peers = export.consumers.peers;
            if exported.case_folded() == name && !peers.is_empty() {
                let consumers = ExportConsumers::read(reader, self.partition());
                let as_written = |member: PeerName| {
                    let group = groups::of_peer(reader, self.partition(), &member);
                    group.filter(|it| consumers.lists(&name, it)).unwrap_or(member)
                };
                let peers: BTreeSet<PeerName> = peers.into_iter().map(as_written).collect();
                let peers = Vec::from_iter(peers);
                hints.push(format!("It is exported only to: {}.", peers.join(", ")));
            } else if peers.contains(peer) && closest(&name.name, [&*exported.name]).is_some() {
                hints.push(format!("Near miss: {exported} is exported to {peer}."));
            }
        }
        hints.truncate(MAX_TARGETS);
        hints
    }
}

/// Reads the inbound policy only if an intention names a JWT, because that policy has the rules
/// and the roots of every peer.
fn jwt_problem(reader: &Reader<'_>, service: &Service) -> Option<String> {
    let names_jwt = |tenancy: &Tenancy, name: &str| {
        reader.entry_as::<ServiceIntentions>(tenancy, name).is_some_and(|entry| {
            let mut permissions = entry.sources.iter().flat_map(|it| it.permissions.iter());
            entry.jwt.is_some() || permissions.any(|it| it.jwt.is_some())
        })
    };
    let Service { tenancy, name } = service;
    let may_need_jwt = names_jwt(tenancy, name)
        || names_jwt(tenancy, "*")
        || names_jwt(&Tenancy::all_namespaces(&tenancy.partition), "*");
    may_need_jwt.then(|| InboundPolicy::read(reader, service).jwt_problem).flatten()
}

fn diagnose(rows: Rows<'_>) -> (Path, Proxy) {
    let path = rows.diagnose();
    let proxy = Proxy {
        kind: rows.kind,
        row: rows.proxy.clone(),
        is_in_service: path.is_in_service,
        is_replicated: rows.kind == PathKind::MeshGateway
            || (rows.kind != PathKind::TerminatingGateway && rows.application.is_some()),
        is_checked_only_at_node_address: rows.is_checked_only_at_node_address(),
        other_registered_port: rows.other_registered_port(),
    };
    (path, proxy)
}

/// Returns the sidecars that their agents keep out of the catalog, filtered by ACLs.
fn withdrawn_sidecars(reader: &Reader<'_>, leader: &dyn LeaderView, of: &Service) -> Vec<Path> {
    let query = ProxyStatusQuery { tenancy: of.tenancy.clone(), service: Some(of.name.clone()) };
    let fault = Some(Fault::Withdrawn);
    let path = |report: ProxyReport| Path { node: report.node, fault, ..Path::default() };
    query.withdrawn(reader, leader).into_iter().filter(ProxyReport::is_sidecar).map(path).collect()
}

/// Returns a predicate for the subset's instances. An invalid filter selects nothing, as it does
/// for proxies.
fn selector(subset: &Subset) -> impl Fn(&CheckServiceNode) -> bool + use<> {
    let filter = (!subset.filter.is_empty()).then(|| InstanceFilter::new(&subset.filter).ok());
    move |row| match &filter {
        None => true,
        Some(filter) => filter.as_ref().and_then(|filter| filter.matches(row)) == Some(true),
    }
}

/// The instances of a service, by node.
struct Applications<'r>(BTreeMap<&'r str, Vec<&'r CheckServiceNode>>);

impl<'r> Applications<'r> {
    fn new(instances: &'r [CheckServiceNode]) -> Self {
        let mut by_node: BTreeMap<&str, Vec<_>> = BTreeMap::new();
        for instance in instances {
            by_node.entry(&instance.node.node).or_default().push(instance);
        }
        Self(by_node)
    }

    /// Returns the instance behind `sidecar`. A sidecar that names no instance is matched by the
    /// port to which it forwards.
    fn behind(&self, sidecar: &CheckServiceNode) -> Option<&'r CheckServiceNode> {
        let proxy = &sidecar.service.proxy;
        let mut on_node = self.0.get(&*sidecar.node.node)?.iter().copied();
        on_node.find(|instance| match &*proxy.destination_service_id {
            "" => instance.service.port == proxy.local_service_port,
            id => instance.service.id.eq_ignore_ascii_case(id),
        })
    }
}
