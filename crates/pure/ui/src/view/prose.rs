//! The text of findings as it appears on a page: sentences, with code spans and relative times.

use askama::{Template, filters::HtmlSafe};
use model::Timestamp;
use syntax::gotime::parse_rfc3339;
pub(super) use troubleshoot::report::sentence;

use crate::context::RelativeTime;

/// Maximum length of a cell's text that is shown whole, and minimum length of its lead, in bytes.
const MAX_CELL_LENGTH: usize = 140;
const MIN_LEAD_LENGTH: usize = 30;

/// Returns the opening of a text, which names the cause. It does not end inside a code span.
pub(super) fn lead(text: &str) -> &str {
    text.match_indices(". ")
        .filter_map(|(at, _)| text.get(..=at))
        .find(|it| it.len() > MIN_LEAD_LENGTH && it.matches('`').count().is_multiple_of(2))
        .unwrap_or(text)
}

/// Splits a long text after its [`lead`].
pub(super) fn split_lead(text: &str) -> Option<(Prose, Prose)> {
    let (start, rest) = text.split_at_checked(lead(text).len())?;
    let is_long = text.len() > MAX_CELL_LENGTH && !rest.is_empty();
    is_long.then(|| (Prose::new(start, None), Prose::new(rest, None)))
}

/// Text whose spans in backticks are code, and whose other RFC 3339 times are relative.
#[derive(Clone, Debug, Default, Template)]
#[template(
    source = "{% for part in parts %}{% match part %}{% when Part::Text(text) %}{{ text }}{% when Part::Code(code) %}<code>{{ code }}</code>{% when Part::Time(time) %}{{ time }}{% endmatch %}{% endfor %}",
    ext = "html"
)]
pub(super) struct Prose {
    parts: Vec<Part>,
}

impl HtmlSafe for Prose {}

#[derive(Clone, Debug)]
enum Part {
    Text(String),
    Code(String),
    Time(RelativeTime),
}

impl Prose {
    /// Without `now`, times are absolute until the script makes them relative.
    pub(super) fn new(text: &str, now: Option<Timestamp>) -> Self {
        let is_balanced = text.matches('`').count().is_multiple_of(2);
        let mut prose = Self::default();
        for (index, span) in text.split(|it| is_balanced && it == '`').enumerate() {
            if index.is_multiple_of(2) {
                prose.push_text(span, now);
            } else {
                prose.parts.push(Part::Code(span.to_owned()));
            }
        }
        prose
    }

    /// Gives the date with each relative time.
    pub(super) fn with_dates(mut self) -> Self {
        for part in &mut self.parts {
            if let Part::Time(time) = part {
                time.has_date = true;
            }
        }
        self
    }

    fn push_text(&mut self, span: &str, now: Option<Timestamp>) {
        let mut text = String::new();
        for piece in span.split_inclusive([' ', '\n', '(']) {
            let word = piece.trim_end_matches(|it: char| !it.is_alphanumeric());
            let Ok(at) = parse_rfc3339(word).map(Timestamp) else {
                text.push_str(piece);
                continue;
            };
            let previous = text.split_whitespace().next_back().unwrap_or_default().to_lowercase();
            let follows_preposition =
                ["after", "before", "by", "from", "since", "to", "until"].contains(&&*previous);
            let before = text.strip_suffix("at ").filter(|_| previous == "at").unwrap_or(&text);
            let time = RelativeTime { at, now, follows_preposition, has_date: false };
            self.parts.extend([Part::Text(before.to_owned()), Part::Time(time)]);
            piece.strip_prefix(word).unwrap_or_default().clone_into(&mut text);
        }
        self.parts.push(Part::Text(text));
    }
}
