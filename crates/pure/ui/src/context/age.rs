//! Relative times. `assets/script/clock.js` refreshes them every second in the same format.

use std::fmt;

use askama::{FastWritable, Values, filters::HtmlSafe};
use model::Timestamp;

const MONTHS: [&str; 12] =
    ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// A relative time such as `4 s`, `3 min 12 s`, `26 min` or `2 h`. A time more than a day ago is
/// shown as a date. The tooltip shows the exact time.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Age {
    pub(super) at: Timestamp,
    pub(super) now: Option<Timestamp>,
    pub(super) with_ago_suffix: bool,
}

/// A time of day such as `10:41:07`. It is rendered in UTC, and the client-side script converts it
/// to the browser's time zone.
#[derive(Clone, Copy, Debug)]
pub(crate) struct TimeOfDay(pub(crate) Timestamp);

/// A past or future time within a sentence, such as `3 min ago` or `in 9 days`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RelativeTime {
    pub(crate) at: Timestamp,
    pub(crate) now: Option<Timestamp>,
    /// Selects `9 days from now`, which can follow a word such as "until".
    pub(crate) follows_preposition: bool,
    /// Puts the date and the time of day in front.
    pub(crate) has_date: bool,
}

impl fmt::Display for RelativeTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let full = self.at.to_string();
        let [date, time, minute] = [0..10, 11..19, 11..16].map(|it| full.get(it).unwrap_or(""));
        let kind = if self.follows_preposition { "from-now" } else { "in" };
        if self.has_date {
            write!(f, "{date} {minute} UTC, ")?;
        }
        write!(
            f,
            r#"<time datetime="{date}T{time}Z" title="{date} {time} UTC" data-age="{kind}">"#
        )?;
        let Some(now) = self.now else { return write!(f, "{date} {minute} UTC</time>") };
        let seconds = self.at.0.abs_diff(now.0) / 1_000_000_000;
        let length = match seconds {
            0..60 => format!("{seconds} s"),
            60..7_200 => format!("{} min", seconds / 60),
            7_200..172_800 => format!("{} h", seconds / 3_600),
            _ => format!("{} days", (seconds + 43_200) / 86_400),
        };
        if self.at <= now {
            write!(f, "{length} ago</time>")
        } else if self.follows_preposition {
            write!(f, "{length} from now</time>")
        } else {
            write!(f, "in {length}</time>")
        }
    }
}

impl fmt::Display for Age {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let full = self.at.to_string();
        let (date, time) = (full.get(..10).unwrap_or(""), full.get(11..19).unwrap_or(""));
        let kind = if self.with_ago_suffix { "ago" } else { "" };
        write!(
            f,
            r#"<time datetime="{date}T{time}Z" title="{date} {time} UTC" data-age="{kind}">"#
        )?;
        if let Some(now) = self.now {
            f.write_str(&format_age(self.at, now, self.with_ago_suffix))?;
        }
        f.write_str("</time>")
    }
}

impl fmt::Display for TimeOfDay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let full = self.0.to_string();
        let (date, time) = (full.get(..10).unwrap_or(""), full.get(11..19).unwrap_or(""));
        write!(
            f,
            r#"<time datetime="{date}T{time}Z" title="{date} {time} UTC" data-clock>{time}</time>"#
        )
    }
}

fn format_age(timestamp: Timestamp, now: Timestamp, ago: bool) -> String {
    let seconds = now.0.saturating_sub(timestamp.0).max(0) / 1_000_000_000;
    let age = match seconds {
        0..60 => format!("{seconds} s"),
        60..600 => format!("{} min {} s", seconds / 60, seconds % 60),
        600..3_600 => format!("{} min", seconds / 60),
        3_600..86_400 => format!("{} h", seconds / 3_600),
        _ => return format_date(timestamp, now),
    };
    if ago { age + " ago" } else { age }
}

/// Formats a date as `9 Dec`. The year is appended unless it is the current year.
fn format_date(timestamp: Timestamp, now: Timestamp) -> String {
    let (text, today) = (timestamp.to_string(), now.to_string());
    let number = |range| text.get(range).and_then(|digits: &str| digits.parse::<usize>().ok());
    let (day, month) = (number(8..10).unwrap_or(0), number(5..7).unwrap_or(0));
    let month = MONTHS.get(month.wrapping_sub(1)).copied().unwrap_or_default();
    let year = text.get(..4).unwrap_or_default();
    if today.starts_with(year) { format!("{day} {month}") } else { format!("{day} {month} {year}") }
}

/// Ages and clock times render only digits and fixed text, so they need no escaping.
impl HtmlSafe for Age {}
impl HtmlSafe for RelativeTime {}
impl HtmlSafe for TimeOfDay {}

impl FastWritable for Age {
    fn write_into(&self, dest: &mut dyn fmt::Write, _: &dyn Values) -> askama::Result<()> {
        Ok(write!(dest, "{self}")?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn format_elapsed(seconds: u64, ago: bool) -> String {
        // The current time in these tests is 2026-12-18T10:41:07Z.
        let now = 1_797_590_467_000;
        format_age(Timestamp::from_millis(now - seconds * 1_000), Timestamp::from_millis(now), ago)
    }

    #[test]
    fn precision_decreases_with_age() {
        assert_eq!(format_elapsed(4, false), "4 s");
        assert_eq!(format_elapsed(192, false), "3 min 12 s");
        assert_eq!(format_elapsed(1_560, true), "26 min ago");
        assert_eq!(format_elapsed(7_300, true), "2 h ago");
        assert_eq!(format_elapsed(9 * 86_400, true), "9 Dec");
        assert_eq!(format_elapsed(365 * 86_400, false), "18 Dec 2025");
    }

    #[test]
    fn future_time_has_zero_age() {
        assert_eq!(format_age(Timestamp(5_000_000_000), Timestamp(0), false), "0 s");
    }
}
