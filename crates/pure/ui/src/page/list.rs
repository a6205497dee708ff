//! Search, filters and sort order of a list. They are encoded in the URL, so they survive a reload.

use std::ops::Range;

use model::{PeerName, Str};
use serde::{Deserialize, Serialize};

use crate::url;

/// Number of rows on one page of a list. Laying out more rows exceeds a browser task's budget.
pub(crate) const PAGE_SIZE: usize = 50;
/// Maximum length of a search text, in characters. A search costs this length for every row, also
/// for the rows that the caller may not read.
const MAX_SEARCH_CHARS: usize = 256;

/// The search, filters and sort order of a list. Empty filters match every row.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct ListOptions {
    /// Text to search for, ignoring case (query parameter `filter`).
    pub text: Str,
    /// Status label to filter by, in lower case (query parameter `status`).
    pub status: Str,
    /// Peer to filter by, or `.` for the local cluster (query parameter `peer`).
    pub peer: Str,
    /// Sort order (query parameter `sort`).
    pub sort: Sort,
    /// Number of pages to skip. The query parameter `page` counts from 1.
    #[serde(default)]
    pub page: usize,
    /// Puts every row on one page (query parameter `all`). No link sets it, because it is slow.
    #[serde(default)]
    pub shows_all: bool,
    /// ID of the selected card of the topology graph (query parameter `focus`).
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub focus: Str,
}

/// Sort order of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Sort {
    /// Sorts by severity, then by name.
    #[default]
    Severity,
    Name,
}

/// The `peer` filter value that selects the local cluster. It is not a valid peer name.
pub(crate) const LOCAL_CLUSTER: &str = ".";

impl ListOptions {
    pub(super) fn from_query(pairs: &[(String, String)]) -> Self {
        let mut list = Self::default();
        for (name, value) in pairs {
            match name.as_str() {
                "filter" => {
                    list.text = String::from_iter(value.chars().take(MAX_SEARCH_CHARS)).into()
                }
                "status" | "state" => list.status = value.to_ascii_lowercase().into(),
                "peer" => list.peer = value.as_str().into(),
                "sort" if value.to_ascii_lowercase().starts_with("name") => list.sort = Sort::Name,
                "page" => list.page = value.parse::<usize>().unwrap_or(1).saturating_sub(1),
                "focus" => list.focus = value.as_str().into(),
                "all" => list.shows_all = true,
                _ => {}
            }
        }
        list
    }

    /// Encodes the options as a query string such as `?filter=web&status=critical`; empty for the
    /// defaults.
    pub(crate) fn query(&self) -> String {
        let sort = if self.sort == Sort::Name { "name" } else { "" };
        let page = match self.page {
            0 => String::new(),
            skipped => skipped.saturating_add(1).to_string(),
        };
        let pairs = [
            ("filter", &*self.text),
            ("status", &*self.status),
            ("peer", &*self.peer),
            ("focus", &*self.focus),
            ("sort", sort),
            ("page", page.as_str()),
            ("all", if self.shows_all { "1" } else { "" }),
        ];
        let mut query = String::new();
        for (name, value) in pairs.into_iter().filter(|(_, value)| !value.is_empty()) {
            query.push(if query.is_empty() { '?' } else { '&' });
            query.push_str(&format!("{name}={}", url::encode_segment(value)));
        }
        query
    }

    /// Returns `true` if a row passes the peer filter and one of `texts` matches the search. `peer`
    /// is empty for local rows.
    pub(crate) fn matches<'t>(&self, peer: &str, texts: impl IntoIterator<Item = &'t str>) -> bool {
        self.includes_peer(peer)
            && (self.text.is_empty() || texts.into_iter().any(|text| self.matches_text(text)))
    }

    /// Returns `true` if `text` contains the search text, ignoring case.
    pub(crate) fn matches_text(&self, text: &str) -> bool {
        text.to_lowercase().contains(&self.text.to_lowercase())
    }

    /// Returns `true` if rows of `peer` pass the peer filter. `peer` is empty for local rows.
    pub(crate) fn includes_peer(&self, peer: &str) -> bool {
        match &*self.peer {
            "" => true,
            LOCAL_CLUSTER => peer.is_empty(),
            selected => PeerName::of(selected).matches(peer),
        }
    }

    /// Returns `true` if `status` passes the status filter.
    pub(crate) fn matches_status(&self, status: &str) -> bool {
        self.status.is_empty() || self.status.eq_ignore_ascii_case(status)
    }

    /// Returns the indexes of the selected page in a list of `total` rows. A page beyond the end
    /// selects the last one, because an open list can shrink.
    pub(crate) fn visible_rows(&self, total: usize) -> Range<usize> {
        if self.shows_all {
            return 0..total;
        }
        let start = self.page.min(total.saturating_sub(1) / PAGE_SIZE) * PAGE_SIZE;
        start..total.min(start + PAGE_SIZE)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &str) -> ListOptions {
        ListOptions::from_query(&url::query_pairs(query).collect::<Vec<_>>())
    }

    #[test]
    fn list_options_round_trip_through_query() {
        let query = "?filter=a%20b&status=critical&peer=east&focus=x&sort=name&page=3&all=1";
        assert_eq!(read(&query[1..]).query(), query);
        assert_eq!(read("sort=Name%3Aasc&filter=").query(), "?sort=name");
        assert_eq!(ListOptions::default().query(), "");
    }

    #[test]
    fn long_search_text_is_cut() {
        let list = read(&format!("filter={}", "%C3%A9".repeat(10_000)));
        assert_eq!(*list.text, *"é".repeat(MAX_SEARCH_CHARS));
    }

    #[test]
    fn page_is_clamped_to_the_list() {
        assert_eq!(read("").visible_rows(0), 0..0);
        assert_eq!(read("page=2").visible_rows(250), 50..100);
        assert_eq!(read("page=9").visible_rows(230), 200..230);
        assert_eq!(read("page=9").visible_rows(200), 150..200);
        assert_eq!(read(&format!("page={}", usize::MAX)).visible_rows(1), 0..1);
        assert_eq!(read("all=1&page=2").visible_rows(250), 0..250);
        for query in ["page=0", "page=-1", "page=x"] {
            assert_eq!(read(query).visible_rows(250), 0..50, "{query}");
        }
    }

    #[test]
    fn row_must_match_all_filters() {
        let list = read("filter=WE&peer=east");
        assert!(list.matches("east", ["db", "web"]));
        assert!(!list.matches("", ["web"]) && !list.matches("east", ["db"]));
        assert!(read("peer=.").matches("", ["x"]) && !read("peer=.").matches("east", ["x"]));
    }
}
