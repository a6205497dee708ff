//! Encoding of the heartbeat field that lists resources too large to send to the importer.

use std::collections::BTreeMap;

use model::Str;
use wire::peerstream::replication_message::Oversized;

use crate::truncate::truncate_untrusted;

/// Maximum number of resources written to or read from one heartbeat.
const MAX_REPORTED: usize = 16;

/// Converts the oversized resources and their sizes to the list sent in a heartbeat, bounding the
/// entry count and name length.
pub(super) fn to_wire(too_large: &BTreeMap<Str, usize>) -> Vec<Oversized> {
    let entries = too_large.iter().take(MAX_REPORTED);
    entries
        .map(|(id, bytes)| Oversized {
            resource_id: truncate_untrusted(id).to_owned(),
            bytes: *bytes as u64,
        })
        .collect()
}

/// Parses the list in a peer's heartbeat, bounding the entry count and name length.
pub(super) fn from_wire(oversized: &[Oversized]) -> BTreeMap<Str, u64> {
    let entries = oversized.iter().take(MAX_REPORTED);
    entries.map(|entry| (truncate_untrusted(&entry.resource_id).into(), entry.bytes)).collect()
}
