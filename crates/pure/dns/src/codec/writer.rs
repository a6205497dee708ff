//! Low-level writer for DNS messages: integers, length prefixes and compressed names (RFC 1035,
//! section 4.1.4). The compression table borrows names instead of copying them.

use std::collections::BTreeMap;

use super::Compression;
use crate::DomainName;

/// Maximum number of name suffixes that the compression table keeps in a linearly searched list.
/// Most messages have fewer suffixes. Additional suffixes are stored in a map.
const LINEAR_SEARCH_LIMIT: usize = 32;
/// Maximum offset of a compression pointer (14 bits).
const MAX_POINTER_OFFSET: u16 = 0x3FFF;
/// Maximum message size, in bytes, imposed by the two-byte length prefix on TCP.
const MAX_MESSAGE_LEN: usize = 65_535;
/// The two high bits that mark a compression pointer.
const POINTER_MASK: u16 = 0xC000;

/// Append-only buffer for one message.
pub(super) struct Writer<'n> {
    bytes: Vec<u8>,
    compression: Compression,
    /// The first [`LINEAR_SEARCH_LIMIT`] name suffixes written, with their offsets.
    offsets: Vec<(&'n [u8], u16)>,
    /// Offsets of the name suffixes written after `offsets` became full.
    overflow_offsets: BTreeMap<&'n [u8], u16>,
}

impl<'n> Writer<'n> {
    pub(super) fn new(compression: Compression) -> Self {
        Self {
            bytes: Vec::with_capacity(512),
            compression,
            offsets: Vec::with_capacity(16),
            overflow_offsets: BTreeMap::new(),
        }
    }

    /// Returns `true` if the message is within the maximum size.
    pub(super) const fn fits(&self) -> bool {
        self.bytes.len() <= MAX_MESSAGE_LEN
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn write_u16(&mut self, number: u16) {
        self.bytes(&number.to_be_bytes());
    }

    pub(super) fn write_u32(&mut self, number: u32) {
        self.bytes(&number.to_be_bytes());
    }

    /// Writes a length-prefixed string, truncated to 255 bytes.
    pub(super) fn write_string(&mut self, string: &[u8]) {
        let length = u8::try_from(string.len()).unwrap_or(u8::MAX);
        self.bytes(&[length]);
        self.bytes(string.get(..usize::from(length)).unwrap_or_default());
    }

    pub(super) fn write_pointer(&mut self, offset: u16) {
        self.write_u16(POINTER_MASK | offset);
    }

    /// Runs `write` and prefixes its output with a 16-bit length.
    pub(super) fn write_length_prefixed(&mut self, write: impl FnOnce(&mut Self)) {
        let offset = self.bytes.len();
        self.write_u16(0);
        write(self);
        // If the length overflows, the whole message is too long and is discarded anyway.
        let written = u16::try_from(self.bytes.len() - offset - 2).unwrap_or(u16::MAX);
        if let Some(length) = self.bytes.get_mut(offset..offset + 2) {
            length.copy_from_slice(&written.to_be_bytes());
        }
    }

    /// Writes a name, compressed if compression is enabled.
    pub(super) fn write_name(&mut self, name: &'n DomainName) {
        self.write_labels(name, self.compression == Compression::On);
    }

    /// Writes a name uncompressed, as SRV targets require (RFC 2782). Later names may still point
    /// to it.
    pub(super) fn write_uncompressed_name(&mut self, name: &'n DomainName) {
        self.write_labels(name, false);
    }

    fn write_labels(&mut self, name: &'n DomainName, may_compress: bool) {
        let start = self.bytes.len();
        let wire = name.wire();
        for suffix in name.suffixes() {
            match self.find_suffix(suffix) {
                Some(offset) if may_compress => {
                    let head = wire.strip_suffix(suffix).unwrap_or_default();
                    self.bytes(head);
                    return self.write_pointer(offset);
                }
                // This suffix is already in the compression table, so all shorter suffixes are too.
                Some(_) => break,
                None => self.record_suffix(suffix, start + wire.len()),
            }
        }
        self.bytes(wire);
        self.bytes(&[0]);
    }

    fn find_suffix(&self, suffix: &[u8]) -> Option<u16> {
        let linear_match = self
            .offsets
            .iter()
            .find(|(recorded, _)| *recorded == suffix)
            .map(|(_, offset)| *offset);
        linear_match.or_else(|| self.overflow_offsets.get(suffix).copied())
    }

    /// Records the offset of `suffix`, which ends at `end_offset`, for use in compression pointers.
    fn record_suffix(&mut self, suffix: &'n [u8], end_offset: usize) {
        let offset = u16::try_from(end_offset - suffix.len())
            .ok()
            .filter(|offset| *offset <= MAX_POINTER_OFFSET);
        match offset {
            Some(offset) if self.offsets.len() < LINEAR_SEARCH_LIMIT => {
                self.offsets.push((suffix, offset))
            }
            Some(offset) => drop(self.overflow_offsets.insert(suffix, offset)),
            None => {}
        }
    }
}
