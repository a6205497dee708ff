//! The footer of a truncated list.

use askama::{Template, filters::HtmlSafe};

use crate::{look::Look, page::List};

/// A row count with a link to the full list. Renders nothing if all rows are shown.
#[derive(Clone, Debug, Default, Template)]
#[template(
    source = r#"{% if shown < all %}<p class="foot soft">{{ shown }} of {{ all }} shown. <a href="{{ to }}">Show all</a></p>{% endif %}"#,
    ext = "html"
)]
pub(super) struct Foot {
    shown: usize,
    all: usize,
    to: String,
}

impl HtmlSafe for Foot {}

impl Foot {
    /// Truncates `rows` to the list's limit and returns the footer.
    pub(super) fn cut<T>(look: &Look<'_>, path: &str, rows: &mut Vec<T>) -> Self {
        let (list, all) = (&look.facts.page.list, rows.len());
        let shown = list.shown(all);
        rows.truncate(shown);
        Self { shown, all, to: look.to_list(path, &List { all: true, ..list.clone() }) }
    }
}
