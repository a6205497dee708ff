//! The interface through which a link reads the data to export.

use std::collections::BTreeSet;

use model::{CheckServiceNode, Str};

use crate::identity::{ClusterIdentity, ServiceName};

/// A snapshot of the data exported to one peer.
///
/// A link reads the source only inside `poll_transmit`, and builds each payload from the latest
/// data just before sending it. Every change must be reported through [`crate::ExportsChanged`]. An
/// unreported change is sent late or never.
pub trait ExportSource {
    /// Returns the exported service names in sorted order, excluding `consul`.
    ///
    /// The result must include every service that has a synthetic proxy, even a service that has
    /// only a discovery chain and no instances. Consul removes the proxy of any service that is not
    /// listed.
    fn services(&self) -> Vec<Str>;

    /// Returns the subset of [`Self::services`] whose lowercase form is in `names`, in the same
    /// order.
    fn services_among(&self, names: &BTreeSet<Str>) -> Vec<Str>;

    /// Returns `true` if the exported `service` gets a synthetic proxy. Always `false` if Connect
    /// is disabled.
    fn is_proxied(&self, service: &str) -> bool;

    /// Returns the local instances of `service`, including their service and node checks.
    fn instances(&self, service: &str) -> Vec<CheckServiceNode>;

    /// Returns the partition's mesh gateways, or `None` if they are not known yet. No synthetic
    /// proxies are sent while the result is `None`.
    fn gateways(&self) -> Option<Vec<CheckServiceNode>>;

    /// Returns the instances that accept mesh connections for `service`. If there are no mesh
    /// gateways, these instances become the endpoints of the synthetic proxy.
    fn sidecars(&self, service: &str) -> Vec<CheckServiceNode> {
        let _ = service;
        Vec::new()
    }

    /// Returns the protocol of the service's discovery chain; empty means `tcp`.
    fn protocol(&self, service: &str) -> String;

    /// Returns the discovery chain's targets other than the service itself. Relevant only for
    /// non-HTTP protocols, where the importer sees each target's own identity.
    fn other_targets(&self, service: &str) -> Vec<ChainTarget> {
        let _ = service;
        Vec::new()
    }

    /// Returns the identity of the local cluster.
    fn identity(&self) -> ClusterIdentity;

    /// Returns the PEMs of all local CA roots, active or not. Empty if Connect is disabled, in
    /// which case no bundle is sent.
    fn roots(&self) -> Vec<String>;

    /// Returns the `host:port` addresses of the local servers. An empty list is not sent.
    fn server_addresses(&self) -> Vec<String>;
}

/// A target of a discovery chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainTarget {
    /// Resolver subset; empty if none.
    pub subset: Str,
    pub service: ServiceName,
    /// Datacenter of the target. It is empty for a target in another peer, and the exporter skips
    /// such targets.
    pub datacenter: Str,
}

impl ChainTarget {
    /// Returns the target ID, `[<subset>.]<svc>.<ns>.<ap>.<dc>`. The SPIFFE IDs of a synthetic
    /// proxy are sorted by this ID.
    pub fn id(&self) -> String {
        let ServiceName { partition, namespace, name } = &self.service;
        let target = format!("{name}.{namespace}.{partition}.{}", self.datacenter);
        if self.subset.is_empty() { target } else { format!("{}.{target}", self.subset) }
    }
}
