//! The pagination links below a list.

use askama::{Template, filters::HtmlSafe};

use crate::{context::RenderContext, page::PAGE_SIZE};

/// The range of visible rows, with links to other pages. Renders nothing if all rows are shown.
#[derive(Clone, Debug, Default, Template)]
#[template(path = "pager.html")]
pub(super) struct ListFooter {
    /// Position of the first visible row, counted from 1.
    first: usize,
    last: usize,
    total: usize,
    /// Labels and URLs. The URL is empty if the link would lead to the current page.
    links: Vec<(&'static str, String)>,
}

impl HtmlSafe for ListFooter {}

impl ListFooter {
    /// Reduces `rows` to the page that the URL selects, and returns the footer.
    pub(super) fn paginate<T>(context: &RenderContext<'_>, rows: &mut Vec<T>) -> Self {
        let total = rows.len();
        let visible = context.data.page.list.visible_rows(total);
        rows.truncate(visible.end);
        rows.drain(..visible.start);
        if visible.len() == total {
            return Self::default();
        }
        let (current, last_page) = (visible.start / PAGE_SIZE, (total - 1) / PAGE_SIZE);
        let link = |(label, target): (&'static str, usize)| {
            let mut page = context.data.page.clone();
            page.list.page = target;
            let href =
                (target != current).then(|| format!("{}{}", context.shell.base, page.path()));
            (label, href.unwrap_or_default())
        };
        let targets = [
            ("First", 0),
            ("Previous", current.saturating_sub(1)),
            ("Next", last_page.min(current + 1)),
            ("Last", last_page),
        ];
        Self { first: visible.start + 1, last: visible.end, total, links: targets.map(link).into() }
    }
}
