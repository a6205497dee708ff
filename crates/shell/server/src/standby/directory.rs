//! The Raft directories of a migration (docs/reference/files.md). All functions block.
//!
//! Each exchange of `raft/` takes two renames. The directory that is to become `raft/` is marked
//! beforehand, by a pledge file or by its name, so that [`Directories::recover`] can complete an
//! interrupted exchange.

use std::{
    fs::{self, DirBuilder, File},
    io::{self, ErrorKind, Read},
    os::unix::fs::DirBuilderExt,
    path::{Path, PathBuf},
};

use migration::FENCE_LINK;
use model::{
    Str,
    standby::{IMPORT_FILE, Rollback},
};
use raft::STANDBY_DIRECTORY as STANDBY;
use serde::{Deserialize, Serialize, de::DeserializeOwned};

pub(super) const RAFT: &str = "raft";
const FORMER_CONSUL: &str = "raft.consul";
const FORMER_OWN: &str = "raft.proconsul";
const STAGED: &str = "raft.export";
const SEALED: &str = "raft.sealed";
const PLEDGE_FILE: &str = "pledge.json";
const EXPORT_FILE: &str = "proconsul-export.json";
/// The file that identifies Consul's Raft data. Consul writes it with every log backend.
const CONSUL_FILE: &str = "peers.info";

/// A promise to form a cluster with one coordinator; see [`migration::pledge`].
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Pledge {
    /// The coordinator's node ID.
    pub(super) coordinator: Str,
    /// Set if Consul's data was moved aside for this pledge. Withdrawing the pledge moves it back.
    pub(super) has_moved: bool,
}

/// The description of a complete export.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct ExportRecord {
    pub(super) rollback: Rollback,
    /// The store's index at the freeze.
    pub(super) index: u64,
}

/// The content of a data directory.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Layout {
    /// `raft/` belongs to Consul.
    pub(super) is_consul: bool,
    /// The server must not start an empty cluster.
    pub(super) expects_import: bool,
    pub(super) pledge: Option<Pledge>,
    /// The staged export or, with `is_consul`, the one in `raft/` that Consul has yet to open.
    pub(super) export: Option<ExportRecord>,
}

#[derive(Clone, Debug)]
pub(super) struct Directories(pub(super) PathBuf);

/// Returns `true` if `data_dir` has Consul's Raft data, under any name.
pub fn has_consul_data(data_dir: &Path) -> bool {
    let mut entries = fs::read_dir(data_dir).into_iter().flatten().flatten();
    entries.any(|entry| entry.path().join(CONSUL_FILE).exists())
}

impl Directories {
    /// Completes what a crash has interrupted. Raft must not be running.
    pub(super) fn recover(&self, node_id: &str) -> io::Result<Layout> {
        if self.0.join(RAFT).is_file() {
            // Leave the error to the opening of the log, which fails next and names the file.
            return Ok(Layout::default());
        }
        self.install_export()?;
        if !self.has(RAFT)? && self.read::<Pledge>(STANDBY, PLEDGE_FILE)?.is_some() {
            self.rename(STANDBY, RAFT)?;
        }
        // Undo this server's attempt to form a cluster as the coordinator, unless the attempt was
        // committed. Writing the first snapshot commits it; before that, the log has at most a
        // vote.
        if let Some(pledge) = self.read::<Pledge>(RAFT, PLEDGE_FILE)?
            && *pledge.coordinator == *node_id
            && !self.has_snapshot()?
        {
            if pledge.has_moved {
                self.withdraw(&pledge)?;
            } else {
                // Delete the files instead of the directory, which may be a mount point. The pledge
                // is removed last, so that a crash repeats this step.
                for entry in fs::read_dir(self.0.join(RAFT))? {
                    let entry = entry?;
                    if entry.file_name().to_string_lossy().starts_with("raft.db") {
                        fs::remove_file(entry.path())?;
                    }
                }
                self.remove_pledge(RAFT)?;
            }
        }
        // Discard the standby's log. The next log gets a new Raft ID, which tells a coordinator
        // that Consul may have run in the meantime.
        self.remove(STANDBY)?;
        self.layout()
    }

    pub(super) fn layout(&self) -> io::Result<Layout> {
        let is_consul = self.0.join(RAFT).join(CONSUL_FILE).try_exists()?;
        let export = if !is_consul {
            self.read(STAGED, EXPORT_FILE)?
        } else if self.has("raft/raft.db")? || self.has("raft/wal")? {
            None
        } else {
            self.read(RAFT, EXPORT_FILE)?
        };
        let expects_import = has_consul_data(&self.0) || self.has(IMPORT_FILE)?;
        Ok(Layout { is_consul, expects_import, pledge: self.read(RAFT, PLEDGE_FILE)?, export })
    }

    /// Checks that `raft/` can be exchanged, before any step that stops writes or is permanent.
    pub(super) fn check_movable(&self) -> io::Result<()> {
        if raft::recovery::is_mounted(&self.0) {
            return Err(io::Error::new(
                ErrorKind::CrossesDevices,
                "raft/ is on its own mount and cannot be renamed; mount the whole data directory",
            ));
        }
        Ok(())
    }

    /// Checks that a file of this size can be stored. Writing it also detects a quota.
    pub(super) fn check_space(&self, bytes: u64) -> io::Result<()> {
        let path = self.0.join("import.tmp");
        let mut file = File::create(&path)?;
        fs::remove_file(path)?;
        io::copy(&mut io::repeat(1).take(bytes), &mut file)?;
        file.sync_all()
    }

