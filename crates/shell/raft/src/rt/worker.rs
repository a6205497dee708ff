//! A thread that drains a queue. Messages that come while it works are its next batch, so batches
//! grow with the load. Fsyncs and the application of commands run on such threads, so that they
//! hold up no task.

use std::{fmt, io, mem, sync::Arc, thread};

use parking_lot::{Condvar, Mutex, MutexGuard};

use super::channel::watch;

/// The other side of the queue has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the worker has ended")]
pub struct Closed;

/// A named thread with a queue. The queue itself has no limit, so its senders must limit what is
/// under way.
pub struct Worker<M> {
    queue: Arc<Queue<M>>,
    ended: watch::Receiver<()>,
}

struct Queue<M> {
    state: Mutex<State<M>>,
    filled: Condvar,
}

struct State<M> {
    messages: Vec<M>,
    /// Whether one of the messages is worth a batch of its own.
    is_urgent: bool,
    /// Whether the thread waits, and nobody has woken it yet.
    is_asleep: bool,
    closed: bool,
}

impl<M: Send + 'static> Worker<M> {
    /// Starts the thread. `handle` gets every batch in the order of sending, and never an empty
    /// one.
    ///
    /// # Errors
    /// When the system refuses another thread.
    pub fn start(name: &str, handle: impl FnMut(Vec<M>) + Send + 'static) -> io::Result<Self> {
        let queue = Arc::new(Queue {
            state: Mutex::new(State {
                messages: Vec::new(),
                is_urgent: false,
                is_asleep: false,
                closed: false,
            }),
            filled: Condvar::new(),
        });
        let (end, ended) = watch::channel(());
        let closing = CloseAtEnd { queue: queue.clone(), _end: end };
        thread::Builder::new().name(name.to_owned()).spawn(move || {
            // Declared in this order, so that the handler is dropped before the end is announced,
            // even by a panic.
            let closing = closing;
            let mut handle = handle;
            while let Some(batch) = closing.queue.next() {
                handle(batch);
            }
        })?;
        Ok(Self { queue, ended })
    }

    /// Puts a message in the queue. Never waits.
    ///
    /// # Errors
    /// [`Closed`] after [`Self::close`], or when the handler panicked; the message is dropped.
    pub fn send(&self, message: M) -> Result<(), Closed> {
        self.queue.push(message, true)
    }

    /// Leaves a message for the next batch, without waking the thread for it. If no other message
    /// comes, it is handled when the worker is closed.
    ///
    /// # Errors
    /// As of [`Self::send`].
    pub fn leave(&self, message: M) -> Result<(), Closed> {
        self.queue.push(message, false)
    }

    /// Refuses further messages. Returns when the queued ones are handled and the thread has
    /// dropped its handler.
    pub async fn close(&self) {
        self.queue.close();
        let mut ended = self.ended.clone();
        // An error is what this waits for: the thread has dropped its sender.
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
        // Waking is a system call even when nobody sleeps.
        if is_urgent && mem::take(&mut state.is_asleep) {
            drop(state);
            self.filled.notify_one();
        }
        Ok(())
    }

    /// All queued messages; waits for an urgent one. `None` if the queue is closed and empty.
    fn next(&self) -> Option<Vec<M>> {
        let mut state = self.lock();
        while !state.is_urgent && !state.closed {
            state.is_asleep = true;
            self.filled.wait(&mut state);
        }
        state.is_urgent = false;
        let batch = mem::take(&mut state.messages);
        (!batch.is_empty()).then_some(batch)
    }

    fn close(&self) {
        self.lock().closed = true;
        self.filled.notify_one();
    }
}

struct CloseAtEnd<M> {
    queue: Arc<Queue<M>>,
    _end: watch::Sender<()>,
}

impl<M> Drop for CloseAtEnd<M> {
    fn drop(&mut self) {
        self.queue.close();
        // Messages left after a panic are dropped, which closes the channels of those who wait for
        // an answer.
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
    async fn what_was_sent_meanwhile_is_one_batch() {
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
        assert!(batches.recv().is_err(), "the handler is gone when close returns");
    }

    #[tokio::test]
    async fn what_was_left_goes_with_the_next_batch_or_the_end() {
        let (report, batches) = mpsc::channel();
        let worker =
            Worker::start("leaves", move |batch: Vec<u32>| report.send(batch).unwrap()).unwrap();
        worker.leave(1).unwrap();
        worker.send(2).unwrap();
        assert_eq!(batches.recv().unwrap(), [1, 2]);
        worker.leave(3).unwrap();
        worker.close().await;
        assert_eq!(batches.recv().unwrap(), [3]);
    }

    #[tokio::test]
    async fn closing_handles_what_is_queued() {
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
        let (answer, answered) = mpsc::channel();
        worker.send(answer).unwrap();
        worker.close().await;
        assert!(answered.recv().is_err());
        assert_eq!(worker.send(mpsc::channel().0), Err(Closed));
    }
}
