//! Incremental scanner that locates request targets in an HTTP/1 byte stream, across arbitrary read
//! boundaries.

use memchr::memchr;

/// Maximum buffered length of an incomplete line, in bytes. Framing-related lines are shorter.
const MAX_LINE: usize = 256;

/// Tracks HTTP/1 message framing to find the start of each request. Input that hyper rejects need
/// not be parsed, because it ends the connection.
#[derive(Debug, Default)]
pub(super) struct Heads {
    place: Place,
    /// Buffered prefix of an incomplete line.
    line: Vec<u8>,
    /// Body framing declared by the headers so far.
    body: Length,
}

/// The part of a request that the next byte belongs to.
#[derive(Clone, Copy, Debug, Default)]
enum Place {
    /// Before a request; empty lines are skipped.
    #[default]
    Between,
    Method,
    Target,
    /// The rest of the request line.
    Version,
    Headers,
    /// A body or chunk, with the number of bytes remaining.
    Data {
        left: u64,
        chunked: bool,
    },
    ChunkSize,
    Trailers,
    /// Framing is invalid or ambiguous; scanning has stopped.
    Lost,
}

#[derive(Clone, Copy, Debug, Default)]
enum Length {
    #[default]
    None,
    Known(u64),
    Chunked,
}

impl Heads {
    /// Returns `true` while a request head is incomplete.
    pub(super) const fn is_within_head(&self) -> bool {
        matches!(self.place, Place::Method | Place::Target | Place::Version | Place::Headers)
    }

    /// Consumes `bytes` and returns the offsets of request-target bytes that need escaping.
    pub(super) fn follow(&mut self, bytes: &[u8]) -> Vec<usize> {
        let (mut special, mut at) = (Vec::new(), 0);
        while let Some(rest) = bytes.get(at..).filter(|rest| !rest.is_empty()) {
            at += match self.place {
                Place::Between => {
                    let empty =
                        rest.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
                    if empty < rest.len() {
                        self.place = Place::Method;
                    }
                    empty
                }
                Place::Method => self.until(b' ', rest, Place::Target),
                Place::Target => {
                    let end = rest.iter().position(|byte| matches!(byte, b' ' | b'\n'));
                    let target = &rest[..end.unwrap_or(rest.len())];
                    let places = target.iter().enumerate().filter(|(_, byte)| is_special(**byte));
                    special.extend(places.map(|(place, _)| at + place));
                    if let Some(end) = end {
                        self.place = if rest[end] == b' ' { Place::Version } else { Place::Lost };
                    }
                    target.len()
                }
                Place::Version => self.until(b'\n', rest, Place::Headers),
                Place::Headers | Place::ChunkSize | Place::Trailers => self.line(rest),
                Place::Data { left, chunked } => {
                    let taken = left.min(rest.len() as u64);
                    self.place = match (left - taken, chunked) {
                        (0, true) => Place::ChunkSize,
                        (0, false) => Place::Between,
                        (left, _) => Place::Data { left, chunked },
                    };
                    taken as usize
                }
                Place::Lost => return special,
            };
        }
        special
    }

    /// Skips past `byte` and, if it was found, enters state `next`. Returns the number of bytes
    /// consumed.
    fn until(&mut self, byte: u8, rest: &[u8], next: Place) -> usize {
        let Some(end) = memchr(byte, rest) else { return rest.len() };
        self.place = next;
        end + 1
    }

    /// Processes one line, or buffers it if incomplete. Returns the number of bytes consumed.
    fn line(&mut self, rest: &[u8]) -> usize {
        let end = memchr(b'\n', rest);
        let piece = &rest[..end.unwrap_or(rest.len())];
        if end.is_some() && self.line.is_empty() {
            self.place = self.after(piece);
        } else {
            let room = MAX_LINE - self.line.len();
            self.line.extend_from_slice(&piece[..piece.len().min(room)]);
            if end.is_some() {
                let is_cut = piece.len() > room;
                let line = std::mem::take(&mut self.line);
                // A truncated line could yield the wrong body length.
                let is_unclear = is_cut && self.says_length(&line);
                self.place = if is_unclear { Place::Lost } else { self.after(&line) };
            }
        }
        piece.len() + usize::from(end.is_some())
    }

    /// Returns `true` if a truncated line affects body framing.
    fn says_length(&self, line: &[u8]) -> bool {
        match self.place {
            Place::Headers => [&b"transfer-encoding:"[..], b"content-length:"]
                .iter()
                .any(|name| header_value(line, name).is_some()),
            _ => true,
        }
    }

