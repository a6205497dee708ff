//! Detection of a full link, which works at either end and whatever the other end's release.

use std::time::Duration;

use super::window::{MIN_WINDOW, QUEUE_DELAY, SendWindow};

/// The rates of a connection in bytes per second, each 0 unless its direction is full.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FullRates {
    pub sent: u64,
    pub received: u64,
}

/// A detector of bulk data that meets a queue in two consecutive samples.
#[derive(Debug, Default)]
pub struct LoadMeter {
    sampled_at: Duration,
    totals: [u64; 2],
    was_full: [bool; 2],
}

impl LoadMeter {
    /// Takes a sample. `totals` are the bytes that the connection has sent and received.
    pub fn sample(&mut self, window: &SendWindow, totals: [u64; 2], now: Duration) -> FullRates {
        let elapsed = now.saturating_sub(self.sampled_at).max(Duration::from_millis(1));
        let round_trip = window.round_trip(now);
        let has_queue =
            window.min_round_trip().is_some_and(|min| round_trip > min * 3 / 2 + QUEUE_DELAY / 2);
        let [sent, received] = [0, 1].map(|direction| {
            let bytes = totals[direction].saturating_sub(self.totals[direction]);
            let rate = bytes as f64 / elapsed.as_secs_f64();
            let is_full = has_queue && (rate * round_trip.as_secs_f64()) as u64 >= MIN_WINDOW / 2;
            let was_full = std::mem::replace(&mut self.was_full[direction], is_full);
            if is_full && was_full { rate as u64 } else { 0 }
        });
        self.sampled_at = now;
        self.totals = totals;
        FullRates { sent, received }
    }
}
