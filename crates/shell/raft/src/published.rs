//! Publication of the latest store version and of committed batches to readers.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicU64, Ordering},
    },
};

use arc_swap::ArcSwap;
use parking_lot::{MappedMutexGuard, Mutex, MutexGuard};
use state::{Store, TableId, Touched};

use crate::{
    rt::{
        PlantedBug,
        channel::{Notify, broadcast, watch},
    },
    version::StoreVersion,
    watch::Watchers,
};

/// Maximum number of batches that a subscriber may lag before it must rescan.
const MAX_LAG_BATCHES: usize = 256;

/// A batch of commands that has been committed and applied.
#[derive(Debug)]
pub struct CommittedBatch {
    /// The store after the batch.
    pub store: Arc<Store>,
    /// Rows that the batch wrote or deleted, in order and possibly repeated.
    pub touched: Vec<Touched>,
}

/// An event delivered by a [`Subscription`].
#[derive(Clone, Debug)]
pub enum Change {
    /// The next committed batch of commands.
    Batch(Arc<CommittedBatch>),
    /// Batches were missed or the store was replaced; reload everything from `Consensus::store`.
    Rescan,
}

/// Stream of the batches committed after subscribing, optionally filtered by table.
///
/// Each unread batch keeps its version of the store in memory, so the owner must keep reading. A
/// task that only needs to be woken uses a [`TableWatch`].
#[derive(Debug)]
pub struct Subscription(broadcast::Receiver<Change>);

impl Subscription {
    /// Returns the next change, or `None` once Raft has stopped.
    pub async fn next(&mut self) -> Option<Change> {
        match self.0.recv().await {
            Ok(change) => Some(change),
            Err(broadcast::error::RecvError::Lagged(_)) => Some(Change::Rescan),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    }

    /// Returns the next change if one is waiting. Unlike polling [`Self::next`], this does not
    /// depend on the task's scheduling budget.
    pub fn try_next(&mut self) -> Option<Change> {
        match self.0.try_recv() {
            Ok(change) => Some(change),
            Err(broadcast::error::TryRecvError::Lagged(_)) => Some(Change::Rescan),
            Err(_) => None,
        }
    }
}

/// A signal that some tables have changed. It holds no data, however long it goes unread.
#[derive(Debug)]
pub struct TableWatch(watch::Receiver<()>);

impl TableWatch {
    /// Waits until a table has changed since the previous call, or since the watch was created.
    /// Returns `None` once Raft has stopped.
    pub async fn next(&mut self) -> Option<()> {
        self.0.changed().await.ok()
    }
}

/// The tables that a batch has changed. A batch can have too many rows to scan for each group.
struct TouchedTables([bool; 256]);

impl TouchedTables {
    fn of(touched: &[Touched]) -> Self {
        let mut tables = [false; 256];
        for row in touched {
            tables[usize::from(row.table as u8)] = true;
        }
        Self(tables)
    }

    fn contains(&self, table: TableId) -> bool {
        self.0[usize::from(table as u8)]
    }
}

/// A group of subscribers that share a table filter. Grouping lets a batch wake only the
/// subscribers that it affects; waking all of them would cost more than applying a single write.
struct SubscriberGroup {
    /// Table filter; `None` matches all tables.
    tables: Option<&'static [TableId]>,
    changes: broadcast::Sender<Change>,
    watches: watch::Sender<()>,
}

impl SubscriberGroup {
    fn matches(&self, touched: &TouchedTables) -> bool {
        let touches_any = |tables: &[TableId]| tables.iter().any(|table| touched.contains(*table));
        let has_receivers = self.changes.receiver_count() > 0 || !self.watches.is_closed();
        has_receivers && self.tables.is_none_or(touches_any)
    }

    fn notify(&self, change: &Change) {
        // Fails only if there are no receivers.
        let _ = self.changes.send(change.clone());
        self.watches.send_replace(());
    }
}

/// Publishes store versions to readers, blocking queries and subscribers. Only the applier
/// publishes.
pub(crate) struct Publisher {
    version: ArcSwap<StoreVersion>,
    watchers: Watchers,
    groups: Mutex<Vec<SubscriberGroup>>,
    applied_term: watch::Sender<u64>,
    /// Index of the last entry whose watchers have fired. Between the swap and that moment, the
    /// store is new but cached results are not yet invalidated.
    announced: AtomicU64,
    advanced: Notify,
    /// Raft index of the last comparison, with its store until that is taken for hashing.
    marked: Mutex<(u64, Option<Store>)>,
    has_marked: Notify,
}

impl Publisher {
    pub(crate) fn new(version: StoreVersion) -> Self {
        Self {
            announced: version.applied.map_or(0, |id| id.index).into(),
            version: ArcSwap::from_pointee(version),
            watchers: Watchers::default(),
            groups: Mutex::default(),
            applied_term: watch::channel(0).0,
            advanced: Notify::new(),
            marked: Mutex::default(),
            has_marked: Notify::new(),
        }
    }

