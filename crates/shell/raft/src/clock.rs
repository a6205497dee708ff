//! The server's two times. Steady time measures durations: it is set by the wall clock once, never
//! runs backwards, and goes on while the machine sleeps. Wall time is steady time plus all steps
//! that the machine's clock has made since; every time that users see or set is wall time.

use std::{
    sync::atomic::{AtomicI64, Ordering},
    time::Duration,
};

use model::Timestamp;

use crate::rt::{self, Instant};

/// Smaller differences are rounding errors and not steps, in milliseconds.
const TOLERANCE: i64 = 10;
/// Steps of at least this many milliseconds are logged.
const LOGGED_STEP: u64 = 2_000;
/// Time between two readings of the wall clock while a task waits for it.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Counts milliseconds since the Unix epoch, from the wall clock's time when it was set.
#[derive(Debug)]
pub struct Clock {
    set_at: Instant,
    wall: Duration,
    /// How long the machine had slept since it was started, when the clock was set.
    asleep: Duration,
    /// The wall clock minus the machine's uptime when the clock was set, in milliseconds.
    boot_time: i64,
    /// The sum of the wall clock's steps since then, in milliseconds.
    offset: AtomicI64,
}

impl Clock {
    /// Sets the clock by the wall clock.
    pub fn set() -> Self {
        // The thread may be preempted between the readings: takes the closest of some attempts.
        let attempt = || {
            let (before, wall) = (rt::uptime(), rt::unix_millis());
            let clock = Self {
                set_at: rt::now(),
                wall: Duration::from_millis(wall),
                asleep: rt::asleep(),
                boot_time: boot_time(wall, before),
                offset: AtomicI64::new(0),
            };
            (rt::uptime().saturating_sub(before), clock)
        };
        std::cmp::min_by_key(attempt(), attempt(), |(took, _)| *took).1
    }

    /// Steady time, in milliseconds since the Unix epoch.
    pub fn millis(&self) -> u64 {
        let now = self.wall + rt::now().duration_since(self.set_at) + self.slept();
        u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
    }

    /// The instant at which [`Self::millis`] reaches `at`.
    pub fn instant_of(&self, at: u64) -> Instant {
        let since_set = Duration::from_millis(at).saturating_sub(self.wall);
        self.set_at + since_set.saturating_sub(self.slept())
    }

    /// Wall time.
    pub fn wall(&self) -> Timestamp {
        Timestamp::from_millis(self.millis().saturating_add_signed(self.behind()))
    }

    /// Wall time minus steady time, in milliseconds. It changes only when the wall clock is
    /// stepped, so the order of converted times is kept.
    pub fn behind(&self) -> i64 {
        let known = self.offset.load(Ordering::Relaxed);
        let (before, wall, after) = (rt::uptime(), rt::unix_millis(), rt::uptime());
        // The wall clock was read at some moment between the two uptimes.
        let [least, most] =
            [after, before].map(|uptime| boot_time(wall, uptime).saturating_sub(self.boot_time));
        if (least.saturating_sub(TOLERANCE)..=most.saturating_add(TOLERANCE)).contains(&known) {
            return known;
        }
        let step = most.saturating_sub(self.offset.swap(most, Ordering::Relaxed));
        if step.unsigned_abs() >= LOGGED_STEP {
            tracing::warn!(
                seconds = step.saturating_add(500 * step.signum()) / 1_000,
                "the system clock was stepped; token expiration and timestamps follow it, TTLs and lock delays do not"
            );
        }
        most
    }

    /// Waits until wall time has reached `at`, also if the clock is stepped meanwhile.
    pub async fn reaches(&self, at: Timestamp) {
        while let Ok(left @ 1..) = u64::try_from(at.0.saturating_sub(self.wall().0)) {
            rt::sleep(Duration::from_nanos(left).min(POLL_INTERVAL)).await;
        }
    }

    /// How long the machine has slept since the clock was set. The runtime's instants stand still
    /// meanwhile.
    fn slept(&self) -> Duration {
        rt::asleep().saturating_sub(self.asleep)
    }
}

/// When the machine was started according to one reading of both clocks, in milliseconds.
fn boot_time(wall: u64, uptime: Duration) -> i64 {
    wall.cast_signed().saturating_sub(i64::try_from(uptime.as_millis()).unwrap_or(i64::MAX))
}
