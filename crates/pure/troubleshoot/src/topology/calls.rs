//! Adds health, gateways and the effective intention to a pair of services.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    MeshGatewayMode, PeerName, Scope, ServiceKind, Str, Tenancy,
    acl::{Access, Permission, Resource},
    intention::{Caller, Service},
    peering::LiveStatus,
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    exports::Consumers,
    query::{self, LeaderView},
};

use super::{
    directory::{Directory, Party, Presence},
    peer_decision::{PeerDecision, peer_facts},
    proxies::{ProxyFault, ProxyRow},
    recent_calls::{FlowIndex, RecentCalls},
};
use crate::{
    authorization::{self, Verdict},
    call::{PathFacts, StoredPaths, causes},
    destination::delivery_findings,
    links::{Chains, Link, Origin, ServiceRef, hide_unreadable, merge_duplicates},
    quota,
    report::{Finding, Group, Status},
};

/// A configured or observed path from one service to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub source: Party,
    pub destination: Party,
    pub origin: Origin,
    pub verdict: Verdict,
    pub gateways: Vec<Gateway>,
    /// Subsets of the destination that get a part of the traffic and have no healthy instance.
    pub empty_subsets: Vec<Str>,
    /// `true` if the destination's instances are visible, but ACLs may hide their sidecars.
    pub may_hide_sidecars: bool,
    /// `true` if the token lacks `peering:read`.
    pub may_hide_peering: bool,
    /// The destination's hops that are not OK, as a trace finds them without dialing.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub delivery_faults: Vec<DeliveryFault>,
    /// The effect of the import quota of the source's cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quota_fault: Option<DeliveryFault>,
    /// `true` if an import quota is the only problem of the peering's stream, so that `quota_fault`
    /// describes everything that the stream does to this call.
    #[serde(default)]
    pub has_only_quota_trouble: bool,
    /// The last error of the peering's stream, if the token may read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peering_trouble: Option<String>,
    /// `true` if the deciding intention or the source's route requires a JWT for some requests.
    #[serde(default)]
    pub needs_jwt: bool,
    /// The verdict on the recent calls, and their figures. `None` if no proxy reports the calls.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recent: Option<RecentCalls>,
    /// The peer's own findings about the call. `None` unless the destination is in a peer that has
    /// replied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_decision: Option<PeerDecision>,
    /// The hops from the terms to the destination that are not OK, in path order. Release 0.5.0
    /// has only the faults above.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub causes: Vec<Finding>,
    /// The ports that the calls name, where `None` is the default. Empty if they name none.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<Option<Str>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeliveryFault {
    pub status: Status,
    pub summary: String,
    /// Evidence and advice.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub details: Vec<String>,
}

impl From<Finding> for DeliveryFault {
    fn from(finding: Finding) -> Self {
        Self { details: finding.details(), status: finding.status, summary: finding.summary }
    }
}

impl DeliveryFault {
    /// Evaluates the sidecars or mesh gateways that a peer exports for a service.
    fn of_import(endpoints: Presence) -> Option<Self> {
        let Presence::Known { healthy, instances, .. } = endpoints else { return None };
        let status = endpoints.status();
        let summary = format!("{healthy} of {instances} imported sidecars or gateways get calls");
        (status != Status::Ok).then_some(Self { status, summary, details: Vec::new() })
    }
}

/// A gateway on the path of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gateway {
    pub role: GatewayRole,
    pub presence: Presence,
    pub proxy_fault: Option<ProxyFault>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GatewayRole {
    LocalMesh,
    RemoteMesh,
    Terminating,
}

impl GatewayRole {
    pub const fn label(self) -> &'static str {
        match self {
            Self::LocalMesh => "local mesh gateway",
            Self::RemoteMesh => "remote mesh gateway",
            Self::Terminating => "terminating gateway",
        }
    }
}

