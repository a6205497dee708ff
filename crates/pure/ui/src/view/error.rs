//! The error page shown if permission is denied or the server cannot serve the page.

use askama::Template;

use super::ICONS;
use crate::context::RenderContext;

#[derive(Template)]
#[template(path = "refused.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    message: &'a str,
}

impl<'a> View<'a> {
    pub(super) const fn new(context: &'a RenderContext<'a>, message: &'a str) -> Self {
        Self { context, icons: ICONS, message }
    }
}
