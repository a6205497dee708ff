//! Immediately re-polls a connection that woke itself.
//!
//! hyper passes a request body to its handler through a channel, although both run in one task, so
//! the task wakes itself for each body. tokio treats a self-wakeup as a sign of load and unparks
//! another worker thread. Unparking costs more than handling a small request.

use std::{
    future::poll_fn,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering::SeqCst},
    },
    task::{Context, Poll, Wake, Waker},
};

use futures_util::task::AtomicWaker;

/// Maximum number of consecutive polls before yielding to other tasks.
const MAX_POLLS: usize = 4;

/// Bit of [`SelfWakeTracker::state`]: the future is being polled.
const POLLING: u8 = 1;
/// Bit of [`SelfWakeTracker::state`]: the future has been woken since the current poll began.
const WOKEN: u8 = 2;

/// Waker that records wakeups that occur during a poll, and forwards wakeups between polls to the
/// task.
#[derive(Default)]
struct SelfWakeTracker {
    state: AtomicU8,
    task: AtomicWaker,
}

impl Wake for SelfWakeTracker {
    fn wake(self: Arc<Self>) {
        self.wake_by_ref();
    }

    fn wake_by_ref(self: &Arc<Self>) {
        if self.state.fetch_or(WOKEN, SeqCst) & POLLING == 0 {
            self.task.wake();
        }
    }
}

/// Awaits `future`, re-polling it without going through the scheduler if it is woken during a poll.
pub(crate) fn repoll_on_self_wake<F: Future>(
    mut future: Pin<&mut F>,
) -> impl Future<Output = F::Output> {
    let tracker = Arc::<SelfWakeTracker>::default();
    let waker = Waker::from(tracker.clone());
    poll_fn(move |task| {
        tracker.task.register(task.waker());
        for _ in 0..MAX_POLLS {
            tracker.state.swap(POLLING, SeqCst);
            let polled = future.as_mut().poll(&mut Context::from_waker(&waker));
            if tracker.state.swap(0, SeqCst) & WOKEN == 0 || polled.is_ready() {
                return polled;
            }
        }
        task.waker().wake_by_ref();
        Poll::Pending
    })
}

#[cfg(test)]
mod tests {
    use std::pin::pin;

    use tokio::sync::oneshot;

    use super::*;

    /// Waker that counts its wakeups.
    #[derive(Default)]
    struct CountingWaker(AtomicU8);

    impl Wake for CountingWaker {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, SeqCst);
        }
    }

    fn poll<F: Future>(task: &Arc<CountingWaker>, future: Pin<&mut F>) -> (Poll<F::Output>, u8) {
        let polled = future.poll(&mut Context::from_waker(&task.clone().into()));
        (polled, task.0.load(SeqCst))
    }

    fn self_waking_future(mut times: usize) -> impl Future<Output = ()> {
        poll_fn(move |cx| {
            let Some(remaining) = times.checked_sub(1) else { return Poll::Ready(()) };
            times = remaining;
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    #[test]
    fn self_wake_repolls_without_waking_task() {
        let future = pin!(self_waking_future(MAX_POLLS - 1));
        assert_eq!(poll(&Arc::default(), pin!(repoll_on_self_wake(future))), (Poll::Ready(()), 0));
    }

    #[test]
    fn yields_and_reschedules_after_max_polls() {
        let future = pin!(self_waking_future(usize::MAX));
        assert_eq!(poll(&Arc::default(), pin!(repoll_on_self_wake(future))), (Poll::Pending, 1));
    }

    #[test]
    fn wake_between_polls_reaches_task() {
        let (task, (sender, receiver)) = (Arc::default(), oneshot::channel());
        let receiver = pin!(receiver);
        let mut future = pin!(repoll_on_self_wake(receiver));
        assert_eq!(poll(&task, future.as_mut()), (Poll::Pending, 0));
        sender.send(7).unwrap();
        assert_eq!(poll(&task, future), (Poll::Ready(Ok(7)), 1));
    }
}
