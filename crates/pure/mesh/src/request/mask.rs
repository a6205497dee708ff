//! Masks for the characters that clients send in a request target, but [`http::Uri`] cannot hold.
//!
//! hyper parses and writes every target as a `Uri`, and would reject `?query=up{job="api"}`.
//! Percent-encoding could not be undone, so each such character passes through hyper as a Unicode
//! noncharacter, which is reserved for a program's internal use:
//!
//! ```text
//! client ─► Masker ─► hyper ─► rules, which call `unmask` ─► hyper ─► Unmasker ─► server
//! ```
//!
//! If a client sends one of these noncharacters itself, both the rules and the server see the
//! character that it stands for. HTTP/2 compresses its targets, so its connections are not masked.

use std::{borrow::Cow, collections::VecDeque};

use percent_encoding::percent_encode_byte;
use syntax::request_scanner::RequestScanner;

const MASKS: [(u8, &str); 4] =
    [(b'"', "\u{fdd0}"), (b'<', "\u{fdd1}"), (b'>', "\u{fdd2}"), (b'`', "\u{fdd3}")];
const MASK_BYTES: usize = 3;
/// Number of most recent output bytes that a [`Masker`] can still unmask. It is well above the size
/// of hyper's read buffer, which is the most that has to be restored.
const MAX_RESTORED_BYTES: u64 = 256 * 1024;

pub(super) fn mask(mut target: String) -> String {
    for (byte, mask) in MASKS {
        if target.as_bytes().contains(&byte) {
            target = target.replace(char::from(byte), mask);
        }
    }
    target
}

/// Returns a target, or a part of one, as the client sent it.
pub fn unmask(target: &str) -> Cow<'_, str> {
    replace_masks(target, |byte| char::from(byte).into())
}

/// Percent-encodes the masked characters, for a server that speaks only HTTP/2.
pub fn escape_masks(target: &str) -> Cow<'_, str> {
    replace_masks(target, |byte| percent_encode_byte(byte).into())
}

fn replace_masks(target: &str, replacement: fn(u8) -> String) -> Cow<'_, str> {
    if target.is_ascii() {
        return target.into();
    }
    let replace = |text: String, (byte, mask)| text.replace(mask, &replacement(byte));
    MASKS.into_iter().fold(target.to_owned(), replace).into()
}

/// The masks in a byte stream: their ascending positions, and the characters that they stand for.
#[derive(Debug, Default)]
struct Positions(VecDeque<(u64, u8)>);

impl Positions {
    /// Unmasks the part of the stream that begins at `start`.
    fn restore(&self, bytes: &[u8], start: u64) -> Vec<u8> {
        let mut restored = Vec::with_capacity(bytes.len());
        let mut done = 0;
        for (position, byte) in self.0.iter().skip_while(|(position, _)| *position < start) {
            let end = (position - start) as usize + MASK_BYTES;
            let Some([before @ .., _, _, _]) = bytes.get(done..end) else { break };
            restored.extend_from_slice(before);
            restored.push(*byte);
            done = end;
        }
        restored.extend_from_slice(bytes.get(done..).unwrap_or_default());
        restored
    }
}

/// Masks the targets in the bytes that a client sends.
#[derive(Debug, Default)]
pub struct Masker {
    scanner: RequestScanner,
    positions: Positions,
    /// Length of the output so far.
    length: u64,
}

impl Masker {
    /// Masks the request targets in the next bytes from the client. Returns `None` if nothing needs
    /// a mask.
    pub fn mask(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let oldest = self.length.saturating_sub(MAX_RESTORED_BYTES);
        while self.positions.0.pop_front_if(|(position, _)| *position < oldest).is_some() {}
        let mut masked = Vec::new();
        let mut done = 0;
        for offset in self.scanner.scan(bytes) {
            let found = MASKS.iter().find(|(byte, _)| bytes.get(offset) == Some(byte));
            let Some((byte, mask)) = found else { continue };
            masked.extend_from_slice(bytes.get(done..offset).unwrap_or_default());
            self.positions.0.push_back((self.length + masked.len() as u64, *byte));
            masked.extend_from_slice(mask.as_bytes());
            done = offset + 1;
        }
        let rest = bytes.get(done..).unwrap_or_default();
        self.length += (masked.len() + rest.len()) as u64;
        (done > 0).then(|| [&masked, rest].concat())
    }

    /// Unmasks `end`, the last bytes of the output. They were masked as HTTP, but have turned out
    /// to belong to the protocol that the connection was upgraded to.
    pub fn restore(&self, end: &[u8]) -> Vec<u8> {
        self.positions.restore(end, self.length.saturating_sub(end.len() as u64))
    }
}

/// Unmasks the targets in the bytes that hyper writes to a server.
#[derive(Debug, Default)]
pub struct Unmasker {
    scanner: RequestScanner,
    /// The masks that are scanned, but not yet written.
    positions: Positions,
    scanned: u64,
    written: u64,
}

