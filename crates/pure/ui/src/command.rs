//! The panel that shows the CLI and `curl` equivalents of a page or form.

use askama::{Template, filters::HtmlSafe};
use syntax::shell::quoted;

use crate::context::RenderContext;

/// A collapsed panel of shell commands below a page or a form.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "command.html")]
pub(crate) struct Commands {
    blocks: Vec<Vec<Fragment>>,
    /// Explanation shown above the commands.
    note: String,
}

impl HtmlSafe for Commands {}

/// A fragment of a displayed command: either static text or a value bound to a form field.
#[derive(Clone, Debug)]
struct Fragment {
    text: String,
    /// Name of the form value that the client-side script substitutes for this fragment as the user
    /// types. It is a form field name, `body`, `flags`, `call` or `file`, or empty for static text.
    binding: &'static str,
    /// `true` if the value is quoted for a configuration file rather than for a shell.
    is_in_file: bool,
}

impl Commands {
    /// Creates a panel with one command.
    pub(crate) fn new(text: impl Into<String>) -> Self {
        Self::default().add_command(text)
    }

    /// Adds a command to the panel.
    pub(crate) fn add_command(mut self, text: impl Into<String>) -> Self {
        self.blocks.push(vec![Fragment { text: text.into(), binding: "", is_in_file: false }]);
        self
    }

    /// Appends static text to the last command in the panel.
    pub(crate) fn append(self, text: impl Into<String>) -> Self {
        self.append_bound("", text)
    }

    /// Appends a shell word to the last command. The client-side script keeps the word in sync with
    /// the form value named `binding`.
    pub(crate) fn append_bound(mut self, binding: &'static str, text: impl Into<String>) -> Self {
        if let Some(block) = self.blocks.last_mut() {
            block.push(Fragment { text: text.into(), binding, is_in_file: false });
        }
        self
    }

    /// Appends a quoted string to the last block, which must be a configuration file. The
    /// client-side script keeps the string in sync with the form value named `binding`.
    pub(crate) fn append_bound_in_file(mut self, binding: &'static str, text: &str) -> Self {
        if let Some(block) = self.blocks.last_mut() {
            let text = serde_json::Value::from(text).to_string();
            block.push(Fragment { text, binding, is_in_file: true });
        }
        self
    }

    pub(crate) fn with_note(mut self, note: impl Into<String>) -> Self {
        self.note = note.into();
        self
    }

    /// Adds a `curl` command that sends `GET` to the API path `api_path`.
    pub(crate) fn add_curl_get(self, context: &RenderContext<'_>, api_path: &str) -> Self {
        self.add_curl(context, "", api_path)
    }

    /// Adds a `curl` command that sends `DELETE` to the API path `api_path`.
    pub(crate) fn add_curl_delete(self, context: &RenderContext<'_>, api_path: &str) -> Self {
        self.add_curl(context, "--request DELETE ", api_path)
    }

    /// Adds a `curl` command that requests `api_path` with the given options.
    pub(crate) fn add_curl(
        self,
        context: &RenderContext<'_>,
        options: &str,
        api_path: &str,
    ) -> Self {
        self.add_command(context.curl_prefix(options) + &quoted(&context.url(api_path)))
    }
}
