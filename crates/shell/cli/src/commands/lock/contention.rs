//! The interface shared by the mutex and the semaphore.

use std::time::Duration;

use tokio::time::Instant;

use super::entry::{Entry, Place, Wait, read};
use crate::client::{Client, ClientError};
use crate::report::Failure;

/// Maximum `wait` time of one blocking query during acquisition.
const WAIT: Duration = Duration::from_secs(15);
/// Delay before watching the lock again after an error.
const PAUSE: Duration = Duration::from_secs(1);

/// A lock in the KV store that sessions contend for.
pub(super) trait Contest {
    /// Returns the session behavior for held keys on invalidation: `release` or `delete`.
    fn behavior(&self) -> &'static str;

    /// Waits until the session holds the lock. Returns `false` if the deadline passes first.
    async fn acquire(
        &self,
        client: &Client,
        session: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Failure>;

    /// Returns the keys to watch to determine the lock's holders.
    fn place(&self) -> Place;

    /// Returns `true` if the session holds the lock.
    fn is_held(&self, entries: &[Entry], session: &str) -> bool;

    /// Releases the lock. Returns `false` if the session no longer held it.
    async fn release(&self, client: &Client, session: &str) -> Result<bool, Failure>;

    /// Deletes the lock's key if it is unused. Returns `false` if it is still in use.
    async fn clean_up(&self, client: &Client) -> Result<bool, Failure>;
}

/// Returns once the session has lost the lock, or its state cannot be determined within `retries`
/// retries.
pub(super) async fn lost(contest: &impl Contest, client: &Client, session: &str, retries: u64) {
    let place = contest.place();
    let (mut index, mut failures) = (0, 0);
    loop {
        match read(client, &place, Wait { index, span: None, consistent: true }).await {
            Ok((entries, _)) if !contest.is_held(&entries, session) => return,
            Ok((_, seen)) => (index, failures) = (seen, 0),
            Err(error) if failures < retries && may_pass(&error) => {
                (index, failures) = (0, failures + 1);
                tokio::time::sleep(PAUSE).await;
            }
            Err(_) => return,
        }
    }
}

/// Returns `true` for transport errors and 5xx responses.
fn may_pass(error: &ClientError) -> bool {
    matches!(error, ClientError::Transport { .. } | ClientError::Status { code: 500.., .. })
}

/// Returns the `wait` time for the next blocking query, or `None` after the deadline.
pub(super) fn next_wait(deadline: Option<Instant>) -> Option<Duration> {
    let Some(deadline) = deadline else { return Some(WAIT) };
    let left = deadline.saturating_duration_since(Instant::now());
    (!left.is_zero()).then(|| left.min(WAIT))
}
