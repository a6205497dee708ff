//! The digests and keys on which the two sides of a delta must agree
//! (docs/internals/peering-protocol.md, "Deltas").
//!
//! The digest of a set of instances is the wrapping sum of their hashes, so one change updates it
//! in constant time. Everything here is part of the wire format.

mod canonical;
mod ranges;

use wire::fields::{Malformed, fields, put_field};

use crate::{Resource, proof};

pub(crate) use canonical::sni_hash;
pub use canonical::{instance_hash, key_hash};
pub use ranges::{RangeDigests, RangeSet};

/// Maximum number of updates of which an exporter has sent some parts, but not the last.
pub const MAX_OPEN_UPDATES: usize = 4;

const NODE_FIELD: u32 = 1;
const ID_FIELD: u32 = 2;

/// Returns the digest that the service `id` contributes to proofs if its last response was a delta.
/// `after` is the digest of the service after that delta.
pub fn proof_digest(id: &str, after: u128) -> u128 {
    let bytes = after.to_be_bytes();
    proof::digest(Resource::ExportedService, id, if after == 0 { &[] } else { &bytes })
}

/// Appends an instance to `Delta.Removed`.
pub fn put_removed(removed: &mut Vec<u8>, node: &str, id: &str) {
    put_field(removed, NODE_FIELD, node.as_bytes());
    put_field(removed, ID_FIELD, id.as_bytes());
}

/// Iterates over the nodes and IDs in `Delta.Removed`.
pub fn removed_keys(removed: &[u8]) -> impl Iterator<Item = Result<(&str, &str), Malformed>> {
    let mut fields = fields(removed);
    std::iter::from_fn(move || {
        let key = match (fields.next()?, fields.next()) {
            (Ok((NODE_FIELD, node)), Some(Ok((ID_FIELD, id)))) => {
                str::from_utf8(node).ok().zip(str::from_utf8(id).ok())
            }
            _ => None,
        };
        Some(key.ok_or(Malformed))
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn removed_key_round_trips_unless_truncated(node in "\\PC{0,8}", id in "\\PC{0,8}") {
            let mut bytes = Vec::new();
            put_removed(&mut bytes, &node, &id);
            prop_assert_eq!(removed_keys(&bytes).collect::<Vec<_>>(), [Ok((&*node, &*id))]);
            for length in 1..bytes.len() {
                prop_assert_eq!(removed_keys(&bytes[..length]).next(), Some(Err(Malformed)));
            }
        }

        #[test]
        fn parsers_accept_any_bytes(
            bytes in proptest::collection::vec(any::<u8>(), 0..40),
            bits in 0u32..70,
            key in any::<u64>(),
        ) {
            prop_assert!(removed_keys(&bytes).count() <= bytes.len());
            if let Some(digests) = RangeDigests::decode(bits, &bytes) {
                prop_assert_eq!(&digests.encode(), &bytes);
            }
            if RangeSet::decode(bits, &bytes).is_some_and(|set| set.contains(key)) {
                prop_assert!(bytes.iter().any(|byte| *byte != 0));
            }
        }
    }
}
