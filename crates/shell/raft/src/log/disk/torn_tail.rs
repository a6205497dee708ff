//! Handling of bytes after the last complete frame. They usually come from an unacknowledged write
//! interrupted by a crash, but corruption looks the same, so they are logged and copied before the
//! next commit overwrites them.

use std::{io, ops::Range, path::Path};

use super::{Log, folder::LogFileName};

/// Read size, in bytes.
const BLOCK: usize = 256 << 10;

/// Logs a warning and keeps a copy, unless only preallocated zeros follow the last frame. `name` is
/// the path of `raft.db`.
pub(super) fn report(log: &Log, name: &Path) -> io::Result<()> {
    let start = log.current.end;
    let mut end = start;
    each_block(log, start..log.current.file.len()?, |at, block| {
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            end = at + last as u64 + 1;
        }
        Ok(())
    })?;
    if end == start {
        return Ok(());
    }
    // A full disk must not prevent startup.
    let copy = match copy(log, start..end) {
        Ok(()) => LogFileName::Dropped.to_path(name).display().to_string(),
        Err(error) => format!("none ({error})"),
    };
    tracing::warn!(
        file = %name.display(),
        offset = start,
        bytes = end - start,
        last_index = log.end().saturating_sub(1),
        %copy,
        "dropping an incomplete record at the end of the Raft log; unless a crash interrupted that write, writes after last_index are lost"
    );
    Ok(())
}

fn copy(log: &Log, range: Range<u64>) -> io::Result<()> {
    let (file, start) = (log.folder.create(LogFileName::Dropped)?, range.start);
    each_block(log, range, |at, block| file.write(at - start, block))?;
    file.sync()
}

/// Reads `range` of the active segment, passing each block and its offset to `each`.
fn each_block(
    log: &Log,
    range: Range<u64>,
    mut each: impl FnMut(u64, &[u8]) -> io::Result<()>,
) -> io::Result<()> {
    let mut block = Vec::new();
    for at in range.clone().step_by(BLOCK) {
        block.resize((range.end - at).min(BLOCK as u64) as usize, 0);
        log.current.file.read(at, &mut block)?;
        each(at, &block)?;
    }
    Ok(())
}
