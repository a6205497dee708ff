//! Migrates the redb-based log of earlier releases to the segment format. The new log replaces the
//! old log atomically, so exactly one of them exists after a crash. Only this module uses redb.

use std::{io, path::Path, sync::Arc};

use redb::{
    Database, ReadTransaction, ReadableDatabase, ReadableTable, StorageBackend, TableDefinition,
    TableError,
};

use super::{
    MetadataKey,
    folder::{LogDirectory, LogFileName, RandomAccessFile},
    frame::Item,
    opening::corruption_error,
    segment::{MetadataRecords, Segment},
};
use crate::{error::OpenError, rt};

/// Table of entries, by index.
const LOG: TableDefinition<'_, u64, &[u8]> = TableDefinition::new("log");
/// Table of log metadata, by name.
const METADATA: TableDefinition<'_, &str, &[u8]> = TableDefinition::new("about");
/// Legacy names of the metadata keys.
const METADATA_KEYS: [(&str, MetadataKey); 4] = [
    ("server", MetadataKey::ServerId),
    ("vote", MetadataKey::Vote),
    ("committed", MetadataKey::Committed),
    ("purged", MetadataKey::Purged),
];

/// Size of the database's page cache, in bytes.
const CACHE_BYTES: usize = 8 << 20;

/// Target size of a migrated frame, in bytes.
const FRAME_BYTES: usize = 1 << 20;

/// Replaces `file` with an equivalent log in the current format. `name` is used in error messages.
pub(super) fn migrate(
    folder: &dyn LogDirectory,
    file: &Arc<dyn RandomAccessFile>,
    name: &Path,
) -> Result<(), OpenError> {
    let failed = |error: redb::Error| match error {
        redb::Error::Io(source) if source.kind() != io::ErrorKind::InvalidData => {
            OpenError::Io { action: "open", path: name.into(), source }
        }
        error => corruption_error(name, format!("it is corrupt or not a Raft log ({error})")),
    };
    let mut builder = Database::builder();
    builder.set_cache_size(CACHE_BYTES);
    // Verify the whole file when opening it. Otherwise corruption could go unnoticed, or cause a
    // panic later.
    builder.set_check_integrity_on_open(true);
    let database =
        builder.create_with_backend(Backend(file.clone())).map_err(|error| failed(error.into()))?;
    let transaction = database.begin_read().map_err(|error| failed(error.into()))?;
    if !has_log_tables(&transaction).map_err(failed)? {
        return Err(OpenError::Corrupt {
            path: name.into(),
            reason: "it is a database of another program; move it elsewhere or use a different data directory".into(),
        });
    }
    copy_to_segment(&transaction, folder).map_err(|error| match error {
        CopyError::Read(error) => failed(error),
        CopyError::Write(source) => OpenError::Io { action: "write", path: name.into(), source },
    })?;
    drop(transaction);
    drop(database);
    let renamed = folder.rename(LogFileName::Temporary, LogFileName::Current);
    renamed.map_err(|source| OpenError::Io { action: "write", path: name.into(), source })?;
    tracing::info!("migrated the raft log from an earlier release to the current format");
    Ok(())
}

fn has_log_tables(transaction: &ReadTransaction) -> Result<bool, redb::Error> {
    match (transaction.open_table(LOG), transaction.open_table(METADATA)) {
        (Ok(_), Ok(_)) => Ok(true),
        (Err(TableError::Storage(error)), _) | (_, Err(TableError::Storage(error))) => {
            Err(error.into())
        }
        _ => Ok(false),
    }
}

enum CopyError {
    Read(redb::Error),
    Write(io::Error),
}

impl<E: Into<redb::Error>> From<E> for CopyError {
    fn from(error: E) -> Self {
        Self::Read(error.into())
    }
}

/// Copies all data into a temporary segment and syncs it.
fn copy_to_segment(
    transaction: &ReadTransaction,
    folder: &dyn LogDirectory,
) -> Result<(), CopyError> {
    let metadata = transaction.open_table(METADATA)?;
    let mut rows = MetadataRecords::new();
    for (name, row) in METADATA_KEYS {
        if let Some(value) = metadata.get(name)? {
            rows.insert(row, value.value().into());
        }
    }
    let log = transaction.open_table(LOG)?;
    let first = log.first()?.map(|(index, _)| index.value());
    let purged = super::purged_index(&rows).map(|purged| purged.saturating_add(1));
    let first = first.or(purged).unwrap_or_default();
    let file = folder.create(LogFileName::Temporary).map_err(CopyError::Write)?;
    let created = Segment::create(file, (1, rt::random()), (first, 1), &rows);
    let mut segment = created.map_err(CopyError::Write)?;

    let mut entries = Vec::new();
    let mut bytes = 0;
    for (expected, row) in (first..).zip(log.iter()?) {
        let (index, value) = row?;
        if index.value() != expected {
            return Err(redb::Error::Corrupted(format!("log entry {expected} is missing")).into());
        }
        bytes += value.value().len();
        entries.push(value.value().to_vec());
        if bytes >= FRAME_BYTES {
            write(&mut segment, &entries).map_err(CopyError::Write)?;
            (entries, bytes) = (Vec::new(), 0);
        }
    }
    write(&mut segment, &entries).and_then(|()| segment.file.sync()).map_err(CopyError::Write)
}

fn write(segment: &mut Segment, entries: &[Vec<u8>]) -> io::Result<()> {
    let frame = segment.encode_frame(entries.iter().map(|entry| Item::Entry(entry)))?;
    segment.file.write(segment.end, &frame)?;
    let end = segment.end + frame.len() as u64;
    segment.record_append(entries.len() as u64, (end, segment.next_frame + 1));
    Ok(())
}

#[derive(Debug)]
struct Backend(Arc<dyn RandomAccessFile>);

impl StorageBackend for Backend {
    fn len(&self) -> io::Result<u64> {
        self.0.len()
    }

    fn read(&self, offset: u64, out: &mut [u8]) -> io::Result<()> {
        self.0.read(offset, out)
    }

    fn set_len(&self, length: u64) -> io::Result<()> {
        self.0.set_len(length)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.0.sync()
    }

    fn write(&self, offset: u64, data: &[u8]) -> io::Result<()> {
        self.0.write(offset, data)
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// Writes a log in the legacy format.
    pub(in super::super) fn write(
        file: Arc<dyn RandomAccessFile>,
        rows: &[(&str, Vec<u8>)],
        entries: impl IntoIterator<Item = (u64, Vec<u8>)>,
    ) {
        let database = Database::builder().create_with_backend(Backend(file)).unwrap();
        let transaction = database.begin_write().unwrap();
        {
            let mut metadata = transaction.open_table(METADATA).unwrap();
            for (name, value) in rows {
                metadata.insert(name, value.as_slice()).unwrap();
            }
            let mut log = transaction.open_table(LOG).unwrap();
            for (index, bytes) in entries {
                log.insert(index, bytes.as_slice()).unwrap();
            }
        }
        transaction.commit().unwrap();
    }
}
