//! The footer of a truncated list.

use askama::{Template, filters::HtmlSafe};

use crate::{context::RenderContext, page::ListOptions};

/// A row count with a link to the full list. Renders nothing if all rows are shown.
#[derive(Clone, Debug, Default, Template)]
#[template(
    source = r#"{% if visible < total %}<p class="foot soft">{{ visible }} of {{ total }} shown. <a href="{{ href }}">Show all</a></p>{% endif %}"#,
    ext = "html"
)]
pub(super) struct ListFooter {
    visible: usize,
    total: usize,
    href: String,
}

impl HtmlSafe for ListFooter {}

impl ListFooter {
    /// Truncates `rows` to the list's limit and returns the footer.
    pub(super) fn truncate<T>(context: &RenderContext<'_>, path: &str, rows: &mut Vec<T>) -> Self {
        let (list, total) = (&context.data.page.list, rows.len());
        let visible = list.visible_rows(total);
        rows.truncate(visible);
        Self {
            visible,
            total,
            href: context.list_url(path, &ListOptions { all: true, ..list.clone() }),
        }
    }
}
