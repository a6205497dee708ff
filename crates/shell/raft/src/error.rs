//! Error types, one per operation.

use std::{io, path::PathBuf, sync::Arc};

use state::EnvelopeError;

/// Error opening the Raft log or snapshots. Each message names the file and suggests a fix.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// Another process has locked the data directory.
    #[error(
        "data directory \"{}\" is in use by another agent (it holds the lock on raft/raft.db); stop that agent or give this one another data directory",
        .directory.display()
    )]
    InUse { directory: PathBuf },
    /// A file of the log or a snapshot is corrupt, incomplete or missing. Other servers can
    /// replace its data; see [`crate::recovery::damaged`].
    #[error("\"{}\" cannot be used: {cause}; {remedy}", .path.display())]
    Damaged {
        path: PathBuf,
        cause: String,
        /// The fix for a server without others, which may be unsafe in a cluster.
        remedy: &'static str,
    },
    /// A file cannot be read, but may be intact: a newer release or another program wrote it.
    #[error("\"{}\" cannot be used: {reason}", .path.display())]
    Corrupt {
        path: PathBuf,
        /// Cause and suggested fix.
        reason: String,
    },
    /// An I/O operation on a file or directory failed.
    #[error(
        "cannot {action} \"{}\": {source}; check the disk's free space and the permissions of data_dir",
        .path.display()
    )]
    Io {
        /// The operation that failed, as a verb such as "read".
        action: &'static str,
        path: PathBuf,
        source: io::Error,
    },
    /// `raft/peers.json` cannot be applied. The log and the file are unchanged.
    #[error("Failed to start Raft: {0}")]
    Recovery(String),
    /// The Raft library failed to start.
    #[error("failed to start Raft: {0}")]
    Start(String),
}

/// Error for a write that failed or whose outcome is unknown.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ProposeError {
    /// The command exceeds the maximum entry size. Nothing was written.
    #[error("the write is {size} bytes, which exceeds the limit of {limit}; make it smaller")]
    TooLarge {
        /// Size of the encoded command, in bytes.
        size: usize,
        /// Maximum command size, in bytes.
        limit: usize,
    },
    #[error(transparent)]
    Encode(#[from] EnvelopeError),
    /// The command's log entry would not decode. Nothing was written.
    #[error(
        "the request has a value that cannot be stored; check for deeply nested values and for keys that start with \"$serde_json::\""
    )]
    Unreadable,
    /// Another server is the leader. Nothing was written.
    #[error("this server is not the leader; the leader is {leader}")]
    NotLeader { leader: String },
    /// There is no leader: quorum is lost or the cluster is not bootstrapped. An in-flight write
    /// may still be applied.
    #[error("No cluster leader")]
    NoLeader,
    /// The disk is full or failing, or a fatal error occurred. Nothing was written; reads still
    /// work.
    #[error("writes are disabled: {reason}")]
    Failed { reason: Arc<str> },
    /// The disk failed while the write was in flight. It may later be applied, atomically, or not
    /// at all.
    #[error("the write may or may not have been applied: {reason}")]
    Unconfirmed { reason: Arc<str> },
    /// Too many bytes of writes are pending. Nothing was written.
    #[error("too many pending writes (limit is {limit} bytes); try again later")]
    Busy {
        /// Maximum size of pending writes, in bytes.
        limit: u32,
    },
    /// Not all servers support this command yet. Nothing was written.
    #[error(
        "{command} requires command version {required}, but the cluster is at version {current}; {remedy}"
    )]
    TooNew {
        command: &'static str,
        /// First apply version that includes the command.
        required: u32,
        /// The cluster's current apply version.
        current: u32,
        remedy: String,
    },
    /// A retry was not applied, because an earlier attempt may have been applied and its reply
    /// evicted. Retrying again cannot help.
    #[error(
        "the outcome of the write is unknown: it was interrupted, and too many writes have followed to tell whether it was applied; read the data before repeating it"
    )]
    ReplyEvicted,
    /// This server is shutting down. An in-flight write may still be applied.
    #[error("this server is shutting down")]
    Stopped,
}

/// Reason why this server cannot serve consistent reads yet.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotReady {
    #[error("No cluster leader")]
    NoLeader,
    #[error("this server is not the leader; the leader is {leader}")]
    NotLeader { leader: String },
    /// The log or the state machine has failed.
    #[error("{reason}")]
    Failed { reason: Arc<str> },
    #[error("this server is shutting down")]
    Stopped,
}

/// Error changing the Raft configuration or transferring leadership.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum MembershipError {
    /// This server does not lead. Nothing was changed.
    #[error(transparent)]
    NotReady(#[from] NotReady),
    #[error("Raft ID {raft_id:016x} was not found in the Raft configuration")]
    UnknownServer { raft_id: u64 },
    /// The request is invalid or unsafe at present. Holds the cause and the fix.
    #[error("{0}")]
    Rejected(String),
    /// Leadership or quorum was lost during the change.
    #[error(
        "the change was not confirmed by a quorum and may still take effect; check the Raft configuration"
    )]
    Unconfirmed,
}
