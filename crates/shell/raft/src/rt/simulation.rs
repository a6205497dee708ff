//! Deterministic mode of [`super`], for tests on a single-threaded runtime with virtual time.
//!
//! While a [`Simulation`] exists on a thread, workers that start there are tasks, blocking work
//! runs inline, random numbers follow from the seed, and the system clocks are virtual.

use std::{cell::RefCell, marker::PhantomData, rc::Rc, time::Duration};

use rand::{Rng, SeedableRng, rngs::SmallRng};
use tokio::time::Instant;

use super::planted::{PLANTED, PlantedBug};

/// Default wall clock at the first reading: 2027-01-01.
const START: Duration = Duration::from_secs(1_798_761_600);

/// One reading of the simulated system clocks.
#[derive(Clone, Copy, Debug)]
pub struct SystemClocks {
    /// Time since the Unix epoch.
    pub wall: Duration,
    /// Time since boot, including `suspended`.
    pub uptime: Duration,
    /// Time spent in system suspend, which tokio's clock excludes.
    pub suspended: Duration,
}

struct State {
    rng: SmallRng,
    clocks: Option<Rc<dyn Fn() -> SystemClocks>>,
    first_reading: Option<Instant>,
    suspended: Duration,
    snapshot_interval: Option<u64>,
}

thread_local! {
    static STATE: RefCell<Option<State>> = const { RefCell::new(None) };
}

/// Guard that keeps the current thread in deterministic mode.
#[derive(Debug)]
#[must_use = "the mode ends when the guard is dropped"]
pub struct Simulation(PhantomData<Rc<()>>);

/// Puts the current thread in deterministic mode. By default the system clocks follow tokio's.
pub fn enter(seed: u64) -> Simulation {
    let rng = SmallRng::seed_from_u64(seed);
    STATE.set(Some(State {
        rng,
        clocks: None,
        first_reading: None,
        suspended: Duration::ZERO,
        snapshot_interval: None,
    }));
    Simulation(PhantomData)
}

impl Simulation {
    /// Replaces the system clocks. A simulator with one runtime per host must call this, and may
    /// return a different reading for each host.
    pub fn set_clocks(&self, clocks: impl Fn() -> SystemClocks + 'static) {
        with_state(|state| state.clocks = Some(Rc::new(clocks)));
    }

    /// Makes servers take a snapshot after every `bytes` of log, and purge the log without regard
    /// for followers that lag, so that a short run installs snapshots.
    pub fn set_snapshot_interval(&self, bytes: u64) {
        with_state(|state| state.snapshot_interval = Some(bytes));
    }

    pub fn plant(&self, bug: PlantedBug) {
        PLANTED.set(Some(bug));
    }

    /// Advances the default clocks but not tokio's, as a system suspend does.
    pub fn suspend(&self, duration: Duration) {
        with_state(|state| state.suspended += duration);
    }
}

impl Drop for Simulation {
    fn drop(&mut self) {
        STATE.set(None);
        PLANTED.set(None);
    }
}

fn with_state<T>(use_state: impl FnOnce(&mut State) -> T) -> Option<T> {
    STATE.try_with(|state| state.borrow_mut().as_mut().map(use_state)).ok().flatten()
}

pub(super) fn is_active() -> bool {
    with_state(|_| ()).is_some()
}

pub(super) fn snapshot_interval() -> Option<u64> {
    with_state(|state| state.snapshot_interval)?
}

pub(super) fn random() -> Option<u64> {
    with_state(|state| state.rng.random())
}

pub(super) fn clocks() -> Option<SystemClocks> {
    if let Some(clocks) = with_state(|state| state.clocks.clone())? {
        return Some(clocks());
    }
    with_state(|state| {
        let uptime = Instant::now()
            .duration_since(*state.first_reading.get_or_insert_with(Instant::now))
            + state.suspended;
        SystemClocks { wall: START + uptime, uptime, suspended: state.suspended }
    })
}
