//! An agent's metrics registry, using Consul's metric names. Exposition formats and sinks are
//! implemented elsewhere.
//!
//! The agent creates one [`Metrics`] registry and shares it with the server, Raft, HTTP and DNS. A
//! measurement is added to its [`Series`] under one lock, and offered to each push sink without
//! blocking. Every series keeps a total since the start, for Prometheus, and the last complete
//! ten-second interval, for `/v1/agent/metrics`. Gauges are not stored: they are computed on read.

mod caches;
pub mod definitions;
mod histogram;

use std::{
    collections::{BTreeMap, HashMap},
    sync::{Arc, OnceLock},
    time::{Duration, SystemTime},
};

use foldhash::fast::FixedState;
use parking_lot::{Mutex, MutexGuard};
use tokio::{sync::mpsc, time::Instant};

pub use caches::CacheSize;
use caches::Caches;
pub use histogram::Histogram;

/// Length of an aggregation interval, in milliseconds.
const INTERVAL_MS: u64 = 10_000;

const RATE_LIMIT_METRIC: &str = "rpc.rate_limit.exceeded";

/// The labels of a series, as name-value pairs. A pair with an empty name is an unused slot.
pub type Labels = [(&'static str, &'static str); 2];

/// A metric name with its labels.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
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
pub struct Measurement {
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
    pub total: Histogram,
    /// Aggregate of the last complete interval, or of the current one during the first interval.
    pub recent: Histogram,
}

/// Registry of all counters and samples.
#[derive(Debug, Default)]
pub struct Metrics {
    rows: Mutex<HashMap<Series, SeriesState, FixedState>>,
    sinks: OnceLock<Vec<mpsc::Sender<Measurement>>>,
    /// Index of the aggregation interval in which the first measurement was recorded.
    first_interval: OnceLock<u64>,
    caches: Caches,
}

#[derive(Debug)]
struct SeriesState {
    kind: Kind,
    /// Aggregate of all intervals before the current one.
    past: Histogram,
    /// Index of the interval that `current` belongs to.
    interval: u64,
    current: Histogram,
    previous: Histogram,
}

impl SeriesState {
    /// Finishes the current interval and starts `interval`, unless `interval` is the current or the
    /// preceding interval.
    fn advance(&mut self, interval: u64) {
        // A measurement that is one interval old comes from a delayed thread and counts toward the
        // current interval. An older one means that the wall clock was stepped back, so start a new
        // interval.
        if interval > self.interval || interval + 1 < self.interval {
            let finished = std::mem::take(&mut self.current);
            self.past.merge(&finished);
            self.previous =
                if interval == self.interval + 1 { finished } else { Histogram::default() };
            self.interval = interval;
        }
    }
}

impl Series {
    /// Returns the series for HTTP API requests with this method and endpoint path.
    pub const fn http_request(method: &'static str, path: &'static str) -> Self {
        Self { name: "api.http", labels: Some([("method", method), ("path", path)]) }
    }

    /// Returns the series for rate-limited requests. `limit` packs `limit_type` and `mode`,
    /// separated by a space, because a series has only two labels.
    pub const fn rate_limit(limit: &'static str, operation: &'static str) -> Self {
        Self { name: RATE_LIMIT_METRIC, labels: Some([("limit", limit), ("op", operation)]) }
    }

    /// Returns the labels for output. Slashes in paths become underscores, as in Consul.
    pub fn display_labels(&self) -> Vec<(&'static str, String)> {
        if let (RATE_LIMIT_METRIC, Some([(_, limit), (_, operation)])) = (self.name, self.labels) {
            let (limit, mode) = limit.split_once(' ').unwrap_or_default();
            let labels = [("limit_type", limit), ("op", operation), ("mode", mode)];
            return labels.map(|(name, value)| (name, value.to_owned())).into();
        }
        let display = |(name, value): &(&'static str, &'static str)| match *name {
            // A trailing slash becomes a trailing `_`, so that `/v1/kv/` and `/v1/kv` get different
            // labels.
            "path" => (*name, value.trim_start_matches('/').replace('/', "_")),
            _ => (*name, (*value).to_owned()),
        };
        self.labels.iter().flatten().filter(|(name, _)| !name.is_empty()).map(display).collect()
    }
}

impl From<&'static str> for Series {
    fn from(name: &'static str) -> Self {
        Self { name, labels: None }
    }
}

impl Metrics {
    /// Increments a counter.
    pub fn count(&self, series: impl Into<Series>) {
        self.record(series.into(), Kind::Counter, 1.0);
    }

    /// Increases a counter by `amount`.
    pub fn add(&self, series: impl Into<Series>, amount: f64) {
        self.record(series.into(), Kind::Counter, amount);
    }

    /// Records a duration.
    pub fn measure(&self, series: impl Into<Series>, elapsed: Duration) {
        self.record(series.into(), Kind::Sample, elapsed.as_secs_f64() * 1_000.0);
    }

