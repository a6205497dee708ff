//! The error page shown if permission is denied or the server cannot serve the page.

use askama::Template;

use super::ICONS;
use crate::look::Look;

#[derive(Template)]
#[template(path = "refused.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    said: &'a str,
}

impl<'a> View<'a> {
    pub(super) const fn new(look: &'a Look<'a>, said: &'a str) -> Self {
        Self { look, icons: ICONS, said }
    }
}
