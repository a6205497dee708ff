//! What locks with one holder and with several have in common.

use std::time::Duration;

use tokio::time::Instant;

use super::entry::{Entry, Place, Wait, read};
use crate::client::{Client, ClientError};
use crate::report::Failure;

/// The longest that one question waits for the lock to be free.
const WAIT: Duration = Duration::from_secs(15);
/// Pause before the lock is watched again after a failure.
const PAUSE: Duration = Duration::from_secs(1);

/// A lock for which several compete.
pub(super) trait Contest {
    /// What becomes of the session's keys when it ends.
    fn behavior(&self) -> &'static str;

    /// Waits until the session holds the lock; false if that takes too long.
    async fn acquire(
        &self,
        client: &Client,
        session: &str,
        deadline: Option<Instant>,
    ) -> Result<bool, Failure>;

    /// The entries that tell who holds the lock.
    fn place(&self) -> Place;

    /// Whether the session holds the lock.
    fn is_held(&self, entries: &[Entry], session: &str) -> bool;

    /// Gives the lock back; false if the session no longer held it.
    async fn release(&self, client: &Client, session: &str) -> Result<bool, Failure>;

    /// Removes what nobody uses any more; false if somebody does.
    async fn clean_up(&self, client: &Client) -> Result<bool, Failure>;
}

/// Returns when the session holds the lock no more, or nobody can say.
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

/// Whether a failure is the agent's, and not that of the request.
fn may_pass(error: &ClientError) -> bool {
    matches!(error, ClientError::Transport { .. } | ClientError::Status { code: 500.., .. })
}

/// How long the next question may wait; `None` if the time is over.
pub(super) fn next_wait(deadline: Option<Instant>) -> Option<Duration> {
    let Some(deadline) = deadline else { return Some(WAIT) };
    let left = deadline.saturating_duration_since(Instant::now());
    (!left.is_zero()).then(|| left.min(WAIT))
}
