//! Retry schedule and error type for committing a command.

use std::time::Duration;

use state::{ApplyError, Command};

/// Delay before each attempt to commit a command, in milliseconds; about three seconds in total.
pub(crate) const RETRY_DELAYS_MS: [u64; 6] = [0, 100, 200, 400, 800, 1_600];

/// A command for the server to commit.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteAttempt {
    /// Delay before the attempt.
    pub wait: Duration,
    pub command: Command,
}

impl WriteAttempt {
    /// Returns the next attempt to commit `command`, given the number of failures so far. After the
    /// last delay in `RETRY_DELAYS_MS`, the schedule starts over.
    pub(crate) fn for_failure_count(failures: usize, command: Command) -> Self {
        let wait = RETRY_DELAYS_MS.get(failures % RETRY_DELAYS_MS.len()).copied();
        Self { wait: Duration::from_millis(wait.unwrap_or(0)), command }
    }
}

/// Reason that a command was not committed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WriteError {
    /// The store rejected the command. A retry would fail too.
    #[error(transparent)]
    Rejected(#[from] ApplyError),
    /// The command exceeds the maximum size of a Raft log entry.
    #[error("{0}")]
    TooLarge(String),
    /// A transient failure, such as no leader, write overload or a full disk. A retry may succeed.
    #[error("{0}")]
    Transient(String),
}
