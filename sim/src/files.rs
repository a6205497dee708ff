//! A server's data directory on the real file system, for seeds that run the recovery of files.

use std::{
    collections::BTreeMap,
    fs, io,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    sync::OnceLock,
};

use raft::ClusterId;
use tempfile::TempDir;

use crate::plan::{below, one_in};

/// The contents of all files, by path.
pub(crate) type Image = BTreeMap<PathBuf, Vec<u8>>;

#[derive(Debug)]
pub(crate) struct DataDir {
    directory: TempDir,
    /// Stands for the agent's `raft-voters.json`.
    pub(crate) cluster_id: OnceLock<ClusterId>,
}

impl DataDir {
    /// Prefers a file system in memory, where a sync takes no time.
    pub(crate) fn new() -> Self {
        let directory = require(tempfile::tempdir_in("/dev/shm").or_else(|_| tempfile::tempdir()));
        Self { directory, cluster_id: OnceLock::new() }
    }

    pub(crate) fn path(&self) -> &Path {
        self.directory.path()
    }

    pub(crate) fn image(&self) -> Image {
        let mut image = Image::new();
        let mut directories = vec![self.path().to_owned()];
        while let Some(directory) = directories.pop() {
            for entry in require(fs::read_dir(directory)) {
                let path = require(entry).path();
                if path.is_dir() {
                    directories.push(path);
                } else {
                    image.insert(path.clone(), require(fs::read(path)));
                }
            }
        }
        image
    }

    /// Replaces all files with new ones, which no earlier process has open or locked.
    pub(crate) fn restore(&self, image: &Image) {
        require(fs::remove_dir_all(self.path()).and_then(|()| fs::create_dir(self.path())));
        for (path, bytes) in image {
            require(path.parent().map_or(Ok(()), fs::create_dir_all));
            require(fs::write(path, bytes));
        }
    }

    /// Inverts one bit of any file in `raft/`, and returns the file's name and the offset.
    pub(crate) fn flip_bit(&self) -> Option<(String, usize)> {
        let raft = self.path().join("raft");
        let mut image = self.image();
        image.retain(|path, bytes| path.parent() == Some(&raft) && !bytes.is_empty());
        // Most flips skip the small files, such as the watermark, which hold no write.
        if !one_in(5) {
            image.retain(|_, bytes| bytes.len() > 100);
        }
        let (path, bytes) = image.iter().nth(below(image.len().max(1)))?;
        // Zeros at the end are preallocated space.
        let length = bytes.iter().rposition(|byte| *byte != 0).map_or(1, |last| last + 1);
        let offset = below(if one_in(5) { length.min(64) } else { length });
        let file = require(fs::File::options().write(true).open(path));
        require(file.write_all_at(&[bytes[offset] ^ (1 << below(8))], offset as u64));
        Some((path.file_name()?.display().to_string(), offset))
    }
}

/// A panic fails the seed.
fn require<T>(result: io::Result<T>) -> T {
    result.unwrap_or_else(|error| panic!("cannot use a temporary data directory: {error}"))
}
