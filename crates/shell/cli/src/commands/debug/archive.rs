//! A `.tar.gz` of the files in one folder.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::Path,
    time::{SystemTime, UNIX_EPOCH},
};

use flate2::{Compression, write::GzEncoder};

/// The unit of such an archive, in bytes.
const BLOCK: usize = 512;

/// Writes the folder's files and those in folders inside, in order of their names, below the
/// folder's own name.
pub(super) fn write(folder: &Path, to: impl Write) -> io::Result<()> {
    let mut to = GzEncoder::new(to, Compression::default());
    let top = folder.file_name().unwrap_or_default().to_string_lossy();
    write_below(folder, &top, &mut to)?;
    to.write_all(&[0; 2 * BLOCK])?;
    to.finish()?.flush()
}

fn write_below(folder: &Path, top: &str, to: &mut impl Write) -> io::Result<()> {
    let mut files: Vec<_> = fs::read_dir(folder)?.collect::<Result<_, _>>()?;
    files.sort_by_key(fs::DirEntry::file_name);
    for file in files {
        let (path, facts) = (file.path(), file.metadata()?);
        let name = format!("{top}/{}", file.file_name().to_string_lossy());
        if facts.is_dir() {
            write_below(&path, &name, to)?;
            continue;
        }
        let length = facts.len();
        to.write_all(&head(&name, length, facts.modified()?))?;
        io::copy(&mut File::open(path)?.take(length), to)?;
        let rest = usize::try_from(length % BLOCK as u64).unwrap_or_default();
        to.write_all(&[0; BLOCK][..(BLOCK - rest) % BLOCK])?;
    }
    Ok(())
}

/// The block before a file (POSIX.1-1988, `ustar`). A name is cut after 100 bytes.
fn head(name: &str, length: u64, changed: SystemTime) -> [u8; BLOCK] {
    let changed = changed.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
    let mut head = [0; BLOCK];
    let mut put = |at: usize, text: &[u8]| head[at..at + text.len()].copy_from_slice(text);
    put(0, &name.as_bytes()[..name.len().min(100)]);
    put(100, b"0000600\0");
    put(108, b"0000000\0");
    put(116, b"0000000\0");
    put(124, format!("{length:011o}\0").as_bytes());
    put(136, format!("{changed:011o}\0").as_bytes());
    // The sum counts its own place as spaces.
    put(148, b"        ");
    put(156, b"0");
    put(257, b"ustar\x0000");
    let sum: u32 = head.iter().map(|byte| u32::from(*byte)).sum();
    head[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    head
}
