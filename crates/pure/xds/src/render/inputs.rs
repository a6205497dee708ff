//! The parts of a proxy's configuration that are not in its plan, or that are derived from it.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use mesh::plan::{Endpoints, EndpointsQuery, Identity, Leaf, Update};
use model::Str;

#[derive(Debug, Default)]
pub(super) struct Inputs {
    pub(super) endpoints: BTreeMap<EndpointsQuery, Arc<Endpoints>>,
    /// Leaf certificates, without those that could not be obtained. `None` stands for a certificate
    /// that only Envoy has, from an earlier stream.
    pub(super) leaves: BTreeMap<Identity, Option<Arc<Leaf>>>,
    /// The members of failover clusters that have a later member.
    pub(super) with_fallback: BTreeSet<Str>,
    pub(super) denies_all: bool,
}

impl Inputs {
    /// Returns `true` if a leaf certificate appeared or disappeared.
    pub(super) fn merge(&mut self, update: &Update) -> bool {
        self.endpoints.extend(update.endpoints.iter().cloned());
        let mut has_leaf_set_changed = false;
        for (identity, leaf) in &update.leaves {
            has_leaf_set_changed |= match leaf {
                Some(leaf) => {
                    self.leaves.insert(identity.clone(), Some(Arc::clone(leaf))).is_none()
                }
                None => self.leaves.remove(identity).is_some(),
            };
        }
        has_leaf_set_changed
    }
}
