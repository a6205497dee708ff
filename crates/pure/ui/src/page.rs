//! Maps URLs to pages. Paths match those of Consul's UI, so bookmarks and links keep working.

mod acl;
mod call;
mod config;
mod dialog;
mod list;
mod mesh;
mod path;

use model::{Str, Tenancy, peering::referenced_group};
use serde::{Deserialize, Serialize};

pub use self::mesh::MeshPage;
pub use acl::{AclKind, AclPage, AclView};
pub use call::CallDraft;
pub use config::ConfigPage;
pub use dialog::Dialog;
pub(crate) use list::{LOCAL_CLUSTER, PAGE_SIZE};
pub use list::{ListOptions, Sort};

use crate::{location::PageLocation, url};

/// The last path segment of a peer group's list of members.
pub(crate) const MEMBERS_SEGMENT: &str = "members";

/// A parsed page URL.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Page {
    pub location: PageLocation,
    pub topic: PageKind,
    /// Search, filters and sort order.
    pub list: ListOptions,
    /// The open dialog, if any.
    pub dialog: Option<Dialog>,
}

/// The type of a page, with the parameters that identify its object.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum PageKind {
    Overview,
    Call(CallDraft),
    /// The global search. It covers keys only for a caller that may list them.
    Search {
        includes_keys: bool,
    },
    Settings,
    Peers,
    Peer {
        name: Str,
        tab: Tab,
    },
    Exports {
        peer: Str,
    },
    Services,
    Service {
        name: Str,
    },
    Mesh(MeshPage),
    Nodes,
    Node {
        name: Str,
    },
    Intentions(IntentionDraft),
    Keys {
        folder: Str,
    },
    Key {
        key: Str,
    },
    NewKey {
        folder: Str,
    },
    Config(ConfigPage),
    Sessions,
    Acl(AclPage),
    Login,
    Changes,
    /// A peer group, whose `name` has no prefix. Its path is that of the peer `group:NAME`.
    Group {
        name: Str,
        lists_members: bool,
    },
}

/// A tab of the peer page.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub enum Tab {
    Overview,
    Imported,
    Exported,
    Addresses,
    Terms,
}

/// Initial values of the intention form.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct IntentionDraft {
    /// The source's peer; empty if local.
    pub peer: Str,
    pub source: Str,
    pub destination: Str,
    /// Selects Allow even if the stored intention denies.
    #[serde(default)]
    pub allows: bool,
}

impl Page {
    /// Returns the path of a tenancy's start page.
    pub fn home(datacenter: &str, tenancy: Tenancy) -> String {
        let location = PageLocation { datacenter: datacenter.into(), tenancy, peer: "".into() };
        location.prefix("") + "services"
    }

    /// Parses the percent-encoded path after [`crate::Shell::base`] and the query. Returns `None`
    /// if no page matches.
    pub fn parse(path: &str, query: &str) -> Option<Self> {
        let mut parts: Vec<String> = path.split('/').map(url::decode).collect();
        let location = PageLocation::take_from_segments(&mut parts)?;
        let parts: Vec<&str> = parts.iter().map(String::as_str).collect();
        let pairs: Vec<(String, String)> = url::query_pairs(query).collect();
        let value = |key: &str| -> Str {
            let found = pairs.iter().find(|(name, _)| name == key);
            found.map_or("", |(_, value)| value.as_str()).into()
        };
        let topic = match parts.as_slice() {
            [] | [""] | ["services"] | ["services", ""] => PageKind::Services,
            ["topology" | "proxies" | "routing-config", ..]
            | ["services", _, "topology" | "routing" | "upstreams" | "services", ..]
            | ["services", _, "instances", _, _, ..] => PageKind::Mesh(MeshPage::parse(&parts)?),
            ["services", name, ..] => PageKind::Service { name: (*name).into() },
            ["overview", ..] => PageKind::Overview,
            ["changes"] | ["changes", ""] => PageKind::Changes,
            ["call"] => PageKind::Call(CallDraft::from_query(value)),
            ["search"] => PageKind::Search { includes_keys: true },
            ["settings"] => PageKind::Settings,
            ["peers"] | ["peers", ""] => PageKind::Peers,
            ["peers", name, rest @ ..] if referenced_group(name).is_some() => PageKind::Group {
                name: referenced_group(name)?.into(),
                lists_members: rest.first() == Some(&MEMBERS_SEGMENT),
            },
            ["peers", name, "export"] => PageKind::Exports { peer: (*name).into() },
            ["peers", name, rest @ ..] => PageKind::Peer {
                name: (*name).into(),
                tab: Tab::from_segment(rest.first().copied()),
            },
            ["nodes"] | ["nodes", ""] => PageKind::Nodes,
            ["nodes", name, ..] => PageKind::Node { name: (*name).into() },
            ["intentions", ..] => PageKind::Intentions(IntentionDraft {
                peer: value("source-peer"),
                source: value("source"),
                destination: value("destination"),
                allows: &*value("action") == "allow",
            }),
            ["kv", rest @ ..] => parse_kv_path(rest),
            ["config", rest @ ..] => {
                PageKind::Config(ConfigPage::parse(rest, value("kind"), value("name"))?)
            }
            ["sessions"] | ["sessions", ""] => PageKind::Sessions,
            ["acls", rest @ ..] => PageKind::Acl(AclPage::parse(rest)?),
            ["login"] => PageKind::Login,
            _ => return None,
        };
        let dialog = Dialog::from_query(&pairs);
        Some(Self { location, topic, list: ListOptions::from_query(&pairs), dialog })
    }
}

