//! Startup: opens the files, starts Raft, then spawns the background tasks.

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::Arc,
};

use openraft::{Raft, async_runtime::watch::WatchReceiver};

use crate::{
    agreement, compaction,
    comparison::Comparator,
    error::OpenError,
    failure::HealthTracker,
    fork::ForkGuard,
    identity::ServerInfo,
    inbound::Inbound,
    kept,
    leadership::ClusterView,
    log::{DiskLog, LogStore, RecoveredState},
    machine::{StateMachine, check_apply_version, marker::ApplyMarker},
    membership::Configurator,
    network::Network,
    options::{Options, Storage},
    propose::Proposer,
    recovery::{self, damaged, skip},
    rt::{self, AbortHandle, PlantedBug},
    scrub::Scrubber,
    snapshot::Snapshots,
    sole_voter,
    supervisor::Supervisor,
    timers::Timers,
    types::{Runtime, TypeConfig},
    version::StoreVersion,
};

/// The components of a running Raft node.
pub(crate) struct RaftNode {
    pub(crate) raft: Raft<TypeConfig, StateMachine>,
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    pub(crate) proposer: Proposer,
    pub(crate) view: Arc<ClusterView>,
    pub(crate) inbound: Inbound,
    pub(crate) comparator: Arc<Comparator>,
    pub(crate) configurator: Arc<Configurator>,
    pub(crate) health: HealthTracker,
    pub(crate) tasks: Vec<AbortHandle>,
    pub(crate) has_new_log: bool,
}

impl Drop for RaftNode {
    /// Stops the background tasks and the log writer's retries, in case
    /// [`super::Consensus::shutdown`] was not called.
    fn drop(&mut self) {
        self.tasks.iter().for_each(AbortHandle::abort);
        self.view.stop();
        self.log.stop_retrying();
    }
}

/// Opens the storage and starts Raft.
pub(crate) async fn start(options: Options) -> Result<RaftNode, OpenError> {
    let storage = options.storage.clone();
    let node_id = options.node_id.clone();
    let opened = rt::run_blocking(move || open(&storage, &node_id)).await;
    let opened = opened.map_err(|closed| OpenError::Start(closed.to_string()))??;
    start_with_storage(opened, options).await
}

