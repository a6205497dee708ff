//! Chooses the form in which each service is sent to a peer that accepts deltas, and interleaves
//! the updates of several parts (docs/internals/peering-protocol.md, "Deltas").

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use super::queue::{Queue, ResourceKey};
use super::transfer::{Part, Transfer};
use crate::delta::{MAX_OPEN_UPDATES, RangeDigests};
use crate::encoded::EncodedService;

/// Size up to which a service is always sent whole, in bytes.
const ALWAYS_WHOLE_BYTES: usize = 1024;

/// Size up to which sending a service whole is preferred to a comparison's round trip, in bytes.
pub(super) const MAX_WHOLE_BYTES: usize = 16 * 1024;

/// Maximum number of consecutive mismatches before the exporter compares key ranges instead of
/// sending another delta. Also limits the attempts to repair one version.
const MAX_ATTEMPTS: u8 = 3;

#[derive(Debug, Default)]
pub(super) struct Transfers {
    copies: BTreeMap<ResourceKey, Box<PeerCopy>>,
    /// Updates with unsent parts, in the order of their turns.
    open: VecDeque<OpenUpdate>,
    /// Services whose update needs several parts, and must wait because `MAX_OPEN_UPDATES` updates
    /// are open.
    waiting: Queue,
}

/// The exporter's knowledge of one service at the peer.
#[derive(Debug, Default)]
struct PeerCopy {
    /// The last version sent, unless the peer's copy is unknown.
    base: Option<EncodedService>,
    /// Digest of the version whose `failures` are counted.
    digest: u128,
    /// Range bits of the comparison in flight.
    compared_bits: Option<u32>,
    /// The peer's reply to a comparison.
    ranges: Option<RangeDigests>,
    /// Number of consecutive mismatches.
    mismatches: u8,
    /// Number of consecutive mismatches of the version with `digest`.
    failures: u8,
}

#[derive(Debug)]
struct OpenUpdate {
    key: ResourceKey,
    transfer: Transfer,
    /// Services that were sent since the update began.
    overtaken_by: BTreeSet<ResourceKey>,
}

/// The next response for a service.
#[derive(Debug)]
pub(super) enum Plan {
    /// The peer has this version, or the update has to wait.
    Nothing,
    /// The whole service. The caller reports it with [`Transfers::record_base`].
    Whole,
    /// The first part of an update, which the caller must send.
    Delta(Part),
}

impl Transfers {
    /// Plans the response that brings the peer's copy to `target`. Unless `is_confirmed`, a
    /// response is sent even if nothing has changed, so that the peer verifies its copy.
    pub(super) fn plan(
        &mut self,
        key: &ResourceKey,
        target: &EncodedService,
        is_confirmed: bool,
    ) -> Plan {
        if target.bytes() <= ALWAYS_WHOLE_BYTES {
            return Plan::Whole;
        }
        let copy = self.copies.entry(key.clone()).or_default();
        let mut transfer = if let Some(ranges) = &copy.ranges {
            Transfer::repair(target, ranges)
        } else if let Some(base) = &mut copy.base {
            let changes = target.changes_from(base);
            if changes.is_empty() && is_confirmed && base.sni_hash() == target.sni_hash() {
                // Replace the base although it is equal, so that it shares its memory with
                // `target`.
                base.clone_from(target);
                return Plan::Nothing;
            }
            Transfer::changes(target, base.digest(), changes)
        } else if target.bytes() <= MAX_WHOLE_BYTES {
            return Plan::Whole;
        } else {
            Transfer::comparison(target, RangeDigests::bits_for(target.count()))
        };
        let part = transfer.next_part();
        if part.delta.more {
            if self.open.len() >= MAX_OPEN_UPDATES {
                self.waiting.push(key.clone());
                return Plan::Nothing;
            }
            let overtaken_by = BTreeSet::new();
            self.open.push_back(OpenUpdate { key: key.clone(), transfer, overtaken_by });
        }
        copy.count_failures_of(target);
        copy.set_base(target.clone());
        copy.compared_bits = part.delta.compare.then_some(part.delta.range_bits);
        Plan::Delta(part)
    }

    /// Records a resource that was sent whole, with its encoding if deltas may follow.
    pub(super) fn record_base(&mut self, key: &ResourceKey, base: Option<EncodedService>) {
        let Some(base) = base.filter(|base| base.bytes() > ALWAYS_WHOLE_BYTES) else {
            return self.forget(key);
        };
        let copy = self.copies.entry(key.clone()).or_default();
        // Only a delta can mismatch. Without a failure to reset, skip hashing the service.
        if copy.failures > 0 {
            copy.count_failures_of(&base);
        }
        copy.set_base(base);
    }

    /// Records that the peer will publish a service ahead of the open updates.
    pub(super) fn record_published(&mut self, key: &ResourceKey) {
        for update in &mut self.open {
            update.overtaken_by.insert(key.clone());
        }
    }

