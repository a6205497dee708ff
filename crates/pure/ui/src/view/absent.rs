//! The page for an object that does not exist.

use askama::Template;

use super::ICONS;
use crate::look::Look;

#[derive(Template)]
#[template(path = "absent.html")]
pub(super) struct View<'a> {
    look: &'a Look<'a>,
    icons: &'static str,
    kind: &'a str,
    name: &'a str,
}

impl<'a> View<'a> {
    pub(super) const fn new(look: &'a Look<'a>, kind: &'a str, name: &'a str) -> Self {
        Self { look, icons: ICONS, kind, name }
    }
}
