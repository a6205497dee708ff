//! The current result of one endpoints query.

use std::sync::Arc;

use mesh::plan::Endpoints;
use parking_lot::RwLock;

/// Endpoints that are replaced in place. Clusters with the same query share a slot, so a change of
/// health touches no cluster and no listener.
#[derive(Debug, Default)]
pub(crate) struct EndpointsSlot(RwLock<Arc<Endpoints>>);

impl EndpointsSlot {
    pub(crate) fn new(endpoints: Endpoints) -> Arc<Self> {
        Arc::new(Self(RwLock::new(Arc::new(endpoints))))
    }

    pub(crate) fn get(&self) -> Arc<Endpoints> {
        Arc::clone(&self.0.read())
    }

    pub(crate) fn set(&self, endpoints: Arc<Endpoints>) {
        *self.0.write() = endpoints;
    }
}
