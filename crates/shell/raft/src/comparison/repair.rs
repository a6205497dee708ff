//! Replaces a quarantined server's store with that of the majority.
//!
//! Raft ignores a snapshot of entries that a server has already applied, so this happens beneath
//! it: the server fetches a snapshot, applies its own later log entries to it, and swaps the stores
//! at one index. Its log and its vote are unchanged, so the cluster loses no failure tolerance.
//!
//! Any server of the majority can be the source, so a repair needs no leader.

use std::{sync::Arc, time::Duration};

use openraft::{Raft, async_runtime::watch::WatchReceiver};
use serde_bytes::{ByteBuf, Bytes};

use super::quarantine::{Quarantine, Record};
use crate::{
    identity::ServerInfo,
    log::LogStore,
    machine::{StateMachine, check_apply_version},
    membership::Configurator,
    message::{CompareRequest, CompareResponse, SnapshotChunk},
    rt,
    snapshot::transfer::{SnapshotReceiver, SnapshotSource},
    types::{TypeConfig, Vote},
    version::StoreVersion,
};

/// Delay after a failed attempt. It doubles up to [`MAX_RETRY_DELAY`].
const RETRY_DELAY: Duration = Duration::from_secs(1);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(30);
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// Time in which the source must write a snapshot, and this server must apply its last entry.
const SNAPSHOT_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(super) struct Repairer {
    pub(super) raft: Raft<TypeConfig, StateMachine>,
    pub(super) log: LogStore,
    pub(super) machine: StateMachine,
    pub(super) configurator: Arc<Configurator>,
    pub(super) quarantine: Quarantine,
    /// Held while a disputed state is written, which can outlast the request that began it.
    pub(super) saving: Arc<rt::channel::Mutex<()>>,
}

impl Repairer {
    pub(super) async fn run(&self) {
        let mut delay = RETRY_DELAY;
        loop {
            let record = self.quarantine.wait().await;
            match Box::pin(self.repair(&record)).await {
                Ok(index) => {
                    self.quarantine.end(index).await;
                    delay = RETRY_DELAY;
                }
                Err(error) => {
                    if record.divergence.error.as_ref() != Some(&error) {
                        failures::notice!(error, %error, "failed to repair this server's state; retrying");
                        self.quarantine.change(|it| it.divergence.error = Some(error)).await;
                    }
                    rt::sleep(delay).await;
                    delay = (delay * 2).min(MAX_RETRY_DELAY);
                }
            }
        }
    }

    /// Returns `true` while the state differs and is not saved, so that nothing may replace it.
    pub(super) fn lacks_copy(&self) -> bool {
        self.machine.snapshots().directory().is_some()
            && self.quarantine.divergence().is_some_and(|it| !it.is_repaired && it.copy.is_none())
    }

    /// Saves the differing state, because the others can be wrong. Returns its path.
    pub(super) async fn save_state(&self) -> std::io::Result<Option<String>> {
        let snapshots = self.machine.snapshots().clone();
        let version = self.machine.publisher().version();
        let saved = rt::run_blocking(move || snapshots.save_diverged(&version)).await;
        Ok(saved.map_err(std::io::Error::other)??.map(|path| path.display().to_string()))
    }

    /// Saves a state that differs without a majority, before a leader's snapshot can replace it.
    pub(super) async fn save_disputed(&self) {
        let Ok(saving) = self.saving.clone().try_lock_owned() else { return };
        let snapshots = self.machine.snapshots().clone();
        let version = self.machine.publisher().version();
        let saved = rt::run_blocking(move || {
            if let Err(error) = snapshots.save_disputed(&version) {
                tracing::warn!(%error, "failed to keep a copy of the differing state");
            }
            drop(saving);
        });
        let _ = saved.await;
    }

    /// Tries each source. Returns the Raft index at which the store was replaced.
    async fn repair(&self, record: &Record) -> Result<u64, String> {
        if self.lacks_copy() {
            let copy =
                self.save_state().await.map_err(|it| format!("cannot save its state: {it}"))?;
            self.quarantine.change(|record| record.divergence.copy = copy).await;
        }
        let mut error = "no other server is in the Raft configuration; to use this server's state, stop it and delete raft/snapshot-diverged.json".to_owned();
        for source in self.sources(record) {
            match self.repair_from(&source, record.divergence.index).await {
                Ok(index) => {
                    tracing::info!(source = %source.name, index, "repaired this server's state");
                    return Ok(index);
                }
                Err(cause) => error = format!("with the snapshot of {}: {cause}", source.name),
            }
        }
        Err(error)
    }

