//! The paths of the config entry pages.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url;

/// A page below `config/`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum ConfigPage {
    /// `config`: the entries of all kinds.
    List,
    /// `config/KIND/NAME`: one entry.
    Entry { kind: Str, name: Str },
    /// `config/create?kind=KIND&name=NAME`: the form for a new entry. Both values may be empty.
    New { kind: Str, name: Str },
}

impl ConfigPage {
    /// Parses the segments after `config`. `kind` and `name` are the query parameters.
    pub(super) fn parse(parts: &[&str], kind: Str, name: Str) -> Option<Self> {
        match parts {
            [] | [""] => Some(Self::List),
            ["create"] => Some(Self::New { kind, name }),
            [kind, name] => Some(Self::Entry { kind: (*kind).into(), name: (*name).into() }),
            _ => None,
        }
    }

    /// Returns the path of an entry's page, relative to the location's prefix.
    pub(crate) fn entry_path(kind: &str, name: &str) -> String {
        format!("config/{}/{}", url::encode_segment(kind), url::encode_segment(name))
    }

    /// Returns the path and query of the form for a new entry. `name` may be empty.
    pub(crate) fn new_path(kind: &str, name: &str) -> String {
        let path = format!("config/create?kind={}", url::encode_segment(kind));
        if name.is_empty() { path } else { format!("{path}&name={}", url::encode_segment(name)) }
    }

    /// Returns the path and query. `list_query` applies only to the list.
    pub(super) fn path(&self, list_query: &str) -> String {
        match self {
            Self::List => format!("config{list_query}"),
            Self::Entry { kind, name } => Self::entry_path(kind, name),
            Self::New { kind, name } => Self::new_path(kind, name),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::Page;

    #[test]
    fn config_pages_round_trip_through_path() {
        for path in [
            "dc1/config?filter=web&status=service-defaults",
            "dc1/config/service-intentions/%2A",
            "dc1/config/service-defaults/a%2Fb",
            "~team/dc1/config/create?kind=service-router&name=a%20b",
        ] {
            let (plain, query) = path.split_once('?').unwrap_or((path, ""));
            assert_eq!(Page::parse(plain, query).unwrap().path(), path);
        }
        assert_eq!(Page::parse("dc1/config/a/b/c", ""), None);
    }
}
