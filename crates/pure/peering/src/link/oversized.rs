//! Resources that exceed the maximum message size, as heartbeats name them to the importer.

use std::collections::BTreeMap;

use model::Str;
use wire::peerstream::replication_message::Oversized;

use crate::clip::clip;

/// Maximum number of resources that are named in, and read from, one heartbeat.
const MAX_NAMED: usize = 16;

/// The list for a heartbeat.
pub(super) fn write(too_large: &BTreeMap<Str, usize>) -> Vec<Oversized> {
    let named = too_large.iter().take(MAX_NAMED);
    named
        .map(|(id, bytes)| Oversized { resource_id: clip(id).to_owned(), bytes: *bytes as u64 })
        .collect()
}

/// The list of a peer's heartbeat, bounded in count and length.
pub(super) fn read(oversized: &[Oversized]) -> BTreeMap<Str, u64> {
    let named = oversized.iter().take(MAX_NAMED);
    named.map(|one| (clip(&one.resource_id).into(), one.bytes)).collect()
}
