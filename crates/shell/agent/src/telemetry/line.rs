//! Line formatting for the statsd and DogStatsD protocols.

use std::fmt::Write;

use metrics::Kind;

/// A sink's wire protocol.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Dialect {
    /// Plain statsd, in which label values are appended to the metric name.
    Statsd,
    /// DogStatsD, in which labels become tags. The field holds global tags that are added to every
    /// metric.
    DogStatsd(Vec<String>),
}

/// A statsd metric type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum MetricType {
    Gauge,
    Counter,
    Milliseconds,
}

impl From<Kind> for MetricType {
    fn from(kind: Kind) -> Self {
        match kind {
            Kind::Counter => Self::Counter,
            Kind::Sample => Self::Milliseconds,
        }
    }
}

impl Dialect {
    /// Formats one metric, including the trailing newline.
    pub(super) fn format_line<'l>(
        &self,
        name: &str,
        labels: impl Iterator<Item = (&'l str, &'l str)>,
        value: f64,
        kind: MetricType,
    ) -> String {
        let unit = match kind {
            MetricType::Gauge => "g",
            MetricType::Counter => "c",
            MetricType::Milliseconds => "ms",
        };
        let mut name = sanitize(name);
        let mut tags = Vec::new();
        match self {
            // Skip empty label values, because some statsd servers reject names with an empty
            // component.
            Self::Statsd => labels.filter(|(_, value)| !value.is_empty()).for_each(|(_, value)| {
                name.push('.');
                name.push_str(&sanitize(value));
            }),
            Self::DogStatsd(global_tags) => {
                tags.extend(global_tags.iter().cloned());
                tags.extend(labels.map(|(label, value)| format!("{label}:{}", sanitize(value))));
            }
        }
        let mut line = format!("{name}:{value:.6}|{unit}");
        if !tags.is_empty() {
            // Writing to a String does not fail.
            let _ = write!(line, "|#{}", tags.join(","));
        }
        line.push('\n');
        line
    }
}

/// Replaces the protocol's separator characters with `_`.
fn sanitize(text: &str) -> String {
    let is_separator = |ch: char| ch.is_whitespace() || matches!(ch, ':' | '|' | '#' | ',' | '@');
    text.chars().map(|ch| if is_separator(ch) { '_' } else { ch }).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_are_parts_of_the_name_or_tags() {
        let labels = || [("method", "GET"), ("path", "v1 kv:")].into_iter();
        let statsd =
            Dialect::Statsd.format_line("consul.api.http", labels(), 1.5, MetricType::Milliseconds);
        assert_eq!(statsd, "consul.api.http.GET.v1_kv_:1.500000|ms\n");
        let dog = Dialect::DogStatsd(vec!["env:prod".to_owned()]);
        let line = dog.format_line("consul.api.http", labels(), 1.0, MetricType::Counter);
        assert_eq!(line, "consul.api.http:1.000000|c|#env:prod,method:GET,path:v1_kv_\n");
        let version = [("version", "1.22.0"), ("pre_release", "")].into_iter();
        let plain = Dialect::Statsd.format_line("consul.version", version, 1.0, MetricType::Gauge);
        assert_eq!(plain, "consul.version.1.22.0:1.000000|g\n");
    }
}