    /// Returns `true` if Consul may have accepted writes since the import file was taken.
    pub(super) fn is_fence_lifted(&self) -> bool {
        let link = self.0.join(FENCE_LINK);
        link.is_symlink() && !link.exists()
    }

    /// Stores the pledge, and sets Consul's data aside if it is in place. May be repeated.
    pub(super) fn pledge(&self, pledge: &Pledge) -> io::Result<()> {
        let text = serde_json::to_vec(pledge)?;
        if !self.has(STANDBY)? {
            return write(&self.0.join(RAFT), PLEDGE_FILE, &text);
        }
        self.check_movable()?;
        write(&self.0.join(STANDBY), PLEDGE_FILE, &text)?;
        self.exchange(STANDBY, FORMER_CONSUL)
    }

    /// Reverses [`Self::pledge`], also one that failed. May be repeated.
    pub(super) fn withdraw(&self, pledge: &Pledge) -> io::Result<()> {
        if !pledge.has_moved {
            return self.remove_pledge(RAFT);
        }
        if !self.has(STANDBY)? {
            self.rename(RAFT, STANDBY)?;
        }
        if !self.has(RAFT)? {
            self.rename(FORMER_CONSUL, RAFT)?;
        }
        self.remove_pledge(STANDBY)
    }

    /// Retires the import file, the fence link and the pledge, which must not take effect again now
    /// that the server has data of its own. Returns `true` if there was an import file.
    pub(super) fn finish_import(&self) -> io::Result<bool> {
        let has_file = self.has(IMPORT_FILE)?;
        if has_file {
            self.rename(IMPORT_FILE, &format!("{IMPORT_FILE}.old"))?;
        }
        if self.0.join(FENCE_LINK).is_symlink() {
            fs::remove_file(self.0.join(FENCE_LINK))?;
        }
        self.remove_pledge(RAFT).map(|()| has_file)
    }

    /// Writes a Raft directory from which Consul starts with the snapshot `id`.
    pub(super) fn stage_export(
        &self,
        record: &ExportRecord,
        id: &str,
        meta: &[u8],
        state: &[u8],
    ) -> io::Result<()> {
        self.check_movable()?;
        self.discard_export()?;
        let staged = self.0.join(STAGED);
        let snapshot = staged.join("snapshots").join(id);
        DirBuilder::new().recursive(true).mode(0o700).create(&snapshot)?;
        write(&snapshot, "state.bin", state)?;
        write(&snapshot, "meta.json", meta)?;
        sync(&staged.join("snapshots"))?;
        write(&staged, CONSUL_FILE, b"This directory holds the Raft data of a Consul server.\n")?;
        sync(&self.0)?;
        write(&staged, EXPORT_FILE, &serde_json::to_vec(record)?)
    }

    pub(super) fn discard_export(&self) -> io::Result<()> {
        self.remove(STAGED)
    }

    /// Records that the staged export replaces the log. May be repeated.
    pub(super) fn seal_export(&self) -> io::Result<()> {
        if self.has(SEALED)? { Ok(()) } else { self.rename(STAGED, SEALED) }
    }

    /// Makes a sealed export the Raft directory. Raft must not be running.
    pub(super) fn install_export(&self) -> io::Result<()> {
        if self.has(SEALED)? { self.exchange(SEALED, FORMER_OWN) } else { Ok(()) }
    }

    /// Renames `raft/` to `former`, and `next` to `raft/`. An earlier `former` gets a number.
    fn exchange(&self, next: &str, former: &str) -> io::Result<()> {
        if self.has(RAFT)? {
            if self.has(former)? {
                let mut names = (1..u32::MAX).map(|number| format!("{former}.{number}"));
                let free = names.find(|name| !self.0.join(name).exists());
                self.rename(former, &free.ok_or(ErrorKind::AlreadyExists)?)?;
            }
            self.rename(RAFT, former)?;
        }
        self.rename(next, RAFT)
    }

    fn has(&self, name: &str) -> io::Result<bool> {
        self.0.join(name).try_exists()
    }

    fn has_snapshot(&self) -> io::Result<bool> {
        let entries: Vec<_> = fs::read_dir(self.0.join(RAFT))?.collect::<Result<_, _>>()?;
        let index = |name: &str| name.strip_prefix("snapshot-")?.parse::<u64>().ok();
        Ok(entries.iter().any(|entry| index(&entry.file_name().to_string_lossy()).is_some()))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.0.join(from), self.0.join(to)).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot rename {from} to {to}: {error}"))
        })?;
        sync(&self.0)
    }

    fn remove(&self, name: &str) -> io::Result<()> {
        if self.has(name)? { fs::remove_dir_all(self.0.join(name)) } else { Ok(()) }
    }

    fn remove_pledge(&self, directory: &str) -> io::Result<()> {
        let directory = self.0.join(directory);
        match fs::remove_file(directory.join(PLEDGE_FILE)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            removed => removed.and_then(|()| sync(&directory)),
        }
    }

    fn read<T: DeserializeOwned>(&self, directory: &str, name: &str) -> io::Result<Option<T>> {
        match fs::read(self.0.join(directory).join(name)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            bytes => serde_json::from_slice(&bytes?)
                .map_err(|error| io::Error::other(format!("{directory}/{name}: {error}"))),
        }
    }
}

/// Replaces an owner-only file atomically and durably.
fn write(directory: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    durable_file::replace(&directory.join(name), bytes, durable_file::Mode::Private)
}

fn sync(directory: &Path) -> io::Result<()> {
    File::open(directory)?.sync_all()
}

#[cfg(test)]
mod tests;
