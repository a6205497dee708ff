//! An agent's metrics registry, using Consul's metric names. Exposition formats and sinks are
//! implemented elsewhere.
//!
//! The agent creates one [`Metrics`] registry and shares it with the server, Raft, HTTP and DNS. A
//! measurement is added to its [`Series`] under one lock, and offered to each push sink without
//! blocking. Every series keeps a total since the start, for Prometheus, and the last complete
//! ten-second interval, for `/v1/agent/metrics`. Gauges are not stored: they are computed on read.

pub mod definitions;
mod quantity;

use std::{
    collections::BTreeMap,
    sync::OnceLock,
    time::{Duration, SystemTime},
};

use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::mpsc, time::Instant};

pub use quantity::Quantity;

/// Length of an aggregation interval, in milliseconds.
const INTERVAL: u64 = 10_000;

const RATE_LIMIT: &str = "rpc.rate_limit.exceeded";

/// Label names and values. A pair with an empty name is unused.
pub type Labels = [(&'static str, &'static str); 2];

/// A metric name with its labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Series {
    /// Metric name without the configured prefix.
    pub name: &'static str,
    pub labels: Option<Labels>,
}

/// The type of a series.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A count of events.
    Counter,
    /// A distribution of values. Durations are in milliseconds.
    Sample,
}

/// A single measurement, as sent to push sinks.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Measured {
    pub series: Series,
    pub kind: Kind,
    pub value: f64,
}

/// The aggregated values of a series.
#[derive(Clone, Debug, PartialEq)]
pub struct Reading {
    pub series: Series,
    pub kind: Kind,
    /// Aggregate since the agent started.
    pub total: Quantity,
    /// Aggregate of the last complete interval, or of the current one during the first interval.
    pub lately: Quantity,
}

/// Registry of all counters and samples.
#[derive(Debug, Default)]
pub struct Metrics {
    rows: Mutex<BTreeMap<Series, Row>>,
    sinks: OnceLock<Vec<mpsc::Sender<Measured>>>,
    /// Index of the interval of the first measurement.
    first: OnceLock<u64>,
}

#[derive(Debug)]
struct Row {
    kind: Kind,
    /// Aggregate of all intervals before the current one.
    past: Quantity,
    /// Index of the interval that `current` belongs to.
    interval: u64,
    current: Quantity,
    before: Quantity,
}

impl Row {
    /// Rolls over to `interval` if it is a new one.
    fn advance(&mut self, interval: u64) {
        // One interval back is a delayed thread; more is a step of the wall clock.
        if interval > self.interval || interval + 1 < self.interval {
            let over = std::mem::take(&mut self.current);
            self.past.join(&over);
            self.before = if interval == self.interval + 1 { over } else { Quantity::default() };
            self.interval = interval;
        }
    }
}

impl Series {
    /// Returns the series for HTTP API requests with this method and endpoint path.
    pub const fn of_request(method: &'static str, path: &'static str) -> Self {
        Self { name: "api.http", labels: Some([("method", method), ("path", path)]) }
    }

    /// Returns the series for rate-limited requests. `limit` packs `limit_type` and `mode`,
    /// separated by a space, because a series has only two labels.
    pub const fn of_rate_limit(limit: &'static str, operation: &'static str) -> Self {
        Self { name: RATE_LIMIT, labels: Some([("limit", limit), ("op", operation)]) }
    }

    /// Returns the labels for output. Slashes in paths become underscores, as in Consul.
    pub fn shown_labels(&self) -> Vec<(&'static str, String)> {
        if let (RATE_LIMIT, Some([(_, limit), (_, operation)])) = (self.name, self.labels) {
            let (limit, mode) = limit.split_once(' ').unwrap_or_default();
            let labels = [("limit_type", limit), ("op", operation), ("mode", mode)];
            return labels.map(|(name, value)| (name, value.to_owned())).into();
        }
        let shown = |(name, value): &(&'static str, &'static str)| match *name {
            // The trailing `_` distinguishes `/v1/kv/` from `/v1/kv`.
            "path" => (*name, value.trim_start_matches('/').replace('/', "_")),
            _ => (*name, (*value).to_owned()),
        };
        self.labels.iter().flatten().filter(|(name, _)| !name.is_empty()).map(shown).collect()
    }
}

impl From<&'static str> for Series {
    fn from(name: &'static str) -> Self {
        Self { name, labels: None }
    }
}

impl Metrics {
    /// Increments a counter.
    pub fn count(&self, what: impl Into<Series>) {
        self.record(what.into(), Kind::Counter, 1.0);
    }

