//! Helpers for waiting with a deadline.

use std::{future::Future, time::Duration};

use tokio::time::{interval, timeout};

/// Timeout for all waits in tests. It is long enough for a heavily loaded machine, so it expires
/// only if a test fails.
pub(crate) const TEST_TIMEOUT: Duration = Duration::from_secs(120);

/// Polls `attempt` until it returns a value. Panics on timeout.
pub(crate) async fn poll_until<T, F: Future<Output = Option<T>>>(
    description: &str,
    mut attempt: impl FnMut() -> F,
) -> T {
    let polling = async {
        let mut ticker = interval(Duration::from_millis(20));
        loop {
            ticker.tick().await;
            if let Some(value) = attempt().await {
                return value;
            }
        }
    };
    timeout(TEST_TIMEOUT, polling)
        .await
        .unwrap_or_else(|_| panic!("timed out after {TEST_TIMEOUT:?} waiting for: {description}"))
}

/// Awaits `future`. Panics on timeout.
pub(crate) async fn with_timeout<T>(description: &str, future: impl Future<Output = T>) -> T {
    timeout(TEST_TIMEOUT, future)
        .await
        .unwrap_or_else(|_| panic!("timed out after {TEST_TIMEOUT:?} waiting for: {description}"))
}
