//! Validates the parts of a delta and joins them into one update
//! (docs/internals/peering-protocol.md, "Deltas").

use model::{NodeName, QualifiedName, Str};
use state::ImportedService;
use wire::peerstream::replication_message::Delta;

use super::rows::InstanceRows;
use super::{ImportError, MAX_NAME_LEN, SkippedInstances};
use crate::delta::{RangeDigests, RangeSet, removed_keys};
use crate::proof::Digest;

/// Maximum size of a whole service or a delta in the log, in bytes. Each instance repeats its node
/// there, so a small payload could otherwise fill the store's staging capacity.
pub(crate) const MAX_UPDATE_BYTES: usize = 256 * 1024 * 1024;
/// Bytes counted against `MAX_UPDATE_BYTES` for each part except the last, so that an endless
/// series of empty parts also reaches that limit.
const PART_BYTES: usize = 4 * 1024;
/// Bytes counted against `MAX_UPDATE_BYTES` for a removed instance, besides its node name and ID.
const REMOVAL_BYTES: usize = 96;

/// A change to some instances of an imported service.
#[derive(Clone, Debug, PartialEq)]
pub struct ServiceDelta {
    /// The new and changed instances.
    pub(crate) upserts: ImportedService,
    /// Node and ID of each removed instance.
    pub(crate) removed: Vec<(NodeName, Str)>,
    /// Digest of the version that the delta applies to, or `None` if the peer does not know which
    /// version this cluster has.
    pub(crate) before: Option<Digest>,
    pub(crate) after: Digest,
    pub(crate) range_bits: u32,
    /// Key ranges for which `upserts` is complete, so that any other stored instance in them must
    /// be removed.
    pub(crate) replace: Option<RangeSet>,
    /// `true` if the peer asks for range digests in case of a mismatch.
    pub(crate) compare: bool,
    /// Approximate size in the log and in memory.
    pub(crate) bytes: usize,
}

/// The parts of a delta that have arrived.
#[derive(Debug, Default)]
pub(crate) struct PartialDelta {
    rows: InstanceRows,
    removed: Vec<(NodeName, Str)>,
    pub(crate) skipped: SkippedInstances,
    pub(crate) parts: u32,
    pub(crate) bytes: usize,
}

impl PartialDelta {
    /// Adds the next part, whose payload was decoded to `upserts` and `skipped`.
    pub(crate) fn add(
        &mut self,
        upserts: ImportedService,
        skipped: SkippedInstances,
        part: &Delta,
    ) -> Result<(), ImportError> {
        self.parts += 1;
        for row in upserts.instances {
            let bytes = self.rows.insert(row).approximate_bytes();
            self.charge(bytes)?;
        }
        // The stored version of an instance that has become invalid would never be updated again.
        for (node, id) in self.skipped.append(skipped) {
            self.charge(REMOVAL_BYTES + node.len() + id.len())?;
            self.removed.push((node, id));
        }
        for key in removed_keys(&part.removed) {
            let (node, id) = key?;
            if node.len().max(id.len()) > MAX_NAME_LEN {
                let field = "a name in Delta.Removed".to_owned();
                return Err(ImportError::NameTooLong { field, limit: MAX_NAME_LEN });
            }
            self.charge(REMOVAL_BYTES + node.len() + id.len())?;
            self.removed.push((node.into(), id.into()));
        }
        self.charge(if part.more { PART_BYTES } else { 0 })
    }

    /// Completes the update with the fields of its `last` part.
    pub(crate) fn finish(
        self,
        QualifiedName { namespace, name }: QualifiedName,
        last: &Delta,
    ) -> Result<ServiceDelta, ImportError> {
        let before = (!last.before.is_empty()).then(|| decode_digest(&last.before)).transpose()?;
        let after = decode_digest(&last.after)?;
        RangeDigests::new(last.range_bits).ok_or(ImportError::InvalidRanges)?;
        let decode_ranges =
            || RangeSet::decode(last.range_bits, &last.replace).ok_or(ImportError::InvalidRanges);
        let replace = (!last.replace.is_empty()).then(decode_ranges).transpose()?;
        let instances = self.rows.into_sorted();
        Ok(ServiceDelta {
            upserts: ImportedService { namespace, name, instances, from: None, until: None },
            removed: self.removed,
            before,
            after,
            range_bits: last.range_bits,
            replace,
            compare: last.compare,
            bytes: self.bytes,
        })
    }

    fn charge(&mut self, bytes: usize) -> Result<(), ImportError> {
        self.bytes = self.bytes.saturating_add(bytes);
        if self.bytes > MAX_UPDATE_BYTES {
            return Err(ImportError::UpdateTooLarge { limit: MAX_UPDATE_BYTES });
        }
        Ok(())
    }
}

fn decode_digest(bytes: &[u8]) -> Result<Digest, ImportError> {
    bytes.try_into().map(Digest::from_be_bytes).map_err(|_| ImportError::InvalidDigest)
}
