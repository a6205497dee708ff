//! Saving and restoring archives. They are streams, not [`crate::Operation`]s, because an archive
//! is too large to be passed around as a value.
//!
//! [`SnapshotSaver`] serializes one immutable version of the store while writes continue.
//! [`SnapshotRestorer`] spools an upload to disk, validates it, and sends the decoded state through
//! the log in parts; a last command swaps it in atomically. Afterwards it registers this server
//! again, reissues its certificate and resets the peering streams, whose secrets were replaced.

mod download;
mod restore;
mod save;
mod upload;

pub use restore::RestoreOptions;
pub(crate) use restore::SnapshotRestorer;
pub(crate) use save::SnapshotSaver;
pub use save::{SaveArchive, SavedArchive};
pub use upload::ArchiveUpload;
