//! A simulated process: a runtime of its own, which runs only when the simulation lets it.
//!
//! turmoil runs all of its hosts in every step, so it cannot stop one as `SIGSTOP` does. Its hosts
//! therefore play only the kernels, and each agent runs in a [`Process`] beside its host.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    io,
    net::IpAddr,
    time::Duration,
};

use raft::rt::simulation::SystemClocks;
use tokio::{
    runtime::{Builder, Runtime},
    time::{self, Instant},
};

#[derive(Clone, Copy, Debug)]
struct ProcessClock {
    ip: IpAddr,
    /// The runtime's clock at `started_at`.
    origin: Instant,
    started_at: Duration,
    suspended: Duration,
}

thread_local! {
    static CURRENT: Cell<Option<ProcessClock>> = const { Cell::new(None) };
    /// Seconds by which a host's wall clock is ahead.
    static CLOCK_ERRORS: RefCell<BTreeMap<IpAddr, i64>> = const { RefCell::new(BTreeMap::new()) };
    static STEP_TIME: Cell<Duration> = const { Cell::new(Duration::ZERO) };
}

/// Returns the virtual time since the start of the simulation.
pub(crate) fn now() -> Duration {
    let read = |clock: ProcessClock| clock.started_at + clock.suspended + clock.origin.elapsed();
    CURRENT.get().map_or_else(|| STEP_TIME.get(), read)
}

/// Sets the result of [`now`] outside of processes.
pub(crate) fn set_step_time(now: Duration) {
    STEP_TIME.set(now);
}

pub(crate) fn current_ip() -> Option<IpAddr> {
    CURRENT.get().map(|clock| clock.ip)
}

/// Reads the current process's clocks. `epoch` is the Unix time at which the simulation starts.
pub(crate) fn system_clocks(epoch: Duration) -> SystemClocks {
    let suspended = CURRENT.get().map_or(Duration::ZERO, |clock| clock.suspended);
    let error = CLOCK_ERRORS.with_borrow(|errors| errors.get(&current_ip()?).copied());
    let epoch = Duration::from_secs(epoch.as_secs().saturating_add_signed(error.unwrap_or(0)));
    SystemClocks { wall: epoch + now(), uptime: now(), suspended }
}

pub(crate) fn set_clock_error(ip: IpAddr, seconds: i64) {
    CLOCK_ERRORS.with_borrow_mut(|errors| errors.insert(ip, seconds));
}

/// Makes the order in which a runtime drops its tasks independent of earlier seeds. That order
/// follows the low bits of task IDs, which come from one counter for all threads.
pub(crate) fn align_task_ids() {
    let Ok(runtime) = Builder::new_current_thread().build() else { return };
    let next_id = || runtime.spawn(async {}).id().to_string().parse::<u64>();
    while next_id().is_ok_and(|id| !id.is_multiple_of(64)) {}
}

/// Dropping a process kills it: no task is polled again.
#[derive(Debug)]
pub(crate) struct Process {
    runtime: Runtime,
    clock: ProcessClock,
    ran_until: Duration,
}

impl Process {
    pub(crate) fn new(ip: IpAddr) -> io::Result<Self> {
        let mut builder = Builder::new_current_thread();
        let _seed = raft::rt::random().to_le_bytes();
        #[cfg(tokio_unstable)]
        builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&_seed));
        let runtime = builder.enable_time().start_paused(true).build()?;
        let origin = runtime.block_on(async { Instant::now() });
        let clock = ProcessClock { ip, origin, started_at: now(), suspended: Duration::ZERO };
        Ok(Self { runtime, clock, ran_until: now() })
    }

    /// Calls `action` with this process's runtime and clocks.
    pub(crate) fn enter<T>(&self, action: impl FnOnce() -> T) -> T {
        let _runtime = self.runtime.enter();
        CURRENT.set(Some(self.clock));
        let result = action();
        CURRENT.set(None);
        result
    }

    /// Runs the tasks from `from` to `until`. Time in which the process did not run passes at once.
    pub(crate) fn run(&mut self, from: Duration, until: Duration) {
        let ProcessClock { origin, started_at, suspended, .. } = self.clock;
        let missed = from.saturating_sub(self.ran_until);
        CURRENT.set(Some(self.clock));
        self.runtime.block_on(async {
            if !missed.is_zero() {
                time::advance(missed).await;
            }
            time::sleep_until(origin + (until - started_at - suspended)).await;
        });
        CURRENT.set(None);
        self.ran_until = until;
    }

    /// Counts the time since the last run as a system suspend, which the monotonic clock excludes.
    pub(crate) fn wake_from_suspend(&mut self) {
        self.clock.suspended += now().saturating_sub(self.ran_until);
        self.ran_until = now();
    }
}
