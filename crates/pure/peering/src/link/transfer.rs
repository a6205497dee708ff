//! One update of a service in the delta form, which is cut into parts as they are sent.

use std::sync::Arc;

use state::Key;
use wire::peerstream::replication_message::Delta;

use crate::delta::{RangeDigests, RangeSet, put_removed};
use crate::encoded::{Change, EncodedService};

/// Maximum size of a part's instances and keys, in bytes, unless it has only one. A part takes a
/// quarter of a second at 1 Mbit/s.
const MAX_PART_BYTES: usize = 32 * 1024;

/// The update that brings a peer to one version of a service. Later changes do not affect it.
#[derive(Debug)]
pub(super) struct Transfer {
    target: EncodedService,
    remaining: Remaining,
    next_part: u32,
    /// The fields that only the last part has.
    last: Delta,
}

#[derive(Debug)]
enum Remaining {
    Changes(std::vec::IntoIter<Change>),
    /// The instances in `ranges`, from the key `start` onwards. They are read as parts are built
    /// instead of being collected first, because they may be the whole service.
    Ranges {
        ranges: RangeSet,
        start: Option<Key>,
    },
}

/// The content of one response.
#[derive(Debug, Default)]
pub(super) struct Part {
    /// An encoded `ExportedService`.
    pub(super) upserts: Vec<u8>,
    pub(super) delta: Delta,
}

impl Transfer {
    pub(super) fn changes(target: &EncodedService, before: u128, changes: Vec<Change>) -> Self {
        let last = Delta { before: before.to_be_bytes().into(), ..Delta::default() };
        Self::new(target, Remaining::Changes(changes.into_iter()), last)
    }

    /// Creates an update without changes, which asks for the peer's range digests.
    pub(super) fn comparison(target: &EncodedService, range_bits: u32) -> Self {
        let last = Delta { range_bits, compare: true, ..Delta::default() };
        Self::new(target, Remaining::Changes(Vec::new().into_iter()), last)
    }

    /// Creates an update that replaces the ranges in which the peer's copy differs.
    pub(super) fn repair(target: &EncodedService, at_peer: &RangeDigests) -> Self {
        let ranges = target.differing_ranges(at_peer);
        let (range_bits, replace) = ranges.encode();
        let last = Delta { range_bits, replace, ..Delta::default() };
        Self::new(target, Remaining::Ranges { ranges, start: None }, last)
    }

    fn new(target: &EncodedService, remaining: Remaining, mut last: Delta) -> Self {
        last.after = target.digest().to_be_bytes().into();
        last.instances = target.count() as u64;
        Self { target: target.clone(), remaining, next_part: 0, last }
    }

    /// Returns the next part. It is the last one unless `more` is set.
    pub(super) fn next_part(&mut self) -> Part {
        let mut part = Part::default();
        let target = &self.target;
        let more = match &mut self.remaining {
            Remaining::Changes(changes) => {
                while changes.as_slice().first().is_some_and(|next| part.try_add(target, next)) {
                    changes.next();
                }
                !changes.as_slice().is_empty()
            }
            Remaining::Ranges { ranges, start } => {
                let unsent = target.iter_from(start.take()).find(|(_, instance)| {
                    ranges.contains(target.key_hash_of(instance))
                        && !part.try_add(target, &Change::Upsert(Arc::clone(instance)))
                });
                *start = unsent.map(|(key, _)| key.clone());
                start.is_some()
            }
        };
        let rest = if more { Delta::default() } else { std::mem::take(&mut self.last) };
        let delta = Delta { part: self.next_part, more, removed: part.delta.removed, ..rest };
        self.next_part += 1;
        Part { upserts: part.upserts, delta }
    }
}

impl Part {
    /// Adds a change, or returns `false` if the part is full.
    fn try_add(&mut self, target: &EncodedService, change: &Change) -> bool {
        let used = self.upserts.len() + self.delta.removed.len();
        if used > 0 && used + target.bytes_of(change) > MAX_PART_BYTES {
            return false;
        }
        match change {
            Change::Upsert(instance) => target.append(&mut self.upserts, instance),
            Change::Remove(old) => put_removed(&mut self.delta.removed, &old.node, &old.id),
        }
        true
    }
}
