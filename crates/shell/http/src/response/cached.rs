//! Support for `?cached`.
//!
//! The agent is a server with a replicated store, so the store itself acts as the cache. A repeated
//! query is served locally, even without a leader, and is reported as a cache hit. The reported age
//! is the time since the last contact with the leader.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, Hash, RandomState},
    time::{Duration, Instant},
};

use metrics::CacheSize;
use parking_lot::Mutex;

/// Time for which a query is tracked after its last use.
const TTL: Duration = Duration::from_secs(3 * 24 * 3600);
/// Maximum number of queries tracked for cache status reporting.
const MAX_ENTRIES: usize = 4096;
/// Approximate size of an entry, in bytes.
const ENTRY_BYTES: usize = 40;

/// The cache status reported in `X-Cache`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CacheStatus {
    /// The query was not seen recently.
    Miss,
    /// The query was seen before; the result may lag the leader by this many seconds.
    Hit(u64),
}

/// Hashes of recent `?cached` queries, with the time of their last use.
#[derive(Debug, Default)]
pub(crate) struct CachedQueries {
    last_used: Mutex<BTreeMap<u64, Instant>>,
    hasher: RandomState,
}

impl CachedQueries {
    /// Returns the key under which a query is recorded.
    pub(crate) fn key(&self, query: impl Hash) -> u64 {
        self.hasher.hash_one(query)
    }

    /// Records a query, and returns `true` if it was seen recently.
    pub(crate) fn record(&self, key: u64, now: Instant) -> bool {
        let mut last_used = self.last_used.lock();
        let is_hit = last_used.insert(key, now).is_some_and(|last| now.duration_since(last) < TTL);
        if last_used.len() > MAX_ENTRIES {
            let oldest = last_used.iter().min_by_key(|(_, last)| **last).map(|(key, _)| *key);
            oldest.and_then(|key| last_used.remove(&key));
        }
        is_hit
    }

    pub(crate) fn size(&self) -> CacheSize {
        let entries = self.last_used.lock().len();
        CacheSize { entries, bytes: entries * ENTRY_BYTES }
    }

    /// Records a query that is always served from the local store, and returns its cache status.
    pub(crate) fn record_local(&self, query: impl Hash) -> CacheStatus {
        if self.record(self.key(query), Instant::now()) {
            CacheStatus::Hit(0)
        } else {
            CacheStatus::Miss
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_query_is_hit_until_ttl() {
        let (queries, now) = (CachedQueries::default(), Instant::now());
        assert!(!queries.record(queries.key("a"), now) && !queries.record(queries.key("b"), now));
        let later = now + TTL / 2;
        assert!(queries.record(queries.key("a"), later));
        let end = now + TTL;
        assert!(queries.record(queries.key("a"), end) && !queries.record(queries.key("b"), end));
        assert_eq!(queries.record_local("c"), CacheStatus::Miss);
        assert_eq!(queries.record_local("c"), CacheStatus::Hit(0));
    }

    #[test]
    fn evicts_least_recently_used() {
        let (queries, start) = (CachedQueries::default(), Instant::now());
        let at = |number: usize| start + Duration::from_millis(number as u64);
        for number in 0..=MAX_ENTRIES {
            assert!(!queries.record(queries.key(number), at(number)));
        }
        assert_eq!(queries.size().entries, MAX_ENTRIES);
        assert!(
            queries.record(queries.key(1_usize), at(MAX_ENTRIES))
                && !queries.record(queries.key(0_usize), at(MAX_ENTRIES))
        );
    }
}
