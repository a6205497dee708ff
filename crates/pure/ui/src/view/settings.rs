//! The browser's preferences, and the agent settings that affect the UI.

use askama::Template;

use super::ICONS;
use crate::context::RenderContext;

#[derive(Template)]
#[template(path = "settings.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
}

impl<'a> View<'a> {
    pub(super) const fn new(context: &'a RenderContext<'a>) -> Self {
        Self { context, icons: ICONS }
    }
}
