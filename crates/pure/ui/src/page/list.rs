//! Search, filters and sort order of a list. They are encoded in the URL, so they survive a reload.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url;

/// Maximum number of rows shown unless `all` is set.
const DEFAULT_ROW_LIMIT: usize = 200;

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
    /// `true` to show all rows instead of the first 200 (query parameter `all`).
    pub all: bool,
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
                "filter" => list.text = value.as_str().into(),
                "status" | "state" => list.status = value.to_ascii_lowercase().into(),
                "peer" => list.peer = value.as_str().into(),
                "sort" if value.to_ascii_lowercase().starts_with("name") => list.sort = Sort::Name,
                "all" => list.all = true,
                _ => {}
            }
        }
        list
    }

    /// Encodes the options as a query string such as `?filter=web&status=critical`; empty for the
    /// defaults.
    pub(crate) fn query(&self) -> String {
        let sort = if self.sort == Sort::Name { "name" } else { "" };
        let pairs = [
            ("filter", &*self.text),
            ("status", &*self.status),
            ("peer", &*self.peer),
            ("sort", sort),
            ("all", if self.all { "1" } else { "" }),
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
        let needle = self.text.to_lowercase();
        let contains_needle = |text: &str| text.to_lowercase().contains(&needle);
        self.includes_peer(peer) && (needle.is_empty() || texts.into_iter().any(contains_needle))
    }

    /// Returns `true` if rows of `peer` pass the peer filter. `peer` is empty for local rows.
    pub(crate) fn includes_peer(&self, peer: &str) -> bool {
        match &*self.peer {
            "" => true,
            LOCAL_CLUSTER => peer.is_empty(),
            selected => selected.eq_ignore_ascii_case(peer),
        }
    }

    /// Returns `true` if `status` passes the status filter.
    pub(crate) fn matches_status(&self, status: &str) -> bool {
        self.status.is_empty() || self.status.eq_ignore_ascii_case(status)
    }

    /// Returns the number of rows to display for a list that has `rows` rows in total.
    pub(crate) fn visible_rows(&self, rows: usize) -> usize {
        if self.all { rows } else { rows.min(DEFAULT_ROW_LIMIT) }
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
        let query = "?filter=a%20b&status=critical&peer=east&sort=name&all=1";
        assert_eq!(read(&query[1..]).query(), query);
        assert_eq!(read("sort=Name%3Aasc&filter=").query(), "?sort=name");
        assert_eq!(ListOptions::default().query(), "");
    }

    #[test]
    fn row_must_match_all_filters() {
        let list = read("filter=WE&peer=east");
        assert!(list.matches("east", ["db", "web"]));
        assert!(!list.matches("", ["web"]) && !list.matches("east", ["db"]));
        assert!(read("peer=.").matches("", ["x"]) && !read("peer=.").matches("east", ["x"]));
    }
}
