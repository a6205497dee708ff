//! Maps the locality in a name to a catalog scope and back. Names in answers are qualified so that
//! querying this agent for them finds the same row.

use std::net::IpAddr;

use model::{Scope, Str, Tenancy, tenancy::DEFAULT};

use super::Answerer;
use crate::{
    DomainName,
    lookup::Wanted,
    name::hexadecimal,
    place::{Cluster, Place},
};

/// Catalog scope and namespace of a lookup.
#[derive(Clone, Debug)]
pub(super) struct Locality {
    pub(super) scope: Scope,
    pub(super) namespace: Str,
}

impl Locality {
    /// Returns the default namespace of a local partition.
    pub(super) fn local(partition: &str) -> Self {
        Self { scope: Scope::local(partition), namespace: DEFAULT.into() }
    }

    pub(super) fn imported(&self) -> bool {
        !self.scope.is_local()
    }

    pub(super) fn wanted<'w>(
        &'w self,
        service: &'w str,
        tag: Option<&'w str>,
        connect: bool,
    ) -> Wanted<'w> {
        Wanted {
            scope: &self.scope,
            namespace: &self.namespace,
            service,
            tag,
            connect,
            ingress: false,
        }
    }
}

impl Answerer<'_> {
    /// Returns `true` if the partition and namespace in a name exist. For a peer only the partition
    /// is checked, because its namespaces are known only through imports.
    pub(super) fn exists(&self, place: &Place) -> bool {
        if place.partition.is_none() && place.namespace.is_none() {
            return true;
        }
        let partition = self.partition(place);
        self.catalog.has_namespace(match place.cluster {
            Cluster::Peer(_) => Tenancy::of_partition(&partition),
            Cluster::Here | Cluster::Datacenter(_) => {
                Tenancy { partition: partition.into(), namespace: namespace(place) }
            }
        })
    }

    /// Resolves a name's locality. Returns `None` for another datacenter, which is unreachable.
    pub(super) fn locality(&self, place: &Place) -> Option<Locality> {
        let partition = self.partition(place);
        let scope = match &place.cluster {
            Cluster::Here => Scope::local(&partition),
            Cluster::Peer(peer) => Scope::peer(&partition, peer),
            Cluster::Datacenter(name) if name.eq_ignore_ascii_case(&self.zone.datacenter) => {
                Scope::local(&partition)
            }
            Cluster::Datacenter(_) => return None,
        };
        Some(Locality { scope, namespace: namespace(place) })
    }

    /// Returns the partition in the name, or else the agent's.
    pub(super) fn partition(&self, place: &Place) -> String {
        let own = || self.zone.partition.clone();
        place.partition.as_ref().map_or_else(own, |said| said.to_lowercase())
    }

    /// Returns a node's DNS name, or `None` if it would not be a valid domain name.
    pub(super) fn node_name(
        &self,
        node: &str,
        at: &Locality,
        zone: &DomainName,
    ) -> Option<DomainName> {
        zone.prepend(&format!("{node}.node.{}", self.suffix(at, false)))
    }

    /// Returns a service's DNS name, or `None` if it would not be a valid domain name.
    pub(super) fn service_name(
        &self,
        service: &str,
        at: &Locality,
        zone: &DomainName,
    ) -> Option<DomainName> {
        zone.prepend(&format!("{service}.service.{}", self.suffix(at, true)))
    }

    /// Formats the locality suffix: `dc1`, `team.ap.dc1.dc`, `dev.ns.dc1.dc`, `east.peer` and so
    /// on. An agent in a non-default partition always includes the partition, because a name
    /// without one would refer to its own.
    fn suffix(&self, at: &Locality, namespaced: bool) -> String {
        let mut parts = String::new();
        if namespaced && *at.namespace != *DEFAULT {
            parts += &format!("{}.ns.", at.namespace);
        }
        if *at.scope.partition != *DEFAULT || self.zone.partition != DEFAULT {
            parts += &format!("{}.ap.", at.scope.partition);
        }
        let datacenter = &self.zone.datacenter;
        match (&*at.scope.peer, parts.as_str()) {
            ("", "") => datacenter.clone(),
            ("", parts) => format!("{parts}{datacenter}.dc"),
            (peer, parts) => format!("{parts}{peer}.peer"),
        }
    }

    /// Returns the `addr` name that encodes an IP address. The datacenter is omitted for imported
    /// instances.
    pub(super) fn address_name(
        &self,
        ip: IpAddr,
        at: &Locality,
        zone: &DomainName,
    ) -> Option<DomainName> {
        let hex = hexadecimal(ip);
        if at.imported() {
            zone.prepend(&format!("{hex}.addr"))
        } else {
            zone.prepend(&format!("{hex}.addr.{}", self.zone.datacenter))
        }
    }
}

fn namespace(place: &Place) -> Str {
    place.namespace.as_ref().map_or_else(|| DEFAULT.into(), |said| said.to_lowercase().into())
}
