//! Formats the measurements of a row beside their targets.

use std::time::{Duration, Instant};

use crate::workload::Call;

/// Maximum time from a silent fault to the start of a call that fails.
const MAX_LAST_FAILURE: Duration = Duration::from_secs(5);
pub(super) const MAX_RETURN: Duration = Duration::from_secs(10);
pub(super) const MAX_RETURN_AFTER_ERRORS: Duration = Duration::from_secs(30);

const MIN_SLOW_DURATION: Duration = Duration::from_secs(1);

pub(super) fn percent(calls: &[Call], matches: impl Fn(&Call) -> bool) -> f64 {
    100.0 * calls.iter().filter(|call| matches(call)).count() as f64 / calls.len() as f64
}

/// Describes the calls during a silent fault.
pub(super) fn failures(calls: &[Call], injected: Instant) -> String {
    let last = calls.iter().rfind(|call| !call.is_ok());
    let last = last.map_or_else(|| "none".into(), |it| time(it.start - injected, MAX_LAST_FAILURE));
    let failed = percent(calls, |call| !call.is_ok());
    let slow = percent(calls, |call| call.is_ok() && call.duration >= MIN_SLOW_DURATION);
    format!("last failure {last}; {failed:.1} % failed and {slow:.1} % slow of {}", calls.len())
}

pub(super) fn bad_share(calls: &[Call], max_percent: f64) -> String {
    let share = percent(calls, |call| !call.is_ok() || call.duration >= MIN_SLOW_DURATION);
    let verdict = verdict(share < max_percent);
    format!("{share:.1} % failed or slow (target {max_percent} %{verdict}) of {}", calls.len())
}

pub(super) fn time(measured: Duration, target: Duration) -> String {
    let verdict = verdict(measured <= target);
    format!("{:.1} s (target {} s{verdict})", measured.as_secs_f64(), target.as_secs())
}

const fn verdict(is_met: bool) -> &'static str {
    if is_met { "" } else { ", MISSED" }
}
