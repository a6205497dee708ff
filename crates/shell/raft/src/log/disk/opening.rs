//! Making, opening and checking the log's files.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
};

use parking_lot::Mutex;

use super::{
    super::super::{
        error::OpenError,
        reclaim::Reclaimer,
        stored::{self, StoredVote},
    },
    About, Disk, Log, SEGMENT_BYTES,
    folder::{Directory, Folder, Memory, Name},
    limit, released,
    segment::{Rows, Segment, Unusable},
    torn_tail,
    watermark::{self, Watermark},
};
use crate::rt;

/// How to mend a damaged log, for error messages.
pub(super) const RESTORE: &str =
    "restore the data directory from a backup, or move its directory raft away to start afresh";

/// Size of the room that a new log must find, in bytes.
const FIRST_BYTES: usize = 256 << 10;

/// What recovery finds in an opened log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Recovered {
    /// This server's number.
    pub(crate) server: u64,
    /// Total size of the entries that the newest snapshot does not hold, in bytes.
    pub(crate) unsnapshotted: u64,
}

impl Disk {
    /// A log in memory, which is gone when this value is dropped.
    pub(crate) fn in_memory() -> Result<Self, OpenError> {
        Self::over("raft log in memory".into(), Arc::new(Memory::default()))
    }

    /// Opens the log whose current segment is at `path`, or makes one.
    pub(crate) fn open(path: &Path) -> Result<Self, OpenError> {
        Self::over(path.into(), Arc::new(Directory::of(path)))
    }

    /// Opens the log in `folder`, or makes one. `name` is its name in errors.
    pub(crate) fn over(name: PathBuf, folder: Arc<dyn Folder>) -> Result<Self, OpenError> {
        let found = load(&folder, &name)?;
        watermark::check(&*folder, found.as_ref(), &name)?;
        let is_new = found.is_none();
        let log = match found {
            Some(log) => {
                torn_tail::report(&log, &name).map_err(|error| refused("read", &name, error))?;
                log
            }
            None => make(folder).map_err(|error| refused("write", &name, error))?,
        };
        let (log, reclaimer) = (Mutex::new(Some(log)), Reclaimer::default());
        let watermark = Watermark::default();
        Ok(Self { name, segment_bytes: SEGMENT_BYTES, log, reclaimer, watermark, is_new })
    }

    /// Reads what the log holds. `snapshot` is the index of the newest snapshot; a log that does
    /// not fit it is refused.
    pub(crate) fn recover(&self, snapshot: Option<u64>) -> Result<Recovered, OpenError> {
        let log = self.log().map_err(|source| refused("read", &self.name, source))?;
        if let Some((number, lost)) = log.missing_segment() {
            let reason = format!("it is missing, and with it the log before entry {lost}");
            return Err(damaged(&Name::Older(number).beside(&self.name), reason));
        }
        let damaged = |reason| damaged(&self.name, reason);
        let recovered = self.recovered(snapshot).map_err(|source| match source.kind() {
            io::ErrorKind::InvalidData => damaged(source.to_string()),
            _ => refused("read", &self.name, source),
        })?;
        recovered.map_err(damaged)
    }

    fn recovered(&self, snapshot: Option<u64>) -> io::Result<Result<Recovered, String>> {
        let view = self.view()?;
        let Some(server) = view.about(About::Server)? else {
            return Ok(Err("the number of this server is missing".into()));
        };
        let vote: Option<StoredVote> = view.about(About::Vote)?;
        if let (Some(index), None) = (snapshot, vote) {
            return Ok(Err(format!("it is empty, but there is a snapshot of entry {index}")));
        }
        let first = view.segments().next().map(|oldest| oldest.entries.start);
        let begins_after = first.and_then(|first| first.checked_sub(1)).max(view.0.purged());
        if let Some(missing) = begins_after.filter(|index| snapshot < Some(*index)) {
            return Ok(Err(format!(
                "it begins after entry {missing}, and there is no snapshot of that entry or a later one"
            )));
        }
        Ok(Ok(Recovered { server, unsnapshotted: view.bytes_after(snapshot)? }))
    }

    /// Refuses a log that has lost its end: it must reach up to `snapshot`, the index of a snapshot
    /// that this server made of its own log.
    pub(crate) fn reaches(&self, snapshot: Option<u64>) -> Result<(), OpenError> {
        let end = self.end().map_err(|source| refused("read", &self.name, source))?;
        match snapshot {
            Some(index) if end <= index => Err(damaged(
                &self.name,
                format!("it ends before entry {end}, but there is a snapshot of entry {index}"),
            )),
            _ => Ok(()),
        }
    }

    /// The index that the next entry gets: after the last entry, or after the purged ones if there
    /// are no others.
    pub(crate) fn end(&self) -> io::Result<u64> {
        Ok(self.log()?.end())
    }

    /// Reads the files again after an error, since part of a commit may be there. Every entry
    /// before `on_disk` was acknowledged, so it must be there.
    ///
    /// An error of kind `InvalidData` means that trying again does not help.
    pub(crate) fn reopen(&self, on_disk: u64) -> io::Result<()> {
        let log = self.log()?;
        log.current.file.distrust_cache();
        let again = load(&log.folder, &self.name).map_err(|error| match error {
            OpenError::Io { source, .. } => source,
            error => io::Error::new(io::ErrorKind::InvalidData, error.to_string()),
        })?;
        let end = again.as_ref().map_or(0, Log::end);
        if end < on_disk {
            let text = format!(
                "entries up to {on_disk} were acknowledged, and it ends before {end} after an error; {RESTORE}"
            );
            return Err(io::Error::new(io::ErrorKind::InvalidData, text));
        }
        if let Some(there) = &mut *self.lock() {
            *there = again.unwrap_or(log);
        }
        Ok(())
    }
}

