//! Replaces a command that stops every server by a blank entry, in the log of one stopped server.
//!
//! Other logs hold the command under the same term and index, and other servers may have applied
//! it. Raft cannot detect that difference. This server therefore becomes the only voter of a
//! cluster with a random ID, which `adoption` cannot derive from the former one. A server of any
//! release rejects that cluster's messages until it is reset.
//!
//! 1. The log and the snapshots are copied to `skipped/INDEX/`.
//! 2. The entries from that index on are written to a new segment, followed by the configuration.
//! 3. A rename commits the segment, together with the vote and the cluster ID.

mod subject;

use std::{
    collections::BTreeMap,
    fs::{self, DirBuilder, File},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt},
    path::{Path, PathBuf},
};

use openraft::{EntryPayload, Membership};

use super::{StoppedServer, current_servers, damaged, no_log_error, recovery_position};
use crate::{
    error::OpenError,
    identity::{ClusterId, ServerInfo},
    machine::marker,
    stored::summary::{CommandSummary, Header},
    types::Entry,
};
use subject::describe;

/// Directory in `raft/` with the original files, by the index of the skipped entry.
pub(crate) const DIRECTORY: &str = "skipped";
/// Lists the omitted commands beside the original files.
const OMITTED_FILE: &str = "omitted.txt";
/// Commands on which the meaning of all later entries depends. Without its `Freeze`, a cluster
/// could accept writes beside the Consul cluster to which it is rolled back.
const REQUIRED_KINDS: [&str; 4] = ["RaiseApplyVersion", "RestorePart", "Restore", "Freeze"];

/// The facts by which an operator chooses the server on which to skip an entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogStatus {
    pub last_term: u64,
    pub last_index: u64,
    /// Index of the last entry that the newest snapshot includes.
    pub snapshot_index: Option<u64>,
    /// Descriptions of the entries at which this server has died repeatedly.
    pub fatal_entries: Vec<String>,
}

/// Reads the status of a stopped server's log. Blocks on file I/O.
pub fn log_status(data_dir: &Path) -> Result<LogStatus, OpenError> {
    let StoppedServer { directory, disk, snapshot, .. } = StoppedServer::open(data_dir)?;
    let last = disk.last_position(&snapshot)?.0.ok_or_else(|| no_log_error(&directory))?;
    let fatal = marker::fatal_commands(&directory, &disk, &snapshot)?;
    Ok(LogStatus {
        last_term: last.leader_id.term,
        last_index: last.index,
        snapshot_index: snapshot.applied.map(|id| id.index),
        fatal_entries: fatal.iter().map(CommandSummary::to_string).collect(),
    })
}

/// The result of checking a request to skip an entry.
#[derive(Debug)]
pub enum Prepared {
    Pending(Box<Skip>),
    /// An earlier run has skipped the entry.
    Done(Skipped),
}

/// A skip that is committed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Skipped {
    /// Descriptions of the commands.
    pub omitted: Vec<String>,
    /// Directory with the original files.
    pub originals: PathBuf,
}

/// A checked skip that has changed nothing yet. It holds the lock on the log.
#[derive(Debug)]
pub struct Skip {
    server: StoppedServer,
    local: ServerInfo,
    /// The servers that must be reset.
    pub others: Vec<ServerInfo>,
    index: u64,
    /// The command and its retries, each with its index and description.
    omitted: Vec<(u64, String)>,
}

/// Checks that the entry at `index` can be skipped on the stopped server `node_id`. Blocks on file
/// I/O.
///
/// # Errors
/// [`OpenError::Recovery`] has the reason for a rejection, and the way to proceed.
pub fn prepare(data_dir: &Path, node_id: &str, index: u64) -> Result<Prepared, OpenError> {
    check_directory(data_dir).map_err(OpenError::Recovery)?;
    let server = StoppedServer::open(data_dir)?;
    let rejected = |reason: String| Err(OpenError::Recovery(reason));
    let payload = server.disk.entry(index)?.map(|entry| entry.payload);
    let originals = originals_path(&server.directory, index);
    if payload == Some(EntryPayload::Blank)
        && let Ok(text) = fs::read_to_string(originals.join(OMITTED_FILE))
    {
        let omitted = text.lines().map(str::to_owned).collect();
        return Ok(Prepared::Done(Skipped { omitted, originals }));
    }
    if let Some(applied) = server.snapshot.applied.filter(|applied| applied.index >= index) {
        return rejected(format!(
            "this server's snapshot of entry {} already includes entry {index}; if the servers without such a snapshot are a majority, run this command on the one of them with the newest log, and otherwise restore a backup",
            applied.index
        ));
    }
    let command = match payload {
        Some(EntryPayload::Normal(command)) => command,
        Some(EntryPayload::Blank) => {
            return rejected(format!(
                "log entry {index} holds no command; pass the index that the server's log names"
            ));
        }
        Some(EntryPayload::Membership(_)) => {
            return rejected(format!(
                "log entry {index} changes the Raft configuration, and cannot be skipped; to replace the configuration, use -keep"
            ));
        }
        None => {
            return rejected(format!(
                "this server's log ends before entry {index}; run this command on the server with the newest log"
            ));
        }
    };
    let summary = CommandSummary::new(index, &command.0);
    check_kind(summary).map_err(OpenError::Recovery)?;
    let mut omitted = vec![(index, describe(summary, &command.0))];
    // A retry has no effect only if the first attempt was applied, so it must be omitted too.
    if let Header::Known { request_id, .. } = summary.header {
        server.disk.for_each_entry(index + 1, |Entry { log_id, payload }| {
            let EntryPayload::Normal(later) = payload else { return };
            let later = CommandSummary::new(log_id.index, &later.0);
            if matches!(later.header, Header::Known { request_id: id, .. } if id == request_id) {
                omitted.push((later.index, format!("{later}: a retry of the same request")));
            }
        })?;
    }
    let (_, membership) = server.disk.latest_membership(&server.snapshot)?;
    let servers = current_servers(&membership, server.raft_id, node_id);
    let mut others: Vec<_> = servers.into_iter().map(|(server, _)| server).collect();
    let Some(position) = others.iter().position(|it| it.raft_id == server.raft_id) else {
        return rejected(
            "this server is not in its own Raft configuration; run this command on the member with the newest log".into(),
        );
    };
    let local = others.remove(position);
    Ok(Prepared::Pending(Box::new(Skip { server, local, others, index, omitted })))
}

