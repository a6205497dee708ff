//! The confirmation dialog for destructive actions other than deleting one object.

use askama::{Template, filters::HtmlSafe};

use super::form_error::FormError;
use crate::command::Commands;

/// A dialog that states the consequences of an action. The Cancel button has the initial focus.
#[derive(Clone, Debug, Template)]
#[template(path = "dialog_confirm.html")]
pub(super) struct ConfirmDialog {
    pub(super) title: String,
    pub(super) consequences: Vec<String>,
    /// Label of the button that confirms.
    pub(super) action: String,
    /// HTTP method and API path of the request.
    pub(super) request: String,
    /// The API path of a list, and the length that the dialog states for it. The request is not
    /// sent if the length has changed.
    pub(super) expected_count: Option<(String, usize)>,
    /// URL of the page to return to when the dialog is closed.
    pub(super) back_url: String,
    /// URL to open after the action.
    pub(super) then: String,
    /// Notification shown on success.
    pub(super) message: String,
    pub(super) commands: Commands,
}

impl HtmlSafe for ConfirmDialog {}

/// Formats a number of keys: `1 key` or `12 keys`.
pub(super) fn key_count(count: usize) -> String {
    if count == 1 { "1 key".to_owned() } else { format!("{count} keys") }
}
