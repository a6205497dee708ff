//! Bounds the reports that a server receives from proxies without an agent.
//!
//! Each report costs a request, and each reporting worker of an Envoy a connection. Only a limited
//! number of proxies therefore report continuously. The others take turns of one second, and the
//! calls of a turn are scaled up to cover the time between turns. A proxy with a failed call skips
//! the wait for its turn, up to a separate limit on the number of such proxies.

use std::{sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    sync::{OwnedSemaphorePermit, Semaphore},
    time::Instant,
};

const MAX_CONTINUOUS: usize = 128;
/// Maximum number of further proxies that report continuously because calls fail.
const MAX_FAILING: usize = 64;
/// Maximum number of proxies that report their open calls.
const MAX_WITH_OPEN_CALLS: usize = 256;
/// Length of a turn. It equals Envoy's interval between reports, so each worker reports once.
const TURN: Duration = Duration::from_secs(1);
/// Time between the starts of two turns. At this rate, each of 5,000 proxies gets a turn within the
/// 60 s window of recent calls.
const TURN_SPACING: Duration = Duration::from_millis(9);
/// Interval at which turns begin. Those of one interval begin and end together, so that the server
/// wakes once for all of them. It must divide a second.
const GROUP_INTERVAL: Duration = Duration::from_millis(100);
/// Time for which a proxy keeps its permit without using it.
const PERMIT_TIMEOUT: Duration = Duration::from_secs(10);

/// The limits on reporting that all xDS streams of a server share.
#[derive(Debug)]
pub(super) struct Schedule {
    continuous: Arc<Semaphore>,
    failing: Arc<Semaphore>,
    open_calls: Arc<Semaphore>,
    last_turn: Mutex<Instant>,
    origin: Instant,
}

impl Default for Schedule {
    fn default() -> Self {
        Self {
            continuous: Arc::new(Semaphore::new(MAX_CONTINUOUS)),
            failing: Arc::new(Semaphore::new(MAX_FAILING)),
            open_calls: Arc::new(Semaphore::new(MAX_WITH_OPEN_CALLS)),
            last_turn: Mutex::new(Instant::now()),
            origin: Instant::now(),
        }
    }
}

impl Schedule {
    pub(super) fn open_calls_permit(&self) -> Option<OwnedSemaphorePermit> {
        Arc::clone(&self.open_calls).try_acquire_owned().ok()
    }

    fn permit(&self, is_failure: bool, now: Instant) -> Option<Phase> {
        let take = |pool: &Arc<Semaphore>, is_failing| {
            let _permit = Arc::clone(pool).try_acquire_owned().ok()?;
            Some(Phase::Continuous { _permit, is_failing, until: now + PERMIT_TIMEOUT })
        };
        take(&self.continuous, false).or_else(|| is_failure.then(|| take(&self.failing, true))?)
    }

    fn wait(&self, now: Instant) -> Phase {
        let mut last = self.last_turn.lock();
        *last = (*last + TURN_SPACING).max(now + TURN);
        let offset = (*last - self.origin).subsec_nanos() % GROUP_INTERVAL.subsec_nanos();
        let until = *last + GROUP_INTERVAL - Duration::from_nanos(offset.into());
        Phase::Waiting { since: now, until, pauses_failures: false }
    }
}

/// The state of one stream.
#[derive(Debug)]
pub(super) enum Phase {
    /// The proxy may report, and has not done so lately.
    Idle,
    Continuous {
        _permit: OwnedSemaphorePermit,
        is_failing: bool,
        until: Instant,
    },
    Turn {
        scale: u64,
        is_used: bool,
        until: Instant,
    },
    Waiting {
        since: Instant,
        until: Instant,
        pauses_failures: bool,
    },
}

impl Phase {
    pub(super) fn on_report(&mut self, schedule: &Schedule, is_failure: bool, now: Instant) {
        match self {
            Self::Idle => {
                let turn = Self::Turn { scale: 1, is_used: true, until: now + TURN };
                *self = schedule.permit(is_failure, now).unwrap_or(turn);
            }
            Self::Continuous { is_failing, until, .. } if is_failure || !*is_failing => {
                *until = now + PERMIT_TIMEOUT;
            }
            Self::Turn { is_used, .. } => *is_used = true,
            Self::Waiting { pauses_failures, .. } if is_failure => {
                match schedule.permit(true, now) {
                    Some(phase) => *self = phase,
                    None => *pauses_failures = true,
                }
            }
            Self::Continuous { .. } | Self::Waiting { .. } => {}
        }
    }

    pub(super) fn advance(&mut self, schedule: &Schedule, now: Instant) {
        if self.deadline().is_none_or(|until| now < until) {
            return;
        }
        *self = match self {
            Self::Turn { is_used: true, .. } => {
                schedule.permit(false, now).unwrap_or_else(|| schedule.wait(now))
            }
            Self::Waiting { since, .. } => {
                let scale = (now - *since + TURN + TURN / 2).as_secs();
                Self::Turn { scale, is_used: false, until: now + TURN }
            }
            _ => Self::Idle,
        };
    }

    pub(super) const fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Idle => None,
            Self::Continuous { until, .. }
            | Self::Turn { until, .. }
            | Self::Waiting { until, .. } => Some(*until),
        }
    }

    /// Returns the factor by which reported calls are multiplied, to cover the time between turns.
    pub(super) const fn scale(&self) -> u64 {
        if let Self::Turn { scale, .. } = self { *scale } else { 1 }
    }

    pub(super) const fn takes_turns(&self) -> bool {
        matches!(self, Self::Turn { .. } | Self::Waiting { .. })
    }

    pub(super) const fn pauses_calls(&self) -> bool {
        matches!(self, Self::Waiting { .. })
    }

    pub(super) const fn pauses_failures(&self) -> bool {
        matches!(self, Self::Waiting { pauses_failures: true, .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn five_thousand_busy_proxies_send_a_bounded_number_of_reports() {
        for all_fail in [false, true] {
            let schedule = Schedule::default();
            let start = Instant::now();
            let mut proxies: Vec<_> = (0..5_000).map(|_| (Phase::Idle, 0)).collect();
            for second in 0..200 {
                let now = start + Duration::from_secs(second);
                let mut reports = 0;
                for (phase, calls) in &mut proxies {
                    phase.advance(&schedule, now);
                    if !phase.pauses_calls() || (all_fail && !phase.pauses_failures()) {
                        reports += 1;
                        *calls += phase.scale();
                        phase.on_report(&schedule, all_fail, now);
                    }
                }
                assert!(second < 2 || reports <= 420, "{reports} reports in second {second}");
            }
            assert!(proxies.iter().all(|(_, calls)| (150..=205).contains(calls)));

            let (waiting, _) = proxies.iter_mut().find(|(it, _)| it.pauses_calls()).unwrap();
            waiting.on_report(&schedule, true, start + Duration::from_secs(200));
            assert_eq!(waiting.pauses_calls(), all_fail);
        }
    }

    #[test]
    fn turns_begin_in_groups() {
        let schedule = Schedule::default();
        let now = schedule.origin;
        let mut starts: Vec<_> = (0..100).filter_map(|_| schedule.wait(now).deadline()).collect();
        starts.dedup();
        let expected: Vec<_> = (1..=9_u32).map(|it| now + TURN + GROUP_INTERVAL * it).collect();
        assert_eq!(starts, expected);
    }
}
