//! Minimal reader and writer for the `tar` format (POSIX.1-1988, `ustar`), limited to a flat
//! sequence of files.
//!
//! Only headers are encoded and decoded with the `tar` crate. `tar::Archive` is unsuitable because
//! its entries borrow it and cannot be returned as owned readers, and because it accepts a stream
//! without the end marker. `tar::Builder` is unsuitable because it pulls content from a reader,
//! whereas the store serializes into a writer.

use std::io::{self, Read, Write};

use tar::{EntryType, Header};

/// Size of a tar block, in bytes.
const BLOCK_SIZE: usize = 512;

/// Parsed header of a tar member.
pub(super) struct MemberHeader {
    pub(super) name: String,
    pub(super) size: u64,
    /// `false` for directories and extended headers.
    pub(super) is_file: bool,
}

/// Reads the next member's header. Returns `None` at the end marker.
pub(super) fn read_header(from: &mut impl Read) -> io::Result<Option<MemberHeader>> {
    let mut block = [0; BLOCK_SIZE];
    from.read_exact(&mut block)?;
    if block == [0; BLOCK_SIZE] {
        return Ok(None);
    }
    let header = Header::from_byte_slice(&block);
    let name = header.as_old().name.split(|byte| *byte == 0).next().unwrap_or_default();
    Ok(Some(MemberHeader {
        // Hand-made archives often prefix names with `./`.
        name: String::from_utf8_lossy(name).trim().trim_start_matches("./").to_owned(),
        size: header.entry_size().map_err(|_| io::Error::from(io::ErrorKind::InvalidData))?,
        is_file: header.entry_type().is_file(),
    }))
}

/// Copies the content of a member.
pub(super) fn copy(from: &mut impl Read, size: u64, to: &mut dyn Write) -> io::Result<()> {
    copy_exactly(from, size, to)?;
    copy_exactly(from, padding(size) as u64, &mut io::sink())
}

/// Skips the content of a member.
pub(super) fn skip(from: &mut impl Read, size: u64) -> io::Result<()> {
    copy(from, size, &mut io::sink())
}

fn copy_exactly(from: &mut impl Read, bytes: u64, to: &mut dyn Write) -> io::Result<()> {
    if io::copy(&mut from.take(bytes), to)? == bytes {
        Ok(())
    } else {
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

/// Writes a member.
pub(super) fn write(to: &mut impl Write, name: &str, content: &[u8]) -> io::Result<()> {
    begin_member(to, name, content.len() as u64)?;
    to.write_all(content)?;
    end_member(to, content.len() as u64)
}

/// Writes a member's header. The caller then writes the content and calls [`end_member`].
pub(super) fn begin_member(to: &mut impl Write, name: &str, size: u64) -> io::Result<()> {
    let mut header = Header::new_ustar();
    // `set_path` would normalize the name.
    header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
    header.set_entry_type(EntryType::Regular);
    header.set_mode(0o600);
    header.set_uid(0);
    header.set_gid(0);
    // For sizes of 8 GiB and more, `set_size` uses GNU tar's binary encoding.
    header.set_size(size);
    header.set_cksum();
    to.write_all(header.as_bytes())
}

/// Pads a member of `size` bytes to a block boundary.
pub(super) fn end_member(to: &mut impl Write, size: u64) -> io::Result<()> {
    to.write_all(&[0; BLOCK_SIZE][..padding(size)])
}

/// Writes the end-of-archive marker.
pub(super) fn finish(to: &mut impl Write) -> io::Result<()> {
    to.write_all(&[0; 2 * BLOCK_SIZE])
}

const fn padding(size: u64) -> usize {
    (BLOCK_SIZE - (size % BLOCK_SIZE as u64) as usize) % BLOCK_SIZE
}
