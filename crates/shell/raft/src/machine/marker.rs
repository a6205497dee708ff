//! `raft.db.applying` counts the attempts to apply a command that the server did not survive, so
//! that a start can name the entry that keeps stopping it.
//!
//! An abort or a kill runs no code. The count is therefore raised before a command is applied, and
//! deleted afterwards. That costs a system call, so only these commands are *marked*:
//!
//! * Those that were in the log at startup. A clean exit leaves none after its snapshot.
//! * Large ones, beside which the cost vanishes.
//!
//! A panic is counted for any command. The file is never synced, because it only has to outlast the
//! process.
//!
//! ```text
//! checksum u32 │ (term u64 │ index u64 │ count u64) × 4
//! ```

use std::{
    fs::File,
    io,
    os::unix::fs::{FileExt, OpenOptionsExt},
    path::{Path, PathBuf},
    sync::Arc,
};

use openraft::{EntryPayload, LogIdOptionExt};
use parking_lot::Mutex;

use crate::{
    error::OpenError,
    log::DiskLog,
    stored::summary::CommandSummary,
    types::{Entry, LogId, log_id},
    version::StoreVersion,
};

const FILE_NAME: &str = "raft.db.applying";
/// Size above which a command is always marked, in bytes.
const MAX_UNMARKED_BYTES: usize = 4096;
/// Number of failed attempts from which an entry is taken for the cause. One can be a coincidence.
const MIN_FATAL_COUNT: u64 = 2;
/// Number of entries in the file, including the one that is being applied.
const MAX_RECORDS: usize = 4;
const RECORD_LEN: usize = 24;
const FILE_LEN: usize = 4 + MAX_RECORDS * RECORD_LEN;

/// An entry with its number of failed attempts.
type Record = (LogId, u64);

/// One applier's handle to the file. The default marks nothing.
#[derive(Clone, Debug, Default)]
pub(crate) struct ApplyMarker {
    file: Option<Arc<Mutex<MarkerFile>>>,
    /// Index below which every command is marked.
    replay_end: u64,
    /// The entry that this handle has marked.
    current: Option<LogId>,
}

#[derive(Debug)]
struct MarkerFile {
    path: PathBuf,
    /// Opened by the first write.
    file: Option<File>,
    /// Fewer than [`MAX_RECORDS`] entries, the most recent failure last.
    failed: Vec<Record>,
    has_warned: bool,
}

impl ApplyMarker {
    /// Loads the counts in the Raft `directory`, and logs their entries. Blocks on file I/O.
    pub(crate) fn open(
        directory: &Path,
        disk: &DiskLog,
        snapshot: &StoreVersion,
    ) -> Result<Self, OpenError> {
        let mut failed = Vec::new();
        let mut replay_end = disk.last_position(snapshot)?.0.next_index();
        for ((id, count), command) in read_failures(directory, disk, snapshot)? {
            match command {
                Some(command) if count >= MIN_FATAL_COUNT => failures::notice!(
                    error,
                    "this server has died {count} times while applying {command}, and now tries again; if it ran out of memory, give it more; {}",
                    remedy(id.index)
                ),
                Some(command) => tracing::info!("the last run ended during {command}; retrying"),
                None => {}
            }
            replay_end = replay_end.max(id.index.saturating_add(1));
            failed.push((id, count));
        }
        trim(&mut failed);
        let file =
            MarkerFile { path: directory.join(FILE_NAME), file: None, failed, has_warned: false };
        Ok(Self { file: Some(Arc::new(Mutex::new(file))), replay_end, current: None })
    }

    pub(super) const fn is_replayed(&self, id: LogId) -> bool {
        id.index < self.replay_end
    }

    /// Announces the attempt to apply a command of `bytes`, which ends the previous attempt.
    #[inline]
    pub(super) fn begin(&mut self, id: LogId, bytes: usize) {
        self.set((self.is_replayed(id) || bytes > MAX_UNMARKED_BYTES).then_some(id));
    }

    /// Announces that the server has survived the last attempt.
    #[inline]
    pub(super) fn end(&mut self) {
        self.set(None);
    }

    #[inline]
    fn set(&mut self, next: Option<LogId>) {
        if (self.current.is_some() || next.is_some())
            && let Some(file) = &self.file
        {
            file.lock().advance(std::mem::replace(&mut self.current, next), next);
        }
    }

    /// Counts the attempt that [`Self::begin`] has announced as failed.
    pub(super) fn record_panic(&mut self, id: LogId) {
        self.current = None;
        if let Some(file) = &self.file {
            let mut file = file.lock();
            file.failed = file.with_failure(id).collect();
            trim(&mut file.failed);
            file.advance(None, None);
        }
    }
}

