//! The `service-intentions` config entry, which authorizes traffic to a service.

mod jwt;
mod permission;
mod source;

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BTreeSet},
};

use serde::{Deserialize, Serialize};

pub use jwt::{JwtClaim, JwtProvider, JwtRequirement};
pub(super) use permission::HTTP_METHODS;
pub use permission::{HeaderPermission, HttpPermission, IntentionPermission};
pub use source::{Action, Source};

use syntax::decoder::{Fields, Problem};

use super::{
    EntryTenancy, InvalidEntry, read_meta,
    settings::Part,
    validation::{reject, validate_entry_meta},
};
use crate::Str;

/// A `service-intentions` config entry, which holds the intentions of one destination service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceIntentions {
    /// Name of the destination service, or `*` for all services.
    pub name: Str,
    /// Sources, sorted by descending precedence.
    pub sources: Vec<Source>,
    /// JWT requirement for all requests, regardless of source.
    #[serde(rename = "JWT", default, skip_serializing_if = "Option::is_none")]
    pub jwt: Option<JwtRequirement>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(flatten)]
    pub tenancy: EntryTenancy,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

impl ServiceIntentions {
    /// Returns the names of the referenced `jwt-provider` entries. Consul rejects the entry unless
    /// all of them exist.
    pub fn jwt_providers(&self) -> BTreeSet<&Str> {
        let permissions = self.sources.iter().flat_map(|source| &source.permissions);
        let requirements = permissions.filter_map(|permission| permission.jwt.as_ref());
        let all = self.jwt.iter().chain(requirements);
        all.flat_map(|jwt| &jwt.providers).map(|provider| &provider.name).collect()
    }

    pub(super) fn read(fields: &mut Fields<'_, '_>, problems: &mut Vec<Problem>) -> Self {
        Self {
            name: fields.text("Name"),
            sources: fields.objects("Sources", |fields| Source::read(fields, problems)),
            jwt: fields.nested("JWT", JwtRequirement::parts),
            meta: read_meta(fields),
            tenancy: EntryTenancy::read(fields),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        for source in &mut self.sources {
            source.normalize(&self.name, &self.tenancy);
        }
        // Sort first: indexes in error messages refer to the sorted list.
        self.sources.sort_by_key(|source| Reverse(source.precedence));
        if self.name.is_empty() {
            return reject("Name is required");
        }
        if let Some(text) = partial_wildcard_problem(&self.name) {
            return reject(format!("Name: {text}"));
        }
        self.jwt.as_ref().map_or(Ok(()), JwtRequirement::validate)?;
        validate_entry_meta(&self.meta)?;
        if self.sources.is_empty() {
            return reject("At least one source is required");
        }
        let mut seen = BTreeSet::new();
        for (i, source) in self.sources.iter().enumerate() {
            source.validate(i, &self.name)?;
            let caller = (&source.peer, &source.partition, &source.namespace, &source.name);
            let group = source.sameness_group.to_lowercase();
            if !seen.insert((caller, group)) {
                let peer = match (&*source.peer, &*source.sameness_group) {
                    ("", "") => String::new(),
                    ("", group) => format!("sameness-group({group:?}) "),
                    (peer, _) => format!("peer({peer:?}) "),
                };
                let name = &*source.name;
                return reject(format!("Sources[{i}] defines {peer}{name:?} more than once"));
            }
        }
        Ok(())
    }
}

/// Returns the precedence of an intention. Exact names rank above wildcards.
fn precedence(namespace: &str, source: &str, destination: &str) -> u8 {
    let base = match (source == "*", destination == "*") {
        (false, false) => 9,
        (true, false) => 8,
        (false, true) => 6,
        (true, true) => 5,
    };
    if namespace == "*" { base - 1 } else { base }
}

fn partial_wildcard_problem(name: &str) -> Option<&'static str> {
    (name.contains('*') && name != "*")
        .then_some("wildcard character '*' cannot be used with partial values")
}
