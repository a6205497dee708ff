//! What readers see: the newest version, and each committed batch of commands.

use std::{fmt, sync::Arc};

use arc_swap::ArcSwap;
use parking_lot::{Mutex, MutexGuard};
use state::{Store, TableId, Touched};

use crate::{
    rt::channel::{broadcast, watch},
    version::Version,
    watch::Watchers,
};

/// Number of batches that a subscriber may lag behind. After that it must read everything anew.
const BACKLOG: usize = 256;

/// A committed batch of commands.
#[derive(Debug)]
pub struct Published {
    /// The store after the batch.
    pub store: Arc<Store>,
    /// Every row that the batch wrote or deleted, in order; a row may be named more than once.
    pub touched: Vec<Touched>,
}

/// What a [`Subscription`] yields.
#[derive(Clone, Debug)]
pub enum Change {
    /// The next batch.
    Batch(Arc<Published>),
    /// Batches were missed, or the store was replaced as a whole: read everything anew from
    /// `Consensus::store`.
    Rescan,
}

/// The committed batches since the moment of subscribing, or those that changed some tables.
#[derive(Debug)]
pub struct Subscription(broadcast::Receiver<Change>);

impl Subscription {
    /// The next change; `None` once this server's consensus has ended.
    pub async fn next(&mut self) -> Option<Change> {
        match self.0.recv().await {
            Ok(change) => Some(change),
            Err(broadcast::error::RecvError::Lagged(_)) => Some(Change::Rescan),
            Err(broadcast::error::RecvError::Closed) => None,
        }
    }
}

/// Those who want to hear of the same tables. Others are not woken: for a single write that would
/// cost more than the write.
struct Audience {
    /// `None`: all tables.
    tables: Option<&'static [TableId]>,
    changes: broadcast::Sender<Change>,
}

impl Audience {
    fn wants(&self, touched: &[Touched]) -> bool {
        let is_wanted = |tables: &[TableId]| touched.iter().any(|row| tables.contains(&row.table));
        self.changes.receiver_count() > 0 && self.tables.is_none_or(is_wanted)
    }

    fn tell(&self, change: &Change) {
        // An error only means that nobody listens any more.
        let _ = self.changes.send(change.clone());
    }
}

/// The sending side. It applies writes; everybody else only reads.
pub(crate) struct Publisher {
    version: ArcSwap<Version>,
    watchers: Watchers,
    audiences: Mutex<Vec<Audience>>,
    applied_term: watch::Sender<u64>,
}

impl Publisher {
    pub(crate) fn new(version: Version) -> Self {
        Self {
            version: ArcSwap::from_pointee(version),
            watchers: Watchers::default(),
            audiences: Mutex::default(),
            applied_term: watch::channel(0).0,
        }
    }

    /// The newest version.
    pub(crate) fn version(&self) -> Arc<Version> {
        self.version.load_full()
    }

    pub(crate) const fn watchers(&self) -> &Watchers {
        &self.watchers
    }

    /// Subscribes to all batches, or to those that change one of these tables.
    pub(crate) fn subscribe(&self, tables: Option<&'static [TableId]>) -> Subscription {
        let mut audiences = self.audiences();
        if let Some(audience) = audiences.iter().find(|audience| audience.tables == tables) {
            return Subscription(audience.changes.subscribe());
        }
        let (changes, subscription) = broadcast::channel(BACKLOG);
        audiences.push(Audience { tables, changes });
        Subscription(subscription)
    }

    /// The term of the last applied entry. Receivers are woken only when the term changes.
    pub(crate) fn applied_term(&self) -> watch::Receiver<u64> {
        self.applied_term.subscribe()
    }

    /// Makes a version visible, then wakes the readers that wait for these rows, then tells the
    /// subscribers. In this order no wake-up is lost (see [`crate::watch`]).
    pub(crate) fn publish(&self, version: Version, touched: Vec<Touched>) {
        let store = version.store.clone();
        let is_new = !Arc::ptr_eq(&store, &self.version.load().store);
        self.swap(version);
        if is_new {
            self.watchers.fire(&touched);
            let audiences = self.audiences();
            let wanting: Vec<&Audience> =
                audiences.iter().filter(|audience| audience.wants(&touched)).collect();
            if !wanting.is_empty() {
                let batch = Change::Batch(Arc::new(Published { store, touched }));
                wanting.iter().for_each(|audience| audience.tell(&batch));
            }
        }
    }

    /// Publishes a version that does not follow from the previous one, such as one from a snapshot.
    pub(crate) fn replace(&self, version: Version) {
        self.swap(version);
        self.watchers.fire_all();
        self.audiences().iter().for_each(|audience| audience.tell(&Change::Rescan));
    }

    fn audiences(&self) -> MutexGuard<'_, Vec<Audience>> {
        self.audiences.lock()
    }

    fn swap(&self, version: Version) {
        let term = version.applied.map_or(0, |id| id.leader_id.term);
        self.version.store(Arc::new(version));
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
