//! Heartbeat field that tells the importer which resources exceed the maximum message size.

use std::collections::BTreeMap;

use model::Str;
use wire::peerstream::replication_message::Oversized;

use crate::clip::clip;

/// Maximum number of resources written to or read from one heartbeat.
const MAX_NAMED: usize = 16;

/// Builds the list for an outgoing heartbeat.
pub(super) fn write(too_large: &BTreeMap<Str, usize>) -> Vec<Oversized> {
    let named = too_large.iter().take(MAX_NAMED);
    named
        .map(|(id, bytes)| Oversized { resource_id: clip(id).to_owned(), bytes: *bytes as u64 })
        .collect()
}

/// Parses the list in a peer's heartbeat, bounding the entry count and name length.
pub(super) fn read(oversized: &[Oversized]) -> BTreeMap<Str, u64> {
    let named = oversized.iter().take(MAX_NAMED);
    named.map(|one| (clip(&one.resource_id).into(), one.bytes)).collect()
}
