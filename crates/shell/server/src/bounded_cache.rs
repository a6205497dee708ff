//! The eviction policy that the caches of tokens, results and histories share.
//!
//! A [`BoundedCache`] drops an entry that is obsolete, that has been idle for [`IDLE_TTL`], or that
//! is among the least recently used when the cache exceeds its limit in bytes. Entries that record
//! only an absence, such as the result for an unknown name, have a limit of their own. Any caller
//! can create those, and they must not displace the entries for live data.
//!
//! Names that come and go are mostly read once. A small entry that no request has used since its
//! first sweep therefore expires after [`READ_ONCE_TTL`], which lowers the cache's peak.
//!
//! A hit costs one lookup and reads no clock. All other work happens in a *review* of every entry,
//! which runs at each [`BoundedCache::sweep`], at a limit, and when the number of entries has
//! doubled. A review also shrinks the table. Its outcome does not depend on the table's order, so
//! simulations are repeatable.
//!
//! Methods return the removed values, so that the caller can drop them outside its lock.

use std::{borrow::Borrow, collections::HashMap, fmt, hash::Hash, time::Duration};

use metrics::CacheSize;

/// Interval at which the owner of a cache must call [`BoundedCache::sweep`].
pub(crate) const SWEEP_INTERVAL: Duration = Duration::from_secs(5);
/// Time after its last use at which an entry expires.
pub(crate) const IDLE_TTL: Duration = Duration::from_secs(60);
const MAX_IDLE_SWEEPS: u64 = IDLE_TTL.as_secs() / SWEEP_INTERVAL.as_secs();
/// Time after which an entry expires that was read only once and is cheap to replace.
pub(crate) const READ_ONCE_TTL: Duration = Duration::from_secs(10);
const MAX_READ_ONCE_SWEEPS: u64 = READ_ONCE_TTL.as_secs() / SWEEP_INTERVAL.as_secs();
/// Minimum number of entries at which growth causes a review.
const MIN_REVIEW_ENTRIES: usize = 64;

/// A value of a [`BoundedCache`].
pub(crate) trait Cached {
    /// Maximum total size of the entries that are not [empty](Charge::is_empty).
    const MAX_BYTES: usize;
    /// Maximum total size of the empty entries.
    const MAX_EMPTY_BYTES: usize;
    /// Size below which [`READ_ONCE_TTL`] applies. A client that polls less often than that always
    /// misses such an entry, so it must be cheap to compute.
    const READ_ONCE_BYTES: usize = 0;

    fn charge(&self) -> Charge;
    fn usage(&self) -> Usage;
}

/// The memory of an entry, including its key and its fixed overhead.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Charge {
    pub(crate) bytes: usize,
    /// Set if the entry records only that something does not exist.
    pub(crate) is_empty: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Usage {
    /// The value can never be used again.
    Obsolete,
    /// The value expires after [`IDLE_TTL`] without a lookup.
    Idle,
    /// The value does not expire, but is evicted like an idle one.
    Retained,
    /// A request depends on the value. It does not expire, and is evicted last.
    InUse,
}

pub(crate) struct BoundedCache<K, V> {
    entries: HashMap<K, Entry<V>>,
    /// Number of uses so far, which orders the entries by their last use.
    uses: u64,
    /// Sums of the charges, indexed by [`Charge::is_empty`].
    totals: [usize; 2],
    /// Number of entries at which the next review is due.
    review_at: usize,
}

struct Entry<V> {
    value: V,
    charge: Charge,
    last_use: u64,
    idle_sweeps: u64,
    is_in_use: bool,
    /// The value of `last_use` at the first sweep. One request uses an entry several times, so only
    /// a later use counts as a second read.
    first_read: Option<u64>,
}

/// The order of eviction: entries that are not in use come first, then the least recently used.
type Rank = (bool, u64);

impl<K: Hash + Eq, V: Cached> BoundedCache<K, V> {
    /// Returns a value and records its use. The value may be obsolete.
    pub(crate) fn get<Q: Hash + Eq + ?Sized>(&mut self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let entry = self.entries.get_mut(key)?;
        entry.record_use(&mut self.uses);
        Some(&entry.value)
    }

