//! The text of findings as it appears on a page: sentences, with code spans and relative times.

use askama::{Template, filters::HtmlSafe};
use model::Timestamp;
use syntax::gotime::parse_rfc3339;

use crate::context::RelativeTime;

/// The words of our own with which a summary can start. Any other word may be a name.
const OPENINGS: &str = "a,agent,all,an,another,callers,calls,cannot,certificate,checks,connections,\
    every,gateway,gossip,in,it,its,last,mesh,nearly,no,node,none,not,nothing,on,one,only,peering,\
    reachability,requests,responses,server,sidecar,sidecars,some,stray,the,there,these,this,\
    through,tunnels,two,upstream";
/// The words that follow a name, as in `gateway is not exported` and `server to db`.
const AFTER_NAME: &str = "and,calls,can,cannot,does,exports,gets,has,hides,in,is,may,on,reports,\
    runs,to,uses,was";
/// The openings after which those words are no sign of a name.
const PHRASES: &str = "all calls ,calls to ,connections to ,it ,its ,no calls ,nothing ,\
    requests to ,some calls ,the ,there ";

/// Maximum length of a cell's text that is shown whole, and minimum length of its lead, in bytes.
const MAX_CELL_LENGTH: usize = 140;
const MIN_LEAD_LENGTH: usize = 30;

/// Splits a long text after its opening, which names the cause.
pub(super) fn split_lead(text: &str) -> Option<(Prose, Prose)> {
    let (end, _) = text.match_indices(". ").find(|(at, _)| *at >= MIN_LEAD_LENGTH)?;
    let (lead, rest) = text.split_at_checked(end + 1)?;
    (text.len() > MAX_CELL_LENGTH).then(|| (Prose::new(lead, None), Prose::new(rest, None)))
}

/// Turns a summary into a sentence. A first word that may be a name keeps its case.
pub(super) fn sentence(summary: &str) -> String {
    let mut text = summary.trim_end().to_owned();
    let mut words = summary.split(' ');
    let first = words.next().unwrap_or_default();
    let second = words.next().unwrap_or_default();
    let is_subject = second.starts_with('(') || AFTER_NAME.split(',').any(|it| it == second);
    let is_ours = PHRASES.split(',').any(|it| summary.starts_with(it))
        || (!is_subject && OPENINGS.split(',').any(|it| it == first));
    if let Some(letter) = text.get_mut(..1).filter(|_| is_ours) {
        letter.make_ascii_uppercase();
    }
    if !text.is_empty() && !text.ends_with(['.', ':', '?', '!']) {
        text.push('.');
    }
    text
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
