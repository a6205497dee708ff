//! Works out once per commit which peering streams it affects, and wakes only those.
//!
//! Each stream has an [`Inbox`] in which the changes to its exports accumulate. `Inbox::take` first
//! dispatches all published commits, and then returns the changes with the resulting store. A
//! stream that slept through any number of commits can therefore confirm the latest index to its
//! peer, and never reads a store in which an export is revoked without being told so.

mod partition;
mod pending;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{PeerName, Str, tenancy::DEFAULT};
use parking_lot::Mutex;
use peering::ExportsChanged;
use raft::{Change, Subscription, rt::channel::Notify};
use state::{Store, TableId, Touched, exports::Affected, imports};

use self::{partition::Partition, pending::Pending};
use super::streams::StreamRegistry;
use crate::{replica::Replica, tasks::Tasks};

#[derive(Debug)]
pub(super) struct Dispatcher {
    replica: Replica,
    /// The registry of streams. Its lock is taken after that of `state`.
    streams: Arc<StreamRegistry>,
    /// `None` without streams, so that commits then cost nothing.
    state: Mutex<Option<State>>,
    activated: Notify,
}

#[derive(Debug)]
struct State {
    changes: Subscription,
    /// The store after the last commit that was dispatched.
    store: Arc<Store>,
    partitions: BTreeMap<Str, Partition>,
    slots: BTreeMap<u64, Slot>,
    last_slot: u64,
    /// Slots of the streams that exceed an import quota.
    awaiting_capacity: BTreeSet<u64>,
}

/// The dispatcher's half of an [`Inbox`].
#[derive(Debug)]
struct Slot {
    id: Str,
    pending: Pending,
    wake: Arc<Notify>,
}

impl Dispatcher {
    pub(super) fn new(replica: Replica, streams: Arc<StreamRegistry>) -> Self {
        Self { replica, streams, state: Mutex::default(), activated: Notify::new() }
    }

    /// Opens the inbox of a new stream of the peering `id`.
    pub(super) fn subscribe(self: &Arc<Self>, id: &Str, partition: &Str, peer: &PeerName) -> Inbox {
        let mut state = self.state.lock();
        let state = state.get_or_insert_with(|| {
            self.activated.notify_one();
            State {
                changes: self.replica.consensus().subscribe(),
                store: self.replica.store(),
                partitions: BTreeMap::new(),
                slots: BTreeMap::new(),
                last_slot: 0,
                awaiting_capacity: BTreeSet::new(),
            }
        });
        state.last_slot += 1;
        let slot = state.last_slot;
        let wake = Arc::default();
        let pending = Pending::default();
        state.slots.insert(slot, Slot { id: id.clone(), pending, wake: Arc::clone(&wake) });
        let entry = state.partitions.entry(partition.clone());
        entry.or_insert_with(|| Partition::new(&state.store, partition)).add(peer, slot);
        Inbox {
            dispatcher: Arc::clone(self),
            slot,
            partition: partition.clone(),
            peer: peer.clone(),
            wake,
            awaits_capacity: false,
        }
    }

    /// Dispatches commits as they are published, until the server stops.
    pub(super) async fn run(&self, tasks: &Tasks) {
        let dispatching = async {
            loop {
                self.activated.notified().await;
                // This subscription only wakes the loop. `catch_up` reads the batches under the
                // lock, in whichever task needs them first.
                let mut commits = self.replica.consensus().subscribe();
                while self.catch_up() && commits.next().await.is_some() {}
            }
        };
        tokio::select! {
            biased;
            () = tasks.stopping() => {}
            _ = dispatching => {}
        }
    }

    /// Dispatches all published commits, after which the registry shows the affected streams as
    /// not synced. Returns `false` if there is no stream.
    pub(super) fn catch_up(&self) -> bool {
        self.state.lock().as_mut().map(|state| self.drain(state)).is_some()
    }

    fn drain(&self, state: &mut State) {
        while let Some(change) = state.changes.try_next() {
            match change {
                // Skip a batch that is older than `state.store`. That store was read after
                // subscribing, so it may already contain the first batches.
                Change::Batch(batch) if batch.store.index() < state.store.index() => {}
                Change::Batch(batch) => {
                    let before = std::mem::replace(&mut state.store, Arc::clone(&batch.store));
                    state.wake_importers(&before, &batch.touched);
                    state.wake_exporters(&batch.touched, &self.streams);
                }
                Change::Rescan => {
                    state.changes = self.replica.consensus().subscribe();
                    state.store = self.replica.store();
                    for (name, partition) in &mut state.partitions {
                        partition.reload(&state.store, name, &mut |_, _| {});
                    }
                    for slot in state.slots.values_mut() {
                        slot.pending.add_everything();
                        slot.notify(state.store.index(), &self.streams);
                    }
                }
            }
        }
    }
}

