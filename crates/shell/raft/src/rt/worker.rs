//! A thread that drains a queue in batches. Messages that arrive during one batch form the next, so
//! batches grow with load. Fsyncs and command application run on such threads to avoid blocking the
//! runtime.

use std::{fmt, io, mem, sync::Arc, thread, time::Duration};

use parking_lot::{Condvar, Mutex, MutexGuard};

use tokio::sync::{Notify, watch};

/// Error returned when the worker has stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the worker has stopped")]
pub struct Closed;

/// A named thread with an unbounded queue. Senders must limit the work in flight.
pub struct Worker<M> {
    queue: Arc<Queue<M>>,
    ended: watch::Receiver<()>,
}

struct Queue<M> {
    state: Mutex<State<M>>,
    not_empty: Condvar,
    /// Replaces `not_empty` in a simulation, where the worker is a task.
    wake_task: Option<Notify>,
}

struct State<M> {
    messages: Vec<M>,
    /// `true` if a queued message should trigger a batch.
    is_urgent: bool,
    /// `true` if the thread is parked and has not been notified.
    is_parked: bool,
    closed: bool,
}

impl<M: Send + 'static> Worker<M> {
    /// Starts the thread. `handle` receives non-empty batches in send order.
    pub fn start(name: &str, mut handle: impl FnMut(Vec<M>) + Send + 'static) -> io::Result<Self> {
        Self::start_resumable(name, move |batch| {
            handle(batch);
            None
        })
    }

    /// Like [`Self::start`], for a handler that sleeps. In a simulation it must return the duration
    /// instead of blocking, and is resumed with an empty batch after that time.
    pub(crate) fn start_resumable(
        name: &str,
        mut handle: impl FnMut(Vec<M>) -> Option<Duration> + Send + 'static,
    ) -> io::Result<Self> {
        let queue = Arc::new(Queue {
            state: Mutex::new(State {
                messages: Vec::new(),
                is_urgent: false,
                is_parked: false,
                closed: false,
            }),
            not_empty: Condvar::new(),
            wake_task: super::is_simulated().then(Notify::new),
        });
        let (end, ended) = watch::channel(());
        let closing = CloseGuard { queue: queue.clone(), _end: end };
        if queue.wake_task.is_some() {
            // `close` waits for the task through `ended`.
            drop(super::spawn(async move {
                while let Some(batch) = closing.queue.wait_for_batch().await {
                    let mut delay = handle(batch);
                    while let Some(duration) = delay {
                        super::sleep(duration).await;
                        delay = handle(Vec::new());
                    }
                }
                drop(handle);
                drop(closing);
            }));
            return Ok(Self { queue, ended });
        }
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            // Locals are dropped in reverse order. The handler is thus dropped before the guard
            // signals completion, even after a panic.
            let closing = closing;
            let mut handle = handle;
            while let Some(batch) = closing.queue.next_batch() {
                handle(batch);
            }
        })?;
        Ok(Self { queue, ended })
    }

    /// Enqueues a message without blocking.
    ///
    /// # Errors
    /// Returns [`Closed`] and drops the message after [`Self::close`] or a handler panic.
    pub fn send(&self, message: M) -> Result<(), Closed> {
        self.queue.push(message, true)
    }

    /// Enqueues a message without waking the thread. It is handled with the next batch or on close.
    /// Fails like [`Self::send`].
    pub fn send_deferred(&self, message: M) -> Result<(), Closed> {
        self.queue.push(message, false)
    }

    pub fn is_closed(&self) -> bool {
        self.queue.lock().closed
    }

    /// Closes the queue and waits until it is drained and the handler is dropped.
    pub async fn close(&self) {
        self.queue.close();
        let mut ended = self.ended.clone();
        // `changed` fails once the thread drops its sender.
        while ended.changed().await.is_ok() {}
    }
}

