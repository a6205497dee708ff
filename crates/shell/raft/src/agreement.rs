//! Negotiates the cluster's apply version, which is the newest command version that all servers
//! support. A single-server cluster uses the highest version that its server supports.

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

/// Waits until this server is the leader, then raises the cluster's apply version to
/// `supported_version`.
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
        // Wait until the disk recovers before retrying. Waiting for a leader change would not work,
        // because the disk can recover without one.
        health.wait_while_degraded().await;
        if health.fatal_reason().is_some() {
            return;
        }
        rt::sleep(RETRY_INTERVAL).await;
    }
}