    pub(crate) fn version(&self) -> Arc<StoreVersion> {
        self.version.load_full()
    }

    pub(crate) fn applied_index(&self) -> u64 {
        self.version.load().applied.map_or(0, |id| id.index)
    }

    pub(crate) async fn wait_applied(&self, index: u64) {
        loop {
            // Created before the check, so that no wakeup is lost.
            let advanced = self.advanced.notified();
            if self.announced.load(Ordering::Acquire) >= index {
                return;
            }
            advanced.await;
        }
    }

    /// Keeps the store at a comparison's index, which may lie in the middle of a batch.
    pub(crate) fn mark(&self, index: u64, store: Store) {
        *self.marked.lock() = (index, Some(store));
        self.has_marked.notify_one();
    }

    pub(crate) fn marked_index(&self) -> u64 {
        self.marked.lock().0
    }

    /// Waits for a marked store that has not been taken yet.
    pub(crate) async fn take_marked(&self) -> (u64, Store) {
        loop {
            {
                let mut marked = self.marked.lock();
                if let Some(store) = marked.1.take() {
                    return (marked.0, store);
                }
            }
            self.has_marked.notified().await;
        }
    }

    pub(crate) const fn watchers(&self) -> &Watchers {
        &self.watchers
    }

    /// Subscribes to the batches that change any of `tables`, or to all batches if `tables` is
    /// `None`.
    pub(crate) fn subscribe(&self, tables: Option<&'static [TableId]>) -> Subscription {
        Subscription(self.group(tables).changes.subscribe())
    }

    pub(crate) fn watch_tables(&self, tables: &'static [TableId]) -> TableWatch {
        TableWatch(self.group(Some(tables)).watches.subscribe())
    }

    /// Returns the group with the filter `tables`, and creates it if there is none.
    fn group(&self, tables: Option<&'static [TableId]>) -> MappedMutexGuard<'_, SubscriberGroup> {
        MutexGuard::map(self.groups(), |groups| {
            let position = groups.iter().position(|group| group.tables == tables);
            let position = position.unwrap_or_else(|| {
                let changes = broadcast::Sender::new(MAX_LAG_BATCHES);
                groups.push(SubscriberGroup { tables, changes, watches: watch::Sender::new(()) });
                groups.len() - 1
            });
            &mut groups[position]
        })
    }

    /// Subscribes to the term of the last entry whose watchers have fired.
    pub(crate) fn applied_term(&self) -> watch::Receiver<u64> {
        self.applied_term.subscribe()
    }

    /// Makes a version visible, then wakes blocking queries, then notifies subscribers. This order
    /// prevents lost wakeups (see [`crate::watch`]).
    pub(crate) fn publish(&self, version: StoreVersion, touched: Vec<Touched>) {
        let store = version.store.clone();
        let is_new = !Arc::ptr_eq(&store, &self.version.load().store);
        self.version.store(Arc::new(version));
        if is_new {
            self.watchers.fire(&touched);
            let tables = TouchedTables::of(&touched);
            let groups = self.groups();
            let interested: Vec<&SubscriberGroup> =
                groups.iter().filter(|group| group.matches(&tables)).collect();
            if !interested.is_empty() {
                let batch = Change::Batch(Arc::new(CommittedBatch { store, touched }));
                interested.iter().for_each(|group| group.notify(&batch));
            }
        }
        // Last, so that a read that waited finds the results that it depends on invalidated.
        self.announce();
    }

    /// Publishes a store version that does not derive from the current one, such as one restored
    /// from a snapshot. Wakes all blocking queries and makes all subscribers rescan.
    pub(crate) fn replace(&self, version: StoreVersion) {
        self.version.store(Arc::new(version));
        if !PlantedBug::LostWatch.is_planted() {
            self.watchers.fire_all();
        }
        self.groups().iter().for_each(|group| group.notify(&Change::Rescan));
        self.announce();
    }

    fn groups(&self) -> MutexGuard<'_, Vec<SubscriberGroup>> {
        self.groups.lock()
    }

    fn announce(&self) {
        self.announced.store(self.applied_index(), Ordering::Release);
        self.advanced.notify_waiters();
        let term = self.version.load().applied.map_or(0, |id| id.leader_id.term);
        self.applied_term.send_if_modified(|applied| {
            let is_new = *applied != term;
            *applied = term;
            is_new
        });
    }
}

impl fmt::Debug for Publisher {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Publisher").finish_non_exhaustive()
    }
}
