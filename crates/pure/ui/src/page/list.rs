//! Search, filters and sort order of a list. They are encoded in the URL, so they survive a reload.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url;

/// Maximum number of rows shown unless `all` is set.
const MOST: usize = 200;

/// The search, filters and sort order of a list. Empty filters match every row.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct List {
    /// `filter`: a substring to search for, ignoring case.
    pub text: Str,
    /// `status`: the status label, in lower case.
    pub status: Str,
    /// `peer`: a peer name, or `.` for the local cluster.
    pub peer: Str,
    /// `sort`: the sort order.
    pub sort: Sort,
    /// `all`: lifts the limit of 200 rows.
    pub all: bool,
}

/// Sort order of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub enum Sort {
    /// By severity, then by name.
    #[default]
    Attention,
    Name,
}

/// The `peer` filter value that selects the local cluster. It is not a valid peer name.
pub(crate) const HERE: &str = ".";

impl List {
    pub(super) fn read(pairs: &[(String, String)]) -> Self {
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
            query.push_str(&format!("{name}={}", url::segment(value)));
        }
        query
    }

    /// Returns `true` if a row passes the peer filter and one of `texts` matches the search. `peer`
    /// is empty for local rows.
    pub(crate) fn fits<'t>(&self, peer: &str, texts: impl IntoIterator<Item = &'t str>) -> bool {
        let wanted = self.text.to_lowercase();
        let found = |text: &str| text.to_lowercase().contains(&wanted);
        self.is_about(peer) && (wanted.is_empty() || texts.into_iter().any(found))
    }

    /// Returns `true` if rows of `peer` pass the peer filter. `peer` is empty for local rows.
    pub(crate) fn is_about(&self, peer: &str) -> bool {
        match &*self.peer {
            "" => true,
            HERE => peer.is_empty(),
            wanted => wanted.eq_ignore_ascii_case(peer),
        }
    }

    /// Returns `true` if `status` passes the status filter.
    pub(crate) fn has_status(&self, status: &str) -> bool {
        self.status.is_empty() || self.status.eq_ignore_ascii_case(status)
    }

    /// Returns the number of rows to show out of `rows`.
    pub(crate) fn shown(&self, rows: usize) -> usize {
        if self.all { rows } else { rows.min(MOST) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(query: &str) -> List {
        List::read(&url::pairs(query).collect::<Vec<_>>())
    }

    #[test]
    fn list_options_round_trip_through_query() {
        let query = "?filter=a%20b&status=critical&peer=east&sort=name&all=1";
        assert_eq!(read(&query[1..]).query(), query);
        assert_eq!(read("sort=Name%3Aasc&filter=").query(), "?sort=name");
        assert_eq!(List::default().query(), "");
    }

    #[test]
    fn row_must_match_all_filters() {
        let list = read("filter=WE&peer=east");
        assert!(list.fits("east", ["db", "web"]));
        assert!(!list.fits("", ["web"]) && !list.fits("east", ["db"]));
        assert!(read("peer=.").fits("", ["x"]) && !read("peer=.").fits("east", ["x"]));
    }
}