    /// Returns a value without recording a use.
    pub(crate) fn peek(&self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|entry| &entry.value)
    }

    /// Iterates over the values in random order.
    pub(crate) fn values(&self) -> impl Iterator<Item = &V> {
        self.entries.values().map(|entry| &entry.value)
    }

    /// Inserts or replaces a value.
    pub(crate) fn insert(&mut self, key: K, value: V) -> Vec<V> {
        let charge = value.charge();
        let mut entry = Entry {
            value,
            charge,
            last_use: 0,
            idle_sweeps: 0,
            is_in_use: false,
            first_read: None,
        };
        entry.record_use(&mut self.uses);
        self.totals[usize::from(charge.is_empty)] += charge.bytes;
        let replaced = self.entries.insert(key, entry);
        if let Some(Entry { charge, .. }) = &replaced {
            self.totals[usize::from(charge.is_empty)] -= charge.bytes;
        }
        let mut removed = self.review_if_due();
        removed.extend(replaced.map(|entry| entry.value));
        removed
    }

    /// Calls `change` with a value, if it is still cached, and then takes its new charge.
    pub(crate) fn update<Q: Hash + Eq + ?Sized>(
        &mut self,
        key: &Q,
        change: impl FnOnce(&mut V),
    ) -> Vec<V>
    where
        K: Borrow<Q>,
    {
        let Some(entry) = self.entries.get_mut(key) else { return Vec::new() };
        entry.record_use(&mut self.uses);
        change(&mut entry.value);
        self.totals[usize::from(entry.charge.is_empty)] -= entry.charge.bytes;
        entry.charge = entry.value.charge();
        self.totals[usize::from(entry.charge.is_empty)] += entry.charge.bytes;
        self.review_if_due()
    }

    /// Reviews the entries, and counts one [`SWEEP_INTERVAL`] towards their idle times.
    pub(crate) fn sweep(&mut self) -> Vec<V> {
        self.review(1)
    }

    pub(crate) fn size(&self) -> CacheSize {
        CacheSize { entries: self.entries.len(), bytes: self.totals.iter().sum() }
    }

    const fn limit(is_empty: bool) -> usize {
        if is_empty { V::MAX_EMPTY_BYTES } else { V::MAX_BYTES }
    }

    fn exceeds_limit(&self, is_empty: bool) -> bool {
        self.totals[usize::from(is_empty)] > Self::limit(is_empty)
    }

    fn review_if_due(&mut self) -> Vec<V> {
        let has_doubled = self.entries.len() >= self.review_at;
        if has_doubled || self.exceeds_limit(false) || self.exceeds_limit(true) {
            self.review(0)
        } else {
            Vec::new()
        }
    }

    fn review(&mut self, elapsed_sweeps: u64) -> Vec<V> {
        let was_full = [false, true].map(|is_empty| self.exceeds_limit(is_empty));
        let mut totals = [0_usize; 2];
        let expired = self.entries.extract_if(|_, entry| {
            let usage = entry.value.usage();
            entry.is_in_use = usage == Usage::InUse;
            entry.idle_sweeps =
                if usage == Usage::Idle { entry.idle_sweeps + elapsed_sweeps } else { 0 };
            if elapsed_sweeps > 0 {
                entry.first_read.get_or_insert(entry.last_use);
            }
            let expires_early =
                entry.first_read == Some(entry.last_use) && entry.charge.bytes < V::READ_ONCE_BYTES;
            let max_sweeps = if expires_early { MAX_READ_ONCE_SWEEPS } else { MAX_IDLE_SWEEPS };
            let is_expired = usage == Usage::Obsolete || entry.idle_sweeps > max_sweeps;
            if !is_expired {
                entry.charge = entry.value.charge();
                totals[usize::from(entry.charge.is_empty)] += entry.charge.bytes;
            }
            is_expired
        });
        let mut removed: Vec<V> = expired.map(|(_, entry)| entry.value).collect();
        self.totals = totals;
        for is_empty in [false, true] {
            if was_full[usize::from(is_empty)] || self.exceeds_limit(is_empty) {
                self.evict(is_empty, &mut removed);
            }
        }
        self.review_at = (2 * self.entries.len()).max(MIN_REVIEW_ENTRIES);
        self.entries.shrink_to(self.review_at);
        removed
    }

    /// Frees an eighth of a limit, so that many insertions share the cost of one review. The entry
    /// that was used last stays, even if it exceeds the limit alone.
    fn evict(&mut self, is_empty: bool, removed: &mut Vec<V>) {
        let newest = self.uses;
        let total = &mut self.totals[usize::from(is_empty)];
        let excess = total.saturating_sub(Self::limit(is_empty) / 8 * 7);
        let rank = |entry: &Entry<V>| {
            let is_candidate = entry.charge.is_empty == is_empty && entry.last_use != newest;
            is_candidate.then_some((entry.is_in_use, entry.last_use))
        };
        let ranked = self.entries.values().filter_map(|it| Some((rank(it)?, it.charge.bytes)));
        let Some(last) = last_to_evict(ranked.collect(), excess) else { return };
        for (_, entry) in self.entries.extract_if(|_, it| rank(it).is_some_and(|at| at <= last)) {
            *total -= entry.charge.bytes;
            removed.push(entry.value);
        }
    }
}

impl<V> Entry<V> {
    fn record_use(&mut self, uses: &mut u64) {
        *uses += 1;
        self.last_use = *uses;
        self.idle_sweeps = 0;
    }
}

/// Returns the rank up to which entries must be evicted to free `excess` bytes.
fn last_to_evict(mut ranked: Vec<(Rank, usize)>, excess: usize) -> Option<Rank> {
    ranked.sort_unstable();
    let mut freed = 0;
    let mut last = None;
    for (rank, bytes) in ranked {
        if freed >= excess {
            break;
        }
        freed += bytes;
        last = Some(rank);
    }
    last
}

