//! Makes Envoy drain a filter chain after a caller has lost access to it.
//!
//! Envoy authorizes a TCP connection, a WebSocket or a stream only when it starts, and cannot close
//! the connections of one caller. Each revocation therefore gets an ID, which changes the chain's
//! metadata, so that all of its connections end within the drain time.
//!
//! The ID is also part of the version of the extension that holds the chain's intentions. Envoy
//! reports that version when it reconnects, so the next stream renders the same metadata.

use std::{collections::BTreeMap, num::NonZeroU64};

use model::Str;
use serde_json::Map;

use super::rbac::Grants;
use crate::{
    proto::{Metadata, json_struct},
    resource::{Resource, ResourceType, Resources, Version},
};

#[derive(Debug, Default)]
pub(super) struct Revocations {
    last_id: u64,
    extensions: BTreeMap<Str, Extension>,
}

#[derive(Debug, Default)]
struct Extension {
    grants: Grants,
    last_revocation: Option<NonZeroU64>,
}

fn next_id(last_id: &mut u64) -> Option<NonZeroU64> {
    *last_id = last_id.wrapping_add(1).max(1);
    NonZeroU64::new(*last_id)
}

impl Revocations {
    /// The key of the ID in a filter chain's metadata.
    pub(super) const NAMESPACE: &str = "consul";

    pub(super) fn new(seed: u64) -> Self {
        Self { last_id: seed, ..Self::default() }
    }

    pub(super) const fn last_id(&self) -> u64 {
        self.last_id
    }

    /// Changes [`Self::last_id`], for a drain that no intention has caused.
    pub(super) fn count_drain(&mut self) {
        next_id(&mut self.last_id);
    }

    /// Records the current grants of an extension, and returns the metadata of its filter chains.
    pub(super) fn record(&mut self, name: &Str, grants: Grants) -> Option<Metadata> {
        let extension = self.extensions.entry(name.clone()).or_default();
        if !grants.includes(&extension.grants) {
            extension.last_revocation = next_id(&mut self.last_id);
        }
        extension.grants = grants;
        let id = format!("{:x}", extension.last_revocation?);
        let fields = json_struct(&Map::from_iter([("revocation".to_owned(), id.into())]));
        Some(Metadata { filter_metadata: [(Self::NAMESPACE.to_owned(), fields)].into() })
    }

    /// Records a revocation without comparing grants.
    pub(super) fn revoke(&mut self, name: &Str) {
        self.extensions.entry(name.clone()).or_default().last_revocation =
            next_id(&mut self.last_id);
    }

    /// Continues from the version of an extension that Envoy has from an earlier stream. Only the
    /// hash of its intentions is known, so any change counts as a revocation.
    pub(super) fn resume(&mut self, current: &Resource, reported: Option<Version>) {
        let unchanged = reported.filter(|version| version.hash == current.version.hash);
        match (self.extensions.get_mut(&current.name), unchanged) {
            (Some(extension), Some(version)) => {
                extension.last_revocation = extension.last_revocation.or(version.revocation);
            }
            (Some(_), None) => self.revoke(&current.name),
            // An untracked extension holds no intentions, so it cannot revoke access.
            (None, _) => {}
        }
    }

    /// Adds each extension's last revocation to its version, and forgets the other extensions.
    pub(super) fn apply_to_versions(&mut self, resources: &mut Resources) {
        self.extensions.retain(|name, extension| {
            let Some(mut resource) = resources.get(ResourceType::Extension, name).cloned() else {
                return false;
            };
            resource.version.revocation = extension.last_revocation;
            resources.insert(ResourceType::Extension, resource);
            true
        });
    }
}