    /// Records the time from `start` until now.
    pub fn measure_since(&self, series: impl Into<Series>, start: Instant) {
        self.measure(series, Instant::now().saturating_duration_since(start));
    }

    fn record(&self, series: Series, kind: Kind, value: f64) {
        self.record_at(current_interval(), series, kind, value);
        for sink in self.sinks.get().into_iter().flatten() {
            // If a sink's queue is full, drop the measurement rather than block the caller.
            let _ = sink.try_send(Measurement { series, kind, value });
        }
    }

    fn record_at(&self, interval: u64, series: Series, kind: Kind, value: f64) {
        self.first_interval.get_or_init(|| interval);
        let mut rows = self.rows();
        let row = rows.entry(series).or_insert_with(|| SeriesState {
            kind,
            past: Histogram::default(),
            interval,
            current: Histogram::default(),
            previous: Histogram::default(),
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
        let is_first = self.first_interval.get().is_none_or(|first| interval == *first);
        let mut rows = self.rows();
        let readings = rows.iter_mut().map(|(series, row)| {
            row.advance(interval);
            let recent = if is_first { &row.current } else { &row.previous };
            let (mut total, recent) = (row.past.clone(), recent.clone());
            total.merge(&row.current);
            Reading { series: *series, kind: row.kind, total, recent }
        });
        let mut readings: Vec<Reading> = readings.collect();
        readings.sort_unstable_by_key(|reading| reading.series);
        let start = if is_first { interval } else { interval.saturating_sub(1) };
        (start * INTERVAL_MS, readings)
    }

    /// Sets the sinks that receive every measurement. Only the first call has an effect.
    pub fn set_sinks(&self, sinks: Vec<mpsc::Sender<Measurement>>) {
        // An error means that the sinks were already set.
        let _ = self.sinks.set(sinks);
    }

    /// Reports a cache under `name` for as long as `owner` exists. `size` runs at each read of the
    /// metrics. The sizes of several owners with one name are summed.
    pub fn register_cache<T: Send + Sync + 'static>(
        &self,
        name: &'static str,
        owner: &Arc<T>,
        size: fn(&T) -> CacheSize,
    ) {
        self.caches.register(name, owner, size);
    }

    /// Measures the registered caches.
    pub fn cache_sizes(&self) -> BTreeMap<&'static str, CacheSize> {
        self.caches.sizes()
    }

    fn rows(&self) -> MutexGuard<'_, HashMap<Series, SeriesState, FixedState>> {
        self.rows.lock()
    }
}

/// Returns the index of the current aggregation interval, counted from the Unix epoch.
fn current_interval() -> u64 {
    let since_epoch = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    since_epoch.as_secs() / (INTERVAL_MS / 1_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recent(metrics: &Metrics, interval: u64) -> (u64, u64, u64) {
        let (start, readings) = metrics.read_at(interval);
        (start, readings[0].recent.count(), readings[0].total.count())
    }

    #[test]
    fn reports_last_complete_interval() {
        let metrics = Metrics::default();
        let count = |interval| metrics.record_at(interval, "x".into(), Kind::Counter, 1.0);
        count(7);
        assert_eq!(
            recent(&metrics, 7),
            (70_000, 1, 1),
            "the first interval must be reported while it is incomplete"
        );
        count(7);
        count(8);
        assert_eq!(recent(&metrics, 8), (70_000, 2, 3));
        assert_eq!(recent(&metrics, 9), (80_000, 1, 3));
        assert_eq!(recent(&metrics, 12), (110_000, 0, 3));
    }

    #[test]
    fn intervals_advance_after_backward_clock_step() {
        let metrics = Metrics::default();
        let count = |interval| metrics.record_at(interval, "x".into(), Kind::Counter, 1.0);
        for interval in [700, 7, 7, 8] {
            count(interval);
        }
        assert_eq!(recent(&metrics, 8), (70_000, 2, 4));
    }

    #[test]
    fn series_are_read_in_order() {
        let metrics = Metrics::default();
        for name in ["d", "b", "f", "a", "e", "c", "b"] {
            metrics.count(name);
        }
        let names: String = metrics.read().1.iter().map(|it| it.series.name).collect();
        assert_eq!(names, "abcdef");
    }

    #[test]
    fn path_labels_have_no_slashes() {
        let labels = Series::http_request("GET", "/v1/kv/").display_labels();
        assert_eq!(labels, [("method", "GET".to_owned()), ("path", "v1_kv_".to_owned())]);
        assert_eq!(Series::from("x").display_labels(), []);
    }

    #[test]
    fn full_sink_drops_measurements_without_blocking() {
        let metrics = Metrics::default();
        let (sink, mut receiver) = mpsc::channel(1);
        metrics.set_sinks(vec![sink]);
        metrics.measure("x", Duration::from_millis(5));
        metrics.measure("x", Duration::from_millis(6));
        assert_eq!(receiver.try_recv().map(|measured| measured.value), Ok(5.0));
        assert!(receiver.try_recv().is_err());
    }
}
