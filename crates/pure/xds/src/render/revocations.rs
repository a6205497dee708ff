//! Makes Envoy drain a filter chain after a caller has lost access to it.
//!
//! Envoy authorizes a TCP connection, a WebSocket or a stream only when it starts, and cannot close
//! the connections of one caller. A revocation therefore changes the chain's metadata, so that all
//! of its connections end within the drain time. Changes that only add access leave them open.

use std::collections::BTreeMap;

use model::Str;
use serde_json::Map;

use super::rbac::Grants;
use crate::{
    proto::{Metadata, json_struct},
    resource::{ResourceType, Resources},
};

/// The revocations of one stream, by the name of the extension that holds a chain's intentions.
#[derive(Debug, Default)]
pub(super) struct Revocations {
    /// Keeps this stream's metadata different from any that Envoy has from an earlier one.
    stream_id: u64,
    count: u64,
    extensions: BTreeMap<Str, Extension>,
}

#[derive(Debug, Default)]
struct Extension {
    grants: Grants,
    last_revocation: Option<u64>,
}

impl Revocations {
    pub(super) fn new(stream_id: u64) -> Self {
        Self { stream_id, ..Self::default() }
    }

    /// Records the current grants of an extension, and returns the metadata of its filter chains.
    pub(super) fn record(&mut self, name: &Str, grants: Grants) -> Option<Metadata> {
        let extension = self.extensions.entry(name.clone()).or_default();
        if !grants.includes(&extension.grants) {
            self.count += 1;
            extension.last_revocation = Some(self.count);
        }
        extension.grants = grants;
        let id = format!("{:x}-{}", self.stream_id, extension.last_revocation?);
        let fields = json_struct(&Map::from_iter([("revocation".to_owned(), id.into())]));
        Some(Metadata { filter_metadata: [("consul".to_owned(), fields)].into() })
    }

    /// Records a revocation without comparing grants. Returns `false` for an unknown extension.
    pub(super) fn revoke(&mut self, name: &str) -> bool {
        let Some(extension) = self.extensions.get_mut(name) else { return false };
        self.count += 1;
        extension.last_revocation = Some(self.count);
        true
    }

    pub(super) fn retain(&mut self, resources: &Resources) {
        self.extensions.retain(|name, _| resources.get(ResourceType::Extension, name).is_some());
    }
}
