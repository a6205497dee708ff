//! Loads the committed inputs of a target, and converts them to and from libFuzzer's directories.
//!
//! `corpus/TARGET.txt` holds the seeds, one on each line. An input that reproduces a fixed bug is a
//! file in `corpus/TARGET/`, so that repacking a minimized corpus cannot drop it.

mod packed;

use std::{
    fmt::Display,
    fs,
    path::{Path, PathBuf},
};

use packed::Inputs;

/// A seed or a regression input.
#[derive(Clone, Debug)]
pub struct Input {
    pub name: String,
    pub bytes: Vec<u8>,
}

/// Returns the root directory of all corpora.
pub fn root_dir() -> PathBuf {
    product_tests::project::path("fuzz/corpus")
}

/// Returns the path of the file with a target's seeds.
pub fn packed_path(target: &str) -> PathBuf {
    root_dir().join(format!("{target}.txt"))
}

/// Loads a target's inputs, sorted by name. The mutations depend on this order.
///
/// # Errors
/// Fails if a file cannot be read, a line is malformed, or two inputs have the same name.
pub fn load(target: &str) -> Result<Vec<Input>, String> {
    let path = packed_path(target);
    let text = fs::read_to_string(&path).map_err(error_at(&path))?;
    let mut inputs = packed::parse(&text).map_err(error_at(&path))?;
    for (name, bytes) in read_regressions(target)? {
        if inputs.insert(name.clone(), bytes).is_some() {
            return Err(format!("{}: {name:?} is also in {target}/; rename one", path.display()));
        }
    }
    Ok(inputs.into_iter().map(|(name, bytes)| Input { name, bytes }).collect())
}

/// Writes each of a target's inputs to a file in `directory`.
///
/// # Errors
/// Fails if the corpus cannot be loaded, or a file cannot be written.
pub fn unpack(target: &str, directory: &Path) -> Result<(), String> {
    let inputs = load(target)?;
    fs::create_dir_all(directory).map_err(error_at(directory))?;
    for Input { name, bytes } in inputs {
        let path = directory.join(name);
        fs::write(&path, bytes).map_err(error_at(&path))?;
    }
    Ok(())
}

/// Packs the files in `directory` into the file `output`, except the target's regression inputs.
///
/// # Errors
/// Fails if there are no seeds, a name is invalid, or a file cannot be read or written.
pub fn pack(target: &str, directory: &Path, output: &Path) -> Result<(), String> {
    let regressions = read_regressions(target)?;
    let mut seeds = read_directory(directory)?;
    seeds.retain(|name, _| !regressions.contains_key(name));
    if seeds.is_empty() {
        return Err(format!("{} has no seeds; unpack the corpus first", directory.display()));
    }
    let text = packed::serialize(&seeds).map_err(error_at(directory))?;
    fs::write(output, text).map_err(error_at(output))
}

fn read_regressions(target: &str) -> Result<Inputs, String> {
    let directory = root_dir().join(target);
    if directory.exists() { read_directory(&directory) } else { Ok(Inputs::new()) }
}

fn read_directory(directory: &Path) -> Result<Inputs, String> {
    let mut inputs = Inputs::new();
    for entry in fs::read_dir(directory).map_err(error_at(directory))? {
        let entry = entry.map_err(error_at(directory))?;
        let path = entry.path();
        let bytes = fs::read(&path).map_err(error_at(&path))?;
        inputs.insert(entry.file_name().to_string_lossy().into_owned(), bytes);
    }
    Ok(inputs)
}

/// Returns a function that prefixes an error with `path`.
fn error_at<E: Display>(path: &Path) -> impl FnOnce(E) -> String {
    move |error| format!("{}: {error}", path.display())
}
