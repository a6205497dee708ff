//! Lamport clocks, and the window that delivers each event or query once.

use std::collections::BTreeMap;

/// Number of clock ticks for which messages are accepted and deduplicated.
const WINDOW: u64 = 512;
/// Maximum number of messages in the window. Several can have the same time.
pub(super) const MAX_RECENT: usize = 2_048;

#[derive(Clone, Copy, Debug)]
pub(super) struct Clock(u64);

impl Default for Clock {
    fn default() -> Self {
        Self(1)
    }
}

impl Clock {
    pub(super) const fn time(self) -> u64 {
        self.0
    }

    /// Advances past the time of a message.
    pub(super) fn witness(&mut self, time: u64) {
        self.catch_up(time.saturating_add(1));
    }

    /// Advances to the time of another member's clock.
    pub(super) fn catch_up(&mut self, time: u64) {
        self.0 = self.0.max(time);
    }
}

#[derive(Debug)]
pub(super) struct Recent<T> {
    pub(super) clock: Clock,
    /// Messages with a lower time are dropped.
    min_time: u64,
    seen: BTreeMap<u64, Vec<T>>,
    len: usize,
}

impl<T: PartialEq> Recent<T> {
    pub(super) fn new() -> Self {
        Self { clock: Clock::default(), min_time: 0, seen: BTreeMap::new(), len: 0 }
    }

    pub(super) const fn seen(&self) -> &BTreeMap<u64, Vec<T>> {
        &self.seen
    }

    pub(super) fn ignore_before(&mut self, time: u64) {
        self.min_time = self.min_time.max(time);
    }

    /// Records a message. Returns `false` if it is a duplicate, or older than the window.
    pub(super) fn admit(&mut self, time: u64, message: T) -> bool {
        self.clock.witness(time);
        let horizon = self.clock.time().saturating_sub(WINDOW);
        let is_duplicate = self.seen.get(&time).is_some_and(|seen| seen.contains(&message));
        if time < self.min_time.max(horizon) || is_duplicate {
            return false;
        }
        self.seen.entry(time).or_default().push(message);
        self.len += 1;

        // Evict the oldest messages. Raising `min_time` keeps them from being delivered again.
        while let Some(oldest) = self.seen.first_entry()
            && (*oldest.key() < horizon || self.len > MAX_RECENT)
        {
            self.min_time = self.min_time.max(oldest.key().saturating_add(1));
            self.len -= oldest.remove().len();
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn admits_each_message_once_within_the_window() {
        let mut recent = Recent::new();
        let messages = [(5, 'a'), (5, 'a'), (5, 'b'), (600, 'a'), (5, 'c'), (89, 'a'), (88, 'a')];
        let admitted = messages.map(|(time, message)| recent.admit(time, message));
        assert_eq!(admitted, [true, false, true, true, false, true, false]);
    }

    #[test]
    fn flood_at_one_time_is_bounded_and_not_redelivered() {
        let mut recent = Recent::new();
        let admitted = (0..3 * MAX_RECENT).filter(|message| recent.admit(7, *message)).count();
        assert_eq!(admitted, MAX_RECENT + 1);
        assert!(!recent.admit(7, 0));
        assert!(recent.admit(recent.clock.time(), 0));
    }
}
