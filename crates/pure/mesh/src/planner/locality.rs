//! Applies `PrioritizeByLocality` and the failover mode `order-by-locality`.

use model::{
    Str,
    catalog::Locality,
    config_entry::{FailoverPolicy, PrioritizeByLocality},
    mesh::discovery_chain::ChainTarget,
};
use state::query::PeeringGet;

use super::builder::Builder;
use crate::plan::ProxyKind;

impl Builder<'_> {
    /// Returns the proxy's locality if calls to `target` prefer the instances near it.
    pub(super) fn preferred_locality(&mut self, target: &ChainTarget) -> Option<Locality> {
        if !target.prioritize_by_locality.as_ref().is_some_and(PrioritizeByLocality::is_enabled) {
            return None;
        }
        self.require_locality("PrioritizeByLocality");
        self.locality.clone()
    }

    /// Sorts failover targets as `policy` requires. Targets of equal rank keep their order.
    pub(super) fn sort_fallbacks(
        &mut self,
        policy: &FailoverPolicy,
        fallbacks: &mut [&ChainTarget],
    ) {
        if !policy.orders_by_locality() || fallbacks.len() < 2 {
            return;
        }
        if policy.regions.is_empty() {
            self.require_locality("order-by-locality");
        }
        let own = self.locality.as_ref().map(|it| it.region.clone());
        // Targets in this cluster have no key, which sorts them before all peers.
        fallbacks.sort_by_cached_key(|target| {
            (!target.peer.is_local())
                .then(|| policy.rank(own.as_deref(), self.peer_region(target).as_deref()))
        });
    }

    fn peer_region(&mut self, ChainTarget { partition, peer, .. }: &ChainTarget) -> Option<Str> {
        let query = PeeringGet { partition: partition.clone(), name: peer.clone() };
        let row = self.reader.query_unfiltered(&query)?;
        let region = row.peering.remote.locality.as_ref().map(|it| it.region.clone());
        if region.is_none() {
            self.warn(format!(
                "order-by-locality tries peer {peer} last, because its region is unknown: set \
                 locality.region on its servers, and establish the peering with a new token"
            ));
        }
        region
    }

    /// Warns that `setting` has no effect if a sidecar has no locality. Gateways get no warning,
    /// because Kubernetes offers no way to give them a locality.
    fn require_locality(&mut self, setting: &str) {
        if self.locality.is_none() && self.plan.kind == ProxyKind::Sidecar {
            self.warn(format!(
                "{setting} has no effect, because this proxy has no locality: register it with one, \
                 or on a node that has one"
            ));
        }
    }
}
