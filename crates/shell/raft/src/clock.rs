//! The server's two clocks: steady time and wall time.
//!
//! Steady time measures durations. It is initialized from the system clock, is monotonic, and keeps
//! advancing while the system is suspended.
//!
//! Wall time is steady time plus all step adjustments of the system clock since initialization. All
//! user-visible times are wall time.
//!
//! Deadlines follow [`Clock::cluster_time`], which checks wall time against the other voters.

use std::{
    sync::atomic::{AtomicI64, Ordering},
    time::Duration,
};

use model::{
    Timestamp,
    cluster_time::{ClusterTime, OffsetRange},
};
use parking_lot::Mutex;

use crate::rt::{self, Instant};

/// Maximum difference that is treated as rounding error rather than a clock step, in milliseconds.
const STEP_TOLERANCE_MS: i64 = 10;
/// Minimum clock step that is logged, in milliseconds.
const MIN_LOGGED_STEP_MS: u64 = 2_000;
/// Interval at which a waiting task polls the wall clock.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// A monotonic clock in milliseconds since the Unix epoch, anchored to the wall clock at creation.
#[derive(Debug)]
pub struct Clock {
    created_at: Instant,
    wall: Duration,
    /// Total time that the system had spent suspended when this clock was created.
    initial_suspend_time: Duration,
    /// Wall clock minus system uptime at creation, in milliseconds.
    boot_time: i64,
    /// Sum of all step adjustments to the wall clock since this clock was created, in milliseconds.
    offset: AtomicI64,
    /// The voters' wall clocks, as last measured or as announced by the leader. It outlasts the
    /// term, so that a leader task that has yet to stop never acts on the local clock alone.
    majority: Mutex<Option<OffsetRange>>,
}

impl Clock {
    /// Creates a clock anchored to the current wall clock.
    pub fn anchored_now() -> Self {
        // The thread may be preempted between reading the uptime and the wall clock. Read both
        // twice, and keep the attempt that took less time.
        let attempt = || {
            let before = rt::uptime();
            let wall = rt::unix_millis();
            let clock = Self {
                created_at: rt::now(),
                wall: Duration::from_millis(wall),
                initial_suspend_time: rt::suspended_time(),
                boot_time: boot_time(wall, before),
                offset: AtomicI64::new(0),
                majority: Mutex::default(),
            };
            (rt::uptime().saturating_sub(before), clock)
        };
        std::cmp::min_by_key(attempt(), attempt(), |(took, _)| *took).1
    }

    /// Returns steady time, in milliseconds since the Unix epoch.
    pub fn millis(&self) -> u64 {
        let now = self.wall + rt::now().duration_since(self.created_at) + self.suspended_time();
        u64::try_from(now.as_millis()).unwrap_or(u64::MAX)
    }

    /// Returns the instant at which [`Self::millis`] reaches `at`.
    pub fn to_instant(&self, at: u64) -> Instant {
        let since_creation = Duration::from_millis(at).saturating_sub(self.wall);
        self.created_at + since_creation.saturating_sub(self.suspended_time())
    }

    /// Returns the current wall time.
    pub fn wall(&self) -> Timestamp {
        Timestamp::from_millis(self.millis().saturating_add_signed(self.wall_offset()))
    }

    /// Returns the time by the clocks of a majority of the voters. It is wall time on a sole voter,
    /// and until the first contact with the others.
    pub fn cluster_time(&self) -> ClusterTime {
        self.cluster_time_at(self.millis())
    }

    pub(crate) fn cluster_time_at(&self, steady: u64) -> ClusterTime {
        let local = self.wall_offset();
        let majority = *self.majority.lock();
        majority.unwrap_or_else(|| OffsetRange::exact(local)).at(steady, local)
    }

    /// Returns the system time in milliseconds, corrected if a majority contradicts it.
    pub fn corrected_millis(&self) -> u64 {
        rt::unix_millis().saturating_add_signed(self.cluster_time().correction_ms)
    }

    pub(crate) fn set_majority(&self, majority: Option<OffsetRange>) {
        *self.majority.lock() = majority;
    }

    /// Returns another server's wall time minus this one's steady time, in milliseconds.
    pub(crate) fn offset_of(&self, wall: u64) -> i64 {
        wall.wrapping_sub(self.millis()).cast_signed()
    }

    /// Returns wall time minus steady time, in milliseconds. It changes only when the wall clock is
    /// stepped, so converted times keep their order.
    pub fn wall_offset(&self) -> i64 {
        let cached_offset = self.offset.load(Ordering::Relaxed);
        let before = rt::uptime();
        let wall = rt::unix_millis();
        let after = rt::uptime();
        // The wall clock was read between the two uptime readings, so the true offset lies between
        // these bounds.
        let [min_offset, max_offset] =
            [after, before].map(|uptime| boot_time(wall, uptime).saturating_sub(self.boot_time));
        if (min_offset.saturating_sub(STEP_TOLERANCE_MS)
            ..=max_offset.saturating_add(STEP_TOLERANCE_MS))
            .contains(&cached_offset)
        {
            return cached_offset;
        }
        let step = max_offset.saturating_sub(self.offset.swap(max_offset, Ordering::Relaxed));
        if step.unsigned_abs() >= MIN_LOGGED_STEP_MS {
            failures::notice!(
                warn,
                seconds = step.saturating_add(500 * step.signum()) / 1_000,
                "the system clock was stepped; token expiration and timestamps follow it unless most servers disagree, TTLs and lock delays do not"
            );
        }
        max_offset
    }

    /// Waits until a majority's clocks have passed `at`, even if they are stepped in the meantime.
    pub async fn sleep_until(&self, at: Timestamp) {
        while let Ok(left @ 1..) = u64::try_from(at.0.saturating_sub(self.cluster_time().passed.0))
        {
            rt::sleep(Duration::from_nanos(left).min(POLL_INTERVAL)).await;
        }
    }

    /// Returns the time spent in system suspend since creation. The runtime's instants do not
    /// advance during suspend.
    fn suspended_time(&self) -> Duration {
        rt::suspended_time().saturating_sub(self.initial_suspend_time)
    }
}

/// Returns the boot time implied by one reading of both clocks, in milliseconds.
fn boot_time(wall: u64, uptime: Duration) -> i64 {
    wall.cast_signed().saturating_sub(i64::try_from(uptime.as_millis()).unwrap_or(i64::MAX))
}
