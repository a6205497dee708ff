//! The full-width charts of a pair, with the changes on its path.

use askama::{Template, filters::HtmlSafe};
use model::change::{Change, NOT_RECORDING};

use super::chart::{Chart, Metric, Span};
use crate::{context::RenderContext, data::LastHour};

/// Maximum number of changes that the values of one minute name.
const MAX_CHANGES_OF_MINUTE: usize = 3;

#[derive(Template)]
#[template(path = "last_hour.html")]
pub(super) struct LastHourSection<'a> {
    context: &'a RenderContext<'a>,
    hour: &'a LastHour,
    span: Span,
    /// Number of changes that have no mark, because they precede the axis or exceed the limit.
    unmarked: usize,
    plots: [Plot; 3],
    /// Newest first.
    minutes: Vec<Minute>,
}

impl HtmlSafe for LastHourSection<'_> {}

struct Plot {
    title: &'static str,
    /// The labels at the top and the middle of the axis.
    ticks: [String; 2],
    chart: Chart,
}

struct Minute {
    label: String,
    /// The start of the minute, as a percentage of the width.
    x: String,
    values: [String; 3],
    changes: Vec<String>,
}

impl<'a> LastHourSection<'a> {
    pub(super) fn new(context: &'a RenderContext<'a>, hour: &'a LastHour) -> Self {
        let pair = &hour.pair;
        let span = Span::of([pair]);
        let steps = span.0;
        let plots = Metric::ALL.map(|metric| {
            let top = metric.axis_top(metric.peak([pair]));
            let ticks = [top, top / 2].map(|value| metric.format(pair, value));
            Plot { title: metric.title(), ticks, chart: Chart::new(metric, pair, top, span) }
        });
        let series = Metric::ALL.map(|metric| (metric, metric.values(pair, span)));
        let rates = Metric::Rate.values(pair, span);
        let minute = |age: usize| {
            let step = steps - 1 - age;
            let is_idle = rates.get(step) == Some(&Some(0));
            let values = series.each_ref().map(|(metric, values)| match values.get(step) {
                _ if is_idle && *metric != Metric::Rate => "No calls".to_owned(),
                Some(Some(value)) => metric.format(pair, *value),
                _ => "No data".to_owned(),
            });
            Minute {
                label: if age == 0 { "Now".to_owned() } else { format!("{age} min ago") },
                x: format!("{:.2}%", step as f64 * 100.0 / steps as f64),
                values,
                changes: changes_of_minute(hour, age),
            }
        };
        let earlier = hour.changes.iter().filter(|(age, _)| *age >= steps).count();
        let unmarked = earlier + hour.omitted_changes;
        Self { context, hour, span, unmarked, plots, minutes: (0..steps).map(minute).collect() }
    }

    fn token_name(&self, change: &Change) -> Option<&str> {
        self.hour.token_names.get(&change.accessor).map(String::as_str)
    }
}

fn changes_of_minute(hour: &LastHour, age: usize) -> Vec<String> {
    let changes = hour.changes.iter().filter(|(minutes, _)| *minutes == age);
    let mut lines: Vec<_> =
        changes.map(|(_, change)| format!("{} {}", change.object(), change.action)).collect();
    if lines.len() > MAX_CHANGES_OF_MINUTE {
        let more = lines.drain(MAX_CHANGES_OF_MINUTE..).count();
        lines.push(format!("{more} more"));
    }
    lines
}