impl<K, V> Default for BoundedCache<K, V> {
    fn default() -> Self {
        Self { entries: HashMap::new(), uses: 0, totals: [0; 2], review_at: MIN_REVIEW_ENTRIES }
    }
}

impl<K, V> fmt::Debug for BoundedCache<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("BoundedCache").field("entries", &self.entries.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// Calls `sweep` as often as it takes for an idle entry to expire.
    pub(crate) fn pass_idle_time(mut sweep: impl FnMut()) {
        for _ in 0..=MAX_IDLE_SWEEPS {
            sweep();
        }
    }

    struct Value(Charge, Usage);

    impl Cached for Value {
        const MAX_BYTES: usize = 8_000;
        const MAX_EMPTY_BYTES: usize = 800;
        const READ_ONCE_BYTES: usize = 10;

        fn charge(&self) -> Charge {
            self.0
        }

        fn usage(&self) -> Usage {
            self.1
        }
    }

    fn value(bytes: usize, usage: Usage) -> Value {
        Value(Charge { bytes, is_empty: false }, usage)
    }

    fn keys(cache: &BoundedCache<u32, Value>) -> Vec<u32> {
        let mut keys: Vec<_> = cache.entries.keys().copied().collect();
        keys.sort_unstable();
        keys
    }

    #[test]
    fn sweeps_drop_obsolete_and_idle_entries() {
        let mut cache = BoundedCache::default();
        let usages = [Usage::Obsolete, Usage::Idle, Usage::Idle, Usage::Retained, Usage::InUse];
        for (key, usage) in (0_u32..).zip(usages) {
            cache.insert(key, value(10, usage));
        }
        for _ in 0..MAX_IDLE_SWEEPS {
            cache.sweep();
            assert_eq!(keys(&cache), [1, 2, 3, 4]);
        }
        assert!(cache.peek(&1).is_some() && cache.get(&2_u32).is_some());
        cache.sweep();
        assert_eq!(keys(&cache), [2, 3, 4]);
        assert_eq!(cache.size(), CacheSize { entries: 3, bytes: 30 });
    }

    #[test]
    fn a_full_cache_evicts_only_its_least_recently_used_entries() {
        let mut cache = BoundedCache::default();
        cache.insert(0_u32, value(100, Usage::InUse));
        cache.insert(1, value(100, Usage::Idle));
        for key in 2..1_000 {
            cache.insert(key, value(100, Usage::Idle));
            assert!(cache.get(&1_u32).is_some());
            let bytes = cache.size().bytes;
            assert!(bytes <= 8_000 && (key < 80 || bytes >= 7_000), "{bytes}");
        }
        let keys = keys(&cache);
        assert_eq!(keys[..2], [0, 1]);
        assert!(keys[2] > 920, "{keys:?}");
    }

    #[test]
    fn empty_entries_displace_only_each_other() {
        let mut cache = BoundedCache::default();
        cache.insert(0_u32, value(5_000, Usage::Idle));
        for key in 1..1_000 {
            cache.insert(key, Value(Charge { bytes: 100, is_empty: true }, Usage::Idle));
            assert!(cache.size().bytes <= 5_800);
        }
        assert!(cache.peek(&0).is_some() && cache.peek(&999).is_some());
    }

    #[test]
    fn changed_and_replaced_values_are_charged_once() {
        let mut cache = BoundedCache::default();
        cache.insert(0_u32, value(10, Usage::Idle));
        assert_eq!(cache.insert(0, value(20, Usage::Idle)).len(), 1);
        cache.insert(1, value(10, Usage::Idle));
        assert_eq!(cache.size().bytes, 30);
        assert_eq!(cache.update(&1_u32, |it| it.0.bytes = 9_000).len(), 1);
        assert_eq!(cache.size(), CacheSize { entries: 1, bytes: 9_000 });
    }

    #[test]
    fn obsolete_entries_do_not_accumulate_between_sweeps() {
        let mut cache = BoundedCache::default();
        for key in 0_u32..1_000 {
            cache.insert(key, value(1, Usage::Obsolete));
            assert!(cache.size().entries < MIN_REVIEW_ENTRIES);
        }
    }

    #[test]
    fn the_table_shrinks_after_a_burst() {
        let mut cache = BoundedCache::default();
        for key in 0_u32..5_000 {
            cache.insert(key, value(1, Usage::Idle));
        }
        pass_idle_time(|| drop(cache.sweep()));
        assert!(cache.entries.capacity() <= 2 * MIN_REVIEW_ENTRIES);
    }

    #[test]
    fn small_entries_that_were_read_once_expire_early() {
        let mut cache = BoundedCache::default();
        cache.insert(0_u32, value(9, Usage::Idle));
        cache.update(&0_u32, |_| {});
        cache.insert(1, value(9, Usage::Idle));
        cache.insert(2, value(9, Usage::InUse));
        cache.insert(3, value(10, Usage::Idle));
        cache.sweep();
        assert!(cache.peek(&0).is_some() && cache.get(&1_u32).is_some());
        for _ in 0..=MAX_READ_ONCE_SWEEPS {
            cache.sweep();
        }
        assert_eq!(keys(&cache), [1, 2, 3]);
    }
}