impl Call {
    /// Returns the peer at either end of the call, if it crosses a peering.
    pub fn peer(&self) -> Option<&PeerName> {
        [&self.source.service.peer, &self.destination.service.peer]
            .into_iter()
            .find(|peer| !peer.is_local())
    }
}

/// Turns the links of one page into calls.
pub struct Calls<'l> {
    leader: &'l dyn LeaderView,
    datacenter: Str,
    directory: Directory<'l>,
    flows: FlowIndex<'l>,
    /// Delivery faults, by destination, port and whether the source is local.
    faults: BTreeMap<(ServiceRef, Option<Str>, bool), Vec<Finding>>,
    paths: StoredPaths,
    /// The status of each peering's stream, by partition and peer.
    streams: BTreeMap<(Str, PeerName), Option<LiveStatus>>,
    rules: BTreeMap<ServiceRef, Vec<mesh::Rule>>,
    /// The consumers of each exported service, by its partition. Not filtered by ACLs.
    exports: BTreeMap<Str, BTreeMap<ServiceRef, Consumers>>,
    /// `true` for each subset that is down, by service and name.
    subsets: BTreeMap<(ServiceRef, Str), bool>,
    may_hide_peering: bool,
    pub mesh_gateways: Gateway,
}

impl std::fmt::Debug for Calls<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Calls").finish_non_exhaustive()
    }
}

impl<'l> Calls<'l> {
    pub fn new(
        reader: &Reader<'_>,
        leader: &'l dyn LeaderView,
        partition: &Str,
        datacenter: &Str,
    ) -> Self {
        let kind = ServiceKind::MeshGateway;
        let gateway =
            ServiceRef::new("", partition, &Tenancy::default().namespace, &kind.as_str().into());
        let gateways =
            reader.query(&query::InstancesOfKind { scope: Scope::local(partition), kind });
        let tenancy = Tenancy::of_partition(partition);
        let read_peerings = Permission::unnamed(Resource::Peering, Access::Read, &tenancy);
        Self {
            leader,
            datacenter: datacenter.clone(),
            directory: Directory::new(reader, leader, partition),
            flows: FlowIndex::new(reader, leader, partition, datacenter),
            faults: BTreeMap::new(),
            paths: StoredPaths::default(),
            streams: BTreeMap::new(),
            rules: BTreeMap::new(),
            exports: BTreeMap::new(),
            subsets: BTreeMap::new(),
            may_hide_peering: reader.missing_permission(&read_peerings).is_some(),
            mesh_gateways: Gateway {
                role: GatewayRole::LocalMesh,
                presence: Presence::of(&gateways).unwrap_or_else(|| gateway.absence(reader)),
                proxy_fault: ProxyFault::of(
                    gateways.iter().map(|it| ProxyRow::new(reader, it, leader)),
                ),
            },
        }
    }

    pub fn party(&mut self, reader: &Reader<'_>, service: &ServiceRef) -> Party {
        self.directory.get(reader, service).party.clone()
    }

    /// Adds the calls of `services` that only their proxies' reports show, such as those of a
    /// transparent proxy, or of a peer's service that no intention names.
    pub fn with_observed(
        &mut self,
        reader: &Reader<'_>,
        tenancy: &Tenancy,
        mut links: Vec<Link>,
        services: &BTreeSet<ServiceRef>,
    ) -> Vec<Link> {
        let mut known = BTreeSet::new();
        for link in links.iter().flat_map(|it| it.other_ports.iter().chain([it])) {
            let names = link.upstreams.iter().chain([&link.destination]);
            known.extend(names.map(|to| (link.source.key(), to.key(), link.port.clone())));
        }
        let mut chains = Chains::new(&self.datacenter);
        for service in services {
            for link in self.flows.links(service) {
                let Link { source: from, destination: to, port, .. } = &link;
                // Skip a peer's calls to a service that is not exported. They are the second leg of
                // a call, which a mesh gateway routes from an export to a target of its chain.
                let is_second_leg = !from.peer.is_local() && !self.is_exported(reader, from, to);
                if is_second_leg || !known.insert((from.key(), to.key(), port.clone())) {
                    continue;
                }
                let is_outbound = services.contains(&from.key());
                for mut link in if is_outbound { chains.expand(reader, link) } else { vec![link] } {
                    hide_unreadable(reader, tenancy, &mut link);
                    links.push(link);
                }
            }
        }
        merge_duplicates(links)
    }

