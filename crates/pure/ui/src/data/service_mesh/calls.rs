//! Adds health, gateways and the effective intention to a pair of services.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    Scope, Str, Tenancy,
    catalog::MESH_GATEWAY,
    intention::{Caller, Service},
};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use super::{
    directory::{Directory, Party, Presence, ServiceRef},
    links::{Link, Origin},
};
use crate::data::rule::Effect;

/// A configured path from one service to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    pub source: Party,
    pub destination: Party,
    pub origin: Origin,
    pub verdict: Verdict,
    pub gateway: Option<Gateway>,
    /// Subsets of the destination that get a part of the traffic and have no healthy instance.
    pub empty_subsets: Vec<Str>,
    /// `true` if the destination's instances are visible, but ACLs may hide their sidecars.
    pub may_hide_sidecars: bool,
}

/// The authorization of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Verdict {
    Intention(Effect),
    /// No intention matches, so the serving agent's default policy applies.
    DefaultPolicy,
    NotExported,
    /// The destination accepts no mesh connections.
    NotInMesh,
    /// Another cluster decides, or the destination is known only at the time of the call.
    Elsewhere,
    /// The token lacks `service:read` on the destination.
    Hidden,
}

/// A gateway on the path of a call.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Gateway {
    pub role: GatewayRole,
    pub presence: Presence,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum GatewayRole {
    LocalMesh,
    RemoteMesh,
    Terminating,
}

/// Turns the links of one page into calls.
#[derive(Debug)]
pub(super) struct Calls {
    directory: Directory,
    rules: BTreeMap<ServiceRef, Vec<mesh::Rule>>,
    /// The peers of each exported service, not filtered by ACLs.
    exports: BTreeMap<ServiceRef, BTreeSet<Str>>,
    /// `true` for each subset that is down, by service and name.
    subsets: BTreeMap<(ServiceRef, Str), bool>,
    pub(super) mesh_gateways: Presence,
}

impl Calls {
    pub(super) fn new(reader: &Reader<'_>, partition: &Str) -> Self {
        let mut exports = BTreeMap::new();
        let query = query::ExportedServices { partition: partition.clone() };
        for export in reader.query_unfiltered(&query) {
            let service = ServiceRef::new("", partition, &export.namespace, &export.service);
            exports.insert(service.key(), export.consumers.peers);
        }
        let kind: Str = MESH_GATEWAY.into();
        let gateway = ServiceRef::new("", partition, &Tenancy::default().namespace, &kind);
        let gateways =
            reader.query(&query::InstancesOfKind { scope: Scope::local(partition), kind });
        Self {
            directory: Directory::default(),
            rules: BTreeMap::new(),
            exports,
            subsets: BTreeMap::new(),
            mesh_gateways: Presence::of(&gateways).unwrap_or_else(|| gateway.absence(reader)),
        }
    }

    pub(super) fn party(&mut self, reader: &Reader<'_>, service: &ServiceRef) -> Party {
        self.directory.get(reader, service).party.clone()
    }

    pub(super) fn resolve(&mut self, reader: &Reader<'_>, link: Link) -> Call {
        let destination = self.directory.get(reader, &link.destination);
        let mut source = self.party(reader, &link.source);
        if !link.source.peer.is_empty() && !matches!(source.presence, Presence::Known { .. }) {
            // A peer need not export the services that call this cluster.
            source.presence = Presence::Untracked;
        }
        let to = &link.destination;
        let is_remote = !to.peer.is_empty() || !to.datacenter.is_empty();
        let verdict = if link.origin == Origin::Linked {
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
        let local = Gateway { role: GatewayRole::LocalMesh, presence: self.mesh_gateways };
        let is_inbound = !link.source.peer.is_empty();
        let gateway = match &*link.mode {
            "local" if is_remote => Some(local),
            "remote" if is_remote => {
                Some(Gateway { role: GatewayRole::RemoteMesh, presence: Presence::Untracked })
            }
            _ if is_inbound && matches!(local.presence, Presence::Known { .. }) => Some(local),
            _ if link.origin == Origin::Linked => None,
            _ => destination
                .terminating_gateways
                .map(|presence| Gateway { role: GatewayRole::Terminating, presence }),
        };
        Call {
            source,
            destination: destination.party.clone(),
            origin: link.origin,
            verdict,
            gateway,
            empty_subsets,
            may_hide_sidecars: destination.missing_sidecars == Some(Presence::Hidden),
        }
    }

    /// Decides as the destination's proxies do, with all intentions. `service:read` on the
    /// destination entitles a token to the decision, as in `consul intention check`.
    fn decide(&mut self, reader: &Reader<'_>, link: &Link) -> Verdict {
        let (from, to) = (&link.source, &link.destination);
        if !from.peer.is_empty() && !to.is_wildcard() {
            let mut peers = self.exports.get(&to.key()).into_iter().flatten();
            if !peers.any(|peer| peer.eq_ignore_ascii_case(&from.peer)) {
                return Verdict::NotExported;
            }
        }
        let rules = self.rules.entry(to.key()).or_insert_with(|| {
            let service = Service { name: to.name.clone(), tenancy: to.tenancy() };
            let query = query::IntentionsTo { services: vec![service.clone()] };
            let entries = reader.query_unfiltered(&query);
            mesh::rules(entries.iter().map(|entry| &**entry), &service)
        });
        let tenancy = match from.peer.is_empty() {
            true => from.tenancy(),
            false => Tenancy { namespace: from.namespace.clone(), ..Tenancy::default() },
        };
        let service = Service { name: from.name.clone(), tenancy };
        let caller = Caller { peer: from.peer.clone(), service };
        match rules.iter().find(|rule| rule.matches_caller(&caller)) {
            None => Verdict::DefaultPolicy,
            Some(rule) if rule.allows() => Verdict::Intention(Effect::Allow),
            Some(rule) if rule.source.permissions.is_empty() => Verdict::Intention(Effect::Deny),
            Some(_) => Verdict::Intention(Effect::L7),
        }
    }
}
