//! Low-level message writer: integers, length prefixes and compressed names (RFC 1035 section
//! 4.1.4). The compression table borrows names instead of copying them.

use std::collections::BTreeMap;

use super::Compression;
use crate::DomainName;

/// Number of name suffixes that are searched linearly. Nearly all messages have fewer; any further
/// ones go in a map.
const FEW: usize = 32;
/// Maximum offset of a compression pointer (14 bits).
const MAX_POINTER: u16 = 0x3FFF;
/// Maximum message size, in bytes, imposed by the two-byte length prefix on TCP.
const MAX_MESSAGE: usize = 65_535;
/// The two high bits that mark a compression pointer.
const POINTER: u16 = 0xC000;

/// Append-only buffer for one message.
pub(super) struct Writer<'n> {
    bytes: Vec<u8>,
    compression: Compression,
    /// The first [`FEW`] name suffixes written, with their offsets.
    places: Vec<(&'n [u8], u16)>,
    /// Offsets of any further suffixes.
    more_places: BTreeMap<&'n [u8], u16>,
}

impl<'n> Writer<'n> {
    pub(super) fn new(compression: Compression) -> Self {
        Self {
            bytes: Vec::with_capacity(512),
            compression,
            places: Vec::with_capacity(16),
            more_places: BTreeMap::new(),
        }
    }

    /// Returns `true` if the message is within the maximum size.
    pub(super) const fn fits(&self) -> bool {
        self.bytes.len() <= MAX_MESSAGE
    }

    pub(super) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub(super) fn bytes(&mut self, bytes: &[u8]) {
        self.bytes.extend_from_slice(bytes);
    }

    pub(super) fn u16(&mut self, number: u16) {
        self.bytes(&number.to_be_bytes());
    }

    pub(super) fn u32(&mut self, number: u32) {
        self.bytes(&number.to_be_bytes());
    }

    /// Writes a length-prefixed string, truncated to 255 bytes.
    pub(super) fn string(&mut self, string: &[u8]) {
        let length = u8::try_from(string.len()).unwrap_or(u8::MAX);
        self.bytes(&[length]);
        self.bytes(string.get(..usize::from(length)).unwrap_or_default());
    }

    pub(super) fn pointer(&mut self, place: u16) {
        self.u16(POINTER | place);
    }

    /// Runs `write` and prefixes its output with a 16-bit length.
    pub(super) fn measured(&mut self, write: impl FnOnce(&mut Self)) {
        let place = self.bytes.len();
        self.u16(0);
        write(self);
        // On overflow the whole message is too long and is discarded anyway.
        let written = u16::try_from(self.bytes.len() - place - 2).unwrap_or(u16::MAX);
        if let Some(length) = self.bytes.get_mut(place..place + 2) {
            length.copy_from_slice(&written.to_be_bytes());
        }
    }

    /// Writes a name, compressed if compression is enabled.
    pub(super) fn name(&mut self, name: &'n DomainName) {
        self.write(name, self.compression == Compression::On);
    }

    /// Writes a name uncompressed, as SRV targets require (RFC 2782). Later names may still point
    /// to it.
    pub(super) fn whole_name(&mut self, name: &'n DomainName) {
        self.write(name, false);
    }

    fn write(&mut self, name: &'n DomainName, may_point: bool) {
        let (start, whole) = (self.bytes.len(), name.wire());
        for end in name.ends() {
            match self.place_of(end) {
                Some(place) if may_point => {
                    let head = whole.strip_suffix(end).unwrap_or_default();
                    self.bytes(head);
                    return self.pointer(place);
                }
                // Its shorter suffixes are already recorded.
                Some(_) => break,
                None => self.remember(end, start + whole.len()),
            }
        }
        self.bytes(whole);
        self.bytes(&[0]);
    }

    fn place_of(&self, end: &[u8]) -> Option<u16> {
        let early = self.places.iter().find(|(known, _)| *known == end).map(|(_, place)| *place);
        early.or_else(|| self.more_places.get(end).copied())
    }

    /// Records the position of the suffix `end`, which ends at offset `behind`.
    fn remember(&mut self, end: &'n [u8], behind: usize) {
        let place = u16::try_from(behind - end.len()).ok().filter(|place| *place <= MAX_POINTER);
        match place {
            Some(place) if self.places.len() < FEW => self.places.push((end, place)),
            Some(place) => drop(self.more_places.insert(end, place)),
            None => {}
        }
    }
}
