//! Loads the Consul recordings from `tests/data/golden`, and the input files that the recorded
//! commands read. There is one recording per name set, with one file per chapter.

use std::path::{Path, PathBuf};

use crate::names::NameSet;
use crate::step::Step;
use crate::transcript;

fn data_dir(name: &str) -> PathBuf {
    project::path(Path::new("tests/data/golden").join(name))
}

/// Returns the name and contents of each file in a directory, sorted by name.
fn read_files(name: &str) -> Result<Vec<(String, String)>, String> {
    let dir = data_dir(name);
    let describe_error = |e: std::io::Error| format!("{}: {e}", dir.display());
    let mut files = Vec::new();
    for entry in std::fs::read_dir(&dir).map_err(describe_error)? {
        let entry = entry.map_err(describe_error)?;
        let text = std::fs::read_to_string(entry.path()).map_err(describe_error)?;
        files.push((entry.file_name().to_string_lossy().into_owned(), text));
    }
    files.sort();
    Ok(files)
}

/// Returns the name and contents of each input file. The contents use the service and peer names of
/// [`NameSet::A`].
pub(crate) fn load_input_files() -> Result<Vec<(String, String)>, String> {
    read_files("files")
}

/// Returns the recorded steps of a name set, in order. The steps always get the step IDs of set A,
/// so that one table of known differences applies to both sets.
pub(crate) fn load_steps(names: NameSet) -> Result<Vec<Step>, String> {
    let mut steps = read_steps(names)?;
    if names != NameSet::A {
        let first = read_steps(NameSet::A)?;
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

fn read_steps(names: NameSet) -> Result<Vec<Step>, String> {
    let chapters = read_files(names.dir_name())?;
    let steps = chapters
        .iter()
        .map(|(name, text)| transcript::parse(name.split('-').next().unwrap_or(name), text));
    Ok(steps.collect::<Result<Vec<_>, _>>()?.concat())
}

/// Reads the list of known differences. A missing file counts as empty.
pub(crate) fn load_known_differences() -> Result<String, String> {
    let path = data_dir("differences.md");
    match std::fs::read_to_string(&path) {
        Err(e) if e.kind() == std::io::ErrorKind::NotFound => Ok(String::new()),
        result => result.map_err(|e| format!("tests/data/golden/differences.md: {e}")),
    }
}
