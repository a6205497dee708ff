//! The config entry pages: the list and the editor.

mod deletion;
mod editor;
mod examples;
mod list;

use super::render_template;
use crate::{context::RenderContext, data::ConfigData};

pub(super) fn render(context: &RenderContext<'_>, data: &ConfigData) -> String {
    match data {
        ConfigData::List(entries) => render_template(&list::View::new(context, entries)),
        ConfigData::Entry(entry) => render_template(&editor::EntryView::new(context, entry)),
        ConfigData::New(draft) => render_template(&editor::DraftView::new(context, draft)),
    }
}
