//! Keeps the log small: when the entries that no snapshot holds have enough bytes, writes a
//! snapshot and removes the entries that it replaces.

use std::time::Duration;

use crate::{log::LogStore, machine::Machine, rt, types::TypeConfig};

/// How long a requested snapshot may take before it is requested again.
const SNAPSHOT_WITHIN: Duration = Duration::from_secs(60);

/// Runs until Raft ends. A snapshot that the disk refuses is tried again after `retry_after`.
pub(crate) async fn run(
    raft: openraft::Raft<TypeConfig, Machine>,
    log: LogStore,
    machine: Machine,
    snapshot_after: u64,
    retry_after: Duration,
) {
    let mut finished = machine.finished_snapshots();
    loop {
        // Needed at the start too: after a snapshot was written, a crash may have prevented the
        // removal.
        if let Some(upto) = machine.purgeable()
            && raft.trigger().purge_log(upto).await.is_err()
        {
            return;
        }
        // The log may grow as large as the snapshot, so that a large store is not written again for
        // a small change.
        log.grown_by(snapshot_after.max(machine.snapshot_bytes())).await;
        let before = machine.built_snapshots();
        while machine.built_snapshots() == before {
            finished.mark_unchanged();
            if raft.trigger().snapshot().await.is_err() {
                return;
            }
            // Raft drops a request that comes while another snapshot ends, so this asks again
            // instead of waiting for ever.
            match rt::timeout_at(rt::now() + SNAPSHOT_WITHIN, finished.changed()).await {
                Ok(Ok(())) if machine.built_snapshots() == before => rt::sleep(retry_after).await,
                Ok(Ok(())) | Err(_) => {}
                Ok(Err(_)) => return,
            }
        }
    }
}