impl Unmasker {
    /// Returns the bytes to write in place of `unwritten`, or `None` if it has no mask. The result
    /// covers only the first non-empty slice. A target must not span slices, and hyper's never do.
    pub fn unmask<'b>(
        &mut self,
        mut unwritten: impl Iterator<Item = &'b [u8]> + Clone,
    ) -> Option<Vec<u8>> {
        let mut start = self.written;
        for slice in unwritten.clone() {
            let new = slice.get(self.scanned.saturating_sub(start) as usize..).unwrap_or_default();
            for offset in self.scanner.scan(new) {
                let text = new.get(offset..offset + MASK_BYTES);
                let found = MASKS.iter().find(|(_, mask)| text == Some(mask.as_bytes()));
                self.positions
                    .0
                    .extend(found.map(|(byte, _)| (self.scanned + offset as u64, *byte)));
            }
            self.scanned += new.len() as u64;
            start += slice.len() as u64;
        }
        if self.positions.0.is_empty() {
            return None;
        }
        Some(self.positions.restore(unwritten.find(|slice| !slice.is_empty())?, self.written))
    }

    /// Records that `length` unmasked bytes were written. Returns the length of those bytes with
    /// their masks, which is the count to report to hyper.
    pub fn advance(&mut self, mut length: usize) -> usize {
        while self.positions.0.pop_front_if(|(at, _)| *at < self.written + length as u64).is_some()
        {
            length += MASK_BYTES - 1;
        }
        self.written += length as u64;
        length
    }
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    /// Text that resembles requests, with masked characters and with masks.
    const BODY: &str = "(GET /| HTTP/1\\.1|\r\n|\n|0|<|\"|\u{fdd0}|content-length: 3| ){0,16}";

    fn request(target: &str, body: &str, is_chunked: bool) -> String {
        let size = body.len();
        let rest = if is_chunked && size > 0 {
            format!(
                "Transfer-Encoding: chunked\r\n\r\n{size:x};a=\"<\"\r\n{body}\r\n0\r\nx: < <\r\n\r\n"
            )
        } else {
            format!("Content-Length: {size}\r\n\r\n{body}")
        };
        format!("PUT {target} HTTP/1.1\r\nx: \" \u{fdd1}\r\n{rest}")
    }

    fn read(masker: &mut Masker, bytes: &[u8], size: usize) -> Vec<u8> {
        bytes.chunks(size).flat_map(|it| masker.mask(it).unwrap_or_else(|| it.to_vec())).collect()
    }

    /// Writes at most `size` bytes at a time.
    fn write(mut slices: Vec<&[u8]>, size: usize) -> Vec<u8> {
        let mut unmasker = Unmasker::default();
        let mut output = Vec::new();
        while slices.iter().any(|slice| !slice.is_empty()) {
            let mut bytes =
                unmasker.unmask(slices.iter().copied()).unwrap_or_else(|| slices.concat());
            bytes.truncate(size);
            let mut length = unmasker.advance(bytes.len());
            output.append(&mut bytes);
            for slice in &mut slices {
                length -= slice.split_off(..length.min(slice.len())).unwrap().len();
            }
        }
        output
    }

    proptest! {
        #[test]
        fn only_targets_change_so_no_request_boundary_moves(
            requests in vec(("/[a?\"<>`é%]{0,8}", BODY, any::<bool>()), 1..5),
            size in 1..200_usize,
        ) {
            let [sent, masked] = [std::convert::identity, mask].map(|convert| {
                let all = requests.iter().cloned();
                all.map(|(target, body, is_chunked)| request(&convert(target), &body, is_chunked)).collect::<Vec<_>>()
            });
            let sent = sent.concat().into_bytes();
            prop_assert_eq!(read(&mut Masker::default(), &sent, size), masked.concat().into_bytes());
            prop_assert_eq!(write(masked.iter().map(String::as_bytes).collect(), size), sent);
        }

        #[test]
        fn bytes_after_an_upgrade_are_restored(
            text in BODY,
            binary in vec(any::<u8>(), 0..40),
            size in 1..40_usize,
        ) {
            let mut masker = Masker::default();
            masker.mask(request("/<", "", false).as_bytes());
            let sent = [text.as_bytes(), &binary].concat();
            let masked = read(&mut masker, &sent, size);
            prop_assert_eq!(masker.restore(&masked), sent);
        }

        #[test]
        fn http2_passes_unchanged(frames in BODY, size in 1..40_usize) {
            let sent = format!("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n{frames}").into_bytes();
            prop_assert_eq!(&read(&mut Masker::default(), &sent, size), &sent);
            prop_assert_eq!(&write(vec![&sent], size), &sent);
        }
    }
}
