//! Creates a directory again after it has disappeared.

use std::{
    fs::{self, DirBuilder},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::Path,
};

use crate::sync_parent;

/// Returns `true` if `error` shows that a file or its directory does not exist.
pub fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory)
}

/// Durably creates a directory and its missing parents, for the owner only.
pub fn create_directories(path: &Path) -> io::Result<()> {
    let is_absent = |it: &&Path| !it.as_os_str().is_empty() && !it.is_dir();
    let missing: Vec<&Path> = path.ancestors().take_while(is_absent).collect();
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    missing.into_iter().try_for_each(sync_parent)
}

/// The file system of a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Volume(Option<u64>);

impl Volume {
    /// Returns the file system on which `directory` is, or would be created.
    pub fn of(directory: &Path) -> Self {
        let mut candidates = directory.ancestors().chain([Path::new(".")]);
        Self(candidates.find_map(|it| fs::metadata(it).ok()).map(|found| found.dev()))
    }

    /// Fails if `directory` is now on another file system. Files that are written there would be
    /// hidden once the original is mounted again.
    pub fn require_at(self, directory: &Path) -> io::Result<()> {
        if Self::of(directory) == self {
            return Ok(());
        }
        let path = directory.display();
        Err(io::Error::other(format!("the volume of {path} must be mounted there again")))
    }
}

#[test]
fn missing_directory_is_on_the_volume_of_its_parent() {
    let root = tempfile::tempdir().unwrap();
    let volume = Volume::of(root.path());
    let nested = root.path().join("a/b");
    volume.require_at(&nested).unwrap();
    assert!(Volume(None).require_at(&nested).is_err());
    create_directories(&nested).unwrap();
    assert_eq!(fs::metadata(nested).unwrap().mode() & 0o777, 0o700);
}
