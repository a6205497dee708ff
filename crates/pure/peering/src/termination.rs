//! Commits the termination of a peering after the peer has deleted it.

use model::Str;
use state::Command;

use crate::{WriteAttempt, WriteError};

/// Retry state for marking a peering as terminated after the peer deleted it.
///
/// The peer announces the deletion only once, and the services imported from it are served until
/// the termination is committed. Transient failures are therefore retried indefinitely.
#[derive(Debug)]
pub struct Termination {
    command: Command,
    failures: usize,
}

impl Termination {
    /// Creates the retry state for terminating the peering with local ID `id`. `epoch` is the
    /// stream's import epoch.
    pub const fn new(id: Str, epoch: u64) -> Self {
        Self { command: Command::PeeringTerminate { id, epoch: Some(epoch) }, failures: 0 }
    }

    /// Returns the next attempt. A zero delay marks the start of a new round of retries.
    pub fn next_write(&self) -> WriteAttempt {
        WriteAttempt::for_failure_count(self.failures, self.command.clone())
    }

    /// Handles the result of an attempt. Returns `true` if the termination is committed, or `false`
    /// if it must be retried.
    ///
    /// # Errors
    /// Fails if the store rejected the command. The caller ends the stream with the returned
    /// message.
    pub fn on_write_result(&mut self, result: Result<(), WriteError>) -> Result<bool, String> {
        match result {
            Ok(()) => Ok(true),
            Err(WriteError::Transient(_)) => {
                self.failures = self.failures.saturating_add(1);
                Ok(false)
            }
            Err(rejected) => Err(rejected.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use state::ApplyError;

    use super::*;

    #[test]
    fn retries_termination_until_committed() {
        let mut termination = Termination::new("id".into(), 7);
        let mut waits = Vec::new();
        for _ in 0..8 {
            let WriteAttempt { wait, command } = termination.next_write();
            assert_eq!(command, Command::PeeringTerminate { id: "id".into(), epoch: Some(7) });
            waits.push(wait.as_millis());
            let full = WriteError::Transient("the disk is full".into());
            assert_eq!(termination.on_write_result(Err(full)), Ok(false));
        }
        assert_eq!(waits, [0, 100, 200, 400, 800, 1_600, 0, 100]);
        assert_eq!(termination.on_write_result(Ok(())), Ok(true));
    }

    #[test]
    fn does_not_retry_rejected_termination() {
        let mut termination = Termination::new("id".into(), 7);
        let stale = termination.on_write_result(Err(ApplyError::StaleEpoch.into()));
        assert_eq!(stale, Err(ApplyError::StaleEpoch.to_string()));
    }
}
