//! The public interface to the comparison of the servers' state.

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use model::comparison::{Comparison, ComparisonState, Divergence};

use super::Consensus;
use crate::{comparison::Comparator, error::ProposeError, rt};

/// A handle to one server's part in the comparisons.
#[derive(Clone)]
pub struct Comparisons(Arc<Comparator>);

impl Consensus {
    pub fn comparisons(&self) -> Comparisons {
        Comparisons(self.inner.comparator.clone())
    }

    /// Returns `true` while this server's state is known to differ from the majority's. Nothing may
    /// then be answered from [`Self::store`].
    pub fn is_quarantined(&self) -> bool {
        self.inner.view.is_quarantined()
    }
}

impl Comparisons {
    /// Compares the state of all servers, as the leader also does periodically. A reachable server
    /// that differs from the majority has stopped serving reads when this returns.
    ///
    /// # Errors
    /// Fails like [`Consensus::propose`].
    pub fn compare(self) -> BoxFuture<'static, Result<Comparison, ProposeError>> {
        // A cancelled comparison would find a difference and tell no server.
        Box::pin(rt::SpawnOnDrop::new(async move { self.0.compare().await }))
    }

    /// Returns the last result, and this server's own divergence.
    pub fn state(&self) -> ComparisonState {
        self.0.state()
    }

    /// Returns the time since the last comparison that covered every server, or since this server
    /// started. `None` on a server without others.
    pub fn complete_age(&self) -> Option<Duration> {
        self.0.complete_age()
    }

    /// Fetches the records of the quarantined servers by name, which with ACLs cannot report on
    /// themselves. Empty unless this server leads.
    pub fn quarantined_servers(self) -> BoxFuture<'static, BTreeMap<String, Divergence>> {
        Box::pin(async move { self.0.quarantined_servers().await })
    }

    /// Applies a command to this server's store only.
    ///
    /// # Errors
    /// Fails if the state machine has stopped.
    #[cfg(any(test, feature = "test-util"))]
    pub fn plant_difference(
        self,
        command: state::Command,
    ) -> BoxFuture<'static, std::io::Result<()>> {
        Box::pin(async move { self.0.machine().plant_difference(command).await })
    }
}

impl fmt::Debug for Comparisons {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Comparisons").finish_non_exhaustive()
    }
}