    /// Evaluates each port of the link by itself, so that the call has the faults of all.
    pub fn resolve(&mut self, reader: &Reader<'_>, mut link: Link) -> Call {
        let others = std::mem::take(&mut link.other_ports);
        let mut ports = vec![link.port.clone()];
        let mut call = self.resolve_port(reader, link);
        for other in others {
            // An intention or a failover only makes calls possible.
            let is_declared = other.origin == Origin::Upstream;
            let port = other.port.clone();
            let Call { recent, causes, .. } = self.resolve_port(reader, other);
            if is_declared || recent.as_ref().is_some_and(|it| it.calls > 0) {
                ports.push(port);
                call.recent = RecentCalls::combine(call.recent, recent);
                let new: Vec<_> =
                    causes.into_iter().filter(|it| !call.causes.contains(it)).collect();
                call.causes.extend(new);
            }
        }
        if ports != [None] {
            ports.sort();
            call.ports = ports;
        }
        call
    }

    fn resolve_port(&mut self, reader: &Reader<'_>, link: Link) -> Call {
        let destination = self.directory.get(reader, &link.destination);
        let mut source = self.party(reader, &link.source);
        if !link.source.peer.is_local() && !matches!(source.presence, Presence::Known { .. }) {
            // A peer's caller is not missing just because it is not imported, since a peer need not
            // export the services that call this cluster.
            source.presence = Presence::Untracked;
        }
        let to = &link.destination;
        let is_remote = to.is_remote();
        let mut needs_jwt = link.needs_jwt;
        let verdict = if to.is_hidden() {
            Verdict::Hidden
        } else if link.origin == Origin::Linked {
            Verdict::Elsewhere
        } else if destination.missing_sidecars == Some(Presence::Absent) {
            Verdict::NotInMesh
        } else if is_remote || to.is_query {
            Verdict::Elsewhere
        } else if to.is_readable(reader) {
            let (verdict, has_jwt_rule) = self.decide(reader, &link);
            needs_jwt |= has_jwt_rule;
            verdict
        } else {
            Verdict::Hidden
        };
        let reply = peer_facts(reader, self.leader, &link.source, to, link.port.clone());
        let peer_decision =
            reply.map(|(facts, subject)| PeerDecision::of(facts.findings(&subject)));
        let mut hops = self.delivery_faults(reader, &link, verdict);
        let mut delivery_faults: Vec<_> = hops.iter().cloned().map(DeliveryFault::from).collect();
        let imported = destination.endpoints.filter(|_| is_remote);
        delivery_faults.extend(imported.and_then(DeliveryFault::of_import));
        hops.extend(peer_decision.iter().flat_map(|it| it.faults.clone()));
        let causes = self.causes(reader, &link, hops);
        // An agent of release 0.5.0 expects a missing tunnel among the delivery faults.
        let tunnel = causes.iter().find(|it| it.is_broken() && it.code.group() == Group::Tunnel);
        delivery_faults.extend(tunnel.cloned().map(DeliveryFault::from));
        let may_have_endpoints =
            destination.endpoints.is_some() || to.absence(reader) == Presence::Hidden;
        let quota_fault = self.quota_hop(reader, &link, may_have_endpoints).map(Into::into);
        let far = if link.source.peer.is_local() { to } else { &link.source };
        let live = self.streams.get(&(far.partition.clone(), far.peer.clone()));
        let live = live.and_then(Option::as_ref).filter(|it| it.trouble.is_some());
        let has_only_quota_trouble = live.is_some_and(|it| it.trouble == it.quota_trouble());
        let peering_trouble =
            live.filter(|_| !self.may_hide_peering).and_then(|it| it.trouble.clone());
        let mut empty_subsets = Vec::new();
        for (name, subset) in &link.subsets {
            let is_down = || to.subset_presence(reader, subset).is_none_or(Presence::is_down);
            if *self.subsets.entry((to.key(), name.clone())).or_insert_with(is_down) {
                empty_subsets.push(name.clone());
            }
        }
        let local = &self.mesh_gateways;
        let other = |role, presence| Gateway { role, presence, proxy_fault: None };
        let is_inbound = !link.source.peer.is_local();
        let gateway = match link.mode {
            _ if verdict == Verdict::NotInMesh && !is_remote => None,
            MeshGatewayMode::Local if is_remote => Some(local.clone()),
            MeshGatewayMode::Remote if is_remote => {
                Some(other(GatewayRole::RemoteMesh, Presence::Untracked))
            }
            _ if is_inbound && local.presence != Presence::Absent => Some(local.clone()),
            _ => None,
        };
        let terminating =
            destination.terminating_gateways.filter(|_| link.origin != Origin::Linked);
        let terminating = terminating.map(|presence| other(GatewayRole::Terminating, presence));
        Call {
            recent: self.flows.recent_calls(reader, &link, &mut self.paths),
            peer_decision,
            causes,
            source,
            destination: destination.party.clone(),
            origin: link.origin,
            verdict,
            gateways: gateway.into_iter().chain(terminating).collect(),
            empty_subsets,
            may_hide_sidecars: destination.missing_sidecars == Some(Presence::Hidden),
            may_hide_peering: self.may_hide_peering,
            delivery_faults,
            quota_fault,
            has_only_quota_trouble,
            peering_trouble,
            needs_jwt,
            ports: Vec::new(),
        }
    }

