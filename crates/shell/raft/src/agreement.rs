//! Negotiation of the apply version: the newest command version that all servers support. A single
//! server uses its own.

use std::time::Duration;

use state::Command;

use crate::{
    failure::Failure,
    leadership::Leadership,
    machine::Machine,
    propose::Proposer,
    rt::{self, channel::watch},
};

const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Raises the cluster's apply version to the one this server supports, once it is the leader.
pub(crate) async fn raise(
    proposer: Proposer,
    machine: Machine,
    mut leadership: watch::Receiver<Leadership>,
    known: u32,
    failure: Failure,
) {
    while leadership.wait_for(|now| now.is_leader).await.is_ok() {
        if machine.publisher().version().store.apply_version() >= known {
            return;
        }
        let raise = Command::RaiseApplyVersion { version: known };
        match proposer.propose(rt::request_id(), raise).await {
            Ok(_) => return,
            Err(error) => {
                tracing::warn!(%error, known, "failed to raise the command version; retrying");
            }
        }
        // Wait out a disk failure: the disk may recover without a leader change.
        failure.settled().await;
        if failure.get().is_some() {
            return;
        }
        rt::sleep(AGAIN_AFTER).await;
    }
}
