//! Replaces files atomically and durably. All functions block.
//!
//! The content goes to a temporary file beside the target. That file is synced and renamed, and
//! then the directory is synced. A crash leaves the old or the new content, and after success only
//! the new. A symbolic link at either name is replaced, not followed.
//!
//! | Directory | Use | Temporary file |
//! | --- | --- | --- |
//! | The agent's own | [`replace`] | `NAME.new`, so that crashes leave at most one |
//! | The user's | [`replace_shared`], [`Replacement`] | A random name, which harms no other file |
//!
//! A [`mirror`] also keeps the content of a directory's files, and rewrites those that another
//! program deletes or replaces.
//!
//! The crate `atomic-write-file` does not fit. It has only random names, so each crash could leave
//! another copy of a secret in the data directory. It also fails in a directory that it cannot
//! read, and needs further features of `nix`.

mod directory;
pub mod mirror;
mod replacement;

pub use directory::{Volume, create_directories, is_missing};
pub use replacement::{Mode, Replacement, replace, replace_shared, sync_parent};
