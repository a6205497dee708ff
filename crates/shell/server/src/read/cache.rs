//! Query result cache. A result is computed once and shared by equal queries until one of its
//! dependencies changes. All blocking readers of a query wait on one watch registration.

use std::sync::Arc;

use metrics::CacheSize;
use parking_lot::Mutex;
use raft::watch::WATCH_BYTES;

use super::{
    erased::{ErasedQuery, query_bytes},
    history::ROW_BYTES,
    result::{AnyResult, EncodingBudget},
};
use crate::bounded_cache::{BoundedCache, Cached, Charge, Usage};

/// Approximate memory of an entry without its query, rows and watched keys, in bytes.
const ENTRY_BYTES: usize = 1_024;
/// Charge for a row of an incremental result, in bytes. The result shares its rows with its
/// history, which is charged in full.
const SHARED_ROW_BYTES: usize = ROW_BYTES / 5;
/// Maximum total size of cached encodings, in bytes. Once the limit is reached, results are encoded
/// separately for each reader.
const MAX_ENCODED_BYTES: usize = 128 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct ResultCache {
    entries: Mutex<BoundedCache<Arc<dyn ErasedQuery>, Entry>>,
    pub(crate) encoding_budget: EncodingBudget,
}

impl Default for ResultCache {
    fn default() -> Self {
        let encoding_budget = EncodingBudget::new(MAX_ENCODED_BYTES);
        Self { entries: Mutex::default(), encoding_budget }
    }
}

struct Entry {
    slot: Arc<Slot>,
    charge: Charge,
}

/// The latest result of one query. It is computed under the lock, so concurrent readers wait for it
/// instead of repeating the work.
type Slot = Mutex<Option<AnyResult>>;

impl Cached for Entry {
    const MAX_BYTES: usize = 40 << 20;
    const MAX_EMPTY_BYTES: usize = 8 << 20;
    const READ_ONCE_BYTES: usize = 4 << 10;

    fn charge(&self) -> Charge {
        self.charge
    }

    fn usage(&self) -> Usage {
        // The slot is locked only if no reader references it, so this never waits for a query.
        if Arc::strong_count(&self.slot) > 1 {
            return Usage::InUse;
        }
        let slot = self.slot.lock();
        match slot.as_ref().map(AnyResult::state).filter(|state| state.is_current()) {
            Some(state) if state.watch.as_ref().is_some_and(|it| it.is_awaited()) => Usage::InUse,
            Some(_) => Usage::Idle,
            None => Usage::Obsolete,
        }
    }
}

// Removed entries are dropped after the lock is released, because unregistering many watches is
// slow. Blocked readers keep their own reference to an evicted result.
impl ResultCache {
    /// Returns the cached result of `query` if it is current. Otherwise calls `run` with the budget
    /// for its encodings, and caches and returns its result.
    pub(crate) fn get(
        &self,
        query: &dyn ErasedQuery,
        run: impl FnOnce(EncodingBudget) -> AnyResult,
    ) -> AnyResult {
        let slot = self.slot(query);
        let mut cached = slot.lock();
        if let Some(current) = cached.as_ref().filter(|result| result.state().is_current()) {
            return current.clone();
        }
        let result = run(self.encoding_budget.clone());
        let outdated = cached.replace(result.clone());
        drop(cached);
        drop(outdated);
        self.record_charge(query, &slot, &result);
        result
    }

    /// Drops the outdated and the idle results.
    pub(crate) fn sweep(&self) {
        let _removed = self.entries.lock().sweep();
    }

    pub(crate) fn size(&self) -> CacheSize {
        self.entries.lock().size()
    }

    fn slot(&self, query: &dyn ErasedQuery) -> Arc<Slot> {
        let mut entries = self.entries.lock();
        if let Some(entry) = entries.get(query) {
            return Arc::clone(&entry.slot);
        }
        let slot = Arc::new(Slot::default());
        let entry = Entry { slot: Arc::clone(&slot), charge: Charge::default() };
        let _removed = entries.insert(query.to_shared(), entry);
        drop(entries);
        slot
    }

