//! Detects a disk that neither completes a commit nor fails it. The writer is blocked then, so a
//! stall is derived from the age of its commit, which needs no timer.

use std::time::Duration;

use parking_lot::Mutex;

use crate::rt::{self, Instant};

/// Duration of one commit after which the disk counts as stalled.
const STALL_TIMEOUT: Duration = Duration::from_secs(5);
const REASON: &str =
    "a sync of the Raft log has not returned for over 5 s; check the disk of data_dir";

#[derive(Debug, Default)]
pub(super) struct StallDetector(Mutex<Option<Commit>>);

#[derive(Debug)]
struct Commit {
    started_at: Instant,
    is_logged: bool,
}

impl StallDetector {
    /// Records the start of a commit, unless it is already in progress.
    pub(super) fn begin(&self) {
        self.0.lock().get_or_insert_with(|| Commit { started_at: rt::now(), is_logged: false });
    }

    pub(super) fn end(&self) {
        let commit = self.0.lock().take();
        let took = commit.map(|commit| rt::now().saturating_duration_since(commit.started_at));
        if let Some(took) = took.filter(|took| *took >= STALL_TIMEOUT) {
            tracing::warn!(seconds = took.as_secs(), "a slow sync of the Raft log has returned");
        }
    }

    /// Returns the cause and the fix while the disk is stalled. Logs each stall once.
    pub(super) fn check(&self) -> Option<&'static str> {
        let was_logged = {
            let mut commit = self.0.lock();
            let commit = commit.as_mut().filter(|it| rt::now() >= it.started_at + STALL_TIMEOUT)?;
            std::mem::replace(&mut commit.is_logged, true)
        };
        if !was_logged {
            tracing::warn!("{REASON}");
        }
        Some(REASON)
    }
}
