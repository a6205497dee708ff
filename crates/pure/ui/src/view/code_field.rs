//! A text area with syntax highlighting, for KV values, config entries and policy rules.

use askama::{Template, filters::HtmlSafe};

/// Maximum size of a text that is shown when the page loads, in bytes. A browser lays out a text
/// area in one task, which exceeds 50 ms for a much larger text. `assets/editor/highlight.js`
/// highlights up to the same length.
const MAX_OPEN_LEN: usize = 64_000;

/// A labelled text area, which the editor's script highlights.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "code_field.html")]
pub(super) struct CodeField {
    pub(super) label: &'static str,
    pub(super) text: String,
    pub(super) hint: String,
    /// The fixed syntax, such as `json`. If empty, the script detects it and the user can choose.
    pub(super) syntax: &'static str,
    /// The key's name, whose extension suggests a syntax.
    pub(super) file_name: String,
    /// `true` for the field `Rules`, which displays its own errors. Others are named `Value`.
    pub(super) is_rules: bool,
    pub(super) is_crlf: bool,
    pub(super) is_read_only: bool,
}

impl HtmlSafe for CodeField {}

impl CodeField {
    const fn id(&self) -> &'static str {
        if self.is_rules { "rules" } else { "value" }
    }

    const fn is_large(&self) -> bool {
        self.text.len() > MAX_OPEN_LEN
    }

    fn rows(&self) -> usize {
        self.text.lines().take(30).count().max(11) + 1
    }
}