/// Makes a log. A crash leaves a complete one or none.
fn make(folder: Arc<dyn Folder>) -> io::Result<Log> {
    let server = stored::encode(&rt::random());
    let rows = Rows::from([(About::Server, server.into())]);
    let file = folder.create(Name::Unfinished)?;
    // A disk without room for the first entries is better named now than after the start.
    file.write(0, &vec![0; FIRST_BYTES])?;
    file.set_len(0)?;
    let current = Segment::begin(file, (1, rt::random()), (0, 1), &rows)?;
    folder.rename(Name::Unfinished, Name::Current)?;
    Ok(Log { folder, older: Vec::new(), current, rows, has_rest: false })
}

/// Reads a log; `None` if there is none. `name` is its name in errors.
fn load(folder: &Arc<dyn Folder>, name: &Path) -> Result<Option<Log>, OpenError> {
    let failed = |source| refused("open", name, source);
    let mut older = folder.older().map_err(failed)?;
    let Some(file) = folder.open(Name::Current).map_err(failed)? else {
        // A crash may have come before the last file got its name.
        let unfinished = folder.open(Name::Unfinished).map_err(failed)?;
        let is_whole =
            unfinished.is_some_and(|file| Segment::read(file, None, &mut Rows::new()).is_ok());
        if is_whole {
            folder.rename(Name::Unfinished, Name::Current).map_err(failed)?;
            return load(folder, name);
        }
        return match older.is_empty() {
            true => Ok(None),
            false => {
                Err(damaged(name, "it is missing, but earlier parts of the log are there".into()))
            }
        };
    };
    // What a process wrote that was killed, or whose sync failed, can be read and may not be on
    // disk. Nothing may follow it before it is.
    file.sync().map_err(|error| refused("write", name, error))?;
    file.distrust_cache();
    let length = file.len().map_err(|error| refused("read", name, error))?;
    if length == 0 {
        return Err(damaged(name, "it is empty".into()));
    }
    let mut rows = Rows::new();
    let current = match Segment::read(file.clone(), None, &mut rows) {
        Err(Unusable::Foreign) => {
            released::take_over(&**folder, &file, name)?;
            return load(folder, name);
        }
        read => read.map_err(|error| unusable(name, error))?,
    };
    older.sort_unstable();
    if let Some(later) = older.last().filter(|number| **number >= current.number) {
        let reason = format!("it is older than the part \"{}.{later}\"", name.display());
        return Err(damaged(name, reason));
    }
    let mut log = Log {
        folder: folder.clone(),
        older: Vec::new(),
        has_rest: length > current.end,
        current,
        rows,
    };
    log.read_older(&older, name)?;
    Ok(Some(log))
}

impl Log {
    /// The number of a missing segment that had entries which are not purged, and the index of the
    /// first entry that is there.
    fn missing_segment(&self) -> Option<(u64, u64)> {
        let oldest = self.older.first().map_or(self.current.number, |oldest| oldest.number);
        let starts = self.older.iter().map(|segment| segment.entries.start);
        let first = starts.fold(self.current.entries.start, u64::min);
        let needed = self.purged().map_or(0, |purged| purged.saturating_add(1));
        (oldest > 1 && first > needed).then(|| (oldest - 1, first))
    }

    /// Reads the earlier segments up to the first that is missing. Those before it were removed; a
    /// crash may bring some of them back.
    fn read_older(&mut self, numbers: &[u64], name: &Path) -> Result<(), OpenError> {
        let mut segments: Vec<Arc<Segment>> = Vec::new();
        let (mut next, mut until) = (self.current.number, self.current.first_frame());
        for number in numbers.iter().rev().copied() {
            let mut path = name.as_os_str().to_owned();
            path.push(format!(".{number}"));
            let path = Path::new(&path);
            if number + 1 != next {
                break;
            }
            let file = self.folder.open(Name::Older(number));
            let Some(file) = file.map_err(|error| refused("open", path, error))? else { break };
            let segment = Segment::read(file, until, &mut Rows::new())
                .map_err(|error| unusable(path, error))?;
            if segment.number != number {
                return Err(unusable(path, Unusable::Damaged));
            }
            (next, until) = (number, segment.first_frame());
            segments.push(Arc::new(segment));
        }
        segments.reverse();
        for later in 1..segments.len() {
            let (before, after) = segments.split_at_mut(later);
            limit(before, after[0].entries.start);
        }
        limit(&mut segments, self.current.entries.start);
        self.older = segments;
        Ok(())
    }
}

/// The error for something that the system refused.
pub(super) fn refused(action: &'static str, path: &Path, source: io::Error) -> OpenError {
    match source.kind() {
        // `path` is `<data directory>/raft/raft.db`.
        io::ErrorKind::ResourceBusy => {
            let directory = path.parent().and_then(Path::parent).unwrap_or(path);
            OpenError::InUse { directory: directory.into() }
        }
        _ => OpenError::Io { action, path: path.into(), source },
    }
}

pub(super) fn damaged(path: &Path, reason: String) -> OpenError {
    OpenError::Damaged { path: path.into(), reason: format!("{reason}; {RESTORE}") }
}

fn unusable(path: &Path, error: Unusable) -> OpenError {
    let reason = match error {
        Unusable::Io(source) => return refused("read", path, source),
        Unusable::Newer(format) => format!(
            "it is a raft log of format {format}, which this release does not read; start the newer release again"
        ),
        Unusable::Foreign | Unusable::Damaged => "it is damaged or no raft log".into(),
    };
    damaged(path, reason)
}
