//! The desired catalog state of this node.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    HealthCheck, Node, NodeService, ServiceKind, agent::ScopedId, mesh::port::GATEWAY_META,
};

use crate::{
    registry::{Registry, ServiceEntry},
    reserved::has_reserved_service_id,
};

/// The rows that the catalog should hold for this node.
#[derive(Clone, Debug)]
pub struct DesiredState {
    pub node: Arc<Node>,
    pub services: Vec<Arc<NodeService>>,
    /// The checks of the node and of its instances.
    pub checks: Vec<DesiredCheck>,
    /// Instances with `EnableTagOverride` whose newly registered tags have not been written to the
    /// catalog yet.
    pub pending_tags: BTreeSet<ScopedId>,
}

/// A check as it should appear in the catalog.
#[derive(Clone, Debug)]
pub struct DesiredCheck {
    pub row: Arc<HealthCheck>,
    /// `true` if syncing the check's output is deferred, so that a difference in output alone
    /// causes no catalog write.
    pub output_deferred: bool,
}

impl DesiredState {
    /// Returns the state of a node without services or checks.
    pub(crate) const fn node_only(node: Arc<Node>) -> Self {
        Self { node, services: Vec::new(), checks: Vec::new(), pending_tags: BTreeSet::new() }
    }

    /// Returns `true` if the catalog's tags take precedence for this instance.
    pub(crate) fn follows_catalog_tags(&self, service: &NodeService) -> bool {
        service.enable_tag_override && !self.pending_tags.contains(&ScopedId::from_service(service))
    }
}

impl Registry {
    /// Returns the instance as the catalog should hold it. A gateway's mark is never persisted, so
    /// an older agent that takes over the data directory removes it from the catalog.
    pub(crate) fn catalog_row(&self, entry: &ServiceEntry) -> Arc<NodeService> {
        let mut row = self.effective_service(entry);
        if self.marks_gateways && row.kind == ServiceKind::MeshGateway {
            let mut meta = BTreeMap::clone(&row.meta);
            meta.insert(GATEWAY_META.into(), "true".into());
            Arc::make_mut(&mut row).meta = meta.into();
        }
        row
    }

    /// Returns the registry version and a snapshot of the desired rows.
    pub(crate) fn desired_state(&self, node: &Arc<Node>) -> (u64, DesiredState) {
        let check = |entry: &crate::registry::CheckEntry| DesiredCheck {
            row: Arc::clone(&entry.row),
            output_deferred: entry.output_deferred_until.is_some(),
        };
        let services = self.services.values().filter(|entry| !has_reserved_service_id(&entry.row));
        let desired = DesiredState {
            node: Arc::clone(node),
            services: services.map(|entry| self.catalog_row(entry)).collect(),
            checks: self
                .checks
                .values()
                .filter(|entry| self.is_publishable(entry))
                .map(check)
                .collect(),
            pending_tags: self.tag_overrides.pending_ids(),
        };
        (self.version(), desired)
    }
}
