//! The page for an object that does not exist.

use askama::Template;

use super::ICONS;
use crate::context::RenderContext;

#[derive(Template)]
#[template(path = "absent.html")]
pub(super) struct View<'a> {
    context: &'a RenderContext<'a>,
    icons: &'static str,
    kind: &'a str,
    name: &'a str,
}

impl<'a> View<'a> {
    pub(super) const fn new(context: &'a RenderContext<'a>, kind: &'a str, name: &'a str) -> Self {
        Self { context, icons: ICONS, kind, name }
    }
}