impl Skip {
    /// Describes the commands that [`Self::commit`] omits.
    pub fn omitted(&self) -> Vec<String> {
        self.omitted.iter().map(|(_, description)| description.clone()).collect()
    }

    /// Saves the original files, and changes the log. Blocks on file I/O.
    ///
    /// # Errors
    /// After an error or a crash the log is either unchanged or complete, and the skip can be
    /// repeated.
    pub fn commit(self) -> Result<Skipped, OpenError> {
        let omitted = self.omitted();
        let StoppedServer { directory, disk, snapshot, raft_id } = self.server;
        let (last, term) = disk.last_position(&snapshot)?;
        let last = last.ok_or_else(|| no_log_error(&directory))?;
        let (log_id, vote) = recovery_position(last, term, raft_id);
        let alone = Membership::from(BTreeMap::from([(raft_id, self.local)]));
        let recovery = Entry { log_id, payload: EntryPayload::Membership(alone) };
        let originals = originals_path(&directory, self.index);
        save_originals(&directory, &originals, &omitted).map_err(|source| OpenError::Io {
            action: "copy the Raft files to",
            path: originals.clone(),
            source,
        })?;
        let is_omitted = |index| self.omitted.iter().any(|(omitted, _)| *omitted == index);
        disk.rewrite_for_recovery(self.index, is_omitted, &recovery, &vote, ClusterId::random())?;
        Ok(Skipped { omitted, originals })
    }
}

fn check_directory(data_dir: &Path) -> Result<(), String> {
    if let Some(name) = damaged::blocking_file(data_dir) {
        return Err(format!(
            "raft/{name} belongs to another recovery or to a migration; finish that first, or move the file elsewhere"
        ));
    }
    // The new files are private to their owner, so the agent could not read those of another user.
    let user = rustix::process::geteuid().as_raw();
    match fs::metadata(data_dir.join("raft/raft.db")).map(|file| file.uid()) {
        Ok(owner) if owner != user => Err(format!(
            "raft/raft.db belongs to user {owner}, not to user {user}; run this command as the agent's user, for example with `sudo -u consul`"
        )),
        _ => Ok(()),
    }
}

fn check_kind(summary: CommandSummary) -> Result<(), String> {
    match summary.header {
        Header::Known { kind, .. } if REQUIRED_KINDS.contains(&kind) => Err(format!(
            "{summary} cannot be skipped, because the later entries depend on it; give the servers more memory, run a release that applies it, or restore a backup on empty servers"
        )),
        Header::Newer => Err(format!("{summary} cannot be skipped; run the newer release")),
        Header::Known { .. } | Header::Corrupt => Ok(()),
    }
}

fn originals_path(directory: &Path, index: u64) -> PathBuf {
    directory.join(DIRECTORY).join(index.to_string())
}

/// Copies the Raft files to `target`. The log still has the command, so an existing `target` is
/// from an interrupted run, and the log may have grown since.
fn save_originals(directory: &Path, target: &Path, omitted: &[String]) -> io::Result<()> {
    let remove = |path: &Path| match fs::remove_dir_all(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        removed => removed,
    };
    let temporary = target.with_extension("tmp");
    remove(&temporary)?;
    DirBuilder::new().recursive(true).mode(0o700).create(&temporary)?;
    let copy = || {
        for name in damaged::list_raft_files(directory)? {
            fs::copy(directory.join(&name), temporary.join(&name))?;
            File::open(temporary.join(&name))?.sync_all()?;
        }
        let text = omitted.join("\n") + "\n";
        let mode = durable_file::Mode::Private;
        durable_file::replace(&temporary.join(OMITTED_FILE), text.as_bytes(), mode)
    };
    // Do not leave a disk full that the copy has filled.
    copy().inspect_err(|_| drop(remove(&temporary)))?;
    remove(target)?;
    fs::rename(&temporary, target)?;
    durable_file::sync_parent(target)?;
    durable_file::sync_parent(&directory.join(DIRECTORY))
}

#[cfg(test)]
mod tests;
