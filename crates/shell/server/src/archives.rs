//! Snapshot save and restore. Both are streamed instead of run as [`crate::Operation`]s, because an
//! archive is too large to pass by value.
//!
//! [`SnapshotSaver`] serializes one immutable version of the store while writes continue.
//! [`SnapshotRestorer`] spools an upload to disk, validates it, and replicates the decoded state
//! through the log in parts; a final command swaps it in atomically. The restorer then re-registers
//! this server, reissues its certificate and resets the peering streams, whose secrets were
//! replaced. Between agents, archives are streamed by `transfer`.

mod download;
mod frames;
mod restore;
mod save;
mod settle;
mod transfer;
mod upload;

pub use restore::RestoreOptions;
pub(crate) use restore::{Restored, SnapshotRestorer, nothing_restored};
pub(crate) use save::SnapshotSaver;
pub use save::{ConsulFormat, SaveArchive, SavedArchive};
pub(crate) use settle::{SETTLE, serve_settle};
pub use transfer::ArchiveUpload;
pub(crate) use transfer::{
    DRY_RUN, Destination, RESTORE, SAVE, download_from, serve_restore, serve_save, upload_to,
};
pub(crate) use upload::RestoreMode;
