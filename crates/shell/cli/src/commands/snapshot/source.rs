//! Reads snapshot archives from files. A Raft snapshot file is converted to an archive first, so
//! servers of any release can restore it.

use std::{
    cell::Cell,
    fs::File,
    io::{self, Read, Seek},
    path::Path,
};

use state::{Archive, ArchiveSource};

use crate::environment::Environment;
use crate::input::describe_io_error;
use crate::output::progress::Terminal;
use crate::report::{Failure, ResultExt};
use crate::system::private_file;

/// Maximum size of `meta.json`, in bytes.
const MAX_META_BYTES: u64 = 1 << 20;
const TEMP_FILE_ERROR: &str = "Error copying snapshot to a temporary file in $TMPDIR";

/// Opens a file and returns it with its size, which is `None` for a pipe or device. A Raft
/// snapshot in a regular file is returned as an archive.
pub(crate) fn open(environment: &Environment, path: &str) -> Result<(File, Option<u64>), Failure> {
    let opened =
        File::open(environment.resolve_path(path)).and_then(|file| match file.metadata()? {
            metadata if metadata.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
            metadata => Ok((file, metadata.is_file().then_some(metadata.len()))),
        });
    let (file, size) = opened
        .map_err(|error| format!("open {path}: {}", describe_io_error(&error)))
        .context("Error opening snapshot file")?;
    let Some(size) = size else { return Ok((file, None)) };
    convert_raft_snapshot(file, size).map(|(file, size)| (file, Some(size)))
}

/// Verifies a Raft snapshot file and returns a temporary archive of its state, dated by its last
/// command. Returns any other file unchanged.
fn convert_raft_snapshot(mut file: File, size: u64) -> Result<(File, u64), Failure> {
    let decoded = raft::read_snapshot_file(&file).context("Error reading Raft snapshot file")?;
    let Some((store, term)) = decoded else {
        file.rewind().context("Error reading snapshot")?;
        return Ok((file, size));
    };
    let written = private_file::create_unlinked().and_then(|mut archive| {
        store.write_archive(term, store.now(), &archive)?;
        let size = archive.stream_position()?;
        archive.rewind()?;
        Ok((archive, size))
    });
    written.context(TEMP_FILE_ERROR)
}

/// Opens and verifies a snapshot. A raw `state.bin` from a server's data directory is read together
/// with the `meta.json` next to it.
pub(super) fn open_archive(environment: &Environment, path: &str) -> Result<Archive, Failure> {
    let source = SnapshotFile::new(environment, path)?;
    let opened = match Path::new(path).file_name() {
        Some(name) if name.eq_ignore_ascii_case("state.bin") => {
            let meta_path = Path::new(path).with_file_name("meta.json");
            let file = open(environment, &meta_path.to_string_lossy())?.0;
            let mut meta = Vec::new();
            file.take(MAX_META_BYTES).read_to_end(&mut meta).context("Error reading meta.json")?;
            Archive::from_parts(&meta, source)
        }
        _ => Archive::open(Box::new(source)),
    };
    opened.context("Error reading snapshot")
}

pub(crate) struct SnapshotFile {
    file: File,
    size: u64,
    terminal: Terminal,
    /// Progress label for the next pass over the file.
    label: Cell<&'static str>,
}

impl SnapshotFile {
    /// Opens the file. A pipe can be read only once, so it is copied to a temporary file.
    pub(crate) fn new(environment: &Environment, path: &str) -> Result<Self, Failure> {
        let terminal = environment.console.terminal.clone();
        let (file, size) = match open(environment, path)? {
            (file, Some(size)) => (file, size),
            (pipe, None) => {
                let mut pipe = terminal.start("Receiving snapshot", None).wrap_reader(pipe);
                let (file, size) = spool_to_temp_file(&mut pipe).context(TEMP_FILE_ERROR)?;
                convert_raft_snapshot(file, size)?
            }
        };
        Ok(Self { file, size, terminal, label: Cell::new("Verifying snapshot") })
    }
}

/// Copies a pipe to a temporary file, and returns the file and its size.
fn spool_to_temp_file(pipe: &mut dyn Read) -> io::Result<(File, u64)> {
    let mut temp_file = private_file::create_unlinked()?;
    let size = io::copy(&mut pipe.take(state::MAX_ARCHIVE_BYTES + 1), &mut temp_file)?;
    if size > state::MAX_ARCHIVE_BYTES {
        let limit = state::MAX_ARCHIVE_BYTES;
        return Err(io::Error::other(format!(
            "the snapshot exceeds {limit} bytes; use a regular file"
        )));
    }
    Ok((temp_file, size))
}

impl ArchiveSource for SnapshotFile {
    fn open(&self) -> io::Result<Box<dyn Read + '_>> {
        (&self.file).rewind()?;
        let progress = self.terminal.start(self.label.replace("Reading snapshot"), Some(self.size));
        Ok(Box::new(progress.wrap_reader(&self.file)))
    }
}
