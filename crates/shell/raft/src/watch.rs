//! Watch registry for blocking queries. A query wakes only when a row that its result depends on
//! changes.
//!
//! To avoid lost wakeups, a reader registers, rechecks the latest store version, and only then
//! waits. A writer publishes the version before firing ([`crate::Consensus`]). A change is
//! therefore either visible in the recheck or fires the registration.

use std::{
    collections::{BTreeMap, HashMap},
    fmt,
    hash::{Hash, Hasher},
    mem,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use parking_lot::{Mutex, MutexGuard};
use state::{Dependency, Key, TableId, Touched};

use crate::rt::channel::Notify;

/// Approximate memory that a registration takes for each watched row or range, in bytes.
pub const WATCH_BYTES: usize = 200;
/// Capacity below which a table of watched keys is not shrunk.
const MIN_CAPACITY: usize = 64;

/// Shared handle to this server's watch registrations.
#[derive(Clone, Default)]
pub struct Watchers {
    inner: Arc<Inner>,
}

#[derive(Default)]
struct Inner {
    tables: Mutex<BTreeMap<TableId, TableWatches>>,
    next_id: AtomicU64,
}

/// Watched rows and prefixes of one table. A row change costs one lookup in `rows` and one per
/// distinct prefix *length*, regardless of the number of registrations.
#[derive(Default)]
struct TableWatches {
    rows: WatchedKeys,
    prefixes: BTreeMap<usize, WatchedKeys>,
}

type WatchedKeys = HashMap<WatchedKey, Waiters>;

/// A key that shares its memory with a registration's dependency, and is looked up by its bytes.
#[derive(PartialEq, Eq)]
struct WatchedKey(Key);

impl Hash for WatchedKey {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        self.0.bytes().hash(hasher);
    }
}

impl std::borrow::Borrow<[u8]> for WatchedKey {
    fn borrow(&self) -> &[u8] {
        self.0.bytes()
    }
}

/// The registrations waiting on one key, by registration ID. Most keys have only one, which needs
/// no allocation.
#[derive(Default)]
struct Waiters {
    first: Option<(u64, Arc<Signal>)>,
    others: BTreeMap<u64, Arc<Signal>>,
}

impl Waiters {
    fn insert(&mut self, id: u64, signal: Arc<Signal>) {
        if self.first.is_none() {
            self.first = Some((id, signal));
        } else {
            self.others.insert(id, signal);
        }
    }

    fn remove(&mut self, id: u64) {
        self.first.take_if(|(first, _)| *first == id);
        self.others.remove(&id);
    }

    fn is_empty(&self) -> bool {
        self.first.is_none() && self.others.is_empty()
    }

    fn into_signals(self) -> impl Iterator<Item = (u64, Arc<Signal>)> {
        self.first.into_iter().chain(self.others)
    }
}

#[derive(Default)]
struct Signal {
    fired: AtomicBool,
    wake: Notify,
}

impl Signal {
    fn fire(&self) {
        self.fired.store(true, Ordering::Release);
        self.wake.notify_waiters();
    }
}

impl Watchers {
    /// Registers a watch on these rows and ranges. A registration fires at most once; register
    /// again to keep waiting.
    pub fn register(&self, dependencies: &[Dependency]) -> Registration {
        let id = self.inner.next_id.fetch_add(1, Ordering::Relaxed);
        let signal = Arc::new(Signal::default());
        let mut tables = self.lock();
        for dependency in dependencies {
            let watches = tables.entry(dependency.table).or_default();
            let key = dependency.key.bytes();
            let keys = if dependency.exact {
                &mut watches.rows
            } else {
                watches.prefixes.entry(key.len()).or_default()
            };
            keys.entry(WatchedKey(dependency.key.clone())).or_default().insert(id, signal.clone());
        }
        drop(tables);
        Registration { id, signal, dependencies: dependencies.into(), watchers: self.clone() }
    }

    /// Wakes the registrations that depend on any of these rows. Must be called after the version
    /// is published.
    pub fn fire(&self, touched: &[Touched]) {
        let mut tables = self.lock();
        let mut woken: Vec<Waiters> = Vec::new();
        for Touched { table, key } in touched {
            if let Some(watches) = tables.get_mut(table) {
                watches.take_triggered(key.bytes(), &mut woken);
            }
        }
        drop(tables);
        woken.into_iter().flat_map(Waiters::into_signals).for_each(|(_, signal)| signal.fire());
    }

