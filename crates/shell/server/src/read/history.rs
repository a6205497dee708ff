//! Earlier results of incremental queries, from which a server derives the next result and the
//! deltas for client agents.
//!
//! A [`History`] belongs to one query and one set of ACL rules, and holds only what those rules
//! allow reading. A delta between two of its versions therefore names no hidden instance. Losing a
//! history costs one full read and one full transfer, so a history does not expire while a reader
//! is blocked on its result.

use std::{
    collections::VecDeque,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use metrics::CacheSize;
use model::acl::Authorizer;
use parking_lot::Mutex;
use raft::rt::{self, Instant};

use super::{
    delta::Patchable,
    erased::{ErasedQuery, query_bytes},
    result::{Derived, ResultState, ResultWatch},
};
use crate::{
    bounded_cache::{BoundedCache, Cached, Charge, Usage},
    forward::encode,
};

/// Approximate memory of a row of a result, in bytes. Its contents are shared with the store.
pub(super) const ROW_BYTES: usize = 200;
/// Approximate memory of a history without its query and rows, in bytes.
const ENTRY_BYTES: usize = 1_536;
/// Time for which a replaced version can be the base of a delta.
const VERSION_TTL: Duration = Duration::from_secs(60);
/// Fixed overhead of a replaced version, in rows. Its changed rows are counted in addition.
const VERSION_COST: usize = 32;
/// Allowance for the replaced versions of a result, in rows, in addition to the result's own size.
/// It lets even the smallest result keep a few versions for deltas.
const MIN_VERSIONS_COST: usize = 8 * VERSION_COST;

#[derive(Default)]
pub(crate) struct History {
    pub(super) latest: Option<Latest>,
    pub(super) derived: Derived,
    /// The version that client agents last read.
    served: Option<Patchable>,
    /// The versions that client agents read before `served`, oldest first.
    replaced: VecDeque<Replaced>,
    /// Sum of the costs of `replaced`.
    replaced_cost: usize,
    /// The last delta with the digests before and after it, for the agents that one change wakes.
    encoded: Option<([u64; 2], Bytes)>,
    /// The watch on which the readers of this history's result block.
    watch: Weak<ResultWatch>,
}

pub(super) struct Latest {
    pub(super) output: Patchable,
    pub(super) origin: Origin,
}

pub(super) enum Origin {
    /// The query ran without ACLs.
    Unrestricted,
    /// The rules allow reading the whole unfiltered result, whose memory the output shares.
    FullyVisible,
    /// The query ran with the ACL rules. The output is reused for as long as the unfiltered result
    /// has this `watch`.
    Restricted { watch: Weak<ResultWatch>, is_filtered: bool },
}

struct Replaced {
    output: Patchable,
    digest: u64,
    at: Instant,
    cost: usize,
}

impl History {
    /// Keeps this history for as long as a reader is blocked on `result`.
    pub(crate) fn follow(&mut self, result: &ResultState) {
        // After an eviction from the result cache, readers can still be blocked on an equal result.
        if !self.is_awaited() {
            self.watch = result.watch.as_ref().map(Arc::downgrade).unwrap_or_default();
        }
    }

    fn is_awaited(&self) -> bool {
        self.watch.upgrade().is_some_and(|watch| watch.is_awaited())
    }

    /// Records that a client agent reads `output`, and keeps the previous version as a base for
    /// deltas. Drops the oldest versions once they expire, or together exceed about the size of
    /// `output`.
    pub(crate) fn record(&mut self, output: &Patchable) {
        let now = rt::now();
        if let Some(old) = self.served.replace(output.clone())
            && old.digest() != output.digest()
        {
            let changed =
                output.delta_since(&old).map_or_else(|| old.row_count(), |it| it.row_count());
            let cost = VERSION_COST + changed;
            self.replaced_cost += cost;
            self.replaced.push_back(Replaced { digest: old.digest(), output: old, at: now, cost });
        }
        let max_cost = output.row_count() + MIN_VERSIONS_COST;
        while let Some(oldest) = self.replaced.front()
            && (self.replaced_cost > max_cost || now - oldest.at > VERSION_TTL)
        {
            self.replaced_cost -= oldest.cost;
            self.replaced.pop_front();
            self.encoded = None;
        }
    }

    /// Returns the encoded changes from the version with the digest `known` to `output`, or `None`
    /// if the whole result must be sent.
    pub(crate) fn delta(&mut self, known: u64, output: &Patchable) -> Option<Bytes> {
        let digests = [known, output.digest()];
        if let Some((_, bytes)) = self.encoded.as_ref().filter(|(cached, _)| *cached == digests) {
            return Some(bytes.clone());
        }
        // The agent's version may equal `output`, because the index also rises for a change to an
        // instance that a tag or an ACL rule excludes. The delta is then empty.
        let base = if known == output.digest() {
            output
        } else {
            &self.replaced.iter().rfind(|version| version.digest == known)?.output
        };
        let bytes = encode(&output.delta_since(base)?).ok()?;
        self.encoded = Some((digests, bytes.clone()));
        Some(bytes)
    }

    fn charge(&self, query: &dyn ErasedQuery) -> Charge {
        let result_rows = match &self.latest {
            Some(latest) => query.row_count(latest.output.output()),
            None => self.served.as_ref().map_or(0, Patchable::row_count),
        };
        let is_shared = matches!(self.latest, Some(Latest { origin: Origin::FullyVisible, .. }));
        let rows = if is_shared { self.replaced.len() } else { result_rows + self.replaced_cost };
        let delta_bytes = self.encoded.as_ref().map_or(0, |(_, delta)| delta.len());
        Charge {
            bytes: ENTRY_BYTES + query_bytes(query) + delta_bytes + rows * ROW_BYTES,
            is_empty: result_rows == 0,
        }
    }
}

/// A query and the address of its rules. Tokens with equal policies share one [`Authorizer`].
type Key = (Arc<dyn ErasedQuery>, Option<usize>);

#[derive(Debug, Default)]
pub(crate) struct Histories(Mutex<BoundedCache<Key, Entry>>);

struct Entry {
    history: Arc<Mutex<History>>,
    /// Also prevents other rules from being allocated at the address in the key.
    rules: Option<Weak<Authorizer>>,
    charge: Charge,
}

impl Cached for Entry {
    /// Enough for a million rows.
    const MAX_BYTES: usize = 200 << 20;
    const MAX_EMPTY_BYTES: usize = 4 << 20;
    const READ_ONCE_BYTES: usize = 4 << 10;

    fn charge(&self) -> Charge {
        self.charge
    }

    fn usage(&self) -> Usage {
        // The history is locked only if no reader references it, so this never waits for a query.
        if self.rules.as_ref().is_some_and(|rules| rules.strong_count() == 0) {
            Usage::Obsolete
        } else if Arc::strong_count(&self.history) > 1 || self.history.lock().is_awaited() {
            Usage::InUse
        } else {
            Usage::Idle
        }
    }
}

// Large results are slow to drop, so removed entries are dropped outside the lock.
impl Histories {
    /// Calls `access` with the history of `query` for `rules`, which is `None` without ACLs. Other
    /// calls for the same query and rules wait meanwhile, instead of repeating the work.
    pub(crate) fn with<T>(
        &self,
        query: &dyn ErasedQuery,
        rules: Option<&Arc<Authorizer>>,
        access: impl FnOnce(&mut History) -> T,
    ) -> T {
        let key: Key = (query.to_shared(), rules.map(|rules| Arc::as_ptr(rules).addr()));
        let shared = self.get_or_insert(&key, rules);
        let mut history = shared.lock();
        let result = access(&mut history);
        let charge = history.charge(query);
        drop(history);
        self.record_charge(&key, charge);
        result
    }

    /// Drops the idle histories, and those whose rules no token uses.
    pub(crate) fn sweep(&self) {
        let _removed = self.0.lock().sweep();
    }

    pub(crate) fn size(&self) -> CacheSize {
        self.0.lock().size()
    }

    fn get_or_insert(&self, key: &Key, rules: Option<&Arc<Authorizer>>) -> Arc<Mutex<History>> {
        let mut entries = self.0.lock();
        if let Some(entry) = entries.get(key) {
            return Arc::clone(&entry.history);
        }
        let history = Arc::new(Mutex::new(History::default()));
        let rules = rules.map(Arc::downgrade);
        let entry = Entry { history: Arc::clone(&history), rules, charge: Charge::default() };
        let _removed = entries.insert(key.clone(), entry);
        drop(entries);
        history
    }

    fn record_charge(&self, key: &Key, charge: Charge) {
        let _removed = self.0.lock().update(key, |entry| entry.charge = charge);
    }
}

#[cfg(test)]
mod tests {
    use state::query::PeeringList;

    use super::*;
    use crate::bounded_cache::tests::pass_idle_time;

    fn query(name: &str) -> PeeringList {
        PeeringList { partition: name.into() }
    }

    #[test]
    fn histories_of_unknown_names_are_bounded_and_expire() {
        let histories = Histories::default();
        for number in 0..5_000 {
            histories.with(&query(&format!("unknown-{number}")), None, |_| ());
        }
        assert!(histories.size().entries < Entry::MAX_EMPTY_BYTES / ENTRY_BYTES);
        pass_idle_time(|| histories.sweep());
        assert_eq!(histories.size(), CacheSize::default());
        histories.with(&query(&"x".repeat(200_000)), None, |_| ());
        assert!(histories.size().bytes > 200_000, "a long name counts too");
    }

    #[test]
    fn a_history_is_dropped_with_its_rules() {
        let histories = Histories::default();
        let rules = Arc::new(Authorizer::recovery("node"));
        histories.with(&query("web"), Some(&rules), |_| ());
        histories.sweep();
        assert_eq!(histories.size().entries, 1);
        drop(rules);
        histories.sweep();
        assert_eq!(histories.size().entries, 0);
    }
}
