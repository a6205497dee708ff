//! Action buttons, which are disabled if the user lacks the required permission.

use askama::{Template, filters::HtmlSafe};

use crate::url::element_id;

/// A link or submit button. If the user lacks the required permission, the button is disabled and
/// names that permission.
#[derive(Clone, Debug, Template)]
#[template(path = "button.html")]
pub(super) struct Button {
    text: &'static str,
    /// Target URL; empty for a submit button.
    href: String,
    opens_dialog: bool,
    /// `true` for the page's primary action.
    is_primary: bool,
    missing_permission: Option<String>,
    /// HTML `id` of the missing-permission hint.
    id: String,
}

impl HtmlSafe for Button {}

impl Button {
    /// Creates a link to a page.
    pub(super) fn link(
        text: &'static str,
        href: String,
        missing_permission: Option<String>,
    ) -> Self {
        let id = element_id("needs", &[text]);
        Self { text, href, opens_dialog: false, is_primary: false, missing_permission, id }
    }

    /// Creates a link that opens a dialog.
    pub(super) fn dialog(
        text: &'static str,
        href: String,
        missing_permission: Option<String>,
    ) -> Self {
        Self { opens_dialog: true, ..Self::link(text, href, missing_permission) }
    }

    /// Creates a submit button.
    pub(super) fn submit(text: &'static str, missing_permission: Option<String>) -> Self {
        Self { is_primary: true, ..Self::link(text, String::new(), missing_permission) }
    }

    pub(super) fn main(self, is_primary: bool) -> Self {
        Self { is_primary, ..self }
    }
}
