//! Response of `/v1/agent/metrics`, in Consul's JSON format or the Prometheus text format.

mod dump;
mod prometheus;

pub use dump::metrics_dump;
pub(crate) use prometheus::render_prometheus;

use std::collections::BTreeMap;

use agent::{Agent, Gauge};
use metrics::{Histogram, Kind, Reading};
use model::Timestamp;
use serde::Serialize;
use serde_json::Value;

type Labels = BTreeMap<&'static str, String>;

/// Aggregation interval for rates, in seconds.
const INTERVAL_SECS: f64 = 10.0;

/// Current gauges, plus the counters and samples of the last completed 10-second interval.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Metrics {
    timestamp: String,
    gauges: Vec<GaugeRow>,
    /// Always empty, as in Consul.
    points: [(); 0],
    counters: Vec<Sample>,
    samples: Vec<Sample>,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct GaugeRow {
    name: String,
    value: u64,
    labels: Labels,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
struct Sample {
    name: String,
    count: u64,
    /// Rate per second: `sum` divided by the interval length in seconds.
    rate: f64,
    sum: f64,
    min: f64,
    max: f64,
    mean: f64,
    stddev: f64,
    labels: Labels,
}

impl Metrics {
    /// Collects the current metrics of `agent`.
    pub(crate) async fn collect(agent: &Agent) -> Self {
        let names = agent.metric_names();
        let (interval_start, readings) = agent.metrics().read();
        let samples_by_kind = |kind: Kind| -> Vec<Sample> {
            let rows =
                readings.iter().filter(move |row| row.kind == kind && row.recent.count() > 0);
            rows.filter_map(|row| Some(Sample::new(names.full_name(row.series.name)?, row)))
                .collect()
        };
        Self {
            timestamp: format_timestamp(interval_start),
            counters: samples_by_kind(Kind::Counter),
            samples: samples_by_kind(Kind::Sample),
            gauges: agent.gauges().await.into_iter().map(GaugeRow::from).collect(),
            points: [],
        }
    }
}

impl From<Gauge> for GaugeRow {
    fn from(Gauge { name, value, labels }: Gauge) -> Self {
        Self { name, value, labels: labels.into_iter().collect() }
    }
}

impl Sample {
    fn new(name: String, row: &Reading) -> Self {
        let recent: &Histogram = &row.recent;
        Self {
            name,
            count: recent.count(),
            rate: recent.sum() / INTERVAL_SECS,
            sum: recent.sum(),
            min: recent.min(),
            max: recent.max(),
            mean: recent.mean(),
            stddev: recent.std_dev(),
            labels: row.series.display_labels().into_iter().collect(),
        }
    }
}

/// Formats a Unix time as `2006-01-02 15:04:05 +0000 UTC`.
fn format_timestamp(millis: u64) -> String {
    match serde_json::to_value(Timestamp::from_millis(millis)) {
        Ok(Value::String(text)) => text.replace('T', " ").replace('Z', " +0000 UTC"),
        _ => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use metrics::{Metrics as Registry, Series};

    use super::*;

    #[test]
    fn sample_has_consul_fields() {
        let registry = Registry::default();
        for millis in [1, 3] {
            registry.measure(Series::http_request("GET", "/v1/kv/"), Duration::from_millis(millis));
        }
        let (_, readings) = registry.read();
        let sample = Sample::new("consul.api.http".to_owned(), &readings[0]);
        assert_eq!((sample.sum, sample.min, sample.max, sample.mean), (4.0, 1.0, 3.0, 2.0));
        assert_eq!(sample.labels["path"], "v1_kv_");
        assert_eq!(format_timestamp(1_607_430_629_000), "2020-12-08 12:30:29 +0000 UTC");
    }
}