impl<M> Queue<M> {
    fn lock(&self) -> MutexGuard<'_, State<M>> {
        self.state.lock()
    }

    fn push(&self, message: M, is_urgent: bool) -> Result<(), Closed> {
        let mut state = self.lock();
        if state.closed {
            return Err(Closed);
        }
        state.messages.push(message);
        state.is_urgent |= is_urgent;
        // Skip the wakeup system call unless the thread is parked.
        if is_urgent && mem::take(&mut state.is_parked) {
            drop(state);
            self.wake();
        }
        Ok(())
    }

    /// Waits for an urgent message, then takes all queued messages. Returns `None` once the queue
    /// is closed and empty.
    fn next_batch(&self) -> Option<Vec<M>> {
        let mut state = self.lock();
        while !state.is_urgent && !state.closed {
            state.is_parked = true;
            self.not_empty.wait(&mut state);
        }
        state.is_urgent = false;
        let batch = mem::take(&mut state.messages);
        (!batch.is_empty()).then_some(batch)
    }

    /// Like [`Self::next_batch`], without blocking the thread.
    async fn wait_for_batch(&self) -> Option<Vec<M>> {
        loop {
            let is_parked = {
                let mut state = self.lock();
                state.is_parked = !state.is_urgent && !state.closed;
                state.is_parked
            };
            if !is_parked {
                return self.next_batch();
            }
            self.wake_task.as_ref()?.notified().await;
        }
    }

    fn wake(&self) {
        match &self.wake_task {
            Some(task) => task.notify_one(),
            None => _ = self.not_empty.notify_one(),
        }
    }

    fn close(&self) {
        self.lock().closed = true;
        self.wake();
    }
}

struct CloseGuard<M> {
    queue: Arc<Queue<M>>,
    _end: watch::Sender<()>,
}

impl<M> Drop for CloseGuard<M> {
    fn drop(&mut self) {
        self.queue.close();
        // Drop messages left after a panic, which closes their reply channels.
        let left = mem::take(&mut self.queue.lock().messages);
        drop(left);
    }
}

impl<M> Drop for Worker<M> {
    fn drop(&mut self) {
        self.queue.close();
    }
}

impl<M> fmt::Debug for Worker<M> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Worker").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc;

    use super::*;

    #[tokio::test]
    async fn messages_sent_while_busy_form_one_batch() {
        let (release, held) = mpsc::channel::<()>();
        let (report, batches) = mpsc::channel();
        let worker = Worker::start("batches", move |batch: Vec<u32>| {
            report.send(batch).unwrap();
            held.recv().unwrap();
        })
        .unwrap();
        worker.send(1).unwrap();
        assert_eq!(batches.recv().unwrap(), [1]);
        worker.send(2).unwrap();
        worker.send(3).unwrap();
        release.send(()).unwrap();
        assert_eq!(batches.recv().unwrap(), [2, 3]);
        release.send(()).unwrap();
        worker.close().await;
        assert_eq!(worker.send(4), Err(Closed));
        assert!(batches.recv().is_err(), "the handler is dropped before close returns");
    }

    #[tokio::test]
    async fn deferred_messages_join_next_batch_or_close() {
        let (report, batches) = mpsc::channel();
        let worker =
            Worker::start("leaves", move |batch: Vec<u32>| report.send(batch).unwrap()).unwrap();
        worker.send_deferred(1).unwrap();
        worker.send(2).unwrap();
        assert_eq!(batches.recv().unwrap(), [1, 2]);
        worker.send_deferred(3).unwrap();
        worker.close().await;
        assert_eq!(batches.recv().unwrap(), [3]);
    }

    #[tokio::test]
    async fn close_drains_the_queue() {
        let (report, handled) = mpsc::channel();
        let worker = Worker::start("drains", move |batch: Vec<u32>| {
            for message in batch {
                report.send(message).unwrap();
            }
        })
        .unwrap();
        for message in 0..100 {
            worker.send(message).unwrap();
        }
        worker.close().await;
        assert_eq!(handled.iter().collect::<Vec<_>>(), (0..100).collect::<Vec<_>>());
    }

    #[tokio::test]
    async fn a_panic_closes_the_worker() {
        let worker =
            Worker::start("panics", |_: Vec<mpsc::Sender<()>>| panic!("on purpose")).unwrap();
        let (reply_tx, reply_rx) = mpsc::channel();
        worker.send(reply_tx).unwrap();
        worker.close().await;
        assert!(reply_rx.recv().is_err());
        assert_eq!(worker.send(mpsc::channel().0), Err(Closed));
    }
}
