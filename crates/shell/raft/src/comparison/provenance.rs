//! Tracks if this server's state was loaded from a snapshot since it was last compared.
//!
//! Such a state asks for a comparison at once. If the snapshot was a leader's, the state is also a
//! *copy*: it has that leader's faults, so it is no evidence against another server.

use std::{
    io,
    sync::atomic::{AtomicU64, Ordering},
};

use parking_lot::Mutex;

use crate::{
    rt::{self, PlantedBug, channel},
    snapshot::Snapshots,
};

pub(crate) struct Provenance {
    snapshots: Snapshots,
    /// Raft index of the last snapshot that was loaded. Earlier comparisons do not cover it.
    loaded_at: AtomicU64,
    /// A random ID, so that a leader serves each request only once.
    request: Mutex<Option<u64>>,
    changing: channel::Mutex<()>,
}

impl Provenance {
    pub(super) fn new(snapshots: Snapshots) -> Self {
        let request = Mutex::new(snapshots.newest().map(|_| rt::random()));
        Self { snapshots, loaded_at: 0.into(), request, changing: channel::Mutex::default() }
    }

    pub(crate) fn is_copy(&self) -> bool {
        self.snapshots.is_unconfirmed_copy() && !PlantedBug::CopyOutvotesOriginal.is_planted()
    }

    pub(crate) fn comparison_request(&self) -> Option<u64> {
        *self.request.lock()
    }

    /// Must precede the installation of a leader's snapshot.
    pub(super) async fn record_copy(&self, index: u64) -> io::Result<()> {
        let _changing = self.changing.lock().await;
        self.loaded_at.store(index, Ordering::SeqCst);
        self.store(true).await?;
        *self.request.lock() = Some(rt::random());
        Ok(())
    }

    /// Records that this server took part in the comparison at `index`, and if all voters were
    /// equal.
    pub(super) async fn record_comparison(&self, index: u64, are_all_equal: bool) {
        let _changing = self.changing.lock().await;
        if index <= self.loaded_at.load(Ordering::SeqCst) {
            return;
        }
        *self.request.lock() = None;
        if are_all_equal && let Err(error) = self.store(false).await {
            tracing::warn!(%error, "failed to record the result of a comparison; check the disk");
        }
    }

    async fn store(&self, is_copy: bool) -> io::Result<()> {
        let snapshots = self.snapshots.clone();
        let stored = rt::run_blocking(move || snapshots.set_unconfirmed_copy(is_copy)).await;
        stored.map_err(io::Error::other)?
    }
}