impl MarkerFile {
    /// Returns the records as they are if the attempt to apply `id` fails.
    fn with_failure(&self, id: LogId) -> impl Iterator<Item = Record> {
        let earlier = self.failed.iter().find(|(it, _)| *it == id).map_or(0, |(_, count)| *count);
        let others = self.failed.iter().copied().filter(move |(it, _)| *it != id);
        others.chain([(id, earlier.saturating_add(1))])
    }

    fn advance(&mut self, survived: Option<LogId>, next: Option<LogId>) {
        if let Some(position) = self.failed.iter().position(|(id, _)| Some(*id) == survived) {
            let (LogId { index, .. }, count) = self.failed.remove(position);
            if count >= MIN_FATAL_COUNT {
                tracing::warn!(index, "the log entry was applied this time; do not skip it");
            }
        }
        let bytes = match next {
            Some(id) => encode(self.with_failure(id)),
            None => encode(self.failed.iter().copied()),
        };
        // The entry must be applied in any case, so a failure costs only the diagnosis.
        if let Err(error) = self.write(&bytes)
            && !std::mem::replace(&mut self.has_warned, true)
        {
            let file = self.path.display();
            tracing::warn!(%file, %error, "cannot record the log entry that is being applied; check the disk");
        }
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        let file = match &self.file {
            Some(file) => file,
            None => {
                let mut options = File::options();
                options.write(true).create(true).truncate(false).mode(0o600);
                self.file.insert(options.open(&self.path)?)
            }
        };
        file.write_all_at(bytes, 0)
    }
}

/// Frees a record for the next attempt, by dropping the oldest of the lowest counts.
fn trim(failed: &mut Vec<Record>) {
    if failed.len() >= MAX_RECORDS
        && let Some(lowest) = (0..failed.len()).min_by_key(|position| failed[*position].1)
    {
        failed.remove(lowest);
    }
}

/// Returns the advice for an entry that a server cannot apply.
pub(super) fn remedy(index: u64) -> String {
    format!(
        "if the entry keeps stopping the cluster, stop all servers and skip it with `consul operator raft recover -skip-entry {index}`: see docs/operations/recovery.md"
    )
}

/// Returns the commands at which a stopped server has died repeatedly. Blocks on file I/O.
pub(crate) fn fatal_commands(
    directory: &Path,
    disk: &DiskLog,
    snapshot: &StoreVersion,
) -> Result<Vec<CommandSummary>, OpenError> {
    let failures = read_failures(directory, disk, snapshot)?.into_iter();
    let repeated = failures.filter(|((_, count), _)| *count >= MIN_FATAL_COUNT);
    Ok(repeated.filter_map(|(_, command)| command).collect())
}

/// Reads the records whose commands have yet to be applied. The summary is `None` if the server
/// died before its own log had the entry.
fn read_failures(
    directory: &Path,
    disk: &DiskLog,
    snapshot: &StoreVersion,
) -> Result<Vec<(Record, Option<CommandSummary>)>, OpenError> {
    let mut bytes = [0; FILE_LEN];
    let file = File::open(directory.join(FILE_NAME));
    // A missing or torn file only delays the diagnosis.
    let read = file.and_then(|file| file.read_exact_at(&mut bytes, 0)).ok();
    let mut failures = Vec::new();
    for (id, count) in read.and_then(|()| decode(&bytes)).unwrap_or_default() {
        if id.index < snapshot.applied.next_index() {
            continue;
        }
        match disk.entry(id.index)? {
            None => failures.push(((id, count), None)),
            Some(Entry { log_id, payload: EntryPayload::Normal(command) }) if log_id == id => {
                failures.push(((id, count), Some(CommandSummary::new(id.index, &command.0))));
            }
            // Another leader or the operator has replaced the entry.
            Some(_) => {}
        }
    }
    Ok(failures)
}

fn encode(records: impl Iterator<Item = Record>) -> [u8; FILE_LEN] {
    let mut bytes = [0; FILE_LEN];
    let (checksum, body) = bytes.split_at_mut(4);
    for (slot, (id, count)) in body.as_chunks_mut::<RECORD_LEN>().0.iter_mut().zip(records) {
        let fields = [id.leader_id.term, id.index, count].map(u64::to_le_bytes);
        slot.copy_from_slice(fields.as_flattened());
    }
    checksum.copy_from_slice(&crc32fast::hash(body).to_le_bytes());
    bytes
}

