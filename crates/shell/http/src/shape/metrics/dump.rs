//! Text dump of the metrics, printed on SIGUSR1.

use std::fmt::Write;

use agent::Agent;
use futures_util::future::BoxFuture;

use super::{Labels, Metrics, Sample};

/// Formats the current metrics of `agent`, one per line.
pub fn metrics_dump(agent: &Agent) -> BoxFuture<'_, String> {
    Box::pin(async move { Metrics::collect(agent).await.dump() })
}

impl Metrics {
    /// Formats each metric as `[2006-01-02 15:04:05 +0000 UTC][G] 'name': 1.000`. The tag is `G`
    /// for gauges, `C` for counters and `S` for samples.
    fn dump(&self) -> String {
        let mut text = String::new();
        let time = &self.timestamp;
        for gauge in &self.gauges {
            let name = flatten_name(&gauge.name, &gauge.labels);
            // Writing to a String does not fail.
            let _ = writeln!(text, "[{time}][G] '{name}': {:.3}", gauge.value as f64);
        }
        for (letter, samples) in [('C', &self.counters), ('S', &self.samples)] {
            for sample in samples {
                let name = flatten_name(&sample.name, &sample.labels);
                let _ = writeln!(text, "[{time}][{letter}] '{name}': {}", format_sample(sample));
            }
        }
        text
    }
}

/// Appends the label values to `name`, replacing spaces and colons in them with `_`.
fn flatten_name(name: &str, labels: &Labels) -> String {
    let values = labels.values().map(|value| format!(".{}", value.replace([' ', ':'], "_")));
    std::iter::once(name.to_owned()).chain(values).collect()
}

fn format_sample(sample: &Sample) -> String {
    let Sample { count, sum, min, max, mean, stddev, .. } = sample;
    if *stddev == 0.0 {
        return format!("Count: {count} Sum: {sum:.3}");
    }
    format!(
        "Count: {count} Min: {min:.3} Mean: {mean:.3} Max: {max:.3} Stddev: {stddev:.3} Sum: {sum:.3}"
    )
}

#[cfg(test)]
mod tests {
    use super::{super::GaugeRow, *};

    #[test]
    fn dumps_one_line_per_metric_with_time_and_labels() {
        let labels = |path: &str| Labels::from([("method", "GET".into()), ("path", path.into())]);
        let sample = |path, count, sum, stddev| Sample {
            name: "consul.api.http".to_owned(),
            count,
            rate: 0.0,
            sum,
            min: 1.0,
            max: 2.0,
            mean: 1.5,
            stddev,
            labels: labels(path),
        };
        let metrics = Metrics {
            timestamp: "2026-12-22 10:00:00 +0000 UTC".to_owned(),
            gauges: vec![GaugeRow { name: "consul.x".into(), value: 7, labels: Labels::new() }],
            points: [],
            counters: vec![Sample { labels: Labels::new(), ..sample("", 2, 2.0, 0.0) }],
            samples: vec![sample("a b", 2, 3.0, 0.75)],
        };
        let expected = "[2026-12-22 10:00:00 +0000 UTC][G] 'consul.x': 7.000\n\
            [2026-12-22 10:00:00 +0000 UTC][C] 'consul.api.http': Count: 2 Sum: 2.000\n\
            [2026-12-22 10:00:00 +0000 UTC][S] 'consul.api.http.GET.a_b': \
            Count: 2 Min: 1.000 Mean: 1.500 Max: 2.000 Stddev: 0.750 Sum: 3.000\n";
        assert_eq!(metrics.dump(), expected);
    }
}
