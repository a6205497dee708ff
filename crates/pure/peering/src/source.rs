//! The interface through which a link reads the data to export.

use std::collections::BTreeSet;

use model::{CheckServiceNode, Str};

use crate::identity::{ClusterIdentity, ServiceName};

/// A snapshot of the data exported to one peer.
///
/// A link reads it only inside `poll_transmit` and builds each payload from the latest data;
/// nothing is cached for queued services. Every change must be reported through
/// [`crate::ExportsChanged`], or it is sent late or never.
pub trait ExportSource {
    /// Returns the exported service names, sorted and excluding `consul`. Must include every name
    /// that has a proxy, even if it has only a discovery chain, because Consul removes the proxy of
    /// an unlisted name.
    fn services(&self) -> Vec<Str>;

    /// Returns the subset of [`Self::services`] whose lowercase form is in `names`, in the same
    /// order.
    fn services_among(&self, names: &BTreeSet<Str>) -> Vec<Str>;

    /// Returns `true` if the exported `service` gets a synthetic proxy. Always `false` if Connect
    /// is disabled.
    fn is_proxied(&self, service: &str) -> bool;

    /// Returns the local instances of `service` with their service and node checks.
    fn instances(&self, service: &str) -> Vec<CheckServiceNode>;

    /// Returns the partition's mesh gateways, which may be an empty list. `None` means not known
    /// yet, and holds back synthetic proxies.
    fn gateways(&self) -> Option<Vec<CheckServiceNode>>;

    /// Returns the instances that accept mesh connections for `service`. They are exported when
    /// there are no gateways.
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
    /// Datacenter of the target; empty for targets in another peer, which are skipped.
    pub datacenter: Str,
}

impl ChainTarget {
    /// Returns the target ID, `[<subset>.]<svc>.<ns>.<ap>.<dc>`, by which a proxy's SPIFFE IDs are
    /// sorted.
    pub fn id(&self) -> String {
        let ServiceName { partition, namespace, name } = &self.service;
        let target = format!("{name}.{namespace}.{partition}.{}", self.datacenter);
        if self.subset.is_empty() { target } else { format!("{}.{target}", self.subset) }
    }
}