/// Parses the path of a KV page. `a/b/` lists a folder, `a/b/edit` edits the key `a/b`, and
/// `a/b/create` creates a key in the folder `a/b/`.
fn parse_kv_path(parts: &[&str]) -> PageKind {
    let joined = |parts: &[&str]| -> Str { parts.join("/").into() };
    match parts {
        [] | [""] => PageKind::Keys { folder: "".into() },
        ["create"] => PageKind::NewKey { folder: "".into() },
        [key @ .., "edit"] if !key.is_empty() => PageKind::Key { key: joined(key) },
        [folder @ .., "create"] => {
            PageKind::NewKey { folder: (joined(folder).to_string() + "/").into() }
        }
        [folder @ .., ""] => PageKind::Keys { folder: (joined(folder).to_string() + "/").into() },
        folder => PageKind::Keys { folder: (joined(folder).to_string() + "/").into() },
    }
}

impl Tab {
    fn from_segment(part: Option<&str>) -> Self {
        let matches_segment = |tab: &Self| part == Some(tab.path());
        [Self::Imported, Self::Exported, Self::Addresses, Self::Terms]
            .into_iter()
            .find(matches_segment)
            .unwrap_or(Self::Overview)
    }

    /// Returns the tab's path segment.
    pub(crate) const fn path(self) -> &'static str {
        match self {
            Self::Overview => "",
            Self::Imported => "imported-services",
            Self::Exported => "exported-services",
            Self::Addresses => "addresses",
            Self::Terms => "terms",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse_page_kind(path: &str) -> Option<PageKind> {
        Page::parse(path, "").map(|page| page.topic)
    }

    #[test]
    fn parses_consul_ui_paths() {
        let peer = |tab| Some(PageKind::Peer { name: "east".into(), tab });
        assert_eq!(parse_page_kind("dc1/overview/server-status"), Some(PageKind::Overview));
        assert_eq!(parse_page_kind("dc1/peers"), Some(PageKind::Peers));
        assert_eq!(parse_page_kind("dc1/peers/east"), peer(Tab::Overview));
        assert_eq!(parse_page_kind("dc1/peers/east/imported-services"), peer(Tab::Imported));
        assert_eq!(parse_page_kind("dc1/peers/east/addresses"), peer(Tab::Addresses));
        assert_eq!(
            parse_page_kind("dc1/services/web/instances"),
            Some(PageKind::Service { name: "web".into() })
        );
        assert_eq!(parse_page_kind("dc1"), Some(PageKind::Services));
        assert_eq!(
            parse_page_kind(":east/dc1/nodes/a%2Fb"),
            Some(PageKind::Node { name: "a/b".into() })
        );
        let acl = |kind, open| Some(PageKind::Acl(AclPage { kind, open }));
        assert_eq!(parse_page_kind("dc1/acls"), acl(AclKind::Tokens, AclView::List));
        assert_eq!(
            parse_page_kind("dc1/acls/policies/create"),
            acl(AclKind::Policies, AclView::New)
        );
        assert_eq!(
            parse_page_kind("dc1/acls/roles/r1"),
            acl(AclKind::Roles, AclView::Detail("r1".into()))
        );
        assert_eq!(
            (parse_page_kind(""), parse_page_kind("dc1/nonsense"), parse_page_kind("dc1/acls/x")),
            (None, None, None)
        );
    }

    #[test]
    fn distinguishes_keys_from_folders() {
        let folder = |folder: &str| Some(PageKind::Keys { folder: folder.into() });
        assert_eq!(parse_page_kind("dc1/kv"), folder(""));
        assert_eq!(parse_page_kind("dc1/kv/"), folder(""));
        assert_eq!(parse_page_kind("dc1/kv/a/b/"), folder("a/b/"));
        assert_eq!(parse_page_kind("dc1/kv/a/b/edit"), Some(PageKind::Key { key: "a/b".into() }));
        assert_eq!(parse_page_kind("dc1/kv/a//edit"), Some(PageKind::Key { key: "a/".into() }));
        assert_eq!(parse_page_kind("dc1/kv/create"), Some(PageKind::NewKey { folder: "".into() }));
        assert_eq!(
            parse_page_kind("dc1/kv/a/create"),
            Some(PageKind::NewKey { folder: "a/".into() })
        );
    }
}
