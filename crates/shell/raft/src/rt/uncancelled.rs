//! A future that runs to completion even if its caller is cancelled.

use std::{
    fmt,
    pin::Pin,
    task::{Context, Poll},
};

use futures_util::future::BoxFuture;
use tokio::runtime::Handle;

/// A future that runs inline while awaited, and is spawned as a task if dropped before completion.
/// Spawning it up front would often wake another thread, which costs more than a short piece of
/// work.
///
/// The inner future makes no progress until the wrapper is awaited or dropped.
pub struct SpawnOnDrop<T: Send + 'static>(Option<BoxFuture<'static, T>>);

impl<T: Send + 'static> SpawnOnDrop<T> {
    /// Wraps `work`, which does not start until the wrapper is awaited or dropped.
    pub fn new(work: impl Future<Output = T> + Send + 'static) -> Self {
        Self(Some(Box::pin(work)))
    }
}

impl<T: Send + 'static> Future for SpawnOnDrop<T> {
    type Output = T;

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        // Take the future out, so that it is not resumed after a panic.
        let Some(mut work) = self.0.take() else { return Poll::Pending };
        let polled = work.as_mut().poll(cx);
        if polled.is_pending() {
            self.0 = Some(work);
        }
        polled
    }
}

impl<T: Send + 'static> Drop for SpawnOnDrop<T> {
    fn drop(&mut self) {
        if let Some(work) = self.0.take()
            && let Ok(runtime) = Handle::try_current()
        {
            drop(runtime.spawn(work));
        }
    }
}

impl<T: Send + 'static> fmt::Debug for SpawnOnDrop<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SpawnOnDrop").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use tokio::sync::oneshot;

    use super::*;

    #[test]
    fn awaited_work_runs_without_spawning() {
        assert_eq!(SpawnOnDrop::new(async { 7 }).now_or_never(), Some(7));
    }

    #[tokio::test]
    async fn dropped_work_runs_to_completion() {
        let ((input_tx, input_rx), (finish, finished)) = (oneshot::channel(), oneshot::channel());
        let work = SpawnOnDrop::new(async move { finish.send(input_rx.await.unwrap()) });
        assert_eq!(work.now_or_never(), None);
        input_tx.send(7).unwrap();
        assert_eq!(finished.await, Ok(7));
    }
}
