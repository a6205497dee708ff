//! The interface shared by the mutex and the semaphore.

use std::time::Duration;

use tokio::time::Instant;

use super::entry::{Entry, KeySelector, ReadOptions, read};
use crate::client::{Client, ClientError};
use crate::report::Failure;

/// Maximum `wait` time of one blocking query during acquisition.
const MAX_QUERY_WAIT: Duration = Duration::from_secs(15);
/// Delay before watching the lock again after an error.
const RETRY_DELAY: Duration = Duration::from_secs(1);

/// A lock in the KV store that sessions contend for.
pub(super) trait DistributedLock {
    /// Returns the session's `Behavior` (`release` or `delete`), which determines what happens to
    /// held keys when the session is invalidated.
    fn session_behavior(&self) -> &'static str;

    /// Waits until the session holds the lock. Returns `false` if the deadline passes first.
    async fn acquire(
        &self,
        client: &Client,
        session: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Failure>;

    /// Returns the keys to watch to determine the lock's holders.
    fn watched_keys(&self) -> KeySelector;

    /// Returns `true` if the session holds the lock.
    fn is_held(&self, entries: &[Entry], session: &str) -> bool;

    /// Releases the lock. Returns `false` if the session no longer held it.
    async fn release(&self, client: &Client, session: &str) -> Result<bool, Failure>;

    /// Deletes the lock's key if it is unused. Returns `false` if it is still in use.
    async fn clean_up(&self, client: &Client) -> Result<bool, Failure>;
}

/// Waits until the session no longer holds the lock. Also returns on a permanent read error, or
/// when transient errors exceed the `retries` limit.
pub(super) async fn wait_until_lost(
    lock: &impl DistributedLock,
    client: &Client,
    session: &str,
    retries: u64,
) {
    let watched_keys = lock.watched_keys();
    let mut index = 0;
    let mut failures = 0;
    loop {
        match read(client, &watched_keys, ReadOptions { index, max_wait: None, consistent: true })
            .await
        {
            Ok((entries, _)) if !lock.is_held(&entries, session) => return,
            Ok((_, last_index)) => (index, failures) = (last_index, 0),
            Err(error) if failures < retries && is_transient(&error) => {
                (index, failures) = (0, failures + 1);
                tokio::time::sleep(RETRY_DELAY).await;
            }
            Err(_) => return,
        }
    }
}

/// Returns `true` for transport errors and 5xx responses.
fn is_transient(error: &ClientError) -> bool {
    matches!(error, ClientError::Transport { .. } | ClientError::Status { code: 500.., .. })
}

/// Returns the `wait` time for the next blocking query, or `None` after the deadline.
pub(super) fn next_wait(deadline: Option<Instant>) -> Option<Duration> {
    let Some(deadline) = deadline else { return Some(MAX_QUERY_WAIT) };
    let remaining = deadline.saturating_duration_since(Instant::now());
    (!remaining.is_zero()).then(|| remaining.min(MAX_QUERY_WAIT))
}
