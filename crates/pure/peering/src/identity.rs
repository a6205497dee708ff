//! Names by which a peer addresses local services: wire names, SNI and SPIFFE IDs
//! (docs/internals/peering-protocol.md, "Resources" and "What an exporter sends").

use std::fmt;

use model::catalog::SIDECAR_SUFFIX;
use model::connect::peered_sni;
use model::tenancy::{DEFAULT, default_name};
use model::{QualifiedName, ServiceName, Str, Tenancy};

/// Returns the resource name of the synthetic proxy of `service`.
pub fn proxy_name(service: &str) -> String {
    format!("{service}{SIDECAR_SUFFIX}")
}

/// Returns the name of the synthetic proxy of an imported service.
pub(crate) fn qualified_proxy_name(service: &QualifiedName) -> QualifiedName {
    QualifiedName { namespace: service.namespace.clone(), name: proxy_name(&service.name).into() }
}

/// A service name as the stream spells it, qualified by partition and namespace.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WireName {
    /// Partition in the exporting cluster.
    pub partition: Str,
    /// Namespace in the exporting cluster.
    pub namespace: Str,
    pub name: ServiceName,
}

impl WireName {
    /// Parses a name from a resource ID or service list: `web`, or `<partition>/<namespace>/<name>`
    /// from builds with tenancy. An unqualified name is placed in `partition` and the default
    /// namespace.
    pub fn parse(text: &str, partition: &str) -> Self {
        match split_qualified(text) {
            Some([partition, namespace, name]) => {
                Self { partition: partition.into(), namespace: namespace.into(), name: name.into() }
            }
            None => {
                let partition = if partition.is_empty() { DEFAULT } else { partition };
                Self { partition: partition.into(), namespace: default_name(), name: text.into() }
            }
        }
    }
}

impl fmt::Display for WireName {
    /// Formats the name as used in resource IDs and service lists. For a service in the default
    /// namespace, the partition and namespace are omitted.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if &*self.namespace != DEFAULT {
            write!(f, "{}/{}/", self.partition, self.namespace)?;
        }
        f.write_str(&self.name)
    }
}

/// Strips the `<partition>/<namespace>/` prefix from a service name. A name without that prefix is
/// returned unchanged (`peering/T-24` in `tests/inventory/peering.md`).
pub fn bare_name(text: &str) -> &str {
    split_qualified(text).map_or(text, |[_, _, name]| name)
}

/// Returns `true` if the name has no partition and namespace prefix.
pub(crate) fn is_unqualified(text: &str) -> bool {
    split_qualified(text).is_none()
}

/// Splits `<partition>/<namespace>/<name>`. Returns `None` unless there are exactly three non-empty
/// parts.
fn split_qualified(text: &str) -> Option<[&str; 3]> {
    let mut parts = text.split('/');
    let segments = [parts.next()?, parts.next()?, parts.next()?];
    (parts.next().is_none() && segments.iter().all(|part| !part.is_empty())).then_some(segments)
}

/// Identity of the local cluster as presented to a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterIdentity {
    /// Trust domain, `<cluster id>.consul`, in lowercase.
    pub trust_domain: Str,
    pub datacenter: Str,
    /// Partition of the peering; `default` or empty in the community edition.
    pub partition: Str,
}

impl ClusterIdentity {
    /// Returns the SNI on which the local mesh gateway routes to the service:
    /// `<svc>.<ns>.<ap>.<peer>.external.<trust domain>`. `peer` is the *local* name of the
    /// importer.
    pub fn sni(&self, service: &WireName, peer: &str) -> String {
        let WireName { partition, namespace, name } = service;
        let tenancy = Tenancy { partition: partition.clone(), namespace: namespace.clone() };
        peered_sni(name, &tenancy, peer, &self.trust_domain)
    }

    /// Returns the SPIFFE ID of a service's instances in `datacenter`.
    pub fn service_spiffe_id(&self, service: &WireName, datacenter: &str) -> String {
        let WireName { partition, namespace, name } = service;
        let domain = &self.trust_domain;
        let partition = partition_segment(partition);
        format!("spiffe://{domain}{partition}/ns/{namespace}/dc/{datacenter}/svc/{name}")
    }

    /// Returns the SPIFFE ID of the local mesh gateways.
    pub fn gateway_spiffe_id(&self) -> String {
        let Self { trust_domain, datacenter, partition } = self;
        let partition = partition_segment(partition);
        format!("spiffe://{trust_domain}{partition}/gateway/mesh/dc/{datacenter}")
    }
}

/// Returns `/ap/<partition>`, or an empty string for the default partition.
fn partition_segment(partition: &str) -> String {
    match partition {
        "" | DEFAULT => String::new(),
        other => format!("/ap/{other}"),
    }
}

/// Returns the wire form of a partition or namespace. `default` is sent as an empty string, as in
/// Consul's community edition.
pub fn wire_tenancy_name(name: &str) -> String {
    if name == DEFAULT { String::new() } else { name.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster_identity(partition: &str) -> ClusterIdentity {
        ClusterIdentity {
            trust_domain: "td.consul".into(),
            datacenter: "dc1".into(),
            partition: partition.into(),
        }
    }

    /// Covers `peering/T-24` in `tests/inventory/peering.md`.
    #[test]
    fn splits_only_three_part_names() {
        assert_eq!(bare_name("web"), "web");
        assert_eq!(bare_name("default/default/web"), "web");
        assert_eq!(bare_name("a/b"), "a/b");
        assert_eq!(bare_name("a//web"), "a//web");
        assert_eq!(bare_name("a/b/c/d"), "a/b/c/d");
    }

    #[test]
    fn sni_and_spiffe_ids_in_default_partition() {
        let web = WireName::parse("web", "");
        let cluster = cluster_identity("default");
        assert_eq!(
            cluster.sni(&web, "cluster-02"),
            "web.default.default.cluster-02.external.td.consul"
        );
        assert_eq!(
            cluster.service_spiffe_id(&web, "dc1"),
            "spiffe://td.consul/ns/default/dc/dc1/svc/web"
        );
        assert_eq!(cluster.gateway_spiffe_id(), "spiffe://td.consul/gateway/mesh/dc/dc1");
    }

    #[test]
    fn sni_and_spiffe_ids_in_other_partition() {
        let web = WireName::parse("web", "team");
        let cluster = cluster_identity("team");
        assert_eq!(
            cluster.sni(&web, "cluster-02"),
            "web.default.team.cluster-02.external.td.consul"
        );
        assert_eq!(
            cluster.service_spiffe_id(&web, "dc1"),
            "spiffe://td.consul/ap/team/ns/default/dc/dc1/svc/web"
        );
        assert_eq!(cluster.gateway_spiffe_id(), "spiffe://td.consul/ap/team/gateway/mesh/dc/dc1");
    }
}
