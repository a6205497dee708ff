//! Agreeing on the newest commands that every server knows. A server that is alone agrees with
//! itself.

use std::time::Duration;

use state::Command;

use crate::{
    failure::Failure,
    leadership::Leadership,
    machine::Machine,
    propose::Proposer,
    rt::{self, channel::watch},
};

/// Time between two attempts.
const AGAIN_AFTER: Duration = Duration::from_secs(1);

/// Once this server leads, raises the agreed version of commands to the one that this server knows.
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
                tracing::warn!(%error, known, "cannot agree on newer commands; trying again");
            }
        }
        // Waits while the disk refuses writes: it may recover without a change of leader.
        failure.settled().await;
        if failure.get().is_some() {
            return;
        }
        rt::sleep(AGAIN_AFTER).await;
    }
}