    /// Wakes all registrations, after the store was replaced.
    pub fn fire_all(&self) {
        let tables = mem::take(&mut *self.lock());
        let woken = tables.into_values().flat_map(|watches| {
            let ranges = watches.prefixes.into_values().flat_map(HashMap::into_values);
            watches.rows.into_values().chain(ranges)
        });
        // Merged by registration ID, so that the order does not depend on the hash maps.
        let signals: BTreeMap<_, _> = woken.flat_map(Waiters::into_signals).collect();
        signals.values().for_each(|signal| signal.fire());
    }

    /// Returns the number of distinct watched rows and ranges.
    pub fn watched_keys(&self) -> usize {
        let count = |watches: &TableWatches| {
            watches.rows.len() + watches.prefixes.values().map(HashMap::len).sum::<usize>()
        };
        self.lock().values().map(count).sum()
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<TableId, TableWatches>> {
        self.inner.tables.lock()
    }

    fn unregister(&self, id: u64, dependencies: &[Dependency]) {
        let mut tables = self.lock();
        for dependency in dependencies {
            if let Some(watches) = tables.get_mut(&dependency.table) {
                watches.unregister(id, dependency);
            }
        }
    }
}

impl TableWatches {
    /// Moves the registrations triggered by a change to `key` into `woken`. They are removed from
    /// the table because a registration fires only once.
    fn take_triggered(&mut self, key: &[u8], woken: &mut Vec<Waiters>) {
        woken.extend(remove_key(&mut self.rows, key));
        let mut emptied = false;
        for (length, ranges) in self.prefixes.range_mut(..=key.len()) {
            if let Some(waiters) = key.get(..*length).and_then(|prefix| remove_key(ranges, prefix))
            {
                woken.push(waiters);
                emptied |= ranges.is_empty();
            }
        }
        if emptied {
            self.prefixes.retain(|_, ranges| !ranges.is_empty());
        }
    }

    fn unregister(&mut self, id: u64, dependency: &Dependency) {
        let key = dependency.key.bytes();
        if dependency.exact {
            unregister_key(&mut self.rows, id, key);
        } else if let Some(ranges) = self.prefixes.get_mut(&key.len()) {
            unregister_key(ranges, id, key);
            if ranges.is_empty() {
                self.prefixes.remove(&key.len());
            }
        }
    }
}

fn unregister_key(keys: &mut WatchedKeys, id: u64, key: &[u8]) {
    if let Some(waiters) = keys.get_mut(key) {
        waiters.remove(id);
        if waiters.is_empty() {
            remove_key(keys, key);
        }
    }
}

/// Removes a key, and shrinks the table once most of it is unused.
fn remove_key(keys: &mut WatchedKeys, key: &[u8]) -> Option<Waiters> {
    // `HashMap::remove` hashes the key even if the map is empty.
    if keys.is_empty() {
        return None;
    }
    let waiters = keys.remove(key)?;
    keys.shrink_to((2 * keys.len()).max(MIN_CAPACITY));
    Some(waiters)
}

/// A reader's watch on a set of rows and ranges. Dropping it unregisters the watch.
pub struct Registration {
    id: u64,
    signal: Arc<Signal>,
    dependencies: Box<[Dependency]>,
    watchers: Watchers,
}

impl Registration {
    /// Waits until a watched row has changed. Cancel-safe.
    pub async fn changed(&self) {
        // Create the future before checking the flag, so that no wakeup is lost. `notify_waiters`
        // also wakes a `Notified` that has not been awaited yet.
        let woken = self.signal.wake.notified();
        if !self.has_changed() {
            woken.await;
        }
    }

    /// Fires the registration as if a watched row had changed.
    pub fn fire(&self) {
        self.signal.fire();
    }

    /// Returns the number of watched rows and ranges.
    pub fn watch_count(&self) -> usize {
        self.dependencies.len()
    }

    /// Returns `true` if a watched row has changed.
    pub fn has_changed(&self) -> bool {
        self.signal.fired.load(Ordering::Acquire)
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.watchers.unregister(self.id, &self.dependencies);
    }
}

impl fmt::Debug for Watchers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watchers").field("watched_keys", &self.watched_keys()).finish()
    }
}

impl fmt::Debug for Registration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Registration")
            .field("dependencies", &self.dependencies)
            .field("has_changed", &self.has_changed())
            .finish()
    }
}

#[cfg(test)]
mod tests;
