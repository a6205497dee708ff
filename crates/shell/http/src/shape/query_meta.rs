//! Query metadata in a response body.

use serde::Serialize;

use crate::response::meta::Meta;

/// Consul's `QueryMeta`, which some endpoints embed in the body in addition to the headers.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct QueryMeta {
    index: u64,
    last_contact: u128,
    known_leader: bool,
    consistency_level: &'static str,
    not_modified: bool,
    backend: u8,
    #[serde(rename = "ResultsFilteredByACLs")]
    pub(super) filtered_by_acls: bool,
}

impl From<&Meta> for QueryMeta {
    fn from(meta: &Meta) -> Self {
        Self {
            index: meta.index,
            last_contact: meta.last_contact,
            known_leader: meta.known_leader,
            consistency_level: meta.consistency.unwrap_or_default(),
            not_modified: false,
            backend: 0,
            filtered_by_acls: meta.filtered_by_acls,
        }
    }
}