fn decode(bytes: &[u8; FILE_LEN]) -> Option<Vec<Record>> {
    let (checksum, body) = bytes.split_first_chunk::<4>()?;
    let records = body.as_chunks::<8>().0.as_chunks::<3>().0.iter().filter_map(|fields| {
        let [term, index, count] = fields.map(u64::from_le_bytes);
        (count > 0).then(|| (log_id(term, index), count))
    });
    (u32::from_le_bytes(*checksum) == crc32fast::hash(body)).then(|| records.collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        identity::ClusterId,
        types::{EncodedCommand, Vote},
    };

    const SMALL: usize = 100;
    const COMMANDS: u64 = 8;

    /// A stopped server whose log has [`COMMANDS`] commands.
    struct Server {
        directory: tempfile::TempDir,
        disk: DiskLog,
    }

    impl Server {
        fn new() -> Self {
            let disk = DiskLog::in_memory().unwrap();
            let server = Self { directory: tempfile::tempdir().unwrap(), disk };
            (0..COMMANDS).for_each(|index| server.append(log_id(1, index)));
            server
        }

        fn append(&self, log_id: LogId) {
            let payload = EntryPayload::Normal(EncodedCommand::new([0].into()));
            let entry = Entry { log_id, payload };
            let snapshot = StoreVersion::default();
            let vote = Vote::new(1, 1);
            self.disk.append_recovery(&snapshot, &entry, &vote, ClusterId::of_single(1)).unwrap();
        }

        fn start(&self) -> ApplyMarker {
            ApplyMarker::open(self.directory.path(), &self.disk, &StoreVersion::default()).unwrap()
        }

        /// Starts, and is killed while it applies the entry at `index`.
        fn die_at(&self, index: u64) -> ApplyMarker {
            let mut marker = self.start();
            (0..=index).for_each(|index| marker.begin(log_id(1, index), SMALL));
            marker
        }

        fn blamed(&self) -> Vec<u64> {
            let found = fatal_commands(self.directory.path(), &self.disk, &StoreVersion::default());
            found.unwrap().iter().map(|command| command.index).collect()
        }
    }

    #[test]
    fn only_a_second_death_in_the_same_entry_blames_it() {
        let server = Server::new();
        for index in [3, 5, 3, 7, 6] {
            server.die_at(index);
            assert_eq!(server.blamed(), [0; 0], "{index}");
        }
        server.die_at(6);
        assert_eq!(server.blamed(), [6]);
    }

    #[test]
    fn kills_between_entries_blame_none() {
        let server = Server::new();
        for _ in 0..3 {
            server.die_at(5).end();
        }
        assert_eq!(server.blamed(), [0; 0]);
    }

    #[test]
    fn blame_outlasts_kills_at_earlier_entries_until_the_entry_is_applied() {
        let server = Server::new();
        for index in [7, 7, 6, 5, 4, 3, 2, 1] {
            server.die_at(index);
        }
        assert_eq!(server.blamed(), [7]);
        server.die_at(7).end();
        assert_eq!(server.blamed(), [0; 0]);
    }

    #[test]
    fn entry_of_another_term_inherits_no_blame() {
        let server = Server::new();
        server.die_at(7);
        server.die_at(7);
        server.append(log_id(2, 7));
        assert_eq!(server.blamed(), [0; 0]);
    }

    #[test]
    fn small_new_command_writes_nothing() {
        let server = Server::new();
        let mut marker = server.start();
        marker.begin(log_id(1, COMMANDS), MAX_UNMARKED_BYTES);
        marker.end();
        assert!(!server.directory.path().join(FILE_NAME).exists());
    }

    #[test]
    fn first_death_counts_if_it_is_a_panic_or_the_command_is_large() {
        let id = log_id(1, COMMANDS);
        for (bytes, panics) in [(SMALL, true), (MAX_UNMARKED_BYTES + 1, false)] {
            let server = Server::new();
            let mut marker = server.start();
            marker.begin(id, bytes);
            if panics {
                marker.record_panic(id);
            }
            server.append(id);
            assert_eq!(server.blamed(), [0; 0]);
            server.die_at(id.index);
            assert_eq!(server.blamed(), [id.index], "{bytes}");
        }
    }

    #[test]
    fn torn_file_blames_nothing() {
        let server = Server::new();
        let mut bytes = encode([(log_id(1, 3), 2)].into_iter());
        let path = server.directory.path().join(FILE_NAME);
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(server.blamed(), [3]);
        bytes[12] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        assert_eq!(server.blamed(), [0; 0]);
    }
}
