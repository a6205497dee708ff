//! Query result cache. A result is computed once and shared by equal queries until one of its
//! dependencies changes. All blocking readers of a query wait on one watch registration.

use std::{
    collections::{HashMap, VecDeque},
    fmt,
    sync::Arc,
    time::Duration,
};

use parking_lot::Mutex;
use raft::rt::{self, Instant};

use super::{
    erased::ErasedQuery,
    history,
    result::{AnyResult, Derived, EncodingBudget, Output, ResultState, ResultWatch},
};

/// Maximum total number of rows that cached results may hold or watch. A watched row takes about
/// 200 bytes.
const MAX_ROWS: usize = 200_000;
/// Fixed overhead of a cache entry, expressed as a number of rows that count towards [`MAX_ROWS`].
const ENTRY_COST: usize = 8;
/// Lifetime of an entry. Without it, one-off lookups of unknown names would stay forever, because
/// nothing invalidates them. The cost is that a hot query is recomputed once per lifetime.
const ENTRY_TTL: Duration = Duration::from_secs(60);
/// Maximum total size of cached encodings, in bytes. Once the limit is reached, results are encoded
/// separately for each reader.
const MAX_ENCODED_BYTES: usize = 128 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct ResultCache {
    entries: Mutex<Entries>,
    encoding_budget: EncodingBudget,
}

impl Default for ResultCache {
    fn default() -> Self {
        let encoding_budget = EncodingBudget::new(MAX_ENCODED_BYTES);
        Self { entries: Mutex::default(), encoding_budget }
    }
}

#[derive(Default)]
struct Entries {
    by_query: HashMap<Arc<dyn ErasedQuery>, Entry>,
    /// Keys with their insertion times, oldest first.
    order: VecDeque<(Instant, Arc<dyn ErasedQuery>)>,
    /// Sum of the entries' costs.
    cost: usize,
}

impl fmt::Debug for Entries {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Entries").field("cost", &self.cost).finish_non_exhaustive()
    }
}

struct Entry {
    slot: Arc<Slot>,
    cost: usize,
}

/// The latest result of one query. It is computed under the lock, so concurrent readers wait for it
/// instead of repeating the work.
type Slot = Mutex<Option<AnyResult>>;

impl ResultCache {
    /// Returns the cached result of `query` if it is current. Otherwise calls `run`, and caches and
    /// returns its result.
    pub(crate) fn get(
        &self,
        query: &dyn ErasedQuery,
        run: impl FnOnce() -> (Box<dyn Output>, ResultWatch, Option<Derived>),
    ) -> AnyResult {
        let slot = self.slot(query);
        let mut cached = slot.lock();
        if let Some(current) = cached.as_ref().filter(|result| result.state().is_current()) {
            return current.clone();
        }
        let (output, watch, derived) = run();
        let state = ResultState::shared(watch, self.encoding_budget.clone());
        let result = output.into_result(state.with_derived(derived));
        let outdated = cached.replace(result.clone());
        drop(cached);
        drop(outdated);
        // Count an incremental result as fewer rows, by the ratio of the two caches' limits,
        // because it shares its rows with its history, which has the larger limit.
        let discount = if query.is_incremental() { history::MAX_ROWS / MAX_ROWS } else { 1 };
        let rows = result.state().watched_keys() + query.row_count(result.output()) / discount;
        self.record_cost_and_evict(query, &slot, rows);
        result
    }

    fn slot(&self, query: &dyn ErasedQuery) -> Arc<Slot> {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.by_query.get(query) {
            return Arc::clone(&entry.slot);
        }
        let key = query.to_shared();
        let slot = Arc::new(Slot::default());
        entries.by_query.insert(Arc::clone(&key), Entry { slot: Arc::clone(&slot), cost: 0 });
        entries.order.push_back((rt::now(), key));
        slot
    }

    /// Records the cost of a new result. Then evicts expired entries, and evicts the oldest entries
    /// until the cache is within budget. Blocked readers keep their own reference to an evicted
    /// result.
    fn record_cost_and_evict(&self, query: &dyn ErasedQuery, slot: &Arc<Slot>, rows: usize) {
        let mut entries = self.entries.lock();
        let entry = entries.by_query.get_mut(query).filter(|entry| Arc::ptr_eq(&entry.slot, slot));
        let Some(entry) = entry else { return };
        let previous = std::mem::replace(&mut entry.cost, rows + ENTRY_COST);
        entries.cost = entries.cost + rows + ENTRY_COST - previous;
        // Evicted entries are dropped after the lock is released, because unregistering many
        // watches is slow.
        let mut evicted = Vec::new();
        let now = rt::now();
        while entries.order.len() > 1
            && let Some((inserted, _)) = entries.order.front()
            && (entries.cost > MAX_ROWS || now.duration_since(*inserted) >= ENTRY_TTL)
        {
            let oldest = entries.order.pop_front();
            let Some(entry) = oldest.and_then(|(_, key)| entries.by_query.remove(&*key)) else {
                break;
            };
            entries.cost -= entry.cost;
            evicted.push(entry);
        }
        drop(entries);
    }
}

