//! The query parameters of the "Can A call B?" page.

use model::Str;
use serde::{Deserialize, Serialize};

use crate::url;

/// The call to check. The source is in the page's partition, or in one of its peers.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Default, Serialize, Deserialize)]
pub struct CallDraft {
    pub source: Str,
    /// The source's peer; empty if local.
    pub source_peer: Str,
    /// The source's namespace; empty for the page's.
    pub source_namespace: Str,
    pub destination: Str,
    /// The destination's peer; empty if local.
    pub peer: Str,
    /// The destination's namespace; empty for the page's.
    pub namespace: Str,
    /// The destination's partition; empty for the page's.
    pub partition: Str,
    /// The destination's port; empty for each one that the source calls.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub port: Str,
}

impl CallDraft {
    pub(super) fn from_query(value: impl Fn(&str) -> Str) -> Self {
        let value = |key: &str| Str::from(value(key).trim());
        Self {
            source: value("source"),
            source_peer: value("source-peer"),
            source_namespace: value("source-ns"),
            destination: value("destination"),
            peer: value("destination-peer"),
            namespace: value("destination-ns"),
            partition: value("destination-partition"),
            port: value("port"),
        }
    }

    /// Returns `true` if both services are named.
    pub fn is_complete(&self) -> bool {
        !self.source.is_empty() && !self.destination.is_empty()
    }

    /// Returns the query string with its `?`, or an empty string if the draft is empty.
    pub(crate) fn query(&self) -> String {
        let fields = [
            ("source", &self.source),
            ("source-peer", &self.source_peer),
            ("source-ns", &self.source_namespace),
            ("destination", &self.destination),
            ("destination-peer", &self.peer),
            ("destination-ns", &self.namespace),
            ("destination-partition", &self.partition),
            ("port", &self.port),
        ];
        let pairs: Vec<String> = fields
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(name, value)| format!("{name}={}", url::encode_segment(value)))
            .collect();
        if pairs.is_empty() { String::new() } else { format!("?{}", pairs.join("&")) }
    }
}
