//! A small chart of one figure over the last hour.

use std::fmt::Write;

use askama::{Template, filters::HtmlSafe};
use model::mesh::history::STEPS;

/// Height of the `viewBox`, whose width is one unit for each step.
const HEIGHT: u64 = 24;

/// Renders nothing if no step has a value.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "chart.html")]
pub(super) struct Chart {
    /// The highest value in words, which is the top of the scale.
    peak: String,
    /// The text equivalent.
    label: String,
    /// SVG paths: the values, the area below them, and the steps without a value.
    line: String,
    area: String,
    gaps: String,
    is_alarming: bool,
}

impl HtmlSafe for Chart {}

impl Chart {
    /// Draws one value for each step, oldest first. The line ends where a value is `None`.
    pub(super) fn new(title: &str, values: &[Option<u32>], format: impl Fn(u32) -> String) -> Self {
        let Some(max) = values.iter().flatten().copied().max() else { return Self::default() };
        // Round up, so that only zero is on the baseline.
        let y = |value: u32| HEIGHT - (u64::from(value) * HEIGHT).div_ceil(u64::from(max.max(1)));
        let mut chart = Self { peak: format(max), ..Self::default() };
        let mut x = 0;
        for run in values.chunk_by(|a, b| a.is_some() == b.is_some()) {
            let heights: Vec<u64> = run.iter().flatten().copied().map(y).collect();
            let mut steps = String::new();
            for level in heights.chunk_by(|a, b| a == b) {
                let _ = write!(steps, "V{}h{}", level.first().unwrap_or(&HEIGHT), level.len());
            }
            if let Some(first) = heights.first() {
                let _ = write!(chart.line, "M{x} {first}{steps}");
                let _ = write!(chart.area, "M{x} {HEIGHT}{steps}V{HEIGHT}z");
            } else {
                let _ = write!(chart.gaps, "M{x} 0h{}V{HEIGHT}H{x}z", run.len());
            }
            x += run.len();
        }
        let missing = match values.iter().filter(|value| value.is_none()).count() {
            0 => String::new(),
            minutes => format!(", no data for {minutes} min"),
        };
        chart.label = format!("{title} in the last hour: peak {}{missing}", chart.peak);
        chart
    }

    pub(super) fn alarming(self, is_alarming: bool) -> Self {
        Self { is_alarming, ..self }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gap_interrupts_the_line_and_zero_does_not() {
        let values = [Some(100), Some(0), Some(0), None, None, Some(1)];
        let chart = Chart::new("Rate", &values, |value| value.to_string());
        assert_eq!(chart.line, "M0 0V0h1V24h2M5 23V23h1");
        assert_eq!(chart.gaps, "M3 0h2V24H3z");
        assert_eq!(chart.label, "Rate in the last hour: peak 100, no data for 2 min");
        assert_eq!(Chart::new("Rate", &[None], |_| String::new()).to_string().trim(), "");
    }
}
