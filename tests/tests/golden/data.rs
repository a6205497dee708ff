//! Loads the recordings in `tests/data/golden`: the chapters of each name set and the input files
//! of the scenario's commands.

use std::path::{Path, PathBuf};

use crate::names::Names;
use crate::step::Step;
use crate::transcript;

fn folder(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("data/golden").join(name)
}

/// Returns the name and contents of each file in a directory, sorted by name.
fn texts(name: &str) -> Result<Vec<(String, String)>, String> {
    let folder = folder(name);
    let failed = |e: std::io::Error| format!("{}: {e}", folder.display());
    let mut texts = Vec::new();
    for entry in std::fs::read_dir(&folder).map_err(failed)? {
        let entry = entry.map_err(failed)?;
        let text = std::fs::read_to_string(entry.path()).map_err(failed)?;
        texts.push((entry.file_name().to_string_lossy().into_owned(), text));
    }
    texts.sort();
    Ok(texts)
}

/// Returns the scenario's input files, which use the names of set A.
pub(crate) fn files() -> Result<Vec<(String, String)>, String> {
    texts("files")
}

/// Returns a set's steps in order. They take the IDs of set A so that one table of differences
/// serves both sets.
pub(crate) fn steps(names: Names) -> Result<Vec<Step>, String> {
    let mut steps = read(names)?;
    if names != Names::A {
        let first = read(Names::A)?;
        if first.len() != steps.len() {
            return Err(format!("the sets have {} and {} steps", first.len(), steps.len()));
        }
        for (step, first) in steps.iter_mut().zip(first) {
            if step.cluster != first.cluster {
                return Err(format!("{} and {} target different clusters", first.id, step.id));
            }
            step.id = first.id;
        }
    }
    Ok(steps)
}

fn read(names: Names) -> Result<Vec<Step>, String> {
    let chapters = texts(names.folder())?;
    let steps = chapters
        .iter()
        .map(|(name, text)| transcript::read(name.split('-').next().unwrap_or(name), text));
    Ok(steps.collect::<Result<Vec<_>, _>>()?.concat())
}

/// Reads the list of known differences. A missing file counts as empty.
pub(crate) fn differences() -> Result<String, String> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("data/golden/differences.md");
    match std::fs::read_to_string(&path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        read => read.map_err(|e| format!("tests/data/golden/differences.md: {e}")),
    }
}
