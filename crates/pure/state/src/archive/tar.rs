//! As much of the format `tar` (POSIX.1-1988, `ustar`) as archives need: files one after another.

use std::io::{self, Read, Write};

/// The unit of the format, in bytes.
const BLOCK: usize = 512;
/// Marks a size that is written in binary (an extension of GNU tar), as it has more than the eleven
/// octal digits that fit: 8 GiB or more.
const BINARY_SIZE: u8 = 0x80;

/// What stands before a member.
pub(super) struct Head {
    pub(super) name: String,
    pub(super) size: u64,
    /// Else a folder, or a remark of the program that packed it.
    pub(super) is_file: bool,
}

/// The head of the next member; none at the end.
pub(super) fn next(from: &mut impl Read) -> io::Result<Option<Head>> {
    let mut block = [0; BLOCK];
    from.read_exact(&mut block)?;
    if block == [0; BLOCK] {
        return Ok(None);
    }
    let text = |field: &[u8]| {
        let end = field.iter().position(|byte| *byte == 0).unwrap_or(field.len());
        String::from_utf8_lossy(&field[..end]).trim().to_owned()
    };
    let size = match block[124] {
        BINARY_SIZE => Ok(block[128..136].iter().fold(0, |all, byte| all << 8 | u64::from(*byte))),
        _ => u64::from_str_radix(&text(&block[124..136]), 8),
    };
    Ok(Some(Head {
        // Those who pack one by hand get a member for the folder, and names that begin with it.
        name: text(&block[..100]).trim_start_matches("./").to_owned(),
        size: size.map_err(|_| io::Error::from(io::ErrorKind::InvalidData))?,
        is_file: matches!(block[156], 0 | b'0'),
    }))
}

/// Copies the content of a member.
pub(super) fn copy(from: &mut impl Read, size: u64, to: &mut dyn Write) -> io::Result<()> {
    copy_exactly(from, size, to)?;
    copy_exactly(from, padding(size) as u64, &mut io::sink())
}

/// Passes over the content of a member.
pub(super) fn skip(from: &mut impl Read, size: u64) -> io::Result<()> {
    copy(from, size, &mut io::sink())
}

fn copy_exactly(from: &mut impl Read, bytes: u64, to: &mut dyn Write) -> io::Result<()> {
    match io::copy(&mut from.take(bytes), to)? == bytes {
        true => Ok(()),
        false => Err(io::ErrorKind::UnexpectedEof.into()),
    }
}

/// Writes a member.
pub(super) fn write(to: &mut impl Write, name: &str, content: &[u8]) -> io::Result<()> {
    begin(to, name, content.len() as u64)?;
    to.write_all(content)?;
    end(to, content.len() as u64)
}

/// Writes the head of a member. Its content follows, and then [`end`].
pub(super) fn begin(to: &mut impl Write, name: &str, size: u64) -> io::Result<()> {
    let mut head = [0; BLOCK];
    let mut put = |at: usize, text: &[u8]| head[at..at + text.len()].copy_from_slice(text);
    put(0, name.as_bytes());
    put(100, b"0000600\0");
    put(108, b"0000000\0");
    put(116, b"0000000\0");
    if size < 1 << 33 {
        put(124, format!("{size:011o}\0").as_bytes());
    } else {
        put(124, &[BINARY_SIZE]);
        put(128, &size.to_be_bytes());
    }
    put(136, b"00000000000\0");
    // The sum counts its own place as spaces.
    put(148, b"        ");
    put(156, b"0");
    put(257, b"ustar\x0000");
    let sum: u32 = head.iter().map(|byte| u32::from(*byte)).sum();
    head[148..156].copy_from_slice(format!("{sum:06o}\0 ").as_bytes());
    to.write_all(&head)
}

/// Pads a member.
pub(super) fn end(to: &mut impl Write, size: u64) -> io::Result<()> {
    to.write_all(&[0; BLOCK][..padding(size)])
}

/// Ends the archive.
pub(super) fn finish(to: &mut impl Write) -> io::Result<()> {
    to.write_all(&[0; 2 * BLOCK])
}

const fn padding(size: u64) -> usize {
    (BLOCK - (size % BLOCK as u64) as usize) % BLOCK
}
