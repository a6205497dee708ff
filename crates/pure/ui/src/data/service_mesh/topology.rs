//! The calls of one service, and those of a namespace.

use std::collections::BTreeMap;

use model::{
    PeerName, ServiceName,
    tenancy::{default_name, namespace_matches},
};
use serde::{Deserialize, Serialize};
use state::{Reader, query::LeaderView};
use troubleshoot::topology::{
    Call, Calls, Gateway, Link, Links, Origin, Party, Presence, ServiceRef, WILDCARD,
};

use crate::{
    data::{catalog::export_consumers, service::Service},
    location::PageLocation,
};

/// A service with its downstreams and upstreams.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceTopology {
    pub party: Party,
    pub downstreams: Vec<Call>,
    pub upstreams: Vec<Call>,
    /// `true` if the service can also call services that are not among its upstreams.
    pub is_transparent: bool,
}

impl ServiceTopology {
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        location: &PageLocation,
        name: &ServiceName,
    ) -> Option<Self> {
        let partition = &location.tenancy.partition;
        let service = location.service(name);
        if !service.is_readable(reader) {
            return None;
        }
        let links = Links::read(reader, &location.tenancy, &location.datacenter, Some(&service));
        let key = service.key();
        let mut calls = Calls::new(reader, leader, partition, &location.datacenter);
        let all = calls.with_observed(reader, &location.tenancy, links.all, &[key.clone()].into());
        let (mut inbound, outbound): (Vec<Link>, Vec<Link>) =
            all.into_iter().partition(|link| link.destination.key() == key);
        let party = calls.party(reader, &service);
        if service.peer.is_local() {
            let mut exports = export_consumers(reader, &location.tenancy);
            for peer in exports.remove(name).unwrap_or_default() {
                let source = ServiceRef::new(&peer, partition, &default_name(), &WILDCARD.into());
                if !inbound.iter().any(|link| link.source.peer == source.peer) {
                    inbound.push(Link::new(source, service.clone(), Origin::Export));
                }
            }
        }
        // A wildcard intention matches any name, so it is no evidence that the service exists.
        let exists = matches!(party.presence, Presence::Known { .. })
            || inbound.iter().chain(&outbound).any(|link| link.origin != Origin::Intention)
            || Service::read(reader, location, name).is_some();
        let mut resolve = |links: Vec<Link>| -> Vec<Call> {
            links.into_iter().map(|link| calls.resolve(reader, link)).collect()
        };
        exists.then(|| Self {
            party,
            downstreams: resolve(inbound),
            upstreams: resolve(outbound),
            is_transparent: links.is_transparent,
        })
    }
}

/// The calls from and to the services of one namespace.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerTopology {
    /// The calls that cross a peering.
    pub calls: Vec<Call>,
    #[serde(default)]
    pub local_calls: Vec<Call>,
    /// Number of the namespace's services that are exported to each peer.
    pub exports: Vec<(PeerName, usize)>,
    pub mesh_gateways: Gateway,
}

impl PeerTopology {
    pub(super) fn read(
        reader: &Reader<'_>,
        leader: &dyn LeaderView,
        location: &PageLocation,
    ) -> Self {
        let tenancy = &location.tenancy;
        let is_here = |service: &ServiceRef| {
            namespace_matches(&tenancy.namespace, &service.namespace)
                || &*service.namespace == WILDCARD
        };
        let has_end_here = |link: &Link| {
            [&link.source, &link.destination]
                .into_iter()
                .any(|end| end.peer.is_local() && is_here(end))
        };
        let Links { all, mut meshed, .. } =
            Links::read(reader, tenancy, &location.datacenter, None);
        meshed.retain(is_here);
        let mut resolver = Calls::new(reader, leader, &tenancy.partition, &location.datacenter);
        let links = resolver.with_observed(reader, tenancy, all, &meshed);
        let (calls, local_calls) = links
            .into_iter()
            .filter(has_end_here)
            .map(|link| resolver.resolve(reader, link))
            .partition(|call| call.peer().is_some());
        let mut exports: BTreeMap<PeerName, usize> = BTreeMap::new();
        for peer in export_consumers(reader, tenancy).into_values().flatten() {
            *exports.entry(peer).or_default() += 1;
        }
        Self {
            calls,
            local_calls,
            exports: exports.into_iter().collect(),
            mesh_gateways: resolver.mesh_gateways,
        }
    }
}