    fn causes(
        &mut self,
        reader: &Reader<'_>,
        link: &Link,
        destination: Vec<Finding>,
    ) -> Vec<Finding> {
        let to = &link.destination;
        let is_import = !to.peer.is_local() && to.is_in_catalog();
        let mut facts = if is_import && to.absence(reader) == Presence::Absent {
            self.paths.endpoints(reader, self.leader, link)
        } else if let Some(facts) = self.paths.port_fault(reader, self.leader, link) {
            facts
        } else {
            PathFacts { has_instances: is_import, ..PathFacts::default() }
        };
        facts.destination = destination;
        // Permission to read imports does not cover the peering's effect on the peer's calls.
        let mut hops = if to.is_hidden() || (self.may_hide_peering && !is_import) {
            causes(&link.subject(), facts)
        } else {
            self.paths.causes(reader, self.leader, &link.subject(), facts)
        };
        hops.retain(|hop| hop.status != Status::Ok);
        hops
    }

    fn quota_hop(
        &mut self,
        reader: &Reader<'_>,
        link: &Link,
        has_instances: bool,
    ) -> Option<Finding> {
        let to = &link.destination;
        let ServiceRef { partition, peer, .. } =
            [&link.source, to].into_iter().find(|end| !end.peer.is_local())?;
        // Any token that may read imports may see this cluster's quota, but seeing the peer's quota
        // requires `peering:read`.
        let is_hidden = to.peer.is_local() && self.may_hide_peering;
        if is_hidden || !to.is_in_catalog() || !to.is_readable(reader) {
            return None;
        }
        let read = || {
            let query = query::PeeringGet { partition: partition.clone(), name: peer.clone() };
            let row = reader.query_unfiltered(&query)?;
            self.leader.with_live_state(&row).live
        };
        let live =
            self.streams.entry((partition.clone(), peer.clone())).or_insert_with(read).as_ref()?;
        let service = Service { name: to.name.clone(), tenancy: to.tenancy() };
        if to.peer.is_local() {
            quota::export_hop(live, peer, &service)
        } else {
            quota::import_hop(live, peer, &service, has_instances)
        }
    }