/// Starts Raft on already opened storage.
pub(crate) async fn start_with_storage(
    opened: OpenedStorage,
    options: Options,
) -> Result<RaftNode, OpenError> {
    check_apply_version(&opened.version.store, options.apply_version).map_err(OpenError::Start)?;
    let health = HealthTracker::default();
    let has_new_log = opened.disk.is_new();
    let start_error = |error: io::Error| OpenError::Start(error.to_string());
    let log = LogStore::start(opened.disk, opened.recovered.unsnapshotted_bytes, health.clone())
        .map_err(start_error)?;
    let machine = StateMachine::start(
        opened.version,
        opened.snapshots,
        health.clone(),
        options.apply_version,
    )
    .map_err(start_error)?
    .with_marker(opened.marker);
    log.set_metrics(&options.metrics);
    machine.set_metrics(&options.metrics);
    let RecoveredState { server_id, cluster_id, bootstrap_id, .. } = opened.recovered;
    let timers = Timers::new(options.raft_multiplier);
    let view = Arc::new(ClusterView::new(
        local_server(server_id, &options),
        cluster_id.or_else(|| options.bootstrap.then_some(bootstrap_id)),
        timers,
        options.apply_version,
        machine.publisher().clone(),
    ));
    let network = Network::new(
        options.transport.clone(),
        view.clone(),
        log.clone(),
        machine.snapshots().clone(),
    );
    let config =
        timers.to_config().validate().map_err(|error| OpenError::Start(error.to_string()))?;
    let raft =
        Raft::new(server_id, Arc::new(config), network.clone(), log.clone(), machine.clone());
    let raft = Runtime::scope(rt::random(), Box::pin(raft)).await;
    let raft = raft.map_err(|fatal| {
        let reason = health.fatal_reason();
        OpenError::Start(reason.map_or_else(|| fatal.to_string(), |reason| reason.to_string()))
    })?;

    let voters = raft.with_raft_state(|state| {
        state.membership_state.effective().voter_ids().collect::<Vec<u64>>()
    });
    let voters = voters.await.map_err(|fatal| OpenError::Start(fatal.to_string()))?;
    let is_sole_voter = voters == [server_id];
    let listens = is_sole_voter
        && !PlantedBug::SecondHistory.is_planted()
        && (options.expects_other_servers
            || sole_voter::may_have_been_joined(&machine, &log).await);
    view.set_listening(listens);

    let proposer = Proposer::new(raft.clone(), view.clone(), health.clone(), &options);
    let forks =
        Arc::new(ForkGuard::new(raft.clone(), log.clone(), machine.clone(), network.clone()));
    let configurator = Arc::new(Configurator::new(raft.clone(), network));
    let comparator = Arc::new(Comparator::new(
        raft.clone(),
        log.clone(),
        machine.clone(),
        proposer.clone(),
        configurator.clone(),
        forks.clone(),
    ));
    let inbound = Inbound::new(
        raft.clone(),
        log.clone(),
        &machine,
        view.clone(),
        health.clone(),
        comparator.clone(),
        forks.clone(),
    );
    let mut running = RaftNode {
        raft,
        log,
        machine,
        proposer,
        view,
        inbound,
        comparator,
        configurator,
        health,
        tasks: Vec::new(),
        has_new_log,
    };
    running.tasks = spawn_tasks(&running, forks.clone(), &options);
    let is_new = cluster_id.is_none() && options.bootstrap;
    if is_new || (is_sole_voter && !listens) {
        elect(&running, is_new).await?;
    }
    let has_servers = is_new || !voters.is_empty();
    // Wait for Raft's first metrics, so that the caller sees the stored configuration.
    let mut metrics = running.raft.server_metrics();
    while has_servers
        && metrics.borrow_watched().membership_config.log_id().is_none()
        && metrics.changed().await.is_ok()
    {}
    running.configurator.observe_raft();
    if listens {
        let listening =
            sole_voter::listen(running.raft.clone(), running.configurator.clone(), forks);
        running.tasks.push(rt::spawn(listening).abort_handle());
    }
    Ok(running)
}

fn spawn_tasks(node: &RaftNode, forks: Arc<ForkGuard>, options: &Options) -> Vec<AbortHandle> {
    let RaftNode { raft, log, machine, proposer, view, comparator, configurator, health, .. } =
        node;
    let supervisor = Supervisor {
        raft: raft.clone(),
        view: view.clone(),
        configurator: configurator.clone(),
        health: health.clone(),
        log: log.clone(),
        time: proposer.time.clone(),
    };
    let compaction_task = compaction::run(
        raft.clone(),
        log.clone(),
        machine.clone(),
        view.clone(),
        options.snapshot_after_bytes,
        options.snapshot_schedule.clone(),
        options.snapshot_retry_after,
    );
    let hook = options.upgrade_hook.clone();
    let version_task =
        agreement::raise_apply_version(proposer.clone(), view.clone(), health.clone(), hook);
    let scrubber = Scrubber {
        raft: raft.clone(),
        log: log.clone(),
        machine: machine.clone(),
        health: health.clone(),
    };
    vec![
        rt::spawn(supervisor.clone().track()).abort_handle(),
        rt::spawn(supervisor.maintain()).abort_handle(),
        rt::spawn(compaction_task).abort_handle(),
        rt::spawn(version_task).abort_handle(),
        rt::spawn(comparator.clone().run()).abort_handle(),
        rt::spawn(forks.run()).abort_handle(),
        rt::spawn(scrubber.run()).abort_handle(),
    ]
}

fn local_server(raft_id: u64, options: &Options) -> ServerInfo {
    ServerInfo {
        raft_id,
        node_id: options.node_id.clone(),
        name: options.node_name.clone(),
        address: options.server_address.clone(),
    }
}

