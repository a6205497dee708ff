//! What the catalog should hold about this node.

use std::{collections::BTreeSet, sync::Arc};

use model::{HealthCheck, Node, NodeService, agent::RowId};

use super::{registry::Registry, reserved::misuses_server_id};

/// This node's rows as the agent wants them.
#[derive(Clone, Debug)]
pub struct Wanted {
    /// The node itself.
    pub node: Arc<Node>,
    /// Its instances.
    pub services: Vec<Arc<NodeService>>,
    /// The checks of the node and of its instances.
    pub checks: Vec<WantedCheck>,
    /// Instances with `EnableTagOverride` whose registered tags are not in the catalog yet.
    pub pending_tags: BTreeSet<RowId>,
}

/// A check as the agent wants it.
#[derive(Clone, Debug)]
pub struct WantedCheck {
    /// The row.
    pub row: Arc<HealthCheck>,
    /// Whether the catalog may keep an older output for now.
    pub output_deferred: bool,
}

impl Wanted {
    /// A node without services and checks.
    pub(super) const fn only(node: Arc<Node>) -> Self {
        Self { node, services: Vec::new(), checks: Vec::new(), pending_tags: BTreeSet::new() }
    }

    /// Whether the catalog's tags of this instance win over the agent's.
    pub(super) fn follows_catalog_tags(&self, service: &NodeService) -> bool {
        service.enable_tag_override && !self.pending_tags.contains(&RowId::of_service(service))
    }
}

impl Registry {
    /// The rows as they are now, and their version.
    pub(super) fn wanted(&self, node: &Arc<Node>) -> (u64, Wanted) {
        let check = |entry: &super::registry::CheckEntry| WantedCheck {
            row: Arc::clone(&entry.row),
            output_deferred: entry.output_deferred_until.is_some(),
        };
        let services = self.services.values().filter(|entry| !misuses_server_id(&entry.row));
        let wanted = Wanted {
            node: Arc::clone(node),
            services: services.map(|entry| self.shown(entry)).collect(),
            checks: self
                .checks
                .values()
                .filter(|entry| self.is_published(entry))
                .map(check)
                .collect(),
            pending_tags: self.tag_overrides.pending_ids(),
        };
        (self.version(), wanted)
    }
}
