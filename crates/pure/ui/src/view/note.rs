//! Inline note that describes a row's problem and links to the next step.

use askama::{Template, filters::HtmlSafe};
use model::Timestamp;

use super::prose::{Prose, sentence};

/// A one-sentence description of a row's problem, with an optional link. Renders nothing if there
/// is no problem.
#[derive(Clone, Debug, Default, Template)]
#[template(
    source = r#"{{ self.prose() }}{% if let Some((to, word)) = step %} <a href="{{ to }}"{% if opens_dialog %} data-dialog{% endif %}>{{ word }}</a>{% endif %}"#,
    ext = "html"
)]
pub(super) struct Note {
    pub(super) text: String,
    pub(super) step: Option<(String, &'static str)>,
    pub(super) opens_dialog: bool,
    now: Option<Timestamp>,
}

impl HtmlSafe for Note {}

impl Note {
    pub(super) fn new(text: impl Into<String>) -> Self {
        Self { text: text.into(), ..Self::default() }
    }

    pub(super) fn of_summary(summary: &str, now: Option<Timestamp>) -> Self {
        Self::new(sentence(summary)).at(now)
    }

    /// Sets the time to which the times in the text are relative.
    pub(super) fn at(self, now: Option<Timestamp>) -> Self {
        Self { now, ..self }
    }

    fn prose(&self) -> Prose {
        Prose::new(&self.text, self.now)
    }

    pub(super) fn with_link(self, to: String, label: &'static str) -> Self {
        Self { step: Some((to, label)), ..self }
    }

    pub(super) fn with_dialog(self, to: String, label: &'static str) -> Self {
        Self { step: Some((to, label)), opens_dialog: true, ..self }
    }
}