    /// Returns the servers of the majority, the leader first. If all of them have been replaced,
    /// returns the other voters.
    fn sources(&self, record: &Record) -> Vec<ServerInfo> {
        let view = &self.configurator.network.view;
        let mut others = self.configurator.servers();
        others.retain(|(server, _)| server.raft_id != view.local.raft_id);
        let was_equal = |server: &ServerInfo| record.sources.contains(&server.raft_id);
        let has_equal = others.iter().any(|(server, _)| was_equal(server));
        others.retain(|(server, is_voter)| if has_equal { was_equal(server) } else { *is_voter });
        let leader = view.leader.borrow().as_ref().map(|leader| leader.raft_id);
        let (first, rest): (Vec<_>, Vec<_>) =
            others.into_iter().map(|(server, _)| server).partition(|it| Some(it.raft_id) == leader);
        [first, rest].concat()
    }

    async fn repair_from(&self, source: &ServerInfo, compared_index: u64) -> Result<u64, String> {
        // The source is known to be right only from the compared index on, and this server can
        // continue a snapshot only from entries that it still has.
        let purged = self.raft.data_metrics().borrow_watched().purged;
        let min_index = compared_index.max(purged.map_or(0, |id| id.index));
        let version = self.fetch(source, min_index).await?;
        let view = &self.configurator.network.view;
        check_apply_version(&version.store, view.max_apply_version)?;
        let index = version.applied.map_or(0, |id| id.index);
        let applied = view.publisher.wait_applied(index);
        if rt::timeout_at(rt::now() + SNAPSHOT_TIMEOUT, applied).await.is_err() {
            return Err("this server has not received the entries that the snapshot covers".into());
        }
        let replaced = self.machine.replace_store(version, self.log.clone()).await;
        replaced.map_err(|error| error.to_string())
    }

    async fn fetch(&self, source: &ServerInfo, min_index: u64) -> Result<StoreVersion, String> {
        let receiver = SnapshotReceiver::new(self.machine.snapshots().clone());
        let deadline = rt::now() + SNAPSHOT_TIMEOUT;
        let mut position = None;
        loop {
            let request = CompareRequest::Snapshot { min_index, position };
            let response = self.configurator.network.compare(source, request, CHUNK_TIMEOUT);
            let (index, is_last, data) = match response.await?.1 {
                CompareResponse::Chunk { index, is_last, data } => (index, is_last, data),
                CompareResponse::Pending if rt::now() < deadline => {
                    rt::sleep(POLL_INTERVAL).await;
                    continue;
                }
                _ => return Err("that server did not write a snapshot; check its disk".into()),
            };
            let offset = position.map_or(0, |(_, offset)| offset);
            position = Some((index, offset + data.len() as u64));
            // The receiver does not read the vote.
            let vote = (&Vote::new(0, 0)).into();
            let chunk =
                SnapshotChunk { vote, transfer: index, offset, is_last, data: Bytes::new(&data) };
            let received = receiver.receive(&chunk).await.map_err(|error| error.to_string())?;
            if let Some(received) = received {
                return Ok(received.version);
            }
        }
    }

    /// Serves a chunk of the latest snapshot, after taking one that covers `min_index`.
    pub(super) async fn serve_chunk(
        &self,
        min_index: u64,
        position: Option<(u64, u64)>,
    ) -> Result<CompareResponse, String> {
        let view = &self.configurator.network.view;
        if view.is_quarantined() {
            return Err("its own state differs from the majority's".into());
        }
        if view.publisher.applied_index() < min_index {
            return Err(format!("it has not applied index {min_index}"));
        }
        let newest = self.machine.snapshots().newest();
        let newest = newest.and_then(|(meta, data)| Some((meta.last_log_id?.index, meta, data)));
        let Some((index, meta, data)) = newest.filter(|(index, ..)| *index >= min_index) else {
            self.raft.trigger().snapshot().await.map_err(|error| error.to_string())?;
            return Ok(CompareResponse::Pending);
        };
        let (expected, offset) = position.unwrap_or((index, 0));
        if expected != index {
            return Err("a newer snapshot has replaced the one in transfer".into());
        }
        let read = async { SnapshotSource::open(meta, data).await?.read_chunk(offset).await };
        let (data, is_last) =
            read.await.map_err(|error| format!("it cannot read its snapshot: {error}"))?;
        Ok(CompareResponse::Chunk { index, is_last, data: ByteBuf::from(data) })
    }
}
