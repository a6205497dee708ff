//! Swaps the store for another server's, without changing the applied index.

use std::{io, sync::Arc};

use openraft::{RaftLogReader, storage::RaftLogStorage};

use super::{
    StateMachine,
    applier::{Applier, Job},
};
use crate::{
    failure::HealthTracker, log::LogStore, published::Publisher, rt, version::StoreVersion,
};

impl StateMachine {
    /// Applies the entries after `version` to it, makes the result the store, and replaces all
    /// snapshots. Returns the index of the swap. This server must have applied `version`'s entries.
    pub(crate) async fn replace_store(
        &self,
        version: StoreVersion,
        mut log: LogStore,
    ) -> io::Result<u64> {
        // Replay most entries without pausing the state machine, and only the rest under its lock.
        let version = self.replay(version, &mut log, self.publisher.applied_index()).await?;
        let gate = self.gate.lock().await;
        let version = self.replay(version, &mut log, self.publisher.applied_index()).await?;
        if version.applied != self.publisher.version().applied {
            return Err(io::Error::other("the snapshot does not belong to this server's log"));
        }
        self.submit(|done| Job::Install { version, done }).await?;
        let index = self.publisher.applied_index();
        drop(gate);
        self.replace_snapshots().await?;
        Ok(index)
    }

    /// Makes the published version the only snapshot.
    pub(crate) async fn replace_snapshots(&self) -> io::Result<()> {
        self.builder.replace_snapshots(&self.publisher).await
    }

    /// Returns the state after all durable entries, which on a sole voter are all committed.
    pub(crate) async fn with_whole_log(&self, mut log: LogStore) -> io::Result<StoreVersion> {
        let last = log.synced_index();
        self.replay(StoreVersion::clone(&self.publisher.version()), &mut log, last).await
    }

    /// Brings `version` up to the index `last`, without publishing anything.
    async fn replay(
        &self,
        version: StoreVersion,
        log: &mut LogStore,
        last: u64,
    ) -> io::Result<StoreVersion> {
        let end = last + 1;
        let mut reader = log.get_log_reader().await;
        let scratch = Arc::new(Publisher::new(version.clone()));
        let mut applier =
            Applier::new(version, scratch.clone(), HealthTracker::default(), state::APPLY_VERSION);
        applier.marker = self.marker.clone();
        while scratch.applied_index() + 1 < end {
            let next = scratch.applied_index() + 1;
            let entries = reader.limited_get_log_entries(next, end).await?;
            if entries.first().is_none_or(|first| first.log_id.index != next) {
                return Err(io::Error::other(
                    "the entries after the snapshot are purged or damaged",
                ));
            }
            let applied = rt::run_blocking(move || {
                let entries = entries.into_iter().map(|entry| (entry, None)).collect();
                applier.apply(entries).map(|()| applier)
            });
            applier = applied.await.map_err(io::Error::other)??;
        }
        Ok(StoreVersion::clone(&scratch.version()))
    }

    /// Applies a command to this server's store only.
    #[cfg(any(test, feature = "test-util"))]
    pub(crate) async fn plant_difference(&self, command: state::Command) -> io::Result<()> {
        let _gate = self.gate.lock().await;
        let mut version = StoreVersion::clone(&self.publisher.version());
        let store = Arc::make_mut(&mut version.store);
        let envelope = state::Envelope {
            format: state::FORMAT,
            now: store.now(),
            request_id: rt::request_id(),
            command,
        };
        store.apply(self.publisher.applied_index(), &envelope);
        self.submit(|done| Job::Install { version, done }).await
    }
}
