//! Notices that another program has deleted or replaced the snapshots of a running server.

use std::{fs::File, io, os::unix::fs::FileExt, path::Path};

use durable_file::is_missing;

use super::{Snapshots, integrity::verify_file, list_snapshots, snapshot_path};
use crate::{kept, snapshot_file::HEADER_LEN};

/// The length and the header of a snapshot file. The header has the checksum of the rest, so this
/// tells the file from every other intact snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Stamp(u64, [u8; HEADER_LEN]);

impl Stamp {
    pub(super) fn read(directory: &Path, index: u64) -> io::Result<Self> {
        let file = File::open(snapshot_path(directory, index))?;
        let mut header = [0; HEADER_LEN];
        file.read_exact_at(&mut header, 0)?;
        Ok(Self(file.metadata()?.len(), header))
    }
}

impl Snapshots {
    /// Checks that the retained files are those that were written, and that a start would load no
    /// other. Checks nothing while one is being written. Blocks on file I/O.
    pub(crate) fn probe(&self) -> io::Result<()> {
        let Some((directory, _stable)) = self.directory.as_ref().zip(self.changing.try_write())
        else {
            return Ok(());
        };
        let damage = |index, cause: &str| {
            let path = snapshot_path(directory, index);
            Err(io::Error::other(format!("{}: {cause}", path.display())))
        };
        let retained = self.retained_indexes();
        for index in retained.into_iter().flatten() {
            match Stamp::read(directory, index) {
                Ok(found) if self.lock().stamps.get(&index).is_none_or(|it| *it == found) => {}
                Ok(_) => return damage(index, "it has changed since the server wrote it"),
                Err(error) if is_missing(&error) => return damage(index, "it is missing"),
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                    return damage(index, "it is truncated");
                }
                // A lack of file descriptors, for example, says nothing about the file.
                Err(_) => {}
            }
        }
        // A standby may have no directory yet.
        let listed = list_snapshots(directory).map(|it| it.indexes).unwrap_or_default();
        match listed.first() {
            Some(&index) if Some(index) > retained[0] => {
                damage(index, "the server has not written it")
            }
            _ => Ok(()),
        }
    }

    /// Sets aside the snapshots from elsewhere, which a repair would delete or a start would load.
    /// Blocks on file I/O.
    pub(crate) fn set_aside_foreign(&self) -> io::Result<()> {
        let Some(directory) = &self.directory else { return Ok(()) };
        let _stable = self.changing.write();
        let [newest, _] = self.retained_indexes();
        for index in list_snapshots(directory)?.indexes {
            let path = snapshot_path(directory, index);
            let written = self.lock().stamps.get(&index).copied();
            let is_own = written.is_some() && written == Stamp::read(directory, index).ok();
            if !is_own && (Some(index) > newest || verify_file(&path).is_ok()) {
                kept::set_aside_foreign(&path)?;
            }
        }
        Ok(())
    }
}
