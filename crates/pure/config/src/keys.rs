//! The key table: every agent setting, grouped by section.

mod acl;
mod addresses;
mod agent;
mod auto_config;
mod backup;
mod checks;
mod connect;
mod deprecated;
mod dns;
mod gossip;
mod http;
mod join;
mod limits;
mod logging;
pub(crate) mod newer;
mod raft;
mod telemetry;
mod tls;
mod ui;

use syntax::decoder::is_spelling_of;

use crate::key::Key;

/// The section that Consul decodes like a body of its HTTP API, not like its other settings.
pub(crate) const CA_CONFIG: &str = "connect.ca_config";

/// A section of the reference page.
#[derive(Debug)]
pub struct Section {
    pub title: &'static str,
    /// Keys in display order.
    pub keys: &'static [Key],
}

/// All sections, in display order.
pub static SECTIONS: &[Section] = &[
    Section { title: "General", keys: agent::KEYS },
    Section { title: "Addresses and ports", keys: addresses::KEYS },
    Section {
        title: "Cluster peering, service mesh and certificate authority",
        keys: connect::KEYS,
    },
    Section { title: "Services, checks and configuration entries", keys: checks::KEYS },
    Section { title: "DNS", keys: dns::KEYS },
    Section { title: "HTTP API", keys: http::KEYS },
    Section { title: "Web UI", keys: ui::KEYS },
    Section { title: "Logging", keys: logging::KEYS },
    Section { title: "Limits and performance", keys: limits::KEYS },
    Section { title: "Joining a cluster", keys: join::KEYS },
    Section { title: "Gossip", keys: gossip::KEYS },
    Section { title: "Raft and autopilot", keys: raft::KEYS },
    Section { title: "Backups", keys: backup::KEYS },
    Section { title: "TLS", keys: tls::KEYS },
    Section { title: "Auto-config", keys: auto_config::KEYS },
    Section { title: "Access control", keys: acl::KEYS },
    Section { title: "Telemetry", keys: telemetry::KEYS },
    Section { title: "Settings of newer Consul releases", keys: newer::KEYS },
    Section { title: "Deprecated settings", keys: deprecated::KEYS },
];

/// Returns every key in the table.
pub fn all() -> impl Iterator<Item = &'static Key> {
    SECTIONS.iter().flat_map(|section| section.keys)
}

/// Looks up a key by its exact path.
pub fn find(path: &str) -> Option<&'static Key> {
    all().find(|key| key.path == path)
}

/// Result of looking up a name within a section.
#[derive(Debug)]
pub(crate) enum LookupResult {
    /// A key that holds a value.
    Leaf(&'static Key),
    /// A nested section, with its canonical path.
    Section(&'static str),
    Unknown,
}

/// Looks up `name` in the section `parent` (empty for the top level), ignoring case as Consul's
/// decoder does. [`CA_CONFIG`] also takes the API's names, which have no underscores.
pub(crate) fn lookup_child(parent: &str, name: &str) -> LookupResult {
    let mut wildcard = None;
    for key in all() {
        let Some(rest) = relative_path(parent, key.path) else { continue };
        let (first, is_section) =
            rest.split_once('.').map_or((rest, false), |(first, _)| (first, true));
        if first == "*" {
            wildcard = Some(key);
        } else if first.eq_ignore_ascii_case(name)
            || (parent == CA_CONFIG && is_spelling_of(name, first))
        {
            let path_length = key.path.len() - rest.len() + first.len();
            return match (is_section, key.path.get(..path_length)) {
                (true, Some(section)) => LookupResult::Section(section),
                _ => LookupResult::Leaf(key),
            };
        }
    }
    wildcard.map_or(LookupResult::Unknown, LookupResult::Leaf)
}

/// Returns the valid names in the section `parent`, for "did you mean" suggestions.
pub(crate) fn names_in(parent: &str) -> impl Iterator<Item = &'static str> {
    all()
        .filter_map(move |key| relative_path(parent, key.path))
        .map(|rest| rest.split('.').next().unwrap_or(rest))
        .filter(|name| *name != "*")
}

/// Returns `path` relative to the section `parent`.
fn relative_path<'a>(parent: &str, path: &'a str) -> Option<&'a str> {
    if parent.is_empty() {
        return Some(path);
    }
    path.strip_prefix(parent)?.strip_prefix('.')
}

#[cfg(test)]
mod tests;
