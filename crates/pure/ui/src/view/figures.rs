//! The rate, errors and latency of a call, in words.

use model::mesh::{
    history::Sample,
    traffic::{FlowState, Latency},
};
use troubleshoot::topology::RecentCalls;

use crate::data::Calls;

#[derive(Clone, Debug)]
pub(super) struct Figures {
    /// The rate of calls, such as `12 req/s`.
    pub(super) rate: String,
    /// The share of the calls that failed, such as `<1%`.
    pub(super) errors: String,
    pub(super) has_errors: bool,
    /// The 95th percentile; empty if no call got far enough to have one.
    pub(super) latency: String,
    pub(super) percentiles: String,
}

impl Figures {
    /// Returns `None` without recent calls.
    pub(super) fn new(recent: &RecentCalls) -> Option<Self> {
        let unit = if recent.is_http { "req" } else { "conn" };
        let percentiles = |Latency { p50, p95, p99 }| {
            format!("p50 {}, p95 {}, p99 {}", duration(p50), duration(p95), duration(p99))
        };
        (recent.state != FlowState::Idle).then(|| Self {
            rate: rate(recent.calls_per_hour, unit),
            errors: share(recent.failed, recent.calls),
            has_errors: recent.failed > 0,
            latency: recent.latency.map(|it| duration(it.p95)).unwrap_or_default(),
            percentiles: recent.latency.map(percentiles).unwrap_or_default(),
        })
    }

    pub(super) fn of_calls(Calls { sample, has_requests, has_connections }: Calls) -> Self {
        let unit = match (has_requests, has_connections) {
            (true, true) => "calls",
            (true, false) => "req",
            (false, _) => "conn",
        };
        Self {
            rate: rate(sample.calls_per_hour, unit),
            errors: share(sample.failed_per_hour.into(), sample.calls_per_hour.into()),
            has_errors: sample.failed_per_hour > 0,
            latency: sample.p95.map(duration).unwrap_or_default(),
            percentiles: String::new(),
        }
    }
}

impl Calls {
    /// Returns `None` without recent calls.
    pub(super) fn of_link(recent: &RecentCalls) -> Option<Self> {
        let per_second = f64::from(recent.calls_per_hour) / 3_600.0;
        let p95 = recent.latency.map(|it| it.p95);
        (recent.state != FlowState::Idle).then(|| Self {
            sample: Sample::new(per_second, recent.calls, recent.failed, p95),
            has_requests: recent.is_http,
            has_connections: !recent.is_http,
        })
    }

    pub(super) fn plus(mut self, other: Self) -> Self {
        self.sample.add(other.sample);
        self.has_requests |= other.has_requests;
        self.has_connections |= other.has_connections;
        self
    }
}

pub(super) fn rate(per_hour: u32, unit: &str) -> String {
    format!("{} {unit}/s", number(f64::from(per_hour) / 3_600.0))
}

fn number(value: f64) -> String {
    match value {
        ..0.1 => "<0.1".to_owned(),
        ..9.95 => format!("{value:.1}"),
        ..999.5 => format!("{value:.0}"),
        _ => format!("{:.1}k", value / 1_000.0),
    }
}

pub(super) fn duration(microseconds: u32) -> String {
    match f64::from(microseconds) / 1_000.0 {
        milliseconds @ ..999.5 => format!("{} ms", number(milliseconds)),
        milliseconds => format!("{} s", number(milliseconds / 1_000.0)),
    }
}

pub(super) fn share(failed: u64, calls: u64) -> String {
    match failed.saturating_mul(100) / calls.max(failed).max(1) {
        0 if failed > 0 => "<1%".to_owned(),
        percent => format!("{percent}%"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rounding_hides_no_call_and_no_failure() {
        assert_eq!([0.02, 9.96, 1_260.0].map(number), ["<0.1", "10", "1.3k"]);
        assert_eq!([400, 999_600].map(duration), ["0.4 ms", "1.0 s"]);
        assert_eq!(
            [0, 1, 999, 1_000].map(|failed| share(failed, 1_000)),
            ["0%", "<1%", "99%", "100%"]
        );
    }
}
