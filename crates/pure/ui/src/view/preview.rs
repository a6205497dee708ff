//! The area of a form that shows what its write would do to calls.

use askama::{Template, filters::HtmlSafe};

use crate::context::RenderContext;

/// Placeholder that the script fills from `POST /v1/preview`. Every form whose write can end calls
/// has one, above its buttons.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "preview.html")]
pub(super) struct PreviewPanel {
    /// The query string of [`Self::of_group`], or empty to preview the form's own request.
    group_query: String,
}

impl HtmlSafe for PreviewPanel {}

impl PreviewPanel {
    /// Creates the panel of a form that generates a token or establishes a peering. Such a form
    /// ends calls only if it moves an existing peer to another group.
    pub(super) fn of_group(context: &RenderContext<'_>) -> Self {
        Self { group_query: context.partition_api_path("") }
    }
}
