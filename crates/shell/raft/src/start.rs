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
    failure::Failure,
    leadership::{self, Leadership},
    log::{Disk, LogStore},
    machine::{Machine, check_apply_version},
    network::NoOtherServers,
    options::{Options, Storage},
    propose::Proposer,
    rt::{self, AbortHandle, channel::watch},
    snapshot::Snapshots,
    types::TypeConfig,
    version::Version,
};

/// The components of a running Raft node.
pub(crate) struct Running {
    pub(crate) raft: Raft<TypeConfig, Machine>,
    pub(crate) log: LogStore,
    pub(crate) machine: Machine,
    pub(crate) proposer: Proposer,
    pub(crate) leadership: watch::Receiver<Leadership>,
    pub(crate) failure: Failure,
    pub(crate) server_address: String,
    pub(crate) tasks: Vec<AbortHandle>,
    pub(crate) has_new_log: bool,
}

impl Drop for Running {
    /// Stops the tasks and the writer even without [`super::Consensus::shutdown`].
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.log.stop_retrying();
    }
}

/// Opens the storage and starts Raft.
pub(crate) async fn start(options: Options) -> Result<Running, OpenError> {
    let storage = options.storage.clone();
    let opened = rt::blocking(move || open(&storage)).await;
    let opened = opened.map_err(|closed| OpenError::Start(closed.to_string()))??;
    run(opened, options).await
}

/// Starts Raft on already opened storage.
pub(crate) async fn run(opened: OpenedStorage, options: Options) -> Result<Running, OpenError> {
    check_apply_version(&opened.version.store, options.apply_version).map_err(OpenError::Start)?;
    let (failure, has_new_log) = (Failure::default(), opened.disk.is_new());
    let start_error = |error: io::Error| OpenError::Start(error.to_string());
    let log =
        LogStore::start(opened.disk, opened.unsnapshotted, failure.clone()).map_err(start_error)?;
    let machine =
        Machine::start(opened.version, opened.snapshots, failure.clone(), options.apply_version)
            .map_err(start_error)?;
    log.set_metrics(&options.metrics);
    machine.set_metrics(&options.metrics);
    let raft =
        Raft::new(opened.server, config()?, NoOtherServers, log.clone(), machine.clone()).await;
    let raft = raft.map_err(|fatal| {
        let reason = failure.get();
        OpenError::Start(reason.map_or_else(|| fatal.to_string(), |reason| reason.to_string()))
    })?;

    let (sender, leadership) = watch::channel(Leadership::default());
    let applied_term = machine.publisher().applied_term();
    let leadership_task = leadership::track(raft.clone(), applied_term, sender, failure.clone());
    let compaction_task = compaction::run(
        raft.clone(),
        log.clone(),
        machine.clone(),
        options.snapshot_after_bytes,
        options.snapshot_retry_after,
    );
    let tasks =
        vec![rt::spawn(leadership_task).abort_handle(), rt::spawn(compaction_task).abort_handle()];

    let proposer = Proposer::new(raft.clone(), machine.clone(), failure.clone(), &options);
    let server_address = options.server_address.clone();
    let mut running = Running {
        raft,
        log,
        machine,
        proposer,
        leadership,
        failure,
        server_address,
        tasks,
        has_new_log,
    };
    if lead_if_alone(&running, &options).await? {
        let version_task = agreement::raise_apply_version(
            running.proposer.clone(),
            running.machine.clone(),
            running.leadership.clone(),
            options.apply_version,
            running.failure.clone(),
        );
        running.tasks.push(rt::spawn(version_task).abort_handle());
    }
    Ok(running)
}

/// An opened log and snapshots that are consistent with each other.
pub(crate) struct OpenedStorage {
    disk: Disk,
    snapshots: Snapshots,
    version: Version,
    server: u64,
    unsnapshotted: u64,
}

impl OpenedStorage {
    /// Checks that the log and snapshots are consistent. Blocking.
    pub(crate) fn new(
        disk: Disk,
        snapshots: Snapshots,
        version: Version,
    ) -> Result<Self, OpenError> {
        let applied = version.applied.map(|id| id.index);
        let log = disk.recover(applied)?;
        // A snapshot received from another server may briefly be ahead of the log.
        if version.servers.membership().voter_ids().eq([log.server]) {
            disk.check_covers_snapshot(applied)?;
        }
        Ok(Self { disk, snapshots, version, server: log.server, unsnapshotted: log.unsnapshotted })
    }
}

/// Opens or creates the files and checks their consistency. Blocking.
fn open(storage: &Storage) -> Result<OpenedStorage, OpenError> {
    let (disk, snapshots, version) = match storage {
        Storage::Memory => (Disk::in_memory()?, Snapshots::in_memory(), Version::default()),
        Storage::Directory(data) => {
            let directory = data.join("raft");
            create_directory(&directory)?;
            reject_foreign_data(&directory)?;
            // Opened first, because this locks the directory.
            let disk = Disk::open(&directory.join("raft.db"))?;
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

/// Rejects a directory with another program's Raft files, where a new cluster would silently
/// replace the expected one.
fn reject_foreign_data(directory: &Path) -> Result<(), OpenError> {
    let failed = |source| OpenError::Io { action: "list", path: directory.into(), source };
    // Consul servers write `peers.info` with every log backend, and their log may also be named
    // `raft.db`.
    if directory.join("peers.info").try_exists().map_err(failed)? {
        let reason = "it contains the data of a HashiCorp Consul server; move it elsewhere or use another data directory, and restore that server's state from a snapshot: see docs/start/migrating.md";
        return Err(OpenError::Damaged { path: directory.into(), reason: reason.to_owned() });
    }
    if directory.join("raft.db").try_exists().map_err(failed)? {
        return Ok(());
    }
    for file in fs::read_dir(directory).map_err(failed)? {
        let name = file.map_err(failed)?.file_name().to_string_lossy().into_owned();
        // mke2fs creates `lost+found`, and the directory may be a mount point.
        if !name.starts_with("raft.db") && !name.starts_with("snapshot-") && name != "lost+found" {
            let reason = format!(
                "it contains {name:?}, which belongs to another program; use a different data directory"
            );
            return Err(OpenError::Damaged { path: directory.into(), reason });
        }
    }
    Ok(())
}

fn config() -> Result<Arc<Config>, OpenError> {
    let config = Config {
        cluster_name: "consul".into(),
        // Timeouts for multi-server clusters. Heartbeats only waste CPU on a single server, whose
        // election does not wait for these timeouts.
        heartbeat_interval: 5_000,
        election_timeout_min: 15_000,
        election_timeout_max: 30_000,
        enable_pre_vote: Some(true),
        // Start a new term at every startup. Applying its first entry proves that all earlier
        // entries are applied.
        enable_leader_restore: Some(false),
        // Snapshots and purges are triggered by size instead; see `compaction`.
        snapshot_policy: SnapshotPolicy::Never,
        max_in_snapshot_log_to_keep: u64::MAX,
        ..Config::default()
    };
    config.validate().map(Arc::new).map_err(|error| OpenError::Start(error.to_string()))
}

/// Bootstraps a cluster if configured. If this server is the only voter, triggers its election and
/// returns `true`.
async fn lead_if_alone(
    Running { raft, failure, .. }: &Running,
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
            reason = failure.wait_for_rejection() => return Err(OpenError::Start(reason.to_string())),
        }
    }
    let is_alone = is_new || voters == [server];
    if is_alone {
        raft.trigger().elect(false).await.map_err(|fatal| start_error(&fatal))?;
    }
    Ok(is_alone)
}
