//! Runs each seed on a new thread, which isolates its thread-local state and detects a panic or a
//! hang.

use std::{
    cell::RefCell,
    fmt, panic,
    sync::{Once, mpsc},
    thread,
    time::{Duration, SystemTime},
};

use raft::rt::PlantedBug;
use tracing_subscriber::{EnvFilter, fmt::format::Writer};

use crate::{
    deltas,
    history::{Check, Violation},
    operator, process,
    scenario::{self, Report},
    storage,
};

/// `true` if this build seeds tokio's `select!`, without which a seed does not repeat exactly.
pub const IS_REPLAYABLE: bool = cfg!(tokio_unstable);

/// The planted bugs, each with the check that must catch it.
pub const PLANTED_BUGS: [(PlantedBug, Check); 11] = [
    (PlantedBug::MissingFsync, Check::Durability),
    (PlantedBug::StaleConsistentRead, Check::Linearizability),
    (PlantedBug::DoubleApply, Check::AtMostOnce),
    (PlantedBug::OldLeaderExpiresSessions, Check::Session),
    (PlantedBug::LostWatch, Check::Watch),
    (PlantedBug::DeadVoterStays, Check::Membership),
    (PlantedBug::LostAgentDelta, Check::Delta),
    (PlantedBug::LostPeerDelta, Check::Delta),
    (PlantedBug::SecondHistory, Check::Recovery),
    (PlantedBug::UnreadableEntryStopsRaft, Check::Recovery),
    (PlantedBug::CopyOutvotesOriginal, Check::LastCopy),
];
/// Maximum number of seeds within which a planted bug must be caught.
const MAX_PLANTED_SEEDS: u64 = 100;
/// Maximum real time for one seed. Code that never waits keeps virtual time from advancing. An
/// unoptimized seed takes about 25 CPU-seconds, and the other tests compete for the processor.
const HANG_TIMEOUT: Duration = Duration::from_secs(if cfg!(test) { 1_200 } else { 300 });
const STACK_BYTES: usize = 32 << 20;

/// A kind of seed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Scenario {
    /// Client load under faults.
    #[default]
    Faults,
    /// An operator's actions in place of faults.
    Operator,
    /// Catalog changes, with a comparison of patched results and full reads.
    Deltas,
    /// Faults of files, memory and clocks.
    Storage,
}

impl Scenario {
    /// Returns the scenario that makes `check`.
    pub const fn of(check: Check) -> Self {
        match check {
            Check::Membership => Self::Operator,
            Check::Delta | Check::DeltaUse => Self::Deltas,
            Check::Recovery | Check::LastCopy => Self::Storage,
            _ => Self::Faults,
        }
    }

    /// Returns the command that runs this scenario.
    pub const fn command(self) -> &'static str {
        match self {
            Self::Faults => "cargo xtask sim",
            Self::Operator => "cargo xtask sim --operator",
            Self::Deltas => "cargo xtask sim --deltas",
            Self::Storage => "cargo xtask sim --storage",
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub scenario: Scenario,
    pub planted: Option<PlantedBug>,
    /// Filter for the log lines that are printed to stderr, in the syntax of `RUST_LOG`.
    pub log: Option<String>,
}

thread_local! {
    /// The first panic on this thread. A runtime would otherwise hide the panics of its tasks.
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

pub fn run(seed: u64, settings: &Settings) -> Report {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let previous = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            PANIC.with_borrow_mut(|first| _ = first.get_or_insert_with(|| panic.to_string()));
            previous(panic);
        }));
    });
    let Settings { scenario, planted, log } = settings.clone();
    let (sender, finished) = mpsc::sync_channel(1);
    let run_seed = match scenario {
        Scenario::Faults => scenario::run,
        Scenario::Operator => operator::run,
        Scenario::Deltas => deltas::run,
        Scenario::Storage => storage::run,
    };
    let thread = thread::Builder::new().name(format!("seed {seed}")).stack_size(STACK_BYTES);
    let spawned = thread.spawn(move || {
        let _log = log.map(log_to_stderr);
        let report = panic::catch_unwind(|| run_seed(seed, planted, epoch()));
        let mut report = report.unwrap_or_default();
        if let Some(panic) = PANIC.take() {
            report.violation = Some(Violation::new(Check::Robustness, panic));
        }
        drop(sender.send(report));
    });
    let report = spawned.map_err(|error| error.to_string()).and_then(|thread| {
        let report = finished.recv_timeout(HANG_TIMEOUT).map_err(|_| "the simulation hangs")?;
        drop(thread.join());
        Ok(report)
    });
    report.unwrap_or_else(|reason| Report {
        violation: Some(Violation::new(Check::Robustness, reason)),
        ..Report::default()
    })
}

/// Plants a bug and tries seeds from `first_seed` on, until one of them fails `check`.
///
/// # Errors
/// Fails if none of a bounded number of seeds does.
pub fn catch(bug: PlantedBug, check: Check, first_seed: u64) -> Result<(u64, Violation), String> {
    let settings = Settings { scenario: Scenario::of(check), planted: Some(bug), log: None };
    let mut violations = (0..MAX_PLANTED_SEEDS)
        .map(|offset| first_seed.wrapping_add(offset))
        .filter_map(|seed| Some((seed, run(seed, &settings).violation?)));
    violations
        .find(|(_, violation)| violation.check == check)
        .ok_or_else(|| format!("{bug:?} passed the {check:?} check in {MAX_PLANTED_SEEDS} seeds"))
}

/// Returns the start of the previous hour. TLS verifies certificates against the real clock, so the
/// virtual one must be close to it.
fn epoch() -> Duration {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    Duration::from_secs((now.as_secs() / 3_600).saturating_sub(1) * 3_600)
}

fn log_to_stderr(filter: String) -> tracing::subscriber::DefaultGuard {
    let prefix: fn(&mut Writer<'_>) -> fmt::Result = |line| {
        let host = process::current_ip().map_or_else(|| "-".to_owned(), |ip| ip.to_string());
        write!(line, "{:7.3} {host:8}", process::now().as_secs_f64())
    };
    let subscriber = tracing_subscriber::fmt()
        .with_env_filter(EnvFilter::new(filter))
        .with_timer(prefix)
        .with_ansi(false)
        .with_writer(std::io::stderr);
    tracing::subscriber::set_default(subscriber.finish())
}
