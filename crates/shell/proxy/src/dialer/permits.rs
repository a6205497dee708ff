//! A call's places under the limits of its clusters.

use std::sync::Arc;

use parking_lot::Mutex;

use crate::stats::{Gauge, GaugeGuard};

/// A permit for one connection or request under a cluster's limit, released with its last clone.
pub(crate) type ClusterPermit = Arc<GaugeGuard>;

/// The permits that the concurrent dials of one call share, because only one of them is used.
#[derive(Debug, Default)]
pub(crate) struct Permits(Mutex<Vec<ClusterPermit>>);

impl Permits {
    pub(crate) fn acquire(&self, gauge: &Gauge, max: Option<u64>) -> Option<ClusterPermit> {
        let mut held = self.0.lock();
        if let Some(permit) = held.iter().find(|it| it.counts_in(gauge)) {
            return Some(Arc::clone(permit));
        }
        let permit = Arc::new(gauge.acquire(max)?);
        held.push(Arc::clone(&permit));
        Some(permit)
    }

    /// Leaves the permit to a connection that stays open, even if the call needs another.
    pub(crate) fn give_up(&self, gauge: &Gauge) {
        self.0.lock().retain(|it| !it.counts_in(gauge));
    }
}
