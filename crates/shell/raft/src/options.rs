//! Options for opening the Raft log.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use metrics::Metrics;
use model::Str;
use state::Store;

use crate::rt::channel::watch;
use crate::transport::{Disconnected, Transport};

/// Default maximum size of an encoded command, in bytes: the maximum KV value (512 KiB) plus
/// [`COMMAND_OVERHEAD_BYTES`].
pub const MAX_COMMAND_BYTES: usize = (512 << 10) + COMMAND_OVERHEAD_BYTES;
/// Allowance for the parts of a command other than the KV value, in bytes.
pub const COMMAND_OVERHEAD_BYTES: usize = 64 << 10;

/// Name of the directory for [`Storage::Standby`].
pub const STANDBY_DIRECTORY: &str = "raft.standby";

/// Location of the log and snapshots.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// Data is held in memory, and nothing is written to disk.
    Memory,
    /// Data is stored in `raft/` under this data directory, which is created if missing.
    Directory(PathBuf),
    /// The log is empty and waits in [`STANDBY_DIRECTORY`] under this data directory, because
    /// `raft/` is Consul's. Raft must get no message before [`crate::Consensus::log_moved_to`].
    Standby(PathBuf),
}

/// The operator's rules for log compaction, which can change while Raft runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SnapshotSchedule {
    /// The number of new entries that triggers a snapshot, and the interval at which it is checked.
    /// Replaces [`Options::snapshot_after_bytes`].
    pub trigger: Option<(u64, Duration)>,
    /// Minimum number of entries that a purge leaves.
    pub trailing_entries: u64,
}

/// Work that the leader does before it raises the apply version of an existing cluster.
pub trait UpgradeHook: fmt::Debug + Send + Sync + 'static {
    /// Receives a store with every acknowledged write, and the Raft term. The version rises when
    /// the future resolves, which it must do in bounded time.
    fn before_raise(&self, store: Arc<Store>, term: u64) -> BoxFuture<'_, ()>;
}

/// Storage, bootstrap and limit settings for Raft.
#[derive(Clone, Debug)]
pub struct Options {
    pub storage: Storage,
    /// The `host:port` address at which other servers reach this server.
    pub server_address: String,
    pub node_id: Str,
    pub node_name: Str,
    pub transport: Arc<dyn Transport>,
    /// Factor for the lease and the election timeout, from 1 to 10.
    pub raft_multiplier: u32,
    /// If `true` and the log is empty, bootstraps a single-server cluster. If `false`, a server
    /// with an empty log waits to be added to a cluster.
    pub bootstrap: bool,
    /// `true` if the configuration calls for more servers than this one.
    pub expects_other_servers: bool,
    /// Total size of new log entries that triggers a snapshot, in bytes.
    pub snapshot_after_bytes: u64,
    pub snapshot_schedule: watch::Sender<SnapshotSchedule>,
    /// Delay before retrying a failed snapshot.
    pub snapshot_retry_after: Duration,
    /// Maximum size of an encoded command, in bytes.
    pub max_command_bytes: usize,
    /// Maximum total size of in-flight commands, in bytes. Further proposals are queued.
    pub max_in_flight_bytes: u32,
    /// Maximum total size of queued commands, in bytes; each counts as at least 1 KiB. Further
    /// proposals are rejected.
    pub max_queued_bytes: u32,
    /// Highest apply version that this server supports ([`state::Command::since`]).
    pub apply_version: u32,
    pub upgrade_hook: Option<Arc<dyn UpgradeHook>>,
    /// Registry for log write and apply latencies.
    pub metrics: Arc<Metrics>,
}

impl Options {
    /// Returns the defaults: bootstrap enabled, no transport, a snapshot every 16 MiB, 64 MiB in
    /// flight and 64 MiB queued.
    pub fn new(storage: Storage, server_address: impl Into<String>) -> Self {
        Self {
            storage,
            server_address: server_address.into(),
            node_id: Str::default(),
            node_name: Str::default(),
            transport: Arc::new(Disconnected),
            raft_multiplier: 1,
            bootstrap: true,
            expects_other_servers: false,
            snapshot_after_bytes: 16 << 20,
            snapshot_schedule: watch::Sender::default(),
            snapshot_retry_after: Duration::from_secs(30),
            max_command_bytes: MAX_COMMAND_BYTES,
            max_in_flight_bytes: 64 << 20,
            max_queued_bytes: 64 << 20,
            apply_version: state::APPLY_VERSION,
            upgrade_hook: None,
            metrics: Arc::default(),
        }
    }
}
