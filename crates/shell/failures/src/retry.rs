//! The request that failing components try again now.

use std::time::Duration;

use tokio::sync::Notify;

/// Like the log, this belongs to the process, which runs one agent.
static RETRY: Notify = Notify::const_new();

/// Wakes the components that wait to retry. The caller limits the rate.
pub fn request_retry() {
    RETRY.notify_waiters();
}

/// Waits for the next [`request_retry`].
pub async fn retry_requested() {
    RETRY.notified().await;
}

/// Waits for `delay`, or for an earlier [`request_retry`].
pub async fn sleep_until_retry(delay: Duration) {
    let _ = tokio::time::timeout(delay, retry_requested()).await;
}

#[cfg(test)]
mod tests {
    use tokio::time::{Instant, sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn request_ends_only_the_current_wait() {
        let start = Instant::now();
        let request = async {
            sleep(Duration::from_secs(1)).await;
            request_retry();
        };
        tokio::join!(sleep_until_retry(Duration::from_secs(60)), request);
        assert_eq!((Instant::now() - start).as_secs(), 1);
        sleep_until_retry(Duration::from_secs(60)).await;
        assert_eq!((Instant::now() - start).as_secs(), 61);
    }
}
