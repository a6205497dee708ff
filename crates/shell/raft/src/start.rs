//! Startup: opens the files, starts Raft, then spawns the background tasks.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::Arc,
};

use openraft::{BasicNode, Config, Raft, SnapshotPolicy};

use crate::{
    agreement, compaction,
    error::OpenError,
    failure::HealthTracker,
    leadership::{self, Leadership},
    log::{DiskLog, LogStore},
    machine::{StateMachine, check_apply_version},
    network::StubNetwork,
    options::{Options, Storage},
    propose::Proposer,
    rt::{self, AbortHandle, channel::watch},
    snapshot::Snapshots,
    types::TypeConfig,
    version::StoreVersion,
};

/// The components of a running Raft node.
pub(crate) struct RaftNode {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    pub(crate) proposer: Proposer,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) health: HealthTracker,
    pub(crate) server_address: String,
    pub(crate) tasks: Vec<AbortHandle>,
    pub(crate) has_new_log: bool,
}

impl Drop for RaftNode {
    /// Stops the background tasks and the log writer's retries, in case
    /// [`super::Consensus::shutdown`] was not called.
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.log.stop_retrying();
    }
}

/// Opens the storage and starts Raft.
pub(crate) async fn start(options: Options) -> Result<RaftNode, OpenError> {
    let storage = options.storage.clone();
    let opened = rt::run_blocking(move || open(&storage)).await;
    let opened = opened.map_err(|closed| OpenError::Start(closed.to_string()))??;
    start_with_storage(opened, options).await
}

/// Starts Raft on already opened storage.
pub(crate) async fn start_with_storage(
    opened: OpenedStorage,
    options: Options,
) -> Result<RaftNode, OpenError> {
    check_apply_version(&opened.version.store, options.apply_version).map_err(OpenError::Start)?;
    let (health, has_new_log) = (HealthTracker::default(), opened.disk.is_new());
    let start_error = |error: io::Error| OpenError::Start(error.to_string());
    let log = LogStore::start(opened.disk, opened.unsnapshotted_bytes, health.clone())
        .map_err(start_error)?;
    let machine = StateMachine::start(
        opened.version,
        opened.snapshots,
        health.clone(),
        options.apply_version,
    )
    .map_err(start_error)?;
    log.set_metrics(&options.metrics);
    machine.set_metrics(&options.metrics);
    let raft =
        Raft::new(opened.server_id, config()?, StubNetwork, log.clone(), machine.clone()).await;
    let raft = raft.map_err(|fatal| {
        let reason = health.fatal_reason();
        OpenError::Start(reason.map_or_else(|| fatal.to_string(), |reason| reason.to_string()))
    })?;

    let (sender, leadership) = watch::channel(Leadership::default());
    let applied_term = machine.publisher().applied_term();
    let leadership_task = leadership::track(raft.clone(), applied_term, sender, health.clone());
    let compaction_task = compaction::run(
        raft.clone(),
        log.clone(),
        machine.clone(),
        options.snapshot_after_bytes,
        options.snapshot_retry_after,
    );
    let tasks =
        vec![rt::spawn(leadership_task).abort_handle(), rt::spawn(compaction_task).abort_handle()];

    let proposer = Proposer::new(raft.clone(), machine.clone(), health.clone(), &options);
    let server_address = options.server_address.clone();
    let mut running = RaftNode {
        raft,
        log,
        machine,
        proposer,
        leadership,
        health,
        server_address,
        tasks,
        has_new_log,
    };
    if elect_if_sole_voter(&running, &options).await? {
        let version_task = agreement::raise_apply_version(
            running.proposer.clone(),
            running.machine.clone(),
            running.leadership.clone(),
            options.apply_version,
            running.health.clone(),
        );
        running.tasks.push(rt::spawn(version_task).abort_handle());
    }
    Ok(running)
}

/// An open log and its snapshots, verified to be consistent with each other.
pub(crate) struct OpenedStorage {
    disk: DiskLog,
    snapshots: Snapshots,
    version: StoreVersion,
    server_id: u64,
    unsnapshotted_bytes: u64,
}

impl OpenedStorage {
    /// Recovers the log and checks that it is consistent with the snapshots. Blocks on file I/O.
    pub(crate) fn new(
        disk: DiskLog,
        snapshots: Snapshots,
        version: StoreVersion,
    ) -> Result<Self, OpenError> {
        let applied = version.applied.map(|id| id.index);
        let log = disk.recover(applied)?;
        // Check this only for a single-server cluster. With several servers, a snapshot received
        // from the leader may briefly be ahead of the log.
        if version.membership.membership().voter_ids().eq([log.server_id]) {
            disk.check_covers_snapshot(applied)?;
        }
        Ok(Self {
            disk,
            snapshots,
            version,
            server_id: log.server_id,
            unsnapshotted_bytes: log.unsnapshotted_bytes,
        })
    }
}

