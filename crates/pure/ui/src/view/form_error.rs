//! The area of a form that displays errors.

use askama::{Template, filters::HtmlSafe};

/// Placeholder for error messages, shown above the buttons of every form.
#[derive(Clone, Copy, Debug, Template)]
#[template(path = "answer.html")]
pub(super) struct FormError;

impl HtmlSafe for FormError {}
