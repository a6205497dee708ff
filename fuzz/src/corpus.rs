//! Loads the committed seed inputs in `corpus/TARGET/*`.

use std::{fs, io, path::PathBuf};

/// A corpus file.
#[derive(Clone, Debug)]
pub struct Input {
    pub path: PathBuf,
    pub bytes: Vec<u8>,
}

/// Returns the root directory of all corpora.
pub fn root_dir() -> PathBuf {
    product_tests::project::path("fuzz/corpus")
}

/// Loads a target's inputs, sorted by file name.
///
/// # Errors
/// Fails if the directory or a file cannot be read.
pub fn load(target: &str) -> io::Result<Vec<Input>> {
    let mut paths = Vec::new();
    for entry in fs::read_dir(root_dir().join(target))? {
        paths.push(entry?.path());
    }
    paths.sort();
    paths.into_iter().map(|path| Ok(Input { bytes: fs::read(&path)?, path })).collect()
}
