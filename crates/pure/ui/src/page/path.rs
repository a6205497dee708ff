//! Formats a page as a path relative to the UI's base path.

use model::peering::group_reference;

use super::{IntentionDraft, MEMBERS_SEGMENT, Page, PageKind};
use crate::url;

impl Page {
    /// Returns the path and query, such as `dc1/services?status=critical`. This is the inverse of
    /// [`Page::parse`], except that it omits the dialog.
    pub fn path(&self) -> String {
        let with_name = |path: &str, name: &str| format!("{path}/{}", url::encode_segment(name));
        let folder = |folder: &str, end: &str| format!("kv/{}{end}", url::encode_path(folder));
        let path = match &self.topic {
            PageKind::Overview => "overview".to_owned(),
            PageKind::Changes => "changes".to_owned(),
            PageKind::Call(draft) => return self.with_prefix(&format!("call{}", draft.query())),
            PageKind::Search { .. } => "search".to_owned(),
            PageKind::Settings => "settings".to_owned(),
            PageKind::Peers => "peers".to_owned(),
            PageKind::Peer { name, tab } => format!("{}/{}", with_name("peers", name), tab.path())
                .trim_end_matches('/')
                .to_owned(),
            PageKind::Group { name, lists_members } => {
                let path = with_name("peers", &group_reference(name));
                if *lists_members { format!("{path}/{MEMBERS_SEGMENT}") } else { path }
            }
            PageKind::Exports { peer } => with_name("peers", peer) + "/export",
            PageKind::Services => "services".to_owned(),
            PageKind::Service { name } => with_name("services", name),
            PageKind::Mesh(page) => page.path(),
            PageKind::Nodes => "nodes".to_owned(),
            PageKind::Node { name } => with_name("nodes", name),
            PageKind::Intentions(draft) => {
                let query = self.list.query();
                let separator = if query.is_empty() { "?" } else { "&" };
                return self.with_prefix(&format!("intentions{query}{}", draft.query(separator)));
            }
            PageKind::Keys { folder: name } => folder(name, ""),
            PageKind::Key { key } => folder(key, "/edit"),
            PageKind::NewKey { folder: name } => folder(name, "create"),
            PageKind::Config(config) => return self.with_prefix(&config.path(&self.list.query())),
            PageKind::Sessions => "sessions".to_owned(),
            PageKind::Acl(acl) => acl.path(),
            PageKind::Login => "login".to_owned(),
        };
        self.with_prefix(&(path + &self.list.query()))
    }

    fn with_prefix(&self, path: &str) -> String {
        self.location.prefix(&self.location.peer) + path
    }
}

impl IntentionDraft {
    /// Returns `separator` followed by the query string that prefills the intention form, or an
    /// empty string if the draft is empty.
    pub(crate) fn query(&self, separator: &str) -> String {
        let action: model::Str = if self.allows { "allow" } else { "" }.into();
        let fields = [
            ("source-peer", &self.peer),
            ("source", &self.source),
            ("destination", &self.destination),
            ("action", &action),
        ];
        let non_empty = fields.iter().filter(|(_, value)| !value.is_empty());
        let pairs: Vec<String> = non_empty
            .map(|(name, value)| format!("{name}={}", url::encode_segment(value)))
            .collect();
        if pairs.is_empty() { String::new() } else { format!("{separator}{}", pairs.join("&")) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn page_round_trips_through_path() {
        for path in [
            "dc1/peers?filter=a%20b&status=failing",
            "dc1/overview",
            "dc1/changes?filter=web&status=intentions",
            "dc1/call?source=a%26b&destination=api&destination-peer=east&destination-ns=team",
            "dc1/call?source=web&source-peer=east&source-ns=team&destination=api",
            "dc1/search?filter=10.1&status=node&page=2",
            "dc1/settings",
            "_lab/dc1/peers/east",
            "dc1/peers/east/exported-services",
            "dc1/peers/east/export",
            "dc1/peers/group%3Ashops",
            "dc1/peers/group%3Ashops/members?status=broken&page=2",
            ":east/dc1/services/a%2Fb",
            "dc1/nodes?sort=name",
            "dc1/intentions?peer=east&source-peer=east&source=web&destination=db",
            "dc1/kv/a/b%20c/",
            "dc1/kv/a/b/edit",
            "dc1/kv/create",
            "dc1/acls/tokens?filter=deploy",
            "dc1/acls/auth-methods/corp%20sso",
            "dc1/login",
        ] {
            let (plain, query) = path.split_once('?').unwrap_or((path, ""));
            assert_eq!(Page::parse(plain, query).unwrap().path(), path);
        }
    }
}
