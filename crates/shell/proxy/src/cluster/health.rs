//! The health of a cluster's endpoints, which outlasts a change of its certificate or roots.

use std::{
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use mesh::{
    endpoint_health::{ClusterHealth, Policy},
    plan,
};
use model::mesh::traffic::FailedDial;
use parking_lot::Mutex;

use crate::{endpoints::EndpointsSlot, flows::Ejections};

/// Returns the time on the clock of every [`ClusterHealth`].
pub(crate) fn now() -> Duration {
    static START: LazyLock<Instant> = LazyLock::new(Instant::now);
    let start = *START;
    Instant::now() - start
}

#[derive(Debug)]
pub(crate) struct Health {
    pub(crate) state: Mutex<ClusterHealth>,
    pub(crate) policy: Policy,
    pub(crate) endpoints: Arc<EndpointsSlot>,
    /// Set once the plan has no cluster with this health, which ends its probes and reports.
    pub(crate) is_removed: AtomicBool,
    /// The server name of the last caller whose TLS passed through, or empty. Probes send it too.
    pub(crate) passthrough_name: Mutex<String>,
}

impl Health {
    pub(super) fn new(
        config: &plan::Cluster,
        endpoints: Arc<EndpointsSlot>,
        is_failover_member: bool,
    ) -> Arc<Self> {
        let policy = Policy::new(config, is_failover_member);
        let state = Mutex::new(ClusterHealth::new(policy.clone()));
        let (is_removed, passthrough_name) = Default::default();
        Arc::new(Self { state, policy, endpoints, is_removed, passthrough_name })
    }

    /// Returns `false` if every call goes to the same endpoint, whatever its health.
    pub(crate) fn has_alternatives(&self) -> bool {
        self.policy.is_failover_member || self.endpoints.get().endpoints.healthy_count() > 1
    }
}

impl Ejections for Health {
    fn ejected(&self) -> Option<Vec<FailedDial>> {
        // The failed calls themselves name a cluster's only endpoint.
        if self.is_removed.load(Relaxed) || !self.has_alternatives() {
            return None;
        }
        let endpoints = self.endpoints.get();
        let mut state = self.state.lock();
        let ejected = state.ejected(&endpoints.endpoints, now());
        state.avoids_any().then_some(ejected)
    }
}
