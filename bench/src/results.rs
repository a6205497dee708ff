//! Collects the measurements of all rounds and renders the result table.

use std::collections::BTreeMap;
use std::fmt::Write;

use crate::case::Case;
use crate::metric::{Goal, METRICS, Metric};
use crate::statistics::Summary;

/// Measurements and failures of all rounds.
#[derive(Debug, Default)]
pub struct Results {
    /// Column names: the benchmarked binaries in command-line order, followed by the baseline
    /// server.
    columns: Vec<String>,
    values: BTreeMap<(Case, &'static str, String), Vec<f64>>,
    failures: Vec<String>,
}

impl Results {
    /// Creates empty results with one column for each binary, plus one for the baseline server.
    pub fn new(subjects: impl Iterator<Item = String>) -> Self {
        let columns = subjects.chain(std::iter::once("limit".to_owned())).collect();
        Self { columns, ..Self::default() }
    }

    /// Records the measurements from one run of a case.
    pub fn record(&mut self, case: Case, column: &str, values: Vec<(&'static str, f64)>) {
        for (id, value) in values {
            self.values.entry((case, id, column.to_owned())).or_default().push(value);
        }
    }

    /// Records a failed run of a case.
    pub fn add_failure(&mut self, error: String) {
        self.failures.push(error);
    }

    pub fn failures(&self) -> &[String] {
        &self.failures
    }

    /// Returns the number of rounds that reported this metric.
    pub fn round_count(&self, case: Case, id: &'static str, column: &str) -> usize {
        self.values.get(&(case, id, column.to_owned())).map_or(0, Vec::len)
    }

    fn summary(&self, metric: &Metric, column: &str) -> Option<Summary> {
        Summary::from_values(self.values.get(&(metric.case, metric.id, column.to_owned()))?)
    }

    /// Renders the results as a Markdown table with one row per metric. A row shows each binary's
    /// median and range, the ratio of the first binary to each other binary, and the goal. The last
    /// column shows if the first binary meets the goal against all other binaries.
    pub fn render_table(&self) -> String {
        let subjects = self.columns.len().saturating_sub(1);
        let (first, others) = match self.columns[..subjects].split_first() {
            Some((first, others)) => (first.as_str(), others),
            None => return String::new(),
        };
        let mut headings: Vec<String> = vec!["measurement".to_owned()];
        headings.extend(self.columns.iter().cloned());
        headings.extend(others.iter().map(|other| format!("{first}/{other}")));
        headings.extend(["target", "reached"].map(str::to_owned));
        let mut text = format_row(&headings);
        text += &format_row(&vec!["---".to_owned(); headings.len()]);
        for metric in METRICS {
            let summaries: Vec<_> =
                self.columns.iter().map(|name| self.summary(metric, name)).collect();
            if summaries.iter().any(Option::is_some) {
                text += &format_row(&metric_row_cells(metric, &summaries, others.len()));
            }
        }
        for error in &self.failures {
            // List the failed runs below the table, because their measurements are missing from it.
            let _ = writeln!(text, "\nFailed: {error}");
        }
        text
    }
}

fn metric_row_cells(metric: &Metric, summaries: &[Option<Summary>], others: usize) -> Vec<String> {
    let median =
        |index: usize| summaries.get(index).copied().flatten().map(|summary| summary.median);
    let (first, baseline) = (median(0), median(others + 1));
    let mut cells = vec![metric.label.to_owned()];
    cells.extend(
        summaries.iter().map(|summary| summary.map_or_else(|| "–".to_owned(), format_summary)),
    );
    cells.extend((1..=others).map(|index| match (first, median(index)) {
        (Some(first), Some(other)) if other != 0.0 => format!("{:.3}", first / other),
        _ => "–".to_owned(),
    }));
    cells.push(metric.goal.label());
    let verdicts: Vec<bool> = match first {
        // With only one binary, absolute and baseline-relative goals can still be checked.
        Some(first) if others == 0 => {
            metric.goal.is_met(first, None, baseline).into_iter().collect()
        }
        Some(first) => (1..=others)
            .filter_map(|index| metric.goal.is_met(first, median(index), baseline))
            .collect(),
        None => Vec::new(),
    };
    let mark = match verdicts.as_slice() {
        [] => "",
        all if all.iter().all(|reached| *reached) => "yes",
        _ => "**no**",
    };
    cells.push(if metric.goal == Goal::None { "" } else { mark }.to_owned());
    cells
}

fn format_summary(summary: Summary) -> String {
    let Summary { median, min, max } = summary;
    format!("{} ({}..{})", format_number(median), format_number(min), format_number(max))
}

/// Formats a value with about three significant digits.
fn format_number(value: f64) -> String {
    match value.abs() {
        v if v >= 100.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

fn format_row(cells: &[String]) -> String {
    format!("| {} |\n", cells.join(" | "))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample_results(ours: &[f64], other: &[f64]) -> Results {
        let mut results = Results::new(["ours", "other"].map(str::to_owned).into_iter());
        for value in ours {
            results.record(Case::Kv, "get_rate", vec![("get_rate", *value)]);
            results.record(Case::Kv, "ours", vec![("get_rate", *value)]);
        }
        for value in other {
            results.record(Case::Kv, "other", vec![("get_rate", *value)]);
        }
        results
    }

    #[test]
    fn row_shows_median_range_ratio_and_verdict() {
        let table = sample_results(&[30.0, 10.0, 20.0], &[9.0, 11.0, 10.0]).render_table();
        let last = table.lines().last().unwrap();
        assert_eq!(
            last,
            "| KV get, 64 clients, per s | 20.0 (10.0..30.0) | 10.0 (9.00..11.0) | – | 2.000 | ≥ 2× | yes |"
        );
        assert!(sample_results(&[19.0], &[10.0]).render_table().contains("| **no** |"));
    }

    #[test]
    fn missing_measurement_leaves_cells_blank() {
        let table = sample_results(&[19.0], &[]).render_table();
        assert!(
            table.lines().last().unwrap().ends_with("| 19.0 (19.0..19.0) | – | – | – | ≥ 2× |  |")
        );
    }

    #[test]
    fn lists_failures_below_table() {
        let mut results = sample_results(&[1.0], &[1.0]);
        results.add_failure("other, dns: wrong".to_owned());
        assert!(results.render_table().ends_with("\nFailed: other, dns: wrong\n"));
    }
}
