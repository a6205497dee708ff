//! Data that all streams derive from the instances of exported services, computed once.
//!
//! A *view* is one derivation from one group of instances, such as their encoding. Reading a view
//! first applies the store's change feed to it, so the cache needs no notifications. The views of
//! an exported name live as long as some stream holds a [`CacheLease`] for it.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::Poll;

use state::{Key, Store};

use crate::export_view::{Contents, View};
use crate::source::CacheLease;

/// Maximum number of instances that a read processes inline. A larger update is queued as a job,
/// unless the cache was created without jobs.
const MAX_INLINE_INSTANCES: usize = 256;

/// The views that the streams of one server share. The default cache does all work inline.
#[derive(Debug, Default)]
pub struct ExportCache {
    exports: Mutex<Exports>,
    jobs: Option<Mutex<VecDeque<ExportJob>>>,
}

#[derive(Debug, Default)]
struct Exports {
    by_name: BTreeMap<Key, Weak<Views>>,
    /// Size of `by_name` at which the entries without a lease are next removed.
    prune_at: usize,
}

type Views = Mutex<Vec<Arc<Slot>>>;

#[derive(Debug)]
struct Slot {
    view: View,
    state: Mutex<SlotState>,
}

#[derive(Debug, Default)]
struct SlotState {
    contents: Contents,
    /// Index of the store that `contents` reflects, or `None` before the first read.
    index: Option<u64>,
    /// Index of the config entries in the store that `contents` reflects.
    config_index: u64,
    has_job: bool,
}

/// A large update of the cache. After it has run or was dropped, the streams that have unsent
/// resources must be polled again.
#[derive(Debug)]
pub struct ExportJob {
    slot: Arc<Slot>,
    store: Arc<Store>,
}

impl ExportCache {
    /// Creates a cache that leaves large updates to [`Self::take_job`].
    pub fn with_jobs() -> Self {
        Self { jobs: Some(Mutex::default()), ..Self::default() }
    }

    /// Returns the next job that a read has queued. Each view has at most one.
    pub fn take_job(&self) -> Option<ExportJob> {
        lock(self.jobs.as_ref()?).pop_front()
    }

    pub(crate) fn lease(&self, export: Key) -> CacheLease {
        self.views(export)
    }

    /// Returns the contents of a view of an export, at least as current as `store`.
    ///
    /// While a job updates the view, returns older contents if they reflect at least `min_index`,
    /// and is pending otherwise.
    pub(crate) fn read(
        &self,
        store: &Arc<Store>,
        export: Key,
        view: View,
        min_index: Option<u64>,
    ) -> Poll<Contents> {
        let slot = self.slot(store, export, view);
        let mut state = lock(&slot.state);
        if state.has_job {
            return state.outdated(store, min_index);
        }
        let is_current = state.index >= Some(store.index());
        // The cached contents may come from a later store, which another stream has read. Use them
        // only if no config entry has changed in between, because they could include instances that
        // were registered after the export ended.
        if is_current && state.config_index == store.config_index() {
            return Poll::Ready(state.contents.clone());
        }
        let keys = slot.view.changed_keys(store, state.index);
        let is_large = match &keys {
            Some(keys) => keys.len() > MAX_INLINE_INSTANCES,
            None => {
                state.contents.count() > MAX_INLINE_INSTANCES
                    || slot.view.group.keys(store).len() > MAX_INLINE_INSTANCES
            }
        };
        if let Some(jobs) = self.jobs.as_ref().filter(|_| is_large) {
            state.has_job = true;
            lock(jobs).push_back(ExportJob { slot: Arc::clone(&slot), store: Arc::clone(store) });
            return state.outdated(store, min_index);
        }
        let contents = slot.view.update(state.contents.clone(), store, keys);
        if !is_current {
            state.set(contents.clone(), store);
        }
        Poll::Ready(contents)
    }

    fn slot(&self, store: &Store, export: Key, view: View) -> Arc<Slot> {
        let views = self.views(export);
        let mut slots = lock(&views);
        if let Some(slot) = slots.iter().find(|slot| slot.view == view) {
            return Arc::clone(slot);
        }
        // Drop the views that were derived from older config entries. Otherwise every change of a
        // discovery chain would leave an unused view behind.
        let config_index = store.config_index();
        slots.retain(|slot| {
            !slot.view.depends_on_config() || lock(&slot.state).config_index >= config_index
        });
        let state = Mutex::new(SlotState { config_index, ..SlotState::default() });
        let slot = Arc::new(Slot { view, state });
        slots.push(Arc::clone(&slot));
        slot
    }

    fn views(&self, export: Key) -> Arc<Views> {
        let mut exports = lock(&self.exports);
        if let Some(views) = exports.by_name.get(&export).and_then(Weak::upgrade) {
            return views;
        }
        if exports.by_name.len() >= exports.prune_at {
            exports.by_name.retain(|_, views| views.strong_count() > 0);
            exports.prune_at = 2 * exports.by_name.len();
        }
        let views = Arc::default();
        exports.by_name.insert(export, Arc::downgrade(&views));
        views
    }
}

impl SlotState {
    /// Returns the outdated contents while a job updates them, provided that they reflect at least
    /// `min_index`. Is pending otherwise.
    fn outdated(&self, store: &Store, min_index: Option<u64>) -> Poll<Contents> {
        match self.index.zip(min_index) {
            Some((index, min)) if (min..store.index()).contains(&index) => {
                Poll::Ready(self.contents.clone())
            }
            _ => Poll::Pending,
        }
    }

    fn set(&mut self, contents: Contents, store: &Store) {
        self.contents = contents;
        self.index = Some(store.index());
        self.config_index = store.config_index();
    }
}

impl ExportJob {
    /// Updates the cache, without holding a lock for long.
    pub fn run(self) {
        let Slot { view, state } = &*self.slot;
        let index = lock(state).index;
        // Skip the update if the view already reflects a later store than the job's, because it
        // would take the view back to older data. The stream that queued the job gets its result
        // when it reads the view again with a later store.
        if index <= Some(self.store.index()) {
            let old = lock(state).contents.clone();
            let contents = view.update(old, &self.store, view.changed_keys(&self.store, index));
            lock(state).set(contents, &self.store);
        }
    }
}

impl Drop for ExportJob {
    fn drop(&mut self) {
        lock(&self.slot.state).has_job = false;
    }
}

/// Ignores poisoning, because contents are replaced only when they are complete.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
