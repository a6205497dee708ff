//! Prometheus text exposition format. As in Consul, counts and sums are cumulative since agent
//! start, and quantiles cover the last 10 seconds.

use std::fmt::Write;

use agent::{Agent, Gauge, MetricNames, ProcessMetric};
use metrics::{
    Kind, Reading,
    definitions::{GROUPS, MetricType},
};

use super::Labels;

const QUANTILES: [&str; 3] = ["0.5", "0.9", "0.99"];

/// Renders the current metrics of `agent`.
pub(crate) async fn render_prometheus(agent: &Agent) -> String {
    let (gauges, readings) = (agent.gauges().await, agent.metrics().read().1);
    let mut page = Exposition {
        text: render_metrics(&gauges, &readings, &agent.metric_names()),
        ..Exposition::default()
    };
    for ProcessMetric { name, kind, value } in agent::process_metrics() {
        page.write_header(name, kind);
        page.write_sample("", &Labels::new(), &value);
    }
    page.text
}

fn render_metrics(gauges: &[Gauge], readings: &[Reading], names: &MetricNames) -> String {
    let mut page = Exposition::default();
    for Gauge { name, value, labels } in gauges {
        page.write_header(name, "gauge");
        page.write_sample("", &labels.iter().cloned().collect(), value);
    }
    // Export unused counters as 0, because Prometheus's `increase` and `rate` miss the first event
    // of a counter that does not start at 0.
    let unused = GROUPS.iter().flat_map(|group| group.metrics).filter(|metric| {
        metric.kind == MetricType::Counter
            && metric.labels.is_empty()
            && readings.iter().all(|reading| reading.series.name != metric.name)
    });
    for name in unused.filter_map(|metric| names.full_name(metric.name)) {
        page.write_header(&name, "counter");
        page.write_sample("", &Labels::new(), &0);
    }
    for reading in readings {
        let Some(name) = names.full_name(reading.series.name) else { continue };
        let mut labels: Labels = reading.series.display_labels().into_iter().collect();
        let total = &reading.total;
        if reading.kind == Kind::Counter {
            page.write_header(&name, "counter");
            page.write_sample("", &labels, &total.sum());
            continue;
        }
        page.write_header(&name, "summary");
        page.write_sample("_sum", &labels, &total.sum());
        page.write_sample("_count", &labels, &total.count());
        for quantile in QUANTILES {
            labels.insert("quantile", quantile.to_owned());
            let estimate =
                quantile.parse().ok().and_then(|quantile| reading.recent.quantile(quantile));
            page.write_sample("", &labels, &estimate.unwrap_or(f64::NAN));
        }
    }
    page.text
}

/// Escapes a label value. Any other escape sequence would make Prometheus reject the whole page.
fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[derive(Default)]
struct Exposition {
    text: String,
    /// The original and the sanitized name of the metric being written.
    current: (String, String),
}

impl Exposition {
    /// Writes the `HELP` and `TYPE` lines, unless `name` is already the current metric.
    fn write_header(&mut self, name: &str, kind: &str) {
        if self.current.0 == name {
            return;
        }
        // Non-alphanumeric characters such as `.` become `_`.
        let character =
            |character: char| if character.is_ascii_alphanumeric() { character } else { '_' };
        let sanitized: String = name.chars().map(character).collect();
        // Writing to a String does not fail.
        let _ = writeln!(self.text, "# HELP {sanitized} {name}\n# TYPE {sanitized} {kind}");
        self.current = (name.to_owned(), sanitized);
    }

    fn write_sample(&mut self, suffix: &str, labels: &Labels, value: &dyn std::fmt::Display) {
        let pairs: Vec<String> =
            labels.iter().map(|(name, value)| format!("{name}=\"{}\"", escape(value))).collect();
        let labels =
            if pairs.is_empty() { String::new() } else { format!("{{{}}}", pairs.join(",")) };
        let _ = writeln!(self.text, "{}{suffix}{labels} {value}", self.current.1);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use metrics::{Metrics, Series};

    use super::*;

    #[tokio::test(flavor = "multi_thread")]
    async fn renders_names_labels_sums_and_quantiles() {
        let metrics = Metrics::default();
        metrics.count("raft.apply");
        for millis in [1, 2] {
            metrics.measure(Series::http_request("GET", "/v1/kv/"), Duration::from_millis(millis));
        }
        let args = config::parse_args(&["-dev", "-node", "n"]).unwrap();
        let names = MetricNames::new(&agent::load(&args).unwrap().0.telemetry, "a-b".to_owned());
        let name = names.gauge_name("raft.peers").unwrap();
        let gauge = Gauge { name, value: 7, labels: Vec::new() };
        let page = render_metrics(&[gauge], &metrics.read().1, &names);
        let labels = "method=\"GET\",path=\"v1_kv_\"";
        for line in [
            "# TYPE consul_a_b_raft_peers gauge\nconsul_a_b_raft_peers 7\n",
            "# TYPE consul_raft_apply counter\nconsul_raft_apply 1\n",
            &format!("summary\nconsul_api_http_sum{{{labels}}} 3\n"),
            &format!("consul_api_http_count{{{labels}}} 2\n"),
            &format!("consul_api_http{{{labels},quantile=\"0.5\"}} 1\n"),
        ] {
            assert!(page.contains(line), "{line}\nis not in\n{page}");
        }
    }
}
