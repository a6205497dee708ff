//! Helpers that extract the visible text of table rows.

/// Returns the body rows of all tables in `html`, without tags and with whitespace collapsed.
pub(crate) fn rows(html: &str) -> Vec<String> {
    let text = |row: &str| {
        let row = row.split_once("</tr>").unwrap().0;
        let texts = row.split('<').filter_map(|part| Some(part.split_once('>')?.1));
        texts.flat_map(str::split_whitespace).collect::<Vec<_>>().join(" ")
    };
    html.split("<tr id=").skip(1).map(text).collect()
}

/// Returns the first row whose first word is `name`.
pub(crate) fn row(html: &str, name: &str) -> String {
    let found = rows(html).into_iter().find(|row| row.split(' ').next() == Some(name));
    found.unwrap_or_else(|| panic!("no row {name} in {html}"))
}

/// Returns `html` without its tags.
pub(crate) fn visible(html: &str) -> String {
    html.split('<').filter_map(|part| Some(part.split_once('>')?.1)).collect()
}