    /// Records a duration.
    pub fn measure(&self, what: impl Into<Series>, took: Duration) {
        self.record(what.into(), Kind::Sample, took.as_secs_f64() * 1_000.0);
    }

    /// Records the time from `began` until now.
    pub fn measure_since(&self, what: impl Into<Series>, began: Instant) {
        self.measure(what, Instant::now().saturating_duration_since(began));
    }

    fn record(&self, series: Series, kind: Kind, value: f64) {
        self.record_at(current_interval(), series, kind, value);
        for sink in self.sinks.get().into_iter().flatten() {
            // A slow sink loses measurements rather than blocking the caller.
            let _ = sink.try_send(Measured { series, kind, value });
        }
    }

    fn record_at(&self, interval: u64, series: Series, kind: Kind, value: f64) {
        self.first.get_or_init(|| interval);
        let mut rows = self.rows();
        let row = rows.entry(series).or_insert_with(|| Row {
            kind,
            past: Quantity::default(),
            interval,
            current: Quantity::default(),
            before: Quantity::default(),
        });
        row.advance(interval);
        row.current.add(value);
    }

    /// Returns the start of the reported interval, in Unix milliseconds, and all series, including
    /// those with no values in that interval.
    pub fn read(&self) -> (u64, Vec<Reading>) {
        self.read_at(current_interval())
    }

    fn read_at(&self, interval: u64) -> (u64, Vec<Reading>) {
        let is_first = self.first.get().is_none_or(|first| interval == *first);
        let mut rows = self.rows();
        let readings = rows.iter_mut().map(|(series, row)| {
            row.advance(interval);
            let lately = if is_first { &row.current } else { &row.before };
            let (mut total, lately) = (row.past.clone(), lately.clone());
            total.join(&row.current);
            Reading { series: *series, kind: row.kind, total, lately }
        });
        let began = if is_first { interval } else { interval.saturating_sub(1) };
        (began * INTERVAL, readings.collect())
    }

    /// Sets the sinks that receive every measurement. Only the first call has an effect.
    pub fn send_to(&self, sinks: Vec<mpsc::Sender<Measured>>) {
        // An error means that this was set before.
        let _ = self.sinks.set(sinks);
    }

    fn rows(&self) -> MutexGuard<'_, BTreeMap<Series, Row>> {
        self.rows.lock()
    }
}

/// Index of the current aggregation interval, counted from the Unix epoch.
fn current_interval() -> u64 {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since_epoch.as_millis()).unwrap_or(u64::MAX) / INTERVAL
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lately(metrics: &Metrics, interval: u64) -> (u64, u64, u64) {
        let (began, readings) = metrics.read_at(interval);
        (began, readings[0].lately.count(), readings[0].total.count())
    }

    #[test]
    fn reports_last_complete_interval() {
        let metrics = Metrics::default();
        let count = |interval| metrics.record_at(interval, "x".into(), Kind::Counter, 1.0);
        count(7);
        assert_eq!(lately(&metrics, 7), (70_000, 1, 1), "there is no other");
        count(7);
        count(8);
        assert_eq!(lately(&metrics, 8), (70_000, 2, 3));
        assert_eq!(lately(&metrics, 9), (80_000, 1, 3));
        assert_eq!(lately(&metrics, 12), (110_000, 0, 3));
    }

    #[test]
    fn intervals_advance_after_backward_clock_step() {
        let metrics = Metrics::default();
        let count = |interval| metrics.record_at(interval, "x".into(), Kind::Counter, 1.0);
        for interval in [700, 7, 7, 8] {
            count(interval);
        }
        assert_eq!(lately(&metrics, 8), (70_000, 2, 4));
    }

    #[test]
    fn path_labels_have_no_slashes() {
        let labels = Series::of_request("GET", "/v1/kv/").shown_labels();
        assert_eq!(labels, [("method", "GET".to_owned()), ("path", "v1_kv_".to_owned())]);
        assert_eq!(Series::from("x").shown_labels(), []);
    }

    #[test]
    fn full_sink_drops_measurements_without_blocking() {
        let metrics = Metrics::default();
        let (sink, mut got) = mpsc::channel(1);
        metrics.send_to(vec![sink]);
        metrics.measure("x", Duration::from_millis(5));
        metrics.measure("x", Duration::from_millis(6));
        assert_eq!(got.try_recv().map(|measured| measured.value), Ok(5.0));
        assert!(got.try_recv().is_err());
    }
}
