//! "Do it from the command line": what a page does or shows, as text for a shell.

use askama::{Template, filters::HtmlSafe};
use syntax::shell::quoted;

use crate::look::Look;

/// The closed panel below a page or a form.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "command.html")]
pub(crate) struct Commands {
    blocks: Vec<Vec<Piece>>,
    /// What has to be known before they are run.
    note: String,
}

impl HtmlSafe for Commands {}

/// A part of a command.
#[derive(Clone, Debug)]
struct Piece {
    text: String,
    /// What the script writes here while a form is filled in: the name of a field, `body` or
    /// `file`.
    follows: &'static str,
    /// In quotes of a configuration file, not of a shell.
    is_in_file: bool,
}

impl Commands {
    /// With the first command.
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self::default().and(text)
    }

    /// With one more command.
    pub(crate) fn and(mut self, text: impl Into<String>) -> Self {
        self.blocks.push(vec![Piece { text: text.into(), follows: "", is_in_file: false }]);
        self
    }

    /// The last command goes on.
    pub(crate) fn then(self, text: impl Into<String>) -> Self {
        self.follow("", text)
    }

    /// The last command goes on with a word that follows a field of the form.
    pub(crate) fn follow(mut self, follows: &'static str, text: impl Into<String>) -> Self {
        if let Some(block) = self.blocks.last_mut() {
            block.push(Piece { text: text.into(), follows, is_in_file: false });
        }
        self
    }

    /// The last block, which is a file, goes on with a text that follows a field of the form.
    pub(crate) fn follow_in_file(mut self, follows: &'static str, text: &str) -> Self {
        if let Some(block) = self.blocks.last_mut() {
            let text = serde_json::Value::from(text).to_string();
            block.push(Piece { text, follows, is_in_file: true });
        }
        self
    }

    pub(crate) fn with_note(mut self, note: impl Into<String>) -> Self {
        self.note = note.into();
        self
    }

    /// With a `curl` that reads what a call names.
    pub(crate) fn and_get(self, look: &Look<'_>, call: &str) -> Self {
        self.and_curl(look, "", call)
    }

    /// With a `curl` that deletes what a call names.
    pub(crate) fn and_delete(self, look: &Look<'_>, call: &str) -> Self {
        self.and_curl(look, "--request DELETE ", call)
    }

    /// With a `curl` that has these options.
    pub(crate) fn and_curl(self, look: &Look<'_>, options: &str, call: &str) -> Self {
        self.and(look.curl(options) + &quoted(&look.url(call)))
    }
}
