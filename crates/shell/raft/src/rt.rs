//! Runtime abstraction. Server code spawns tasks and threads, sleeps, reads clocks, draws random
//! numbers and creates channels only through this module, so a simulator can replace tokio and the
//! OS.

mod pause;
mod planted;
#[cfg(any(test, feature = "test-util"))]
pub mod simulation;
mod uncancelled;
mod worker;

use std::{
    future::Future,
    sync::OnceLock,
    time::{Duration, SystemTime},
};

pub use pause::CancellableSleep;
pub use planted::PlantedBug;
use state::RequestId;
pub use tokio::{
    task::{AbortHandle, JoinHandle as Task},
    time::{Instant, error::Elapsed},
};
pub use uncancelled::SpawnOnDrop;
pub use worker::{Closed, Worker};

/// Channels between tasks, and between tasks and [`Worker`]s.
pub mod channel {
    pub use tokio::sync::{
        Mutex, Notify, OwnedMutexGuard, OwnedSemaphorePermit, Semaphore, broadcast, mpsc, oneshot,
        watch,
    };
}

/// Returns `true` if this thread runs a simulation, in which nothing may block.
pub fn is_simulated() -> bool {
    #[cfg(any(test, feature = "test-util"))]
    return simulation::is_active();
    #[cfg(not(any(test, feature = "test-util")))]
    false
}

/// Returns the log growth between snapshots, in bytes, if a simulation has set one.
pub(crate) fn simulated_snapshot_interval() -> Option<u64> {
    #[cfg(any(test, feature = "test-util"))]
    return simulation::snapshot_interval();
    #[cfg(not(any(test, feature = "test-util")))]
    None
}

/// Spawns a future as a task.
pub fn spawn<F>(future: F) -> Task<F::Output>
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    tokio::spawn(future)
}

/// Yields to other ready tasks.
pub async fn yield_now() {
    tokio::task::yield_now().await;
}

/// Runs blocking work, such as file I/O or a long computation, on the blocking pool.
///
/// # Errors
/// Returns [`Closed`] if the work panicked or the runtime is shutting down.
pub async fn run_blocking<T, F>(work: F) -> Result<T, Closed>
where
    F: FnOnce() -> T + Send + 'static,
    T: Send + 'static,
{
    if is_simulated() {
        return Ok(work());
    }
    tokio::task::spawn_blocking(work).await.map_err(|_| Closed)
}

/// Returns the total system suspend time since boot, which [`now`] excludes.
pub fn suspended_time() -> Duration {
    #[cfg(any(test, feature = "test-util"))]
    if let Some(clocks) = simulation::clocks() {
        return clocks.suspended;
    }
    #[cfg(target_os = "linux")]
    {
        use rustix::time::{ClockId, clock_gettime};
        // Read `Boottime` before `Monotonic`, so that the time between the two readings is not
        // counted as suspend time.
        let since_start = clock_gettime(ClockId::Boottime);
        let awake = clock_gettime(ClockId::Monotonic);
        let span = |at: rustix::time::Timespec| Duration::try_from(at).unwrap_or_default();
        span(since_start).saturating_sub(span(awake))
    }
    #[cfg(not(target_os = "linux"))]
    Duration::ZERO
}

/// Returns the time since boot, including time spent suspended. It is not affected by tokio's
/// paused test clock.
pub fn uptime() -> Duration {
    use rustix::time::{ClockId, clock_gettime};
    #[cfg(any(test, feature = "test-util"))]
    if let Some(clocks) = simulation::clocks() {
        return clocks.uptime;
    }
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    Duration::try_from(clock_gettime(clock)).unwrap_or_default()
}

/// Reads the monotonic clock.
pub fn now() -> Instant {
    Instant::now()
}

pub async fn sleep_until(deadline: Instant) {
    tokio::time::sleep_until(deadline).await;
}

pub async fn sleep(duration: Duration) {
    tokio::time::sleep(duration).await;
}

/// Sleeps until the next multiple of `period` on a schedule that the whole process shares, so that
/// periodic tasks need one wake-up together. The sleep lasts at most `period`.
pub async fn next_tick(period: Duration) {
    static ORIGIN: OnceLock<Instant> = OnceLock::new();
    // An origin that outlives a simulation would make the next one irreproducible.
    if is_simulated() {
        return sleep(period).await;
    }
    let start = now();
    let age = start.saturating_duration_since(*ORIGIN.get_or_init(|| start));
    let phase = u64::try_from(age.as_nanos() % period.as_nanos().max(1)).unwrap_or(0);
    sleep_until(start + period.saturating_sub(Duration::from_nanos(phase))).await;
}

/// Awaits `future` until `deadline`.
pub fn timeout_at<F: Future>(
    deadline: Instant,
    future: F,
) -> impl Future<Output = Result<F::Output, Elapsed>> {
    // An `async fn` would store `future` twice, in every blocked query.
    tokio::time::timeout_at(deadline, future)
}

/// Returns the system time in milliseconds since the Unix epoch, or 0 if the clock is set before
/// the epoch.
pub fn unix_millis() -> u64 {
    let millis = SystemTime::now()
        .duration_since(SystemTime::UNIX_EPOCH)
        .map_or(0, |since| u64::try_from(since.as_millis()).unwrap_or(u64::MAX));
    #[cfg(any(test, feature = "test-util"))]
    let millis = simulation::clocks()
        .map_or(millis, |clocks| clocks.wall.as_millis() as u64)
        .saturating_add_signed(CLOCK_SKEW_MS.get());
    millis
}

#[cfg(any(test, feature = "test-util"))]
thread_local! {
    /// Per-thread offset that tests add to the system clock, in milliseconds.
    pub static CLOCK_SKEW_MS: std::cell::Cell<i64> = const { std::cell::Cell::new(0) };
}

/// Returns 64 random bits.
pub fn random() -> u64 {
    #[cfg(any(test, feature = "test-util"))]
    if let Some(random) = simulation::random() {
        return random;
    }
    rand::random()
}

/// Generates an ID for a request that enters the cluster at this server.
pub fn request_id() -> RequestId {
    RequestId(random(), random())
}
