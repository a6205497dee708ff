//! Earlier results of incremental queries, from which a server derives the next result and the
//! deltas for client agents.
//!
//! A [`History`] belongs to one query and one set of ACL rules, and holds only what those rules
//! allow reading. A delta between two of its versions therefore names no hidden instance. Losing a
//! history costs one full read and one full transfer.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    hash::Hasher,
    sync::{Arc, Weak},
    time::Duration,
};

use bytes::Bytes;
use model::acl::Authorizer;
use parking_lot::Mutex;
use raft::rt::{self, Instant};

use super::{
    delta::Patchable,
    erased::ErasedQuery,
    result::{Derived, ResultWatch},
};
use crate::forward::encode;

/// Maximum total cost of all histories, in rows. The rows' contents are shared with the store.
pub(super) const MAX_ROWS: usize = 1_000_000;
/// Fixed overhead of a history, in rows.
const ENTRY_COST: usize = 16;
/// Minimum time for which an unused history is retained. It exceeds the longest blocking read.
const IDLE_TTL: Duration = Duration::from_secs(11 * 60);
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

    fn cost(&self, query: &dyn ErasedQuery) -> usize {
        const BYTES_PER_ROW: usize = 200;
        let rows = match &self.latest {
            Some(Latest { origin: Origin::FullyVisible, .. }) => self.replaced.len(),
            Some(Latest { output, .. }) => query.row_count(output.output()) + self.replaced_cost,
            None => self.served.as_ref().map_or(0, Patchable::row_count) + self.replaced_cost,
        };
        // Count the size of the query too, because the caller chooses the length of its names and
        // tags.
        let mut bytes = ByteCounter(self.encoded.as_ref().map_or(0, |(_, delta)| delta.len()));
        query.hash_into(&mut bytes);
        ENTRY_COST + rows + bytes.0 / BYTES_PER_ROW
    }
}

/// A hasher that measures the size of a value.
struct ByteCounter(usize);

impl Hasher for ByteCounter {
    fn write(&mut self, bytes: &[u8]) {
        // Each string also has a pointer and an allocation header.
        self.0 += bytes.len() + 16;
    }

    fn finish(&self) -> u64 {
        self.0 as u64
    }
}

/// A query and the address of its rules. Tokens with equal policies share one [`Authorizer`].
type Key = (Arc<dyn ErasedQuery>, Option<usize>);

#[derive(Default)]
pub(crate) struct Histories(Mutex<Entries>);

#[derive(Default)]
struct Entries {
    by_key: HashMap<Key, Entry>,
    /// Candidates for eviction with the times at which they were queued, oldest first.
    queue: VecDeque<(Instant, Key)>,
    /// Sum of the entries' costs.
    cost: usize,
}

struct Entry {
    history: Arc<Mutex<History>>,
    /// Prevents other rules from being allocated at the address in the key.
    _rules: Option<Weak<Authorizer>>,
    cost: usize,
    /// Set if the entry was used since it was queued, so that it is queued again.
    is_used: bool,
}

impl Histories {
    /// Calls `access` with the history of `query` for `rules`, which is `None` without ACLs. Other
    /// calls for the same query and rules wait meanwhile, instead of repeating the work.
    pub(crate) fn with<T>(
        &self,
        query: &dyn ErasedQuery,
        rules: Option<&Arc<Authorizer>>,
        access: impl FnOnce(&mut History) -> T,
    ) -> T {
        let key = (query.to_shared(), rules.map(|rules| Arc::as_ptr(rules).addr()));
        let shared = self.0.lock().get_or_insert(&key, rules);
        let mut history = shared.lock();
        let result = access(&mut history);
        let cost = history.cost(query);
        drop(history);
        // Large results are slow to drop, so that happens outside the lock.
        let _evicted = self.0.lock().record_cost_and_evict(&key, cost);
        result
    }
}

impl Entries {
    fn get_or_insert(&mut self, key: &Key, rules: Option<&Arc<Authorizer>>) -> Arc<Mutex<History>> {
        let entry = self.by_key.entry(key.clone()).and_modify(|entry| entry.is_used = true);
        let entry = entry.or_insert_with(|| {
            self.queue.push_back((rt::now(), key.clone()));
            Entry {
                history: Arc::default(),
                _rules: rules.map(Arc::downgrade),
                cost: 0,
                is_used: false,
            }
        });
        Arc::clone(&entry.history)
    }

    fn record_cost_and_evict(&mut self, key: &Key, cost: usize) -> Vec<Entry> {
        if let Some(entry) = self.by_key.get_mut(key) {
            self.cost = self.cost + cost - std::mem::replace(&mut entry.cost, cost);
        }
        let now = rt::now();
        let mut evicted = Vec::new();
        while self
            .queue
            .front()
            .is_some_and(|(at, _)| self.cost > MAX_ROWS || now - *at >= IDLE_TTL)
            && let Some((_, key)) = self.queue.pop_front()
        {
            if self.by_key.get_mut(&key).is_some_and(|entry| std::mem::take(&mut entry.is_used)) {
                self.queue.push_back((now, key));
            } else if let Some(entry) = self.by_key.remove(&key) {
                self.cost -= entry.cost;
                evicted.push(entry);
            }
        }
        evicted
    }
}

impl fmt::Debug for Histories {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Histories").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use state::query::PeeringList;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn unused_histories_are_evicted_by_cost_and_by_age() {
        let histories = Histories::default();
        // Sets the cost of a history, and returns its previous cost.
        let charge = |name: &str, cost: usize| {
            let query = PeeringList { partition: name.into() };
            histories.with(&query, None, |it| std::mem::replace(&mut it.replaced_cost, cost))
        };
        charge("used", 1);
        for number in 0..50 {
            charge(&number.to_string(), MAX_ROWS / 10);
            assert!(histories.0.lock().cost <= MAX_ROWS);
            assert_eq!(charge("used", 1), 1);
        }
        tokio::time::advance(IDLE_TTL).await;
        assert_eq!(charge("used", 1), 1);
        assert_eq!(histories.0.lock().cost, ENTRY_COST + 1);
        charge(&"x".repeat(200_000), 0);
        assert!(histories.0.lock().cost > 1_000, "a long name counts too");
    }
}