    fn record_charge(&self, query: &dyn ErasedQuery, slot: &Arc<Slot>, result: &AnyResult) {
        let rows = query.row_count(result.output());
        let row_bytes = if query.is_incremental() { SHARED_ROW_BYTES } else { ROW_BYTES };
        let watch_bytes = result.state().watched_keys() * WATCH_BYTES;
        let bytes = ENTRY_BYTES + query_bytes(query) + watch_bytes + rows * row_bytes;
        let _removed = self.entries.lock().update(query, |entry| {
            if Arc::ptr_eq(&entry.slot, slot) {
                entry.charge = Charge { bytes, is_empty: rows == 0 };
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use raft::watch::Watchers;
    use state::query::{CoordinateList, PeeringList, Rows, StoreQuery};

    use super::*;
    use crate::{
        bounded_cache::tests::pass_idle_time,
        read::result::{CachedResult, Output, ResultState, ResultWatch, digest},
    };

    fn get_any<Q: StoreQuery>(cache: &ResultCache, query: &Q) -> AnyResult {
        let registration = Watchers::default().register(&[]);
        let output: Box<dyn Output> = Box::new(Q::Rows::denied());
        let watch = ResultWatch::new(1, registration, None);
        cache.get(query, |budget| output.into_result(ResultState::shared(watch, budget)))
    }

    fn get<Q: StoreQuery>(cache: &ResultCache, query: &Q) -> Arc<CachedResult<Q::Rows>> {
        get_any(cache, query).downcast().unwrap()
    }

    fn peerings(partition: &str) -> PeeringList {
        PeeringList { partition: partition.into() }
    }

    #[tokio::test]
    async fn encodings_stay_within_their_budget() {
        let encoding_budget = EncodingBudget::new(18);
        let cache = ResultCache { encoding_budget, ..Default::default() };
        let encode = |result: &CachedResult<_>, bytes: &'static str| {
            result.encoded("json", |_| Ok::<_, ()>(bytes.into())).unwrap()
        };
        let (first, second) = (get(&cache, &peerings("first")), get(&cache, &peerings("second")));
        assert_eq!(encode(&first, "12345678"), "12345678");
        assert_eq!(encode(&first, "anew"), "12345678", "the encoding is cached");
        assert_eq!(encode(&second, "1234"), "1234");
        assert_eq!(encode(&second, "anew"), "anew", "the budget is exhausted");
        assert_eq!(cache.encoding_budget.size(), CacheSize { entries: 1, bytes: 12 });
        drop(first);
        pass_idle_time(|| cache.sweep());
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
        assert_eq!(cache.size().entries, 2);
    }

    #[test]
    fn only_awaited_results_outlast_the_idle_time() {
        let cache = ResultCache::default();
        let idle = get_any(&cache, &peerings("idle"));
        let awaited = get_any(&cache, &peerings("awaited"));
        let mut reader = Box::pin(awaited.changed());
        assert!((&mut reader).now_or_never().is_none());
        pass_idle_time(|| cache.sweep());
        assert_eq!(cache.size().entries, 1);
        assert!(idle.state().is_current(), "a reader can still block on an evicted result");
        drop(reader);
        pass_idle_time(|| cache.sweep());
        assert_eq!(cache.size(), CacheSize::default());
    }

    #[test]
    fn results_for_unknown_names_are_charged_and_bounded() {
        let cache = ResultCache::default();
        for number in 0..10_000 {
            get(&cache, &peerings(&format!("unknown-{number}")));
        }
        assert!(cache.size().entries < Entry::MAX_EMPTY_BYTES / ENTRY_BYTES);
        for number in 0..20 {
            get(&cache, &peerings(&format!("{}{number}", "x".repeat(1 << 20))));
        }
        assert!(cache.size().entries < 8, "a long name counts too");
    }
}
