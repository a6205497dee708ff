//! Lifetimes of background tasks: [`Tasks`] for the whole server, and [`Term`] for one period of
//! leadership.

use std::time::Duration;

use raft::{TableWatch, rt};
use tokio_util::{
    sync::{CancellationToken, DropGuard},
    task::TaskTracker,
};

/// Delay before a failed leader task retries, unless a change wakes it earlier.
pub(crate) const RETRY_INTERVAL: Duration = Duration::from_secs(15);

/// The background tasks of a server, and the signal that stops them. Clones share both.
#[derive(Clone, Debug, Default)]
pub(crate) struct Tasks {
    tracker: TaskTracker,
    stopping: CancellationToken,
}

impl Tasks {
    /// Runs a task that [`Self::shutdown`] waits for. The task must watch [`Self::stopping`].
    pub(crate) fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        rt::spawn(self.tracker.track_future(task));
    }

    /// Resolves when the server stops.
    pub(crate) async fn stopping(&self) {
        self.stopping.cancelled().await;
    }

    /// Signals all tasks to stop, without waiting for them.
    pub(crate) fn stop(&self) {
        self.stopping.cancel();
    }

    /// Stops all tasks and waits until they have returned.
    pub(crate) async fn shutdown(&self) {
        self.stop();
        self.tracker.close();
        self.tracker.wait().await;
    }
}

/// One uninterrupted period of leadership. It also ends when the server stops.
#[derive(Clone, Debug)]
pub(crate) struct Term {
    token: CancellationToken,
    tasks: Tasks,
}

impl Term {
    /// Begins a term that lasts until the guard is dropped.
    pub(crate) fn begin(tasks: &Tasks) -> (Self, DropGuard) {
        let token = CancellationToken::new();
        (Self { token: token.clone(), tasks: tasks.clone() }, token.drop_guard())
    }

    /// Returns a child cancellation token that is cancelled when leadership is lost.
    pub(crate) fn child_token(&self) -> CancellationToken {
        self.token.child_token()
    }

    pub(crate) async fn ended(&self) {
        tokio::select! {
            () = self.token.cancelled() => {}
            () = self.tasks.stopping() => {}
        }
    }

    /// Runs `task`, and cancels it when the term ends.
    pub(crate) async fn run(&self, task: impl Future<Output = ()>) {
        tokio::select! {
            biased;
            () = self.ended() => {}
            () = task => {}
        }
    }

    /// Sleeps for `duration`. Returns false if the term ends first.
    pub(crate) async fn sleep(&self, duration: Duration) -> bool {
        tokio::select! {
            () = rt::sleep(duration) => true,
            () = self.ended() => false,
        }
    }

    /// Like [`Self::sleep`], until [`rt::next_tick`].
    pub(crate) async fn next_tick(&self, period: Duration) -> bool {
        tokio::select! {
            () = rt::next_tick(period) => true,
            () = self.ended() => false,
        }
    }

    /// Waits for the next change. If `has_failed` is set, waits at most [`RETRY_INTERVAL`]. Returns
    /// `false` if the term or Raft ends first.
    pub(crate) async fn next_change(&self, changes: &mut TableWatch, has_failed: bool) -> bool {
        let retry_at = rt::now() + RETRY_INTERVAL;
        tokio::select! {
            change = changes.next() => change.is_some(),
            () = rt::sleep_until(retry_at), if has_failed => true,
            () = self.ended() => false,
        }
    }
}