    /// Returns a part of the open update whose turn it is. A last part comes with the services that
    /// overtook the update.
    pub(super) fn next_part(&mut self) -> Option<(ResourceKey, Part, BTreeSet<ResourceKey>)> {
        let mut update = self.open.pop_front()?;
        let part = update.transfer.next_part();
        if !part.delta.more {
            return Some((update.key, part, update.overtaken_by));
        }
        let key = update.key.clone();
        self.open.push_back(update);
        Some((key, part, BTreeSet::new()))
    }

    /// Returns a waiting service whose update can now be opened.
    pub(super) fn take_admitted(&mut self) -> Option<ResourceKey> {
        let key = self.waiting.front().filter(|_| self.open.len() < MAX_OPEN_UPDATES)?.clone();
        self.waiting.pop();
        Some(key)
    }

    pub(super) fn is_open(&self, key: &ResourceKey) -> bool {
        self.open.iter().any(|update| update.key == *key)
    }

    pub(super) fn open_keys(&self) -> Vec<ResourceKey> {
        self.open.iter().map(|update| update.key.clone()).collect()
    }

    pub(super) fn is_waiting(&self, key: &ResourceKey) -> bool {
        self.waiting.contains(key)
    }

    pub(super) fn unsent(&self) -> usize {
        self.open.len() + self.waiting.len()
    }

    /// Handles the ACK of a whole update.
    pub(super) fn on_ack(&mut self, key: &ResourceKey) {
        if let Some(copy) = self.copies.get_mut(key) {
            copy.mismatches = 0;
            copy.failures = 0;
        }
    }

    /// Handles a NACK of a service.
    ///
    /// If the reason is the quota, the peer has applied the instances that fit, so a large service
    /// continues with deltas. Otherwise the peer's copy is forgotten. A small service is then sent
    /// whole, which tells the peer exactly what it lacks.
    pub(super) fn on_nack(&mut self, key: &ResourceKey, is_over_quota: bool) {
        let base = self.copies.get(key).and_then(|copy| copy.base.as_ref());
        let is_large = base.is_some_and(|base| base.bytes() > MAX_WHOLE_BYTES);
        if is_over_quota && is_large && !self.is_open(key) {
            self.on_ack(key);
        } else {
            self.forget(key);
        }
    }

    /// Handles a mismatch, and returns `true` if the service should be planned again.
    pub(super) fn on_mismatch(
        &mut self,
        key: &ResourceKey,
        ranges: &[u8],
        has_changed: bool,
    ) -> bool {
        let was_open = self.is_open(key);
        self.open.retain(|update| update.key != *key);
        let Some(copy) = self.copies.get_mut(key) else { return false };
        let compared_bits = copy.compared_bits.take();
        copy.ranges = compared_bits.and_then(|bits| RangeDigests::decode(bits, ranges));
        if copy.ranges.is_none() {
            copy.mismatches = copy.mismatches.saturating_add(1);
            copy.failures = copy.failures.saturating_add(1);
        }
        // Forget the base, so that the next update assumes nothing about the peer's copy. The
        // exception is a service that has changed again: another service may have delivered a later
        // version of a shared node, and the next delta then resolves the mismatch without a
        // comparison.
        if !has_changed || was_open || compared_bits.is_some() || copy.mismatches >= MAX_ATTEMPTS {
            copy.base = None;
        }
        copy.ranges.is_some() || copy.failures <= MAX_ATTEMPTS
    }

    /// Makes the next update assume nothing about the peer's copy.
    pub(super) fn discard_base(&mut self, key: &ResourceKey) {
        if let Some(copy) = self.copies.get_mut(key) {
            copy.base = None;
        }
    }

    /// Drops everything about a service, including the unsent parts of its update.
    pub(super) fn forget(&mut self, key: &ResourceKey) {
        self.copies.remove(key);
        self.waiting.remove(key);
        self.open.retain_mut(|update| {
            update.overtaken_by.remove(key);
            update.key != *key
        });
    }
}

impl PeerCopy {
    /// Resets `failures` unless they were failures of `version`.
    fn count_failures_of(&mut self, version: &EncodedService) {
        let digest = version.digest();
        if self.digest != digest {
            self.digest = digest;
            self.failures = 0;
        }
    }

    fn set_base(&mut self, base: EncodedService) {
        self.base = Some(base);
        self.compared_bits = None;
        self.ranges = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::encoded::tests::{hashed_count, web};

    #[test]
    fn small_service_is_not_hashed_until_it_changes() {
        let key = ResourceKey::Service("web".into());
        let service = web(20);
        let mut transfers = Transfers::default();
        assert!(matches!(transfers.plan(&key, &service, false), Plan::Whole));
        transfers.record_base(&key, Some(service.clone()));
        assert!(matches!(transfers.plan(&key, &service, true), Plan::Nothing));
        assert_eq!(hashed_count(&service), 0);
        assert!(matches!(transfers.plan(&key, &web(21), true), Plan::Delta(_)));
        assert_eq!(hashed_count(&service), 20);
    }
}