impl State {
    fn wake_importers(&self, before: &Store, touched: &[Touched]) {
        if before.apply_version() != self.store.apply_version()
            || touched.iter().any(|row| row.table == TableId::ImportQuota)
        {
            self.slots.values().for_each(|slot| slot.wake.notify_one());
        } else if imports::total_usage(before) != imports::total_usage(&self.store) {
            let waiting = self.awaiting_capacity.iter().filter_map(|slot| self.slots.get(slot));
            waiting.for_each(|slot| slot.wake.notify_one());
        }
    }

    fn wake_exporters(&mut self, touched: &[Touched], streams: &StreamRegistry) {
        let mut woken = BTreeSet::new();
        for name in Affected::partitions(touched) {
            let partition = self.partitions.get_mut(name.as_str());
            if partition.is_none() && name != DEFAULT {
                continue;
            }
            let affected = Affected::from_touched(&self.store, &name, touched);
            if let Some(partition) = partition {
                partition.route(&self.store, &name, &affected, &mut |number, update| {
                    if let Some(slot) = self.slots.get_mut(&number) {
                        update(&mut slot.pending);
                        woken.insert(number);
                    }
                });
            }
            if name == DEFAULT && (affected.roots || affected.removals || affected.addresses) {
                for (number, slot) in &mut self.slots {
                    slot.pending.add_cluster_changes(&affected);
                    woken.insert(*number);
                }
            }
        }
        for slot in woken.iter().filter_map(|number| self.slots.get(number)) {
            slot.notify(self.store.index(), streams);
        }
    }
}

impl Slot {
    fn notify(&self, index: u64, streams: &StreamRegistry) {
        streams.mark_affected(&self.id, index);
        self.wake.notify_one();
    }
}

/// One stream's subscription to the commits that affect it.
#[derive(Debug)]
pub(super) struct Inbox {
    dispatcher: Arc<Dispatcher>,
    slot: u64,
    partition: Str,
    peer: PeerName,
    wake: Arc<Notify>,
    awaits_capacity: bool,
}

impl Inbox {
    /// Waits until the stream's exports or import quota may have changed. Cancel safe.
    pub(super) async fn changed(&self) {
        self.wake.notified().await;
    }

    /// Returns the latest store, and all changes to the stream's exports since the last call.
    pub(super) fn take(&self) -> (Arc<Store>, ExportsChanged) {
        let taken = self.dispatcher.state.lock().as_mut().and_then(|state| {
            self.dispatcher.drain(state);
            let pending = std::mem::take(&mut state.slots.get_mut(&self.slot)?.pending);
            Some((Arc::clone(&state.store), pending))
        });
        let (store, pending) = taken.expect("a slot exists until its inbox is dropped");
        let change = pending.into_change(&store, &self.partition, &self.peer);
        (store, change)
    }

    /// Sets whether the imports of other peerings wake the stream, since they may free capacity.
    pub(super) fn await_capacity(&mut self, is_waiting: bool) {
        if std::mem::replace(&mut self.awaits_capacity, is_waiting) == is_waiting {
            return;
        }
        let mut state = self.dispatcher.state.lock();
        let Some(state) = state.as_mut() else { return };
        if is_waiting {
            state.awaiting_capacity.insert(self.slot);
            // Wake the stream once, because capacity may have been freed since it read the quota.
            self.wake.notify_one();
        } else {
            state.awaiting_capacity.remove(&self.slot);
        }
    }
}

impl Drop for Inbox {
    fn drop(&mut self) {
        let mut guard = self.dispatcher.state.lock();
        let Some(state) = guard.as_mut() else { return };
        state.slots.remove(&self.slot);
        state.awaiting_capacity.remove(&self.slot);
        if let Some(partition) = state.partitions.get_mut(&self.partition) {
            partition.remove(&self.peer, self.slot);
            if partition.is_empty() {
                state.partitions.remove(&self.partition);
            }
        }
        if state.slots.is_empty() {
            *guard = None;
        }
    }
}

#[cfg(test)]
mod tests;
