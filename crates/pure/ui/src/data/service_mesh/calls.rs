//! Adds health, gateways and the effective intention to a pair of services.

use std::collections::BTreeMap;

use model::{
    MeshGatewayMode, Scope, ServiceKind, Str, Tenancy,
    acl::{Access, Permission, Resource},
    intention::{Caller, Service},
};
use serde::{Deserialize, Serialize};
use state::{
    Reader,
    exports::Consumers,
    query::{self, LeaderView},
};

use super::{
    directory::{Directory, Party, Presence, ServiceRef},
    links::{Link, Origin},
    proxies::{ProxyFault, ProxyRow},
};
use crate::data::rule::Effect;

/// A configured path from one service to another.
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
}

/// The authorization of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Intention(Effect),
    /// No intention matches, so the serving agent's default policy applies.
    DefaultPolicy,
    /// No L7 permission allows a request, and the default policy decides those that match none.
    NoPermissionAllows,
    /// An L7 permission denies every request, and none before it allows one.
    EveryRequestDenied,
    NotExported,
    /// The destination accepts no mesh connections.
    NotInMesh,
    /// Another cluster decides, or the destination is known only at the time of the call.
    Elsewhere,
    /// The token lacks `service:read` on the destination.
    Hidden,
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

/// Turns the links of one page into calls.
pub(super) struct Calls<'l> {
    directory: Directory<'l>,
    rules: BTreeMap<ServiceRef, Vec<mesh::Rule>>,
    /// The consumers of each exported service, by its partition. Not filtered by ACLs.
    exports: BTreeMap<Str, BTreeMap<ServiceRef, Consumers>>,
    /// `true` for each subset that is down, by service and name.
    subsets: BTreeMap<(ServiceRef, Str), bool>,
    may_hide_peering: bool,
    pub(super) mesh_gateways: Gateway,
}

impl<'l> Calls<'l> {
    pub(super) fn new(reader: &Reader<'_>, leader: &'l dyn LeaderView, partition: &Str) -> Self {
        let kind = ServiceKind::MeshGateway;
        let gateway =
            ServiceRef::new("", partition, &Tenancy::default().namespace, &kind.as_str().into());
        let gateways =
            reader.query(&query::InstancesOfKind { scope: Scope::local(partition), kind });
        let tenancy = Tenancy::of_partition(partition);
        let read_peerings = Permission::unnamed(Resource::Peering, Access::Read, &tenancy);
        Self {
            directory: Directory::new(reader, leader, partition),
            rules: BTreeMap::new(),
            exports: BTreeMap::new(),
            subsets: BTreeMap::new(),
            may_hide_peering: reader.missing_permission(&read_peerings).is_some(),
            mesh_gateways: Gateway {
                role: GatewayRole::LocalMesh,
                presence: Presence::of(&gateways).unwrap_or_else(|| gateway.absence(reader)),
                proxy_fault: ProxyFault::of(gateways.iter().map(|it| ProxyRow::new(it, leader))),
            },
        }
    }

    pub(super) fn party(&mut self, reader: &Reader<'_>, service: &ServiceRef) -> Party {
        self.directory.get(reader, service).party.clone()
    }

    pub(super) fn resolve(&mut self, reader: &Reader<'_>, link: Link) -> Call {
        let destination = self.directory.get(reader, &link.destination);
        let mut source = self.party(reader, &link.source);
        if !link.source.peer.is_local() && !matches!(source.presence, Presence::Known { .. }) {
            // A peer need not export the services that call this cluster.
            source.presence = Presence::Untracked;
        }
        let to = &link.destination;
        let is_remote = to.is_remote();
        let verdict = if to.is_hidden() {
            Verdict::Hidden
        } else if link.origin == Origin::Linked {
            Verdict::Elsewhere
        } else if destination.missing_sidecars == Some(Presence::Absent) {
            Verdict::NotInMesh
        } else if is_remote || to.is_query {
            Verdict::Elsewhere
        } else if to.is_readable(reader) {
            self.decide(reader, &link)
        } else {
            Verdict::Hidden
        };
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
            source,
            destination: destination.party.clone(),
            origin: link.origin,
            verdict,
            gateways: gateway.into_iter().chain(terminating).collect(),
            empty_subsets,
            may_hide_sidecars: destination.missing_sidecars == Some(Presence::Hidden),
            may_hide_peering: self.may_hide_peering,
        }
    }

    /// Decides as the destination's proxies do, with all intentions. `service:read` on the
    /// destination entitles a token to the decision, as in `consul intention check`.
    fn decide(&mut self, reader: &Reader<'_>, link: &Link) -> Verdict {
        let (from, to) = (&link.source, &link.destination);
        if !to.is_wildcard() && !self.is_exported(reader, from, to) {
            return Verdict::NotExported;
        }
        let rules = self.rules.entry(to.key()).or_insert_with(|| {
            let service = Service { name: to.name.clone(), tenancy: to.tenancy() };
            let query = query::IntentionsTo { services: vec![service.clone()] };
            let entries = reader.query_unfiltered(&query);
            mesh::rules(entries.iter().map(|entry| &**entry), &service)
        });
        let tenancy = if from.peer.is_local() {
            from.tenancy()
        } else {
            Tenancy { namespace: from.namespace.clone(), ..Tenancy::default() }
        };
        let service = Service { name: from.name.clone(), tenancy };
        let caller = Caller { peer: from.peer.clone(), service };
        match rules.iter().find(|rule| rule.matches_caller(&caller)) {
            None => Verdict::DefaultPolicy,
            Some(rule) if rule.allows() => Verdict::Intention(Effect::Allow),
            Some(rule) if rule.source.permissions.is_empty() => Verdict::Intention(Effect::Deny),
            Some(rule) if rule.may_allow_request(false) => Verdict::Intention(Effect::L7),
            Some(rule) if rule.may_allow_request(true) => Verdict::NoPermissionAllows,
            Some(_) => Verdict::EveryRequestDenied,
        }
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
            peer => consumers.peers.iter().any(|other| other.matches(peer)),
        })
    }
}
