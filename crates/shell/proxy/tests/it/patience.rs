//! Helpers for waiting with a deadline.

use std::{future::Future, time::Duration};

use tokio::time::{interval, timeout};

/// Generous enough for a loaded machine; reached only when a test fails.
pub(crate) const PATIENCE: Duration = Duration::from_secs(120);

/// Polls `attempt` until it returns a value. Panics on timeout.
pub(crate) async fn until<T, F: Future<Output = Option<T>>>(
    what: &str,
    mut attempt: impl FnMut() -> F,
) -> T {
    let tries = async {
        let mut pause = interval(Duration::from_millis(20));
        loop {
            pause.tick().await;
            if let Some(value) = attempt().await {
                return value;
            }
        }
    };
    timeout(PATIENCE, tries).await.unwrap_or_else(|_| panic!("{what}: not within {PATIENCE:?}"))
}

/// Awaits `future`. Panics on timeout.
pub(crate) async fn soon<T>(what: &str, future: impl Future<Output = T>) -> T {
    timeout(PATIENCE, future).await.unwrap_or_else(|_| panic!("{what}: not within {PATIENCE:?}"))
}
