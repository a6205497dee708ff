//! Creation, loading and validation of the log files.

use std::{io, path::Path, sync::Arc};

use super::{
    Log, MetadataKey,
    folder::{LogDirectory, LogFileName},
    legacy,
    segment::{MetadataRecords, Segment, SegmentError},
    truncate_segments,
};
use crate::{error::OpenError, rt, stored};

/// Recovery hint appended to corruption errors.
pub(super) const RESTORE_HINT: &str = "restore the data directory from a backup, or move its raft subdirectory elsewhere to start \
     with empty state";

/// Recovery hint for a gap in the active segment.
const GAP_HINT: &str = "to start a cluster's only server without the later writes, copy the raft directory elsewhere, run `truncate -s OFFSET raft.db` \
     in the original with that offset, and remove its raft.db.watermark; or restore the data directory from a backup";

/// Free disk space required to create a log, in bytes.
const MIN_FREE_BYTES: usize = 256 << 10;

/// Creates a new log. A crash during creation leaves either a complete log or none.
pub(super) fn create_log(folder: Arc<dyn LogDirectory>) -> io::Result<Log> {
    let server = stored::encode(&rt::random());
    let metadata = MetadataRecords::from([(MetadataKey::ServerId, server.into())]);
    let file = folder.create(LogFileName::Temporary)?;
    // Detect a full disk now rather than after startup.
    file.write(0, &vec![0; MIN_FREE_BYTES])?;
    file.set_len(0)?;
    let current = Segment::create(file, (1, rt::random()), (0, 1), &metadata)?;
    folder.rename(LogFileName::Temporary, LogFileName::Current)?;
    Ok(Log { folder, older: Vec::new(), current, metadata, has_trailing_bytes: false })
}

/// Loads the log, or returns `None` if there is none. `name` is used in error messages.
pub(super) fn load(folder: &Arc<dyn LogDirectory>, name: &Path) -> Result<Option<Log>, OpenError> {
    let failed = |source| io_error("open", name, source);
    let mut older = folder.older_segments().map_err(failed)?;
    let Some(file) = folder.open(LogFileName::Current).map_err(failed)? else {
        // `raft.db` is missing. A crash during rotation may have left the newest segment under its
        // temporary name.
        let unfinished = folder.open(LogFileName::Temporary).map_err(failed)?;
        let is_valid = unfinished
            .is_some_and(|file| Segment::read(file, None, &mut MetadataRecords::new()).is_ok());
        if is_valid {
            folder.rename(LogFileName::Temporary, LogFileName::Current).map_err(failed)?;
            return load(folder, name);
        }
        return if older.is_empty() {
            Ok(None)
        } else {
            Err(corruption_error(name, "it is missing, but older log segments exist".into()))
        };
    };
    // After a process kill or a failed sync, the file may hold data that is readable but not yet
    // durable. Sync it before appending anything.
    file.sync().map_err(|error| io_error("write", name, error))?;
    file.drop_page_cache();
    let length = file.len().map_err(|error| io_error("read", name, error))?;
    if length == 0 {
        return Err(corruption_error(name, "it is empty".into()));
    }
    let mut metadata = MetadataRecords::new();
    let current = match Segment::read(file.clone(), None, &mut metadata) {
        Err(SegmentError::BadMagic) => {
            legacy::migrate(&**folder, &file, name)?;
            return load(folder, name);
        }
        read => read.map_err(|error| segment_open_error(name, error))?,
    };
    older.sort_unstable();
    if let Some(later) = older.last().filter(|number| **number >= current.number) {
        let reason = format!("it is older than segment \"{}.{later}\"", name.display());
        return Err(corruption_error(name, reason));
    }
    let mut log = Log {
        folder: folder.clone(),
        older: Vec::new(),
        has_trailing_bytes: length > current.end,
        current,
        metadata,
    };
    read_older_segments(&mut log, &older, name)?;
    Ok(Some(log))
}

/// Detects a missing segment that held unpurged entries. Returns that segment's number and the
/// first entry index that is still present, or `None` if no such segment is missing.
pub(super) fn find_missing_segment(log: &Log) -> Option<(u64, u64)> {
    let oldest = log.older.first().map_or(log.current.number, |oldest| oldest.number);
    let starts = log.older.iter().map(|segment| segment.entries.start);
    let first = starts.fold(log.current.entries.start, u64::min);
    let needed = log.purged_index().map_or(0, |purged| purged.saturating_add(1));
    (oldest > 1 && first > needed).then(|| (oldest - 1, first))
}

/// Reads the older segments, newest first, and stops at the first gap in their numbers. Segments
/// before a gap are ignored. They were already deleted, but a crash can undo a deletion that was
/// not yet durable.
fn read_older_segments(log: &mut Log, numbers: &[u64], name: &Path) -> Result<(), OpenError> {
    let mut segments: Vec<Arc<Segment>> = Vec::new();
    let mut next = log.current.number;
    let mut until = log.current.first_frame();
    for number in numbers.iter().rev().copied() {
        let mut path = name.as_os_str().to_owned();
        path.push(format!(".{number}"));
        let path = Path::new(&path);
        if number + 1 != next {
            break;
        }
        let file = log.folder.open(LogFileName::Older(number));
        let Some(file) = file.map_err(|error| io_error("open", path, error))? else { break };
        let segment = Segment::read(file, until, &mut MetadataRecords::new())
            .map_err(|error| segment_open_error(path, error))?;
        if segment.number != number {
            return Err(segment_open_error(path, SegmentError::Corrupt));
        }
        (next, until) = (number, segment.first_frame());
        segments.push(Arc::new(segment));
    }
    segments.reverse();
    for later in 1..segments.len() {
        let (before, after) = segments.split_at_mut(later);
        truncate_segments(before, after[0].entries.start);
    }
    truncate_segments(&mut segments, log.current.entries.start);
    log.older = segments;
    Ok(())
}

/// Converts an I/O error to an [`OpenError`].
pub(super) fn io_error(action: &'static str, path: &Path, source: io::Error) -> OpenError {
    match source.kind() {
        // `path` is `<data directory>/raft/raft.db`.
        io::ErrorKind::ResourceBusy => {
            let directory = path.parent().and_then(Path::parent).unwrap_or(path);
            OpenError::InUse { directory: directory.into() }
        }
        _ => OpenError::Io { action, path: path.into(), source },
    }
}

pub(super) fn corruption_error(path: &Path, cause: String) -> OpenError {
    OpenError::Damaged { path: path.into(), cause, remedy: RESTORE_HINT }
}

/// Returns the error for data that another release may be able to read.
pub(super) fn format_error(path: &Path, cause: &str) -> OpenError {
    OpenError::Corrupt { path: path.into(), reason: format!("{cause}; {RESTORE_HINT}") }
}

fn segment_open_error(path: &Path, error: SegmentError) -> OpenError {
    match error {
        SegmentError::Io(source) => io_error("read", path, source),
        SegmentError::UnsupportedFormat(format) => {
            let cause = format!(
                "it uses Raft log format {format}, which this release does not support; run the newer release, or if none has run here, see docs/operations/recovery.md"
            );
            OpenError::Corrupt { path: path.into(), reason: cause }
        }
        SegmentError::Gap { offset, next_index } => {
            let cause = format!(
                "it is corrupt at offset {offset}, before entry {next_index}, as in a file copy of a running server"
            );
            OpenError::Damaged { path: path.into(), cause, remedy: GAP_HINT }
        }
        SegmentError::BadMagic | SegmentError::Corrupt => {
            corruption_error(path, "it is corrupt or not a Raft log".into())
        }
    }
}