    /// Returns the state that follows a header, chunk-size or trailer line.
    fn after(&mut self, line: &[u8]) -> Place {
        let line = match (line.strip_suffix(b"\r"), self.place) {
            (Some(line), _) => line,
            // hyper treats a bare LF as part of the trailer.
            (None, Place::Trailers) => return Place::Lost,
            (None, _) => line,
        };
        match self.place {
            Place::ChunkSize => match chunk_size(line) {
                Some(0) => Place::Trailers,
                // Includes the CRLF after the chunk.
                Some(size) => Place::Data { left: size.saturating_add(2), chunked: true },
                None => Place::Lost,
            },
            Place::Headers if line.is_empty() => match std::mem::take(&mut self.body) {
                Length::None | Length::Known(0) => Place::Between,
                Length::Known(left) => Place::Data { left, chunked: false },
                Length::Chunked => Place::ChunkSize,
            },
            Place::Headers => self.header(line),
            _ if line.is_empty() => Place::Between,
            other => other,
        }
    }

    fn header(&mut self, line: &[u8]) -> Place {
        if header_value(line, b"transfer-encoding:").is_some() {
            self.body = Length::Chunked;
        } else if let Some(value) = header_value(line, b"content-length:")
            && !matches!(self.body, Length::Chunked)
        {
            let Some(length) = number(value, 10) else { return Place::Lost };
            self.body = Length::Known(length);
        }
        Place::Headers
    }
}

/// Returns `true` if hyper rejects this byte in a target or, for `#`, truncates the target there.
fn is_special(byte: u8) -> bool {
    matches!(byte, b'"' | b'#' | b'<' | b'>' | b'`' | 0x80..)
}

fn header_value<'l>(line: &'l [u8], name: &[u8]) -> Option<&'l [u8]> {
    let (written, value) = line.split_at_checked(name.len())?;
    written.eq_ignore_ascii_case(name).then_some(value)
}

/// Parses a chunk-size line, ignoring extensions.
fn chunk_size(line: &[u8]) -> Option<u64> {
    number(line.split(|byte| *byte == b';').next()?, 16)
}

fn number(text: &[u8], radix: u32) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(text).ok()?.trim(), radix).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the number of bytes to escape in a second request, after one with these headers and
    /// body.
    fn found_behind(headers: &str, body: &str) -> usize {
        let sent = format!("PUT /a HTTP/1.1\r\n{headers}\r\n\r\n{body}GET /<> HTTP/1.1\r\n\r\n");
        Heads::default().follow(sent.as_bytes()).len()
    }

    #[test]
    fn skips_bodies_according_to_framing_headers() {
        assert_eq!(found_behind("Host: x", ""), 2);
        assert_eq!(found_behind("CONTENT-LENGTH:  3 ", "<<<"), 2);
        assert_eq!(found_behind("Content-Length: 3\r\nTransfer-Encoding: chunked", "0\r\n\r\n"), 2);
        assert_eq!(
            found_behind("Transfer-Encoding: chunked", "a ;x\r\n<<<<<<<<<<\r\n00\r\n\r\n"),
            2
        );
        assert_eq!(found_behind(&format!("X: {}", "x".repeat(2 * MAX_LINE)), ""), 2);
    }

    #[test]
    fn escapes_nothing_after_invalid_or_endless_body() {
        assert_eq!(found_behind("Content-Length: many", ""), 0);
        assert_eq!(found_behind("Transfer-Encoding: chunked", "x\r\n"), 0);
        assert_eq!(found_behind("Content-Length: 18446744073709551615", ""), 0);
    }

    #[test]
    fn stops_on_truncated_length_line() {
        let zeros = "0".repeat(2 * MAX_LINE);
        for (headers, body) in [
            (format!("Content-Length: {zeros}17"), "<".repeat(17)),
            ("Transfer-Encoding: chunked".to_owned(), format!("{zeros}1\r\n<\r\n0\r\n\r\n")),
        ] {
            let sent = format!("PUT /a HTTP/1.1\r\n{headers}\r\n\r\n{body}");
            let mut heads = Heads::default();
            for piece in sent.as_bytes().chunks(100) {
                assert_eq!(heads.follow(piece), [] as [usize; 0]);
            }
        }
        assert_eq!(found_behind("Transfer-Encoding: chunked", "0\r\nX: y\n\n"), 0);
    }

    #[test]
    fn head_starts_at_first_non_newline_byte() {
        let mut heads = Heads::default();
        heads.follow(b"\r\n");
        assert!(!heads.is_within_head());
        heads.follow(b"G");
        assert!(heads.is_within_head());
        heads.follow(b"ET / HTTP/1.1\r\n\r\n");
        assert!(!heads.is_within_head());
    }

    #[test]
    fn line_buffer_is_bounded() {
        let mut heads = Heads::default();
        heads.follow(b"GET / HTTP/1.1\r\n");
        for _ in 0..100 {
            heads.follow(&[b'x'; 1000]);
        }
        assert_eq!(heads.line.len(), MAX_LINE);
    }
}
