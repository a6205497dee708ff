//! The door to the runtime. Only through this module, server code starts tasks and threads, waits,
//! reads clocks, draws random numbers and opens channels. So a simulator can take the place of
//! tokio and the machine.

mod pause;
mod uncancelled;
mod worker;

use std::{
    future::Future,
    time::{Duration, SystemTime},
};

pub use pause::Pause;
use state::RequestId;
pub use tokio::{
    task::{AbortHandle, JoinHandle as Task},
    time::{Instant, error::Elapsed},
};
pub use uncancelled::Uncancelled;
pub use worker::{Closed, Worker};

/// Channels between tasks, and between tasks and [`Worker`]s.
pub mod channel {
    pub use tokio::sync::{
        Mutex, Notify, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, broadcast, mpsc, oneshot,
        watch,
    };
}

/// Runs a future in a task.
pub fn spawn<F>(future: F) -> Task<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(future)
}

/// Lets the tasks that are ready run first.
pub async fn yield_now() {
    tokio::task::yield_now().await;
}

/// Runs blocking work, such as file access or a long computation, on a thread where it holds up no
/// task.
///
/// # Errors
/// [`Closed`] when the work panicked or the runtime is ending.
pub async fn blocking<T, F>(work: F) -> Result<T, Closed>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    tokio::task::spawn_blocking(work).await.map_err(|_| Closed)
}

/// How long the machine has slept since it was started. [`now`] does not count this time.
pub fn asleep() -> Duration {
    #[cfg(target_os = "linux")]
    {
        use rustix::time::{ClockId, clock_gettime};
        // Read in this order, so that the time between the two readings does not count as sleep.
        let since_start = clock_gettime(ClockId::Boottime);
        let awake = clock_gettime(ClockId::Monotonic);
        let span = |at: rustix::time::Timespec| Duration::try_from(at).unwrap_or_default();
        span(since_start).saturating_sub(span(awake))
    }
    #[cfg(not(target_os = "linux"))]
    Duration::ZERO
}

/// Time since the machine was started, including its sleep. Virtual time does not affect it.
pub fn uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// The monotonic clock.
pub fn now() -> Instant {
    Instant::now()
}

/// Waits until `deadline`.
pub async fn sleep_until(deadline: Instant) {
    tokio::time::sleep_until(deadline).await;
}

/// Waits for `span`.
pub async fn sleep(span: Duration) {
    tokio::time::sleep(span).await;
}

/// The future's output, if it comes before `deadline`.
///
/// # Errors
/// [`Elapsed`] if it does not.
pub async fn timeout_at<F: Future>(deadline: Instant, future: F) -> Result<F::Output, Elapsed> {
    tokio::time::timeout_at(deadline, future).await
}

/// The system clock, milliseconds since the Unix epoch; 0 before it.
pub fn unix_millis() -> u64 {
    let millis = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
    #[cfg(any(test, feature = "test-util"))]
    let millis = millis.saturating_add_signed(CLOCK_ERROR.get());
    millis
}

#[cfg(any(test, feature = "test-util"))]
thread_local! {
    /// Milliseconds that a test adds to the system clock, as its own thread sees it.
    pub static CLOCK_ERROR: std::cell::Cell<i64> = const { std::cell::Cell::new(0) };
}

/// 64 random bits.
pub fn random() -> u64 {
    rand::random()
}

/// A new id for a request that enters the cluster here.
pub fn request_id() -> RequestId {
    RequestId(random(), random())
}
