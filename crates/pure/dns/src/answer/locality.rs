//! Converts between the locality suffix of a DNS name (namespace, partition, datacenter or peer)
//! and a catalog scope. Names in answers are qualified so that they resolve to the same node or
//! service on this agent.

use std::net::IpAddr;

use model::{Scope, Str, Tenancy, tenancy::DEFAULT};

use super::Answerer;
use crate::{
    DomainName,
    location::{Cluster, Location},
    lookup::InstanceSelector,
    name::to_hex,
};

/// Catalog scope and namespace of a lookup.
#[derive(Clone, Debug)]
pub(super) struct Locality {
    pub(super) scope: Scope,
    pub(super) namespace: Str,
}

impl Locality {
    /// Creates a locality for the default namespace of a local partition.
    pub(super) fn local(partition: &str) -> Self {
        Self { scope: Scope::local(partition), namespace: DEFAULT.into() }
    }

    pub(super) fn is_imported(&self) -> bool {
        !self.scope.is_local()
    }

    pub(super) fn selector<'w>(
        &'w self,
        service: &'w str,
        tag: Option<&'w str>,
        connect: bool,
    ) -> InstanceSelector<'w> {
        InstanceSelector {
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
    /// Returns `true` if the partition and namespace in a DNS name exist. For a peer, only the
    /// partition is checked, because the peer's namespaces need not exist locally.
    pub(super) fn tenancy_exists(&self, location: &Location) -> bool {
        if location.partition.is_none() && location.namespace.is_none() {
            return true;
        }
        let partition = self.resolve_partition(location);
        self.catalog.has_namespace(match location.cluster {
            Cluster::Peer(_) => Tenancy::of_partition(&partition),
            Cluster::Local | Cluster::Datacenter(_) => {
                Tenancy { partition: partition.into(), namespace: namespace(location, DEFAULT) }
            }
        })
    }

    /// Converts the locality suffix of a name to a catalog scope and namespace. Returns `None` if
    /// the name refers to another datacenter, because other datacenters cannot be queried.
    pub(super) fn resolve_locality(&self, location: &Location) -> Option<Locality> {
        let partition = self.resolve_partition(location);
        let scope = match &location.cluster {
            Cluster::Local => Scope::local(&partition),
            Cluster::Peer(peer) => Scope::peer(&partition, peer),
            Cluster::Datacenter(name) if name.eq_ignore_ascii_case(&self.zone.datacenter) => {
                Scope::local(&partition)
            }
            Cluster::Datacenter(_) => return None,
        };
        Some(Locality { scope, namespace: namespace(location, &self.zone.namespace) })
    }

    /// Returns the partition given in the DNS name, or the agent's partition if the name has none.
    pub(super) fn resolve_partition(&self, location: &Location) -> String {
        let agent_partition = || self.zone.partition.clone();
        location.partition.as_ref().map_or_else(agent_partition, |name| name.to_lowercase())
    }

    /// Returns a node's DNS name, or `None` if it would not be a valid domain name.
    pub(super) fn node_name(
        &self,
        node: &str,
        scope: &Scope,
        zone: &DomainName,
    ) -> Option<DomainName> {
        zone.prepend(&format!("{node}.node.{}", self.format_suffix(scope, None)))
    }

    /// Returns a service's DNS name, or `None` if it would not be a valid domain name.
    pub(super) fn service_name(
        &self,
        service: &str,
        locality: &Locality,
        zone: &DomainName,
    ) -> Option<DomainName> {
        let suffix = self.format_suffix(&locality.scope, Some(&*locality.namespace));
        zone.prepend(&format!("{service}.service.{suffix}"))
    }

    /// Formats the locality suffix of a DNS name, such as `dc1`, `team.ap.dc1.dc`, `dev.ns.dc1.dc`
    /// or `east.peer`. An agent in a non-default partition always includes the partition, because a
    /// name without a partition refers to the agent's partition.
    fn format_suffix(&self, scope: &Scope, namespace: Option<&str>) -> String {
        let mut parts = String::new();
        if let Some(namespace) = namespace
            && (namespace != DEFAULT || *self.zone.namespace != *DEFAULT)
        {
            parts += &format!("{namespace}.ns.");
        }
        if *scope.partition != *DEFAULT || self.zone.partition != DEFAULT {
            parts += &format!("{}.ap.", scope.partition);
        }
        let datacenter = &self.zone.datacenter;
        match (&*scope.peer, parts.as_str()) {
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
        scope: &Scope,
        zone: &DomainName,
    ) -> Option<DomainName> {
        let hex = to_hex(ip);
        if scope.is_local() {
            zone.prepend(&format!("{hex}.addr.{}", self.zone.datacenter))
        } else {
            zone.prepend(&format!("{hex}.addr"))
        }
    }
}

fn namespace(location: &Location, default: &str) -> Str {
    location.namespace.as_ref().map_or_else(|| default.into(), |name| name.to_lowercase().into())
}
