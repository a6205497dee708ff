//! Saving and restoring archives. They are streams, not [`crate::Operation`]s, because an archive
//! is too large to be passed around as a value.

mod download;
mod restore;
mod save;
mod upload;

pub use restore::RestoreArchive;
pub use save::{SaveArchive, SavedArchive};
pub use upload::ArchiveUpload;
