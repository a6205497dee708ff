//! The confirmation dialog for deletions.

use askama::{Template, filters::HtmlSafe};

use super::form_error::FormError;
use crate::command::Commands;

/// A confirmation dialog that names the object and the consequences of deleting it. The Cancel
/// button has the initial focus.
#[derive(Clone, Debug, Template)]
#[template(path = "dialog_delete.html")]
pub(super) struct DeleteDialog {
    pub(super) name: String,
    pub(super) warning: &'static str,
    /// Side effects of the deletion.
    pub(super) consequences: Vec<String>,
    /// API path of the `DELETE` request.
    pub(super) api_path: String,
    /// URL of the page to return to when the dialog is closed.
    pub(super) back_url: String,
    /// URL to open after the deletion.
    pub(super) then: String,
    /// Notification shown on success.
    pub(super) message: String,
    pub(super) commands: Commands,
}

impl HtmlSafe for DeleteDialog {}

impl DeleteDialog {
    /// Returns `true` for the objects that decide whether a call succeeds.
    fn can_end_calls(&self) -> bool {
        let routes = ["/v1/config/", "/v1/connect/intentions/", "/v1/peering/"];
        routes.iter().any(|route| self.api_path.starts_with(route))
    }
}
