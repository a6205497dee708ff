//! Log compaction: once the entries after the last snapshot exceed a size threshold, takes a
//! snapshot and purges the entries it covers.

use std::time::Duration;

use crate::{log::LogStore, machine::StateMachine, rt, types::TypeConfig};

/// Time to wait for a requested snapshot before requesting it again.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(60);

/// Runs the compaction loop until Raft stops. A failed snapshot write is retried after
/// `retry_after`.
pub(crate) async fn run(
    raft: openraft::Raft<TypeConfig, StateMachine>,
    log: LogStore,
    machine: StateMachine,
    snapshot_after: u64,
    retry_after: Duration,
) {
    let mut finished = machine.subscribe_snapshot_attempts();
    loop {
        // Purge before waiting, including on the first iteration: the previous process may have
        // crashed between a snapshot and its purge.
        if let Some(upto) = machine.purgeable_index()
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
        // Wait until the log is at least as large as the last snapshot, so that a large store is
        // not rewritten after only small changes.
        log.wait_for_growth(snapshot_after.max(machine.snapshot_bytes())).await;
        let before = machine.snapshot_count();
        while machine.snapshot_count() == before {
            finished.mark_unchanged();
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
            // Raft drops a request that arrives while another snapshot is finishing, so retry on
            // timeout.
            match rt::timeout_at(rt::now() + SNAPSHOT_TIMEOUT, finished.changed()).await {
                Ok(Ok(())) if machine.snapshot_count() == before => rt::sleep(retry_after).await,
                Ok(Ok(())) | Err(_) => {}
                Ok(Err(_)) => return,
            }
        }
    }
}