/// An open log and its snapshots, verified to be consistent with each other.
pub(crate) struct OpenedStorage {
    disk: DiskLog,
    snapshots: Snapshots,
    version: StoreVersion,
    recovered: RecoveredState,
    marker: ApplyMarker,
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
        // Check that the log covers the snapshot only in a single-server cluster. Otherwise a
        // snapshot from the leader may briefly be ahead of the log, and so may the one that seeds a
        // cluster.
        let is_seed = applied == Some(1) && version.store.restored_at() > 0;
        if !is_seed && version.membership.membership().voter_ids().eq([log.server_id]) {
            disk.check_covers_snapshot(applied)?;
        }
        let marker = snapshots.directory().map(|it| ApplyMarker::open(it, &disk, &version));
        let marker = marker.transpose()?.unwrap_or_default();
        Ok(Self { disk, snapshots, version, recovered: log, marker })
    }
}

/// Opens or creates the log and snapshots, and checks their consistency. Blocks on file I/O.
fn open(storage: &Storage, node_id: &str) -> Result<OpenedStorage, OpenError> {
    #[cfg(any(test, feature = "test-util"))]
    if let Storage::Directory(data) = storage
        && let Some(disk) = crate::log::simulated_disk::SimulatedDisk::mounted_at(data)
    {
        let log = DiskLog::open_in(data.join("raft/raft.db"), Arc::new(disk.clone()))?;
        let (snapshots, version) = Snapshots::on_simulated_disk(disk)?;
        return OpenedStorage::new(log, snapshots, version);
    }
    let (disk, snapshots, version) = match storage {
        Storage::Memory => (DiskLog::in_memory()?, Snapshots::in_memory(), StoreVersion::default()),
        Storage::Standby(data) => {
            let directory = data.join(crate::options::STANDBY_DIRECTORY);
            create_directory(&directory)?;
            let disk = DiskLog::open(&directory.join("raft.db"))?;
            (disk, Snapshots::empty_in(&data.join("raft")), StoreVersion::default())
        }
        Storage::Directory(data) => {
            let directory = data.join("raft");
            create_directory(&directory)?;
            damaged::finish_interrupted(&directory)?;
            ensure_no_foreign_files(&directory)?;
            // Open the log before the snapshots, because opening the log locks the directory.
            let disk = DiskLog::open(&directory.join("raft.db"))?;
            let (snapshots, version) =
                Snapshots::open_or_fall_back(&directory, |previous, newest| {
                    disk.covers(previous, newest)
                })?;
            recovery::apply_peers_file(&directory, &disk, &version, node_id)?;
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
    let had_log = !damaged::list_raft_files(directory).map_err(failed)?.is_empty();
    for file in fs::read_dir(directory).map_err(failed)? {
        let name = file.map_err(failed)?.file_name().to_string_lossy().into_owned();
        if name == recovery::FILE_NAME {
            return Err(recovery::no_log_error(directory));
        }
        // Allow `lost+found`, because the directory may be the mount point of an ext4 file system.
        let is_expected = damaged::is_raft_file(&name)
            || name.starts_with(kept::DAMAGED_DIRECTORY)
            || name == kept::SUPERSEDED_DIRECTORY
            || name == skip::DIRECTORY
            || name == "lost+found"
            || (had_log && name.starts_with("cluster-secret"));
        if !is_expected {
            let reason = format!(
                "it contains {name:?}, which belongs to another program; use a different data directory"
            );
            return Err(OpenError::Corrupt { path: directory.into(), reason });
        }
    }
    Ok(())
}

/// Triggers the election of the only voter, after bootstrapping a cluster if `is_new`.
async fn elect(
    RaftNode { raft, health, view, .. }: &RaftNode,
    is_new: bool,
) -> Result<(), OpenError> {
    let start_error = |error: &dyn std::fmt::Display| OpenError::Start(error.to_string());
    let server = *raft.node_id();
    if is_new {
        let node = view.local.clone();
        tokio::select! {
            created = raft.initialize(BTreeMap::from([(server, node)])) => created.map_err(|error| start_error(&error))?,
            reason = health.wait_for_rejection() => return Err(OpenError::Start(reason.to_string())),
        }
    }
    raft.trigger().elect(false).await.map_err(|fatal| start_error(&fatal))
}