/// Opens or creates the log and snapshots, and checks their consistency. Blocks on file I/O.
fn open(storage: &Storage) -> Result<OpenedStorage, OpenError> {
    let (disk, snapshots, version) = match storage {
        Storage::Memory => (DiskLog::in_memory()?, Snapshots::in_memory(), StoreVersion::default()),
        Storage::Directory(data) => {
            let directory = data.join("raft");
            create_directory(&directory)?;
            ensure_no_foreign_files(&directory)?;
            // Open the log before the snapshots, because opening the log locks the directory.
            let disk = DiskLog::open(&directory.join("raft.db"))?;
            let (snapshots, version) = Snapshots::open(&directory)?;
            for changed in [&directory, data] {
                let synced = File::open(changed).and_then(|directory| directory.sync_all());
                synced.map_err(|source| OpenError::Io {
                    action: "sync",
                    path: changed.clone(),
                    source,
                })?;
            }
            (disk, snapshots, version)
        }
    };
    OpenedStorage::new(disk, snapshots, version)
}

/// Creates an owner-only directory, because the store contains secrets.
fn create_directory(directory: &Path) -> Result<(), OpenError> {
    let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    created.map_err(|source| OpenError::Io { action: "create", path: directory.into(), source })
}

/// Rejects a directory that contains another program's files. Starting there would silently create
/// a new, empty cluster instead of the one that the operator expects.
fn ensure_no_foreign_files(directory: &Path) -> Result<(), OpenError> {
    let failed = |source| OpenError::Io { action: "list", path: directory.into(), source };
    // Detect a Consul server's data by `peers.info`. Consul writes that file with every log
    // backend, whereas its log may be named `raft.db` just like Proconsul's.
    if directory.join("peers.info").try_exists().map_err(failed)? {
        let reason = "it contains the data of a HashiCorp Consul server; move it elsewhere or use another data directory, and restore that server's state from a snapshot: see docs/start/migrating.md";
        return Err(OpenError::Corrupt { path: directory.into(), reason: reason.to_owned() });
    }
    if directory.join("raft.db").try_exists().map_err(failed)? {
        return Ok(());
    }
    for file in fs::read_dir(directory).map_err(failed)? {
        let name = file.map_err(failed)?.file_name().to_string_lossy().into_owned();
        // Allow `lost+found`, because the directory may be the mount point of an ext4 file system.
        if !name.starts_with("raft.db") && !name.starts_with("snapshot-") && name != "lost+found" {
            let reason = format!(
                "it contains {name:?}, which belongs to another program; use a different data directory"
            );
            return Err(OpenError::Corrupt { path: directory.into(), reason });
        }
    }
    Ok(())
}

fn config() -> Result<Arc<Config>, OpenError> {
    let config = Config {
        cluster_name: "consul".into(),
        // These timeouts matter only in multi-server clusters. They are long because heartbeats
        // only waste CPU on a single server, and a single server's election does not wait for them.
        heartbeat_interval: 5_000,
        election_timeout_min: 15_000,
        election_timeout_max: 30_000,
        enable_pre_vote: Some(true),
        // Start a new term at every startup. Applying its first entry proves that all earlier
        // entries are applied.
        enable_leader_restore: Some(false),
        // Disable openraft's automatic snapshots and purges. The `compaction` module triggers both
        // based on the log's size.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|error| OpenError::Start(error.to_string()))
}

/// Bootstraps a cluster if configured. If this server is the only voter, triggers its election and
/// returns `true`.
async fn elect_if_sole_voter(
    RaftNode { raft, health, .. }: &RaftNode,
    options: &Options,
) -> Result<bool, OpenError> {
    let start_error = |error: &dyn std::fmt::Display| OpenError::Start(error.to_string());
    let server = *raft.node_id();
    let voters = raft.with_raft_state(|state| {
        let membership = &state.membership_state;
        membership.effective().voter_ids().collect::<Vec<u64>>()
    });
    let voters = voters.await.map_err(|fatal| start_error(&fatal))?;
    let is_new = voters.is_empty() && options.bootstrap;
    if is_new {
        let node = BasicNode::new(&options.server_address);
        tokio::select! {
            created = raft.initialize(BTreeMap::from([(server, node)])) => created.map_err(|error| start_error(&error))?,
            reason = health.wait_for_rejection() => return Err(OpenError::Start(reason.to_string())),
        }
    }
    let is_sole_voter = is_new || voters == [server];
    if is_sole_voter {
        raft.trigger().elect(false).await.map_err(|fatal| start_error(&fatal))?;
    }
    Ok(is_sole_voter)
}
