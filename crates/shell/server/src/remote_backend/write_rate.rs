//! Detects that a client agent writes often enough to be worth a connection to the leader.

use std::time::Duration;

use parking_lot::Mutex;
use raft::rt::{self, Instant, channel::watch};

/// Number of commands within [`WINDOW`] at which an agent counts as busy and moves to the leader.
/// Few agents can move at a time, because the cluster's write throughput limits how many are busy.
pub(super) const BUSY_WRITES: u32 = 200;
const WINDOW: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct WriteRate {
    /// Start of the current window, and the commands since then.
    window: Mutex<(Instant, u32)>,
    busy: watch::Sender<()>,
}

impl WriteRate {
    pub(super) fn new() -> Self {
        Self { window: Mutex::new((rt::now(), 0)), busy: watch::Sender::new(()) }
    }

    pub(super) fn record(&self) {
        let now = rt::now();
        let (start, count) = &mut *self.window.lock();
        if now >= *start + WINDOW {
            *start = now;
            *count = 0;
        }
        *count += 1;
        if *count == BUSY_WRITES {
            self.busy.send_replace(());
        }
    }

    /// Returns a receiver that is notified once in each busy window.
    pub(super) fn watch_busy(&self) -> watch::Receiver<()> {
        self.busy.subscribe()
    }
}
