//! The chart of one figure of a pair over the last hour, or the part of it that has data.

use std::{
    fmt::{self, Write},
    ops::Range,
};

use askama::{Template, filters::HtmlSafe};
use model::mesh::history::{STEPS, Sample};
use troubleshoot::report::Status;

use super::figures::{duration, rate, share};
use crate::data::PairRow;

/// Width of the `viewBox`, which every span divides. Chromium blurs a live chart whose units are
/// many pixels wide.
const WIDTH: usize = 600;
const HEIGHT: u64 = 100;
/// Lowest height of a value above zero, which keeps it apart from the baseline.
const MIN_HEIGHT: u64 = 3;
/// Errors are charted in parts of this number.
const ERROR_SCALE: u32 = 10_000;
/// The lengths of a time axis, in steps. They are few, so that a live chart seldom changes scale.
const SPANS: [usize; 7] = [2, 4, 8, 12, 20, 40, STEPS];

/// The number of latest steps on a time axis.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Span(pub(super) usize);

impl Span {
    /// Returns the shortest axis that has every sample of `pairs`.
    pub(super) fn of<'a>(pairs: impl IntoIterator<Item = &'a PairRow>) -> Self {
        let known = |pair: &PairRow| pair.history.iter().skip_while(|it| it.is_none()).count();
        let needed = pairs.into_iter().map(known).max().unwrap_or(0);
        Self(SPANS.into_iter().find(|span| *span >= needed).unwrap_or(STEPS))
    }

    fn cut(self, mut values: Vec<Option<u32>>) -> Vec<Option<u32>> {
        values.split_off(values.len().saturating_sub(self.0))
    }

    /// Returns the labels at the ends and the quarters of the axis.
    pub(super) fn ticks(self) -> [String; 5] {
        [4, 3, 2, 1, 0].map(|quarters| match self.0 * quarters {
            0 => "now".to_owned(),
            _ if quarters == 4 => format!("{} min ago", self.0),
            product if product.is_multiple_of(4) => (product / 4).to_string(),
            _ => String::new(),
        })
    }
}

/// Formats the length to follow "the last".
impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.0 == STEPS { f.write_str("hour") } else { write!(f, "{} minutes", self.0) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Metric {
    Rate,
    Errors,
    Latency,
}

impl Metric {
    pub(super) const ALL: [Self; 3] = [Self::Rate, Self::Errors, Self::Latency];

    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Rate => "Rate",
            Self::Errors => "Errors",
            Self::Latency => "Latency (p95)",
        }
    }

    fn value(self, sample: Sample) -> Option<u32> {
        match self {
            Self::Rate => Some(sample.calls_per_hour),
            Self::Errors => {
                let failed = u64::from(sample.failed_per_hour) * u64::from(ERROR_SCALE);
                u32::try_from(failed.div_ceil(u64::from(sample.calls_per_hour.max(1)))).ok()
            }
            Self::Latency => sample.p95,
        }
    }

    /// Returns one value for each step of `span`, oldest first.
    pub(super) fn values(self, pair: &PairRow, span: Span) -> Vec<Option<u32>> {
        let mut values: Vec<_> = pair.history.iter().map(|it| self.value((*it)?)).collect();
        // The history lags by some seconds, and its peak must not be below the current figure.
        if let Some((last, (status, sample))) = values.last_mut().zip(pair.recent)
            && status != Status::Unknown
        {
            *last = self.value(sample).max(*last);
        }
        span.cut(values)
    }

    pub(super) fn peak<'a>(self, pairs: impl IntoIterator<Item = &'a PairRow>) -> u32 {
        let values = pairs.into_iter().flat_map(|pair| self.values(pair, Span(STEPS)));
        values.flatten().max().unwrap_or(0)
    }

    /// Rounds `peak` up to the top of an axis, so that its half also prints without rounding.
    pub(super) fn axis_top(self, peak: u32) -> u32 {
        // 0.1 calls per second, 1% and 0.1 ms.
        let unit: u64 = if self == Self::Rate { 360 } else { 100 };
        let tops = (0..8).flat_map(|power| [2, 4, 6, 10].map(|it| it * unit * 10_u64.pow(power)));
        tops.filter_map(|top| u32::try_from(top).ok()).find(|top| *top >= peak).unwrap_or(peak)
    }

    pub(super) fn format(self, pair: &PairRow, value: u32) -> String {
        let unit = if pair.is_http { "req" } else { "conn" };
        match self {
            Self::Rate if value == 0 => format!("0 {unit}/s"),
            Self::Rate => rate(value, unit),
            Self::Errors => share(value.into(), ERROR_SCALE.into()),
            Self::Latency => duration(value),
        }
    }
}

#[derive(Clone, Debug, Default, Template)]
#[template(path = "chart.html")]
pub(super) struct Chart {
    /// The highest value in words; empty if no step has a value.
    peak: String,
    /// The text equivalent.
    label: String,
    /// SVG paths: the values, and the area below them.
    line: String,
    area: String,
    /// The horizontal extent of each gap in the reports.
    gaps: Vec<Range<usize>>,
    is_alarming: bool,
}

