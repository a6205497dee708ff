//! Reads the rows of a Proconsul `state.bin` in batches, without building the whole store.

use std::io;

use super::Record;
use crate::{
    APPLY_VERSION, ArchiveError, ArchiveSource, FORMAT, Store, consul_snapshot::Value,
    framing::ValueReader, tables::tables,
};

/// Number of encoded bytes to buffer before decoding a batch of rows.
const BATCH_BYTES: usize = 256 << 10;

macro_rules! table_names {
    ($($(#[$key:meta])* $table:ident: $id:ident of $row:ty,)*) => {
        const TABLES: &[&str] = &[$(stringify!($table)),*];
    };
}

tables!(table_names);

/// Calls `visit` for each row of `state`, in file order.
pub(super) fn each_record(
    state: &dyn ArchiveSource,
    visit: &mut dyn FnMut(Record),
) -> Result<(), ArchiveError> {
    let mut values = ValueReader::new(state.open().map_err(row_error)?);
    for _ in 0..values.enter_map().map_err(row_error)? {
        let field = read_field_name(&mut values)?;
        let max_supported = match &*field {
            "format" => u64::from(FORMAT),
            "apply_version" => u64::from(APPLY_VERSION),
            table if TABLES.contains(&table) => {
                each_table_record(&mut values, table, visit)?;
                continue;
            }
            _ => {
                values.skip().map_err(row_error)?;
                continue;
            }
        };
        if read_scalar(&mut values, |value| value.number())? > max_supported {
            return Err(ArchiveError::NewerRelease);
        }
    }
    Ok(())
}

fn each_table_record(
    values: &mut ValueReader<'_>,
    table: &str,
    visit: &mut dyn FnMut(Record),
) -> Result<(), ArchiveError> {
    for _ in 0..values.enter_map().map_err(row_error)? {
        if read_field_name(values)? != "rows" {
            values.skip().map_err(row_error)?;
            continue;
        }
        let mut remaining = values.enter_array().map_err(row_error)?;
        while remaining > 0 {
            let mut rows = Vec::new();
            let mut count = 0;
            while remaining > 0 && rows.len() < BATCH_BYTES {
                values.copy(&mut rows, u64::MAX).map_err(row_error)?;
                remaining -= 1;
                count += 1;
            }
            // Loading a store also populates derived tables, so visit only the records of the
            // requested table.
            decode_batch(table, count, &rows)?.each_record(|record| {
                if record.kind == table {
                    visit(record);
                }
            });
        }
    }
    Ok(())
}

/// Decodes `count` encoded rows by wrapping them in a snapshot that contains only `table`. This
/// reuses the snapshot decoder; instantiating a second decoder for all row types would add minutes
/// of compile time.
fn decode_batch(table: &str, count: u32, rows: &[u8]) -> Result<Store, ArchiveError> {
    let snapshot: [&[u8]; 6] = [
        b"\x81\xdb",
        &(table.len() as u32).to_be_bytes(),
        table.as_bytes(),
        b"\x83\xa5floor\x00\xa6graves\x90\xa4rows\xdd",
        &count.to_be_bytes(),
        rows,
    ];
    Store::read_snapshot(&snapshot.concat()).map_err(ArchiveError::from_snapshot_error)
}

fn read_field_name(values: &mut ValueReader<'_>) -> Result<String, ArchiveError> {
    read_scalar(values, |value| Some(String::from_utf8_lossy(value.bytes()?).into_owned()))
}

/// Reads a value that is neither an array nor a map.
fn read_scalar<T>(
    values: &mut ValueReader<'_>,
    convert: impl FnOnce(&Value<'_>) -> Option<T>,
) -> Result<T, ArchiveError> {
    let mut encoded = Vec::new();
    values.copy(&mut encoded, 1).map_err(row_error)?;
    let value = Value::read(&mut &encoded[..]).ok();
    value.as_ref().and_then(convert).ok_or_else(ArchiveError::unreadable_rows)
}

fn row_error(error: io::Error) -> ArchiveError {
    ArchiveError::from_row_error(&error)
}
