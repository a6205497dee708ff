//! The panel that shows the CLI and `curl` equivalents of a page or form.

use askama::{Template, filters::HtmlSafe};
use syntax::shell::quoted;

use crate::look::Look;

/// A collapsed panel of shell commands below a page or a form.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "command.html")]
pub(crate) struct Commands {
    blocks: Vec<Vec<Piece>>,
    /// Explanation shown above the commands.
    note: String,
}

impl HtmlSafe for Commands {}

/// A fragment of a command.
#[derive(Clone, Debug)]
struct Piece {
    text: String,
    /// The form value that the script substitutes as the user types: a field name, `body`, `flags`,
    /// `call` or `file`. Empty for static text.
    follows: &'static str,
    /// `true` if the value is quoted for a configuration file instead of a shell.
    is_in_file: bool,
}

impl Commands {
    /// Creates a panel with one command.
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self::default().and(text)
    }

    /// Adds another command.
    pub(crate) fn and(mut self, text: impl Into<String>) -> Self {
        self.blocks.push(vec![Piece { text: text.into(), follows: "", is_in_file: false }]);
        self
    }

    /// Appends static text to the last command.
    pub(crate) fn then(self, text: impl Into<String>) -> Self {
        self.follow("", text)
    }

    /// Appends a shell word that tracks a form field to the last command.
    pub(crate) fn follow(mut self, follows: &'static str, text: impl Into<String>) -> Self {
        if let Some(block) = self.blocks.last_mut() {
            block.push(Piece { text: text.into(), follows, is_in_file: false });
        }
        self
    }

    /// Appends a quoted string that tracks a form field to the last block, which is a configuration
    /// file.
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

    /// Adds a `curl` command that sends `GET` to the API path `call`.
    pub(crate) fn and_get(self, look: &Look<'_>, call: &str) -> Self {
        self.and_curl(look, "", call)
    }

    /// Adds a `curl` command that sends `DELETE` to the API path `call`.
    pub(crate) fn and_delete(self, look: &Look<'_>, call: &str) -> Self {
        self.and_curl(look, "--request DELETE ", call)
    }

    /// Adds a `curl` command with the given options.
    pub(crate) fn and_curl(self, look: &Look<'_>, options: &str, call: &str) -> Self {
        self.and(look.curl(options) + &quoted(&look.url(call)))
    }
}
