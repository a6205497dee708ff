//! How consensus is opened.

use std::{path::PathBuf, sync::Arc, time::Duration};

use metrics::Metrics;

use crate::propose::MAX_COMMAND_BYTES;

/// Where the log and the snapshots are kept.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Storage {
    /// In memory, with nothing on disk.
    Memory,
    /// In `raft/` below this data directory, which is made if it is missing.
    Directory(PathBuf),
}

/// How consensus is opened.
#[derive(Clone, Debug)]
pub struct Options {
    /// Where the log and the snapshots are kept.
    pub storage: Storage,
    /// The `host:port` at which other servers reach this one.
    pub server_address: String,
    /// If the log is empty, whether to make a new cluster of this server alone. Otherwise an empty
    /// server waits until it is added to a cluster.
    pub bootstrap: bool,
    /// Size of the log entries after which a snapshot is written, in bytes.
    pub snapshot_after_bytes: u64,
    /// Pause after a snapshot that the disk refused.
    pub snapshot_retry_after: Duration,
    /// Size of the largest encoded command, in bytes.
    pub max_command_bytes: usize,
    /// Total size of the commands that may be under way, in bytes. Further proposals wait.
    pub in_flight_bytes: u32,
    /// Total size of the commands that may wait to begin, in bytes; each counts as 1 KiB at least.
    /// Further proposals are refused.
    pub waiting_bytes: u32,
    /// The newest version of commands that this server knows ([`state::Command::since`]).
    pub apply_version: u32,
    /// Receives the times of writing the log and of applying commands.
    pub metrics: Arc<Metrics>,
}

impl Options {
    /// The defaults: make a cluster if there is none, a snapshot every 16 MiB, 64 MiB under way, 64
    /// MiB waiting.
    pub fn new(storage: Storage, server_address: impl Into<String>) -> Self {
        Self {
            storage,
            server_address: server_address.into(),
            bootstrap: true,
            snapshot_after_bytes: 16 << 20,
            snapshot_retry_after: Duration::from_secs(30),
            max_command_bytes: MAX_COMMAND_BYTES,
            in_flight_bytes: 64 << 20,
            waiting_bytes: 64 << 20,
            apply_version: state::APPLY_VERSION,
            metrics: Arc::default(),
        }
    }
}
