//! Negotiation of the apply version: the newest command version that all servers support. A single
//! server uses its own.

use std::time::Duration;

use state::Command;

use crate::{
    failure::HealthTracker,
    leadership::Leadership,
    machine::StateMachine,
    propose::Proposer,
    rt::{self, channel::watch},
};

const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// Raises the cluster's apply version to the one this server supports, once it is the leader.
pub(crate) async fn raise_apply_version(
    proposer: Proposer,
    machine: StateMachine,
    mut leadership: watch::Receiver<Leadership>,
    supported_version: u32,
    health: HealthTracker,
) {
    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        if machine.publisher().version().store.apply_version() >= supported_version {
            return;
        }
        let raise_apply_version = Command::RaiseApplyVersion { version: supported_version };
        match proposer.propose(rt::request_id(), raise_apply_version).await {
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(%error, known = supported_version, "failed to raise the command version; retrying");
            }
        }
        // Wait out a disk failure: the disk may recover without a leader change.
        health.wait_while_degraded().await;
        if health.fatal_reason().is_some() {
            return;
        }
        rt::sleep(RETRY_INTERVAL).await;
    }
}