impl HtmlSafe for Chart {}

/// A chart in a table. It renders nothing if no step has a value.
#[derive(Template)]
#[template(path = "chart_small.html")]
pub(super) struct SmallChart<'a> {
    chart: &'a Chart,
    href: &'a str,
}

impl HtmlSafe for SmallChart<'_> {}

impl Chart {
    /// Draws `metric` over `span`, on a scale from zero to `top`.
    pub(super) fn new(metric: Metric, pair: &PairRow, top: u32, span: Span) -> Self {
        let values = metric.values(pair, span);
        // Every report has a rate, whereas a minute without calls has no latency.
        let gaps = gaps(&Metric::Rate.values(pair, span));
        let unit = step_width(&values);
        let max = values.iter().flatten().copied().max();
        let peak = max.map(|max| metric.format(pair, max)).unwrap_or_default();
        let summary = match gaps.iter().map(ExactSizeIterator::len).sum::<usize>() {
            _ if max.is_none() => "no data".to_owned(),
            0 => format!("peak {peak}"),
            minutes => format!("peak {peak}, no data for {minutes} min"),
        };
        Self {
            peak,
            label: format!("{} in the last {span}: {summary}", metric.title()),
            gaps: gaps.iter().map(|gap| gap.start * unit..gap.end * unit).collect(),
            is_alarming: metric == Metric::Errors && max > Some(0) && !pair.is_harmless,
            ..Self::draw(&values, top)
        }
    }

    /// Draws nothing where a value is `None`.
    fn draw(values: &[Option<u32>], top: u32) -> Self {
        let y = |value: u32| match (u64::from(value) * HEIGHT).div_ceil(u64::from(top.max(1))) {
            0 => HEIGHT,
            height => HEIGHT - height.clamp(MIN_HEIGHT, HEIGHT),
        };
        let mut chart = Self::default();
        let unit = step_width(values);
        let mut x = 0;
        for run in values.chunk_by(|a, b| a.is_some() == b.is_some()) {
            let heights: Vec<u64> = run.iter().flatten().copied().map(y).collect();
            let mut steps = String::new();
            for level in heights.chunk_by(|a, b| a == b) {
                let length = level.len() * unit;
                let _ = write!(steps, "V{}h{length}", level.first().unwrap_or(&HEIGHT));
            }
            if let Some(first) = heights.first() {
                let _ = write!(chart.line, "M{x} {first}{steps}");
                let _ = write!(chart.area, "M{x} {HEIGHT}{steps}V{HEIGHT}z");
            }
            x += run.len() * unit;
        }
        chart
    }

    /// Returns the middle of a gap that is wide enough for words in the smallest chart, in percent
    /// of the width.
    fn gap_label(&self) -> Option<usize> {
        let gap = self.gaps.iter().find(|gap| 2 * gap.len() >= WIDTH)?;
        Some((gap.start + gap.end) * 50 / WIDTH)
    }

    /// Adds the peak, and a link to `href` unless that is empty.
    pub(super) const fn small<'a>(&'a self, href: &'a str) -> SmallChart<'a> {
        SmallChart { chart: self, href }
    }
}

fn step_width(values: &[Option<u32>]) -> usize {
    WIDTH / values.len().max(1)
}

/// Returns the steps in which reports are missing. Those before the first value are no gap, because
/// the pair had not been seen. Nor is the last step alone, which may not have been sampled yet.
fn gaps(values: &[Option<u32>]) -> Vec<Range<usize>> {
    let mut gaps = Vec::new();
    let mut start = 0;
    for run in values.chunk_by(|a, b| a.is_some() == b.is_some()) {
        if start > 0 && start + 1 < values.len() && run.contains(&None) {
            gaps.push(start..start + run.len());
        }
        start += run.len();
    }
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_interrupts_the_line_and_zero_does_not() {
        let chart = Chart::draw(&[Some(100), Some(0), Some(0), None, None, Some(1)], 100);
        assert_eq!(chart.line, "M0 0V0h100V100h200M500 97V97h100");
        assert_eq!(Chart::draw(&[None; STEPS], 0).small("").to_string().trim(), "");
    }

    #[test]
    fn gap_needs_an_earlier_report_and_a_finished_minute() {
        let known = Some(0);
        assert!(gaps(&[None, None, known, None]).is_empty());
        assert_eq!(gaps(&[None, known, None, known, None, None]), [2..3, 4..6]);
    }

    #[test]
    fn axis_ends_at_a_round_value_that_covers_the_peak() {
        assert_eq!([0, 201, 10_000].map(|it| Metric::Errors.axis_top(it)), [200, 400, 10_000]);
        assert_eq!([3_601, u32::MAX].map(|it| Metric::Rate.axis_top(it)), [7_200, u32::MAX]);
    }
}
