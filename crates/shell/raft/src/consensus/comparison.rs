//! The methods of [`Consensus`] that compare the servers' state.

use futures_util::future::BoxFuture;
use model::comparison::{Comparison, ComparisonState};

use super::Consensus;
use crate::{error::ProposeError, rt};

impl Consensus {
    /// Compares the state of all servers, as the leader also does periodically. A reachable server
    /// that differs from the majority has stopped serving reads when this returns.
    ///
    /// # Errors
    /// Fails like [`Self::propose`].
    pub fn compare_state(&self) -> BoxFuture<'static, Result<Comparison, ProposeError>> {
        let comparator = self.inner.comparator.clone();
        // A cancelled comparison would find a difference and tell no server.
        Box::pin(rt::SpawnOnDrop::new(async move { comparator.compare().await }))
    }

    pub fn comparison_state(&self) -> ComparisonState {
        self.inner.comparator.state()
    }

    /// Returns `true` while this server's state is known to differ from the majority's. Nothing may
    /// then be answered from [`Self::store`].
    pub fn is_quarantined(&self) -> bool {
        self.inner.view.is_quarantined()
    }

    /// Applies a command to this server's store only.
    ///
    /// # Errors
    /// Fails if the state machine has stopped.
    #[cfg(any(test, feature = "test-util"))]
    pub async fn plant_difference(&self, command: state::Command) -> std::io::Result<()> {
        self.inner.machine.plant_difference(command).await
    }
}
