//! The API representation of an intention.

use std::collections::BTreeMap;

use model::{
    FullName,
    config_entry::{EntryKind, ServiceIntentions},
};
use serde::Deserialize;
use serde_json::Value;

use crate::commands::preview::EntryId;

/// Returns the config entry that holds the intentions of `destination`, a qualified name.
pub(super) fn entry_id(destination: &str) -> Option<EntryId> {
    let FullName { partition, namespace, name, .. } = FullName::parse_lenient(destination).ok()?;
    Some(EntryId {
        partition: partition.to_owned(),
        namespace: namespace.to_owned(),
        ..EntryId::new(ServiceIntentions::KIND, name)
    })
}

/// An intention in an API response. Fields have defaults because older servers omit some.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(super) struct IntentionRow {
    #[serde(rename = "ID")]
    pub(super) id: String,
    pub(super) description: String,
    #[serde(rename = "SourceNS")]
    pub(super) source_namespace: String,
    pub(super) source_name: String,
    pub(super) source_peer: String,
    #[serde(rename = "DestinationNS")]
    pub(super) destination_namespace: String,
    pub(super) destination_name: String,
    pub(super) action: String,
    pub(super) permissions: Option<Vec<Value>>,
    pub(super) meta: Option<BTreeMap<String, String>>,
    pub(super) precedence: i64,
    pub(super) created_at: Option<String>,
}

impl IntentionRow {
    /// Returns the source as `name`, or as `namespace/name` outside the default namespace. A peer
    /// source is followed by its peer name, to distinguish it from a local service of the same
    /// name.
    pub(super) fn source(&self) -> String {
        self.with_peer(qualified_name(&self.source_namespace, &self.source_name))
    }

    /// Returns the source name and peer, without the namespace.
    pub(super) fn short_source(&self) -> String {
        self.with_peer(self.source_name.clone())
    }

    fn with_peer(&self, name: String) -> String {
        match self.source_peer.as_str() {
            "" => name,
            peer => format!("{name} (peer {peer})"),
        }
    }

    /// Returns the destination as `name` or `namespace/name`.
    pub(super) fn destination(&self) -> String {
        qualified_name(&self.destination_namespace, &self.destination_name)
    }

    /// Returns a one-line summary, such as `web => db (allow)`.
    pub(super) fn summary(&self) -> String {
        let detail = match self.permissions.as_ref().map_or(0, Vec::len) {
            0 => self.action.clone(),
            1 => "1 permission".to_owned(),
            count => format!("{count} permissions"),
        };
        format!("{} => {} ({detail})", self.source(), self.destination())
    }
}

fn qualified_name(namespace: &str, name: &str) -> String {
    FullName::in_namespace(namespace, name).short().to_string()
}

#[cfg(test)]
mod tests {
    use super::IntentionRow;
    use serde_json::json;

    fn summary(row: serde_json::Value) -> String {
        serde_json::from_value::<IntentionRow>(row).unwrap().summary()
    }

    #[test]
    fn summary_counts_permissions_and_shows_namespace() {
        let row = json!({ "SourceNS": "default", "SourceName": "a", "DestinationName": "b", "Action": "deny" });
        assert_eq!(summary(row), "a => b (deny)");
        let row = json!({ "SourceNS": "n", "SourceName": "a", "DestinationName": "b", "Permissions": [1] });
        assert_eq!(summary(row), "n/a => b (1 permission)");
        let row = json!({ "SourceName": "a", "DestinationName": "*", "Permissions": [1, 2] });
        assert_eq!(summary(row), "a => * (2 permissions)");
    }

    #[test]
    fn summary_shows_source_peer() {
        let row = json!({ "SourceName": "a", "SourcePeer": "east", "DestinationName": "b", "Action": "allow" });
        assert_eq!(summary(row), "a (peer east) => b (allow)");
    }
}
