//! Handles bytes that follow the last complete frame of the log. Such bytes usually come from an
//! unacknowledged write that a crash interrupted, but corruption looks the same. They are therefore
//! logged and copied to a file before the next commit overwrites them.

use std::{io, ops::Range, path::Path};

use super::{Log, folder::LogFileName};

/// Size of the blocks in which the file is read, in bytes.
const READ_BLOCK_BYTES: usize = 256 << 10;

/// Logs a warning about any bytes after the last complete frame, and copies them to
/// `raft.db.dropped`. Does nothing if they are only preallocated zeros. `name` is the path of
/// `raft.db`.
pub(super) fn report(log: &Log, name: &Path) -> io::Result<()> {
    let start = log.current.end;
    let mut end = start;
    for_each_block(log, start..log.current.file.len()?, |offset, block| {
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            end = offset + last as u64 + 1;
        }
        Ok(())
    })?;
    if end == start {
        return Ok(());
    }
    // Continue if the copy fails, because a full disk must not prevent startup.
    let copy_path = match save_dropped_bytes(log, start..end) {
        Ok(()) => LogFileName::Dropped.to_path(name).display().to_string(),
        Err(error) => format!("none ({error})"),
    };
    tracing::warn!(
        file = %name.display(),
        offset = start,
        bytes = end - start,
        last_index = log.next_index().saturating_sub(1),
        copy = %copy_path,
        "dropping an incomplete record at the end of the Raft log; unless a crash interrupted that write, writes after last_index are lost"
    );
    Ok(())
}

fn save_dropped_bytes(log: &Log, range: Range<u64>) -> io::Result<()> {
    let file = log.folder.create(LogFileName::Dropped)?;
    let start = range.start;
    for_each_block(log, range, |offset, block| file.write(offset - start, block))?;
    file.sync()
}

/// Reads `range` of the active segment, passing each block and its offset to `each`.
fn for_each_block(
    log: &Log,
    range: Range<u64>,
    mut each: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut block = Vec::new();
    for offset in range.clone().step_by(READ_BLOCK_BYTES) {
        block.resize((range.end - offset).min(READ_BLOCK_BYTES as u64) as usize, 0);
        log.current.file.read(offset, &mut block)?;
        each(offset, &block)?;
    }
    Ok(())
}