    /// Returns the faults that a trace would find, without dialing, between the mesh and the link's
    /// destination. Returns none unless this cluster's proxies receive the call.
    fn delivery_faults(
        &mut self,
        reader: &Reader<'_>,
        link: &Link,
        verdict: Verdict,
    ) -> Vec<Finding> {
        let to = &link.destination;
        let arrives = !matches!(
            verdict,
            Verdict::Hidden | Verdict::Elsewhere | Verdict::NotInMesh | Verdict::NotExported
        );
        // The trace's rules cover all instances, so they apply to a subset only if all are down.
        let applies = link.subsets.is_empty() || self.party(reader, to).presence.is_down();
        if !arrives || !to.is_in_catalog() || !applies {
            return Vec::new();
        }
        // Without `mesh:read`, evaluate the call as if its source were local. As in a trace, the
        // hops that only a peer's calls take are hidden from such a token.
        let partition = Tenancy::of_partition(&to.partition);
        let read_mesh = Permission::unnamed(Resource::Mesh, Access::Read, &partition);
        let peer = if reader.missing_permission(&read_mesh).is_none() {
            link.source.peer.clone()
        } else {
            PeerName::local()
        };
        let find = || {
            let service = Service { name: to.name.clone(), tenancy: to.tenancy() };
            delivery_findings(
                reader,
                self.leader,
                &peer,
                service,
                link.port.clone(),
                &self.datacenter,
            )
        };
        self.faults
            .entry((to.key(), link.port.clone(), peer.is_local()))
            .or_insert_with(find)
            .clone()
    }

    /// Returns the verdict of the destination's proxies on the link, and `true` if the deciding
    /// intention requires a JWT.
    ///
    /// All intentions are evaluated, even those that the token may not read. `service:read` on the
    /// destination entitles a token to the decision, as in `consul intention check`.
    fn decide(&mut self, reader: &Reader<'_>, link: &Link) -> (Verdict, bool) {
        let from = &link.source;
        let to = &link.destination;
        if !to.is_wildcard() && !self.is_exported(reader, from, to) {
            return (Verdict::NotExported, false);
        }
        let rules = self.rules.entry(to.key()).or_insert_with(|| {
            let service = Service { name: to.name.clone(), tenancy: to.tenancy() };
            mesh::rules_for(reader, &service)
        });
        let tenancy = if from.peer.is_local() {
            from.tenancy()
        } else {
            Tenancy { namespace: from.namespace.clone(), ..Tenancy::default() }
        };
        let service = Service { name: from.name.clone(), tenancy };
        let caller = Caller { peer: from.peer.clone(), service };
        let rule = rules.iter().find(|rule| rule.matches_caller(&caller));
        (Verdict::of(rule), rule.is_some_and(authorization::needs_jwt))
    }

    /// Returns `true` if `to` is exported to the peer or partition of `from`, or need not be.
    fn is_exported(&mut self, reader: &Reader<'_>, from: &ServiceRef, to: &ServiceRef) -> bool {
        if from.peer.is_local() && from.partition == to.partition {
            return true;
        }
        let exports = self.exports.entry(to.partition.clone()).or_insert_with(|| {
            let query = query::ExportedServices { partition: to.partition.clone() };
            let exports = reader.query_unfiltered(&query).into_iter().map(|export| {
                let service =
                    ServiceRef::new("", &to.partition, &export.namespace, &export.service);
                (service.key(), export.consumers)
            });
            exports.collect()
        });
        exports.get(&to.key()).is_some_and(|consumers| match &*from.peer {
            "" => consumers.partitions.contains(&from.partition),
            // Compare case-sensitively, as the exporter does. A peering's name is always lowercase.
            peer => consumers.peers.contains(peer),
        })
    }
}
