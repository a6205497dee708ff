//! Heartbeat and receive timeout timers (docs/internals/peering-protocol.md, "Heartbeats and
//! timers").

/// Interval between outgoing heartbeats, and delay before the first, in milliseconds.
pub(super) const HEARTBEAT_INTERVAL_MS: u64 = 15_000;

/// Maximum time without a heartbeat from the peer, in milliseconds. Other complete frames do
/// not reset this timeout.
pub(super) const RECEIVE_TIMEOUT_MS: u64 = 120_000;

#[derive(Debug)]
pub(super) struct Timers {
    next_heartbeat: u64,
    /// `true` if a heartbeat is due but not yet sent.
    heartbeat_pending: bool,
    receive_deadline: u64,
    /// `true` while the caller reads frames. The receive timeout is suspended otherwise.
    reading: bool,
}

impl Timers {
    pub(super) const fn new(now: u64) -> Self {
        Self {
            next_heartbeat: now.saturating_add(HEARTBEAT_INTERVAL_MS),
            heartbeat_pending: false,
            receive_deadline: now.saturating_add(RECEIVE_TIMEOUT_MS),
            reading: true,
        }
    }

    pub(super) const fn on_heartbeat(&mut self, now: u64) {
        self.receive_deadline = now.saturating_add(RECEIVE_TIMEOUT_MS);
    }

    /// Handles the arrival of part of a large frame. The peer's heartbeats and probes wait behind
    /// that frame, so this counts as both.
    pub(super) const fn on_progress(&mut self, now: u64) {
        self.on_heartbeat(now);
        self.heartbeat_pending = true;
    }

    pub(super) const fn request_heartbeat(&mut self) {
        self.heartbeat_pending = true;
    }

    /// Pauses or resumes the receive timeout. On resuming, the timeout restarts in full, so that
    /// heartbeats buffered during the pause have time to arrive.
    pub(super) fn set_reading(&mut self, reading: bool, now: u64) {
        if reading && !self.reading {
            self.receive_deadline =
                self.receive_deadline.max(now.saturating_add(RECEIVE_TIMEOUT_MS));
        }
        self.reading = reading;
    }

    /// Marks a heartbeat as pending if one is due, and returns `true` if the receive timeout has
    /// expired.
    pub(super) fn poll_timeout(&mut self, now: u64) -> bool {
        self.tick(now);
        self.reading && now >= self.receive_deadline
    }

    /// Returns `true` if a heartbeat should be sent now, and clears the pending flag.
    pub(super) fn take_heartbeat(&mut self, now: u64) -> bool {
        self.tick(now);
        std::mem::take(&mut self.heartbeat_pending)
    }

    pub(super) fn next_deadline(&self) -> u64 {
        if self.reading {
            self.next_heartbeat.min(self.receive_deadline)
        } else {
            self.next_heartbeat
        }
    }

    fn tick(&mut self, now: u64) {
        if now < self.next_heartbeat {
            return;
        }
        self.heartbeat_pending = true;
        let next_scheduled = self.next_heartbeat.saturating_add(HEARTBEAT_INTERVAL_MS);
        // If the process was suspended for longer than one interval, skip the missed heartbeats.
        self.next_heartbeat = if next_scheduled > now {
            next_scheduled
        } else {
            now.saturating_add(HEARTBEAT_INTERVAL_MS)
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn heartbeat_interval_does_not_drift() {
        let mut timers = Timers::new(1_000);
        assert!(!timers.take_heartbeat(15_999));
        assert!(timers.take_heartbeat(16_003));
        assert!(!timers.take_heartbeat(16_004));
        assert_eq!(timers.next_deadline(), 31_000);
        // Heartbeats missed while the process was suspended are coalesced into one.
        assert!(timers.take_heartbeat(90_000));
        assert_eq!(timers.next_deadline(), 105_000);
    }

    #[test]
    fn an_unsent_heartbeat_does_not_make_the_timer_spin() {
        let mut timers = Timers::new(0);
        assert!(!timers.poll_timeout(15_000));
        assert_eq!(timers.next_deadline(), 30_000);
        assert!(timers.take_heartbeat(15_001));
    }

    #[test]
    fn receive_timeout_runs_only_while_reading() {
        let mut timers = Timers::new(0);
        assert!(timers.poll_timeout(RECEIVE_TIMEOUT_MS));
        timers.set_reading(false, 10_000);
        assert!(!timers.poll_timeout(500_000));
        timers.set_reading(true, 500_000);
        assert!(!timers.poll_timeout(619_999));
        assert!(timers.poll_timeout(620_000));
    }
}
