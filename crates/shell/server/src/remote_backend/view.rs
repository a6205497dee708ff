//! The standing subscription to partitions, namespaces, the leader and the peering switch.
//!
//! It also notices when the server in use is cut off from the leader, or hears the leader but
//! applies nothing, as with a full disk. Such a server would keep blocked readers waiting while the
//! cluster changes, so the agent moves to the next.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use model::{Tenancy, tenancy::DEFAULT, tenancy_version::TenancyVersion};
use parking_lot::Mutex;
use raft::rt::{self, channel::watch};
use state::ApplyError;

use super::upstream::{Fetched, SILENCE, Upstream};
use crate::{
    Consistency, RpcError,
    forward::{Route, decode},
    read::message::{ClusterView, Subject, Target, Version, namespace_digest, partition_digest},
};

/// Duration of a watch. It is short because its replies keep the highest index seen recent, without
/// which a server cannot tell whether a resent write was applied.
const WATCH_TIME: Duration = Duration::from_secs(4);
/// Time without a leader after which the next server is tried. Most elections are shorter.
const LEADERLESS_TIMEOUT: Duration = Duration::from_secs(2);

/// Before the first reply, every name is taken to exist. A request then fails for the lack of a
/// server, or is a local registration, which must not depend on one.
#[derive(Debug)]
pub(super) struct View {
    upstream: Arc<Upstream>,
    latest: Mutex<Option<Latest>>,
    /// Set if the last reply came from a server that lags.
    is_lagging: AtomicBool,
    pub(super) denies_calls_by_default: watch::Sender<bool>,
}

#[derive(Debug)]
struct Latest {
    view: ClusterView,
    /// Epoch and index up to which the view includes every write.
    position: (u64, u64),
}

impl View {
    pub(super) fn new(upstream: Arc<Upstream>) -> Arc<Self> {
        Arc::new(Self {
            upstream,
            latest: Mutex::default(),
            is_lagging: AtomicBool::default(),
            denies_calls_by_default: watch::Sender::new(false),
        })
    }

    pub(super) fn is_known(&self) -> bool {
        self.latest.lock().is_some()
    }

    pub(super) fn has_leader(&self) -> bool {
        self.with(|view| view.leader.is_some()).unwrap_or(false)
    }

    /// Returns `true` if the server in use keeps up with a leader, so that its silence on a watch
    /// means that the result is unchanged.
    pub(super) fn is_server_current(&self) -> bool {
        self.has_leader() && !self.is_lagging.load(Relaxed)
    }

    pub(super) fn leader(&self) -> Option<String> {
        self.with(|view| view.leader.clone()).flatten()
    }

    pub(super) fn is_peering_enabled(&self) -> Option<bool> {
        self.with(|view| view.peering)
    }

    pub(super) fn has_partition(&self, partition: &str) -> bool {
        !matches!(self.require_partition(partition), Err(ApplyError::UnknownPartition(_)))
    }

    pub(super) fn has_namespace(&self, tenancy: &Tenancy) -> bool {
        &*tenancy.namespace == DEFAULT
            || self
                .with(|view| view.namespaces.contains(&namespace_digest(tenancy)))
                .unwrap_or(true)
    }

    pub(super) fn tenancy_version(&self, tenancy: &Tenancy) -> Option<TenancyVersion> {
        self.with(|view| {
            let (history, index) = view.observed_at.clone()?;
            let create_index = view.create_indexes.get(&namespace_digest(tenancy)).copied();
            Some(TenancyVersion { history, index, create_index })
        })?
    }

    pub(super) fn require_partition(&self, partition: &str) -> Result<(), ApplyError> {
        if partition == DEFAULT {
            return Ok(());
        }
        match self.with(|view| view.partitions.get(&partition_digest(partition)).copied()) {
            None | Some(Some(false)) => Ok(()),
            Some(Some(true)) => Err(ApplyError::TenancyDeleting {
                kind: "partition".into(),
                name: partition.into(),
            }),
            Some(None) => Err(ApplyError::UnknownPartition(partition.into())),
        }
    }

    /// Makes the view include every acknowledged write, if a server answers soon.
    pub(super) async fn refresh(&self) {
        let read = self.read(Consistency::Default);
        drop(rt::timeout_at(rt::now() + 2 * SILENCE, Box::pin(read)).await);
    }

    /// Keeps the view up to date. Never returns.
    pub(super) async fn follow(&self) {
        let (target, servers) = (Target::anonymous(Subject::View), &self.upstream.servers);
        loop {
            let mut known = self.read(Consistency::Stale).await.ok();
            if known.is_none() {
                self.forget_leader();
                drop(rt::timeout_at(rt::now() + SILENCE, servers.changed()).await);
            }
            while let Some(version) = known {
                let (server, has_leader) = (servers.target(), self.has_leader());
                let watch = self.upstream.watch(
                    &target,
                    Consistency::Stale,
                    version,
                    WATCH_TIME,
                    Duration::default,
                );
                known = tokio::select! {
                    biased;
                    fetched = watch => {
                        let version = fetched.and_then(|fetched| self.store(fetched).ok());
                        if version.is_some() && self.is_lagging.load(Relaxed) {
                            server.inspect(|server| servers.failed(server));
                            None
                        } else {
                            version
                        }
                    }
                    () = rt::sleep(LEADERLESS_TIMEOUT), if !has_leader => {
                        server.inspect(|server| servers.failed(server));
                        None
                    }
                };
            }
            // A server that accepts reads and drops watches must not cause a busy loop.
            rt::sleep(SILENCE / 20).await;
        }
    }

    async fn read(&self, consistency: Consistency) -> Result<Version, RpcError> {
        self.store(self.upstream.read(&Target::anonymous(Subject::View), consistency, None).await)
    }

    fn store(&self, fetched: Result<Fetched, RpcError>) -> Result<Version, RpcError> {
        let Fetched { meta, body, epoch, .. } = fetched?;
        self.is_lagging.store(meta.is_lagging(), Relaxed);
        if let Some(body) = body {
            let (view, position) = (decode::<ClusterView>(&body.0)?, (epoch, meta.covers));
            if let Some(denies) = view.denies_calls_by_default {
                self.denies_calls_by_default
                    .send_if_modified(|known| std::mem::replace(known, denies) != denies);
            }
            match &mut *self.latest.lock() {
                Some(latest) if position < latest.position => latest.view.leader = view.leader,
                latest => *latest = Some(Latest { view, position }),
            }
        }
        Ok(meta.version)
    }

    fn forget_leader(&self) {
        if let Some(latest) = &mut *self.latest.lock() {
            latest.view.leader = None;
        }
    }

    fn with<T>(&self, read: impl FnOnce(&ClusterView) -> T) -> Option<T> {
        self.latest.lock().as_ref().map(|latest| read(&latest.view))
    }
}