#[cfg(test)]
mod tests {
    use raft::watch::Watchers;
    use state::query::{CoordinateList, PeeringList, Rows, StoreQuery};

    use super::*;
    use crate::read::result::{CachedResult, digest};

    fn get_any<Q: StoreQuery>(cache: &ResultCache, query: &Q) -> AnyResult {
        let registration = Watchers::default().register(&[]);
        let output: Box<dyn Output> = Box::new(Q::Rows::denied());
        cache.get(query, || (output, ResultWatch::new(1, registration, None), None))
    }

    fn get<Q: StoreQuery>(cache: &ResultCache, query: &Q) -> Arc<CachedResult<Q::Rows>> {
        get_any(cache, query).downcast().unwrap()
    }

    fn peerings(partition: &str) -> PeeringList {
        PeeringList { partition: partition.into() }
    }

    #[tokio::test]
    async fn encodings_stay_within_their_budget() {
        let encoding_budget = EncodingBudget::new(10);
        let cache = ResultCache { encoding_budget, ..Default::default() };
        let encode = |result: &CachedResult<_>, bytes: &'static str| {
            result.encoded("json", |_| Ok::<_, ()>(bytes.into())).unwrap()
        };
        let (first, second) = (get(&cache, &peerings("first")), get(&cache, &peerings("second")));
        assert_eq!(encode(&first, "12345678"), "12345678");
        assert_eq!(encode(&first, "anew"), "12345678", "the encoding is cached");
        assert_eq!(encode(&second, "1234"), "1234");
        assert_eq!(encode(&second, "anew"), "anew", "the budget is exhausted");
        drop((first, cache.entries.lock().by_query.clear()));
        assert_eq!(encode(&second, "1234"), "1234");
        assert_eq!(encode(&second, "anew"), "1234");
    }

    #[tokio::test]
    async fn a_result_is_encoded_once_for_all_client_agents() {
        let cache = ResultCache { encoding_budget: EncodingBudget::new(10), ..Default::default() };
        let encode = |partition, body: &'static str| {
            let result = get(&cache, &peerings(partition));
            result.encodings().for_rpc(&|| Ok::<_, ()>(body.into())).unwrap()
        };
        let first = (digest(b"12345678"), Some("12345678".into()));
        assert_eq!([encode("a", "12345678"), encode("a", "anew")], [first.clone(), first]);
        assert_eq!(encode("b", "1234"), (digest(b"1234"), Some("1234".into())));
        assert_eq!(encode("b", "anew"), (digest(b"1234"), None), "only the digest fits the budget");
    }

    #[tokio::test]
    async fn a_filtered_result_does_not_share_the_encodings_of_the_unfiltered_one() {
        let all = get_any(&ResultCache::default(), &peerings("default"));
        all.state().encodings.get_or_insert("json", || Ok::<_, ()>("all".into())).unwrap();
        let filtered = all.filtered(Box::new(())).downcast::<()>().unwrap();
        assert_eq!(filtered.encoded("json", |_| Ok::<_, ()>("part".into())).unwrap(), "part");
    }

    #[tokio::test]
    async fn queries_of_different_types_with_equal_fields_have_separate_entries() {
        let cache = ResultCache::default();
        get(&cache, &peerings("default"));
        get(&cache, &CoordinateList { partition: "default".into() });
        assert_eq!(cache.entries.lock().by_query.len(), 2);
    }

    #[tokio::test(start_paused = true)]
    async fn entries_expire() {
        let cache = ResultCache::default();
        let first = get_any(&cache, &peerings("unknown-0"));
        for number in 0..100 {
            get(&cache, &peerings(&format!("unknown-{number}")));
        }
        assert!(Arc::ptr_eq(
            &first.clone().downcast().unwrap(),
            &get(&cache, &peerings("unknown-0"))
        ));
        assert_eq!(cache.entries.lock().by_query.len(), 100);
        tokio::time::advance(ENTRY_TTL).await;
        get(&cache, &peerings("new"));
        let entries = cache.entries.lock();
        assert_eq!((entries.by_query.len(), entries.order.len(), entries.cost), (1, 1, ENTRY_COST));
        drop(entries);
        assert!(first.state().is_current(), "a reader can still block on an evicted result");
    }
}
