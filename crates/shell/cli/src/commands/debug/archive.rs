//! Writes a directory as a `.tar.gz` archive.

use std::{
    fs::{self, File},
    io::{self, Read, Write},
    path::Path,
    time::UNIX_EPOCH,
};

use flate2::{Compression, write::GzEncoder};
use tar::{Builder, EntryType, Header};

/// Archives the directory recursively, sorted by name, with the directory's name as the top-level
/// entry.
pub(super) fn write(dir: &Path, writer: impl Write) -> io::Result<()> {
    let mut archive = Builder::new(GzEncoder::new(writer, Compression::default()));
    write_dir(dir, Path::new(dir.file_name().unwrap_or_default()), &mut archive)?;
    archive.into_inner()?.finish()?.flush()
}

/// Appends the files under `dir` to the archive, recursively. Unlike `Builder::append_dir_all`,
/// this sorts the entries and omits file owners and directory entries.
fn write_dir(dir: &Path, prefix: &Path, archive: &mut Builder<impl Write>) -> io::Result<()> {
    let mut files: Vec<_> = fs::read_dir(dir)?.collect::<Result<_, _>>()?;
    files.sort_by_key(fs::DirEntry::file_name);
    for file in files {
        let path = file.path();
        let metadata = file.metadata()?;
        let name = prefix.join(file.file_name());
        if metadata.is_dir() {
            write_dir(&path, &name, archive)?;
            continue;
        }
        let mut header = Header::new_ustar();
        header.set_entry_type(EntryType::Regular);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(metadata.len());
        header.set_mtime(
            metadata.modified()?.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
        );
        archive.append_data(&mut header, name, File::open(path)?.take(metadata.len()))?;
    }
    Ok(())
}
