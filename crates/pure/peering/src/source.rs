//! The interface through which a link reads the data to export.

use std::{any::Any, collections::BTreeSet, sync::Arc, task::Poll};

use model::{CheckServiceNode, CheckStatus, Protocol, Str, join::DeniedHost};

use crate::encoded::EncodedService;
use crate::identity::{ClusterIdentity, WireName};

/// A handle that keeps the data of one export cached.
pub type CacheLease = Arc<dyn Any + Send + Sync>;

/// A snapshot of the data exported to one peer.
///
/// A link reads the source only inside `poll_transmit`, and builds each payload from the latest
/// data just before sending it. Every change must be reported through [`crate::ExportsChanged`]. An
/// unreported change is sent late or never.
///
/// A method returns [`Poll::Pending`] while its data is being prepared. The link then sends other
/// resources, and asks again in the next `poll_transmit`. With a `min_index`, it also accepts
/// outdated data, as of that store index or a later one.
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

    /// Returns [`Self::services_among`], or [`Self::services`] if `among` is `None`, together with
    /// the exports that these leave out.
    fn listing(&self, among: Option<&BTreeSet<Str>>) -> Listing {
        let names = among.map_or_else(|| self.services(), |names| self.services_among(names));
        Listing { names, ambiguous: Vec::new() }
    }

    /// Returns `true` if the exported `service` gets a synthetic proxy. Always `false` if Connect
    /// is disabled.
    fn is_proxied(&self, service: &str) -> bool;

    /// Returns `true` if the peer may see no real instances. The link reads this when the export
    /// list has changed.
    fn is_hidden(&self) -> bool {
        false
    }

    /// Returns a handle that the link holds while it exports `service`, if the source has a cache.
    fn lease(&self, _service: &str) -> Option<CacheLease> {
        None
    }

    /// Returns the local instances of `service`. `flatten` is for a peer without namespaces.
    fn instances(
        &self,
        service: &str,
        flatten: bool,
        min_index: Option<u64>,
    ) -> Poll<EncodedService>;

    /// Returns the synthetic proxy of `service` for a peer that accepts deltas and dials the
    /// service's sidecars directly.
    ///
    /// Returns `None` if there are so few sidecars that the link should read them with
    /// [`Self::mesh_route`] instead.
    fn direct_proxy(
        &self,
        _service: &str,
        _min_index: Option<u64>,
    ) -> Poll<Option<EncodedService>> {
        Poll::Ready(None)
    }

    /// Returns the partition's mesh gateways, or `None` if they are not known yet. No synthetic
    /// proxies are sent while the result is `None`.
    fn gateways(&self) -> Option<Vec<CheckServiceNode>>;

    /// Returns `true` if a mesh gateway cannot select a named port. The link reads this with
    /// [`Self::gateways`], whose rows need not show it.
    fn has_older_gateway(&self) -> bool {
        false
    }

    /// Returns the data of the synthetic proxy of `service`, other than the mesh gateways.
    fn mesh_route(
        &self,
        service: &str,
        has_gateways: bool,
        min_index: Option<u64>,
    ) -> Poll<MeshRoute>;

    /// Returns the identity of the local cluster.
    fn identity(&self) -> ClusterIdentity;

    /// Returns the PEMs of all local CA roots, active or not. Empty if Connect is disabled, in
    /// which case no bundle is sent.
    fn roots(&self) -> Vec<String>;

    /// Returns the removed hosts whose certificates the peer must refuse, sorted by host ID.
    fn denied_hosts(&self) -> Vec<DeniedHost> {
        Vec::new()
    }

    /// Returns the `host:port` addresses of the local servers. An empty list is not sent.
    fn server_addresses(&self) -> Vec<String>;
}

/// The names of a peer's exports, in their wire form.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Listing {
    pub names: Vec<Str>,
    /// The exports that are never sent, because the peer would take their slashes for separators.
    pub ambiguous: Vec<Str>,
}

/// The way in which a peer's mesh calls to one exported name are served.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MeshRoute {
    /// Protocol of the discovery chain; empty means `tcp`.
    pub protocol: Protocol,
    /// Services whose certificates the caller may be shown. May include the exported name.
    pub other_targets: Vec<ChainTarget>,
    /// The endpoints of the synthetic proxy if there are no mesh gateways.
    pub direct_endpoints: Vec<CheckServiceNode>,
    /// Best status of the instances behind the endpoints. No endpoint is exported as healthier.
    pub target_health: CheckStatus,
    /// The named ports that can be called through the mesh gateways, in lowercase.
    pub gateway_ports: BTreeSet<Str>,
}

impl Default for MeshRoute {
    fn default() -> Self {
        Self {
            protocol: Protocol::Unset,
            other_targets: Vec::new(),
            direct_endpoints: Vec::new(),
            target_health: CheckStatus::Passing,
            gateway_ports: BTreeSet::new(),
        }
    }
}

/// A target of a discovery chain.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChainTarget {
    /// Resolver subset; empty if none.
    pub subset: Str,
    pub service: WireName,
    /// Datacenter of the target. It is empty for a target in another peer, and the exporter skips
    /// such targets.
    pub datacenter: Str,
}

impl ChainTarget {
    /// Returns the target ID, `[<subset>.]<svc>.<ns>.<ap>.<dc>`. The SPIFFE IDs of a synthetic
    /// proxy are sorted by this ID.
    pub fn id(&self) -> String {
        let WireName { partition, namespace, name } = &self.service;
        let target = format!("{name}.{namespace}.{partition}.{}", self.datacenter);
        if self.subset.is_empty() { target } else { format!("{}.{target}", self.subset) }
    }
}
