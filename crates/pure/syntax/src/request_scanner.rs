//! Incremental scanner that locates request targets in an HTTP/1 byte stream, across arbitrary read
//! boundaries.

use memchr::memchr;

/// Maximum buffered length of an incomplete line, in bytes. Lines that affect body framing
/// (`Content-Length`, `Transfer-Encoding`, chunk sizes) are normally much shorter.
const MAX_LINE_BYTES: usize = 256;

/// Tracks HTTP/1 message framing to find the start of each request. The scanner need not handle
/// malformed input precisely, because hyper closes the connection on such input.
#[derive(Debug, Default)]
pub struct RequestScanner {
    state: ScanState,
    /// Buffered prefix of an incomplete line.
    line: Vec<u8>,
    /// The body length declared by the headers read so far.
    body: BodyLength,
}

/// The part of a request that the next byte belongs to.
#[derive(Clone, Copy, Debug, Default)]
enum ScanState {
    /// Before a request; empty lines are skipped.
    #[default]
    Idle,
    Method,
    Target,
    /// The rest of the request line.
    Version,
    Headers,
    /// A body or chunk, with the number of bytes remaining.
    Data {
        remaining: u64,
        chunked: bool,
    },
    ChunkSize,
    Trailers,
    /// Framing is invalid or ambiguous; scanning has stopped.
    Invalid,
}

#[derive(Clone, Copy, Debug, Default)]
enum BodyLength {
    #[default]
    None,
    Known(u64),
    Chunked,
}

impl RequestScanner {
    /// Returns `true` while a request head is incomplete.
    pub const fn is_within_head(&self) -> bool {
        matches!(
            self.state,
            ScanState::Method | ScanState::Target | ScanState::Version | ScanState::Headers
        )
    }

    /// Consumes `bytes` and returns the offsets of request-target bytes that need escaping.
    pub fn scan(&mut self, bytes: &[u8]) -> Vec<usize> {
        let mut escape_offsets = Vec::new();
        let mut position = 0;
        while let Some(rest) = bytes.get(position..).filter(|rest| !rest.is_empty()) {
            position += match self.state {
                ScanState::Idle => {
                    let empty =
                        rest.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
                    if empty < rest.len() {
                        self.state = ScanState::Method;
                    }
                    empty
                }
                ScanState::Method => {
                    let length = self.skip_past(b' ', rest, ScanState::Target);
                    // A line that ends before its first space is not a request line, so stop
                    // scanning. That includes the preface of HTTP/2, whose last line is `SM`.
                    if rest[..length].contains(&b'\n') {
                        self.state = ScanState::Invalid;
                    }
                    length
                }
                ScanState::Target => {
                    let end = rest.iter().position(|byte| matches!(byte, b' ' | b'\n'));
                    let target = &rest[..end.unwrap_or(rest.len())];
                    let offsets =
                        target.iter().enumerate().filter(|(_, byte)| needs_escaping(**byte));
                    escape_offsets.extend(offsets.map(|(offset, _)| position + offset));
                    if let Some(end) = end {
                        self.state =
                            if rest[end] == b' ' { ScanState::Version } else { ScanState::Invalid };
                    }
                    target.len()
                }
                ScanState::Version => self.skip_past(b'\n', rest, ScanState::Headers),
                ScanState::Headers | ScanState::ChunkSize | ScanState::Trailers => self.line(rest),
                ScanState::Data { remaining, chunked } => {
                    let taken = remaining.min(rest.len() as u64);
                    self.state = match (remaining - taken, chunked) {
                        (0, true) => ScanState::ChunkSize,
                        (0, false) => ScanState::Idle,
                        (remaining, _) => ScanState::Data { remaining, chunked },
                    };
                    taken as usize
                }
                ScanState::Invalid => return escape_offsets,
            };
        }
        escape_offsets
    }

    /// Skips past the next occurrence of `byte` and, if there is one, transitions to `next`.
    /// Returns the number of bytes consumed.
    fn skip_past(&mut self, byte: u8, rest: &[u8], next: ScanState) -> usize {
        let Some(end) = memchr(byte, rest) else { return rest.len() };
        self.state = next;
        end + 1
    }

    /// Processes one line, or buffers it if incomplete. Returns the number of bytes consumed.
    fn line(&mut self, rest: &[u8]) -> usize {
        let end = memchr(b'\n', rest);
        let fragment = &rest[..end.unwrap_or(rest.len())];
        if end.is_some() && self.line.is_empty() {
            self.state = self.next_state(fragment);
        } else {
            let capacity = MAX_LINE_BYTES - self.line.len();
            self.line.extend_from_slice(&fragment[..fragment.len().min(capacity)]);
            if end.is_some() {
                let is_truncated = fragment.len() >= capacity;
                let line = std::mem::take(&mut self.line);
                // Stop scanning if a truncated line affects framing, because it could yield the
                // wrong body length.
                let is_ambiguous = is_truncated && self.affects_framing(&line);
                self.state = if is_ambiguous { ScanState::Invalid } else { self.next_state(&line) };
            }
        }
        fragment.len() + usize::from(end.is_some())
    }

    /// Returns `true` if a truncated line affects body framing.
    fn affects_framing(&self, line: &[u8]) -> bool {
        match self.state {
            ScanState::Headers => [&b"transfer-encoding:"[..], b"content-length:"]
                .iter()
                .any(|name| header_value(line, name).is_some()),
            _ => true,
        }
    }

    /// Returns the state that follows a header, chunk-size or trailer line.
    fn next_state(&mut self, line: &[u8]) -> ScanState {
        let line = match (line.strip_suffix(b"\r"), self.state) {
            (Some(line), _) => line,
            // In trailers, hyper does not treat a bare LF as a line ending, so the framing is
            // ambiguous.
            (None, ScanState::Trailers) => return ScanState::Invalid,
            (None, _) => line,
        };
        match self.state {
            ScanState::ChunkSize => match parse_chunk_size(line) {
                Some(0) => ScanState::Trailers,
                // Add two bytes for the CRLF that follows the chunk data.
                Some(size) => ScanState::Data { remaining: size.saturating_add(2), chunked: true },
                None => ScanState::Invalid,
            },
            ScanState::Headers if line.is_empty() => match std::mem::take(&mut self.body) {
                BodyLength::None | BodyLength::Known(0) => ScanState::Idle,
                BodyLength::Known(remaining) => ScanState::Data { remaining, chunked: false },
                BodyLength::Chunked => ScanState::ChunkSize,
            },
            ScanState::Headers => self.scan_header(line),
            _ if line.is_empty() => ScanState::Idle,
            other => other,
        }
    }

    fn scan_header(&mut self, line: &[u8]) -> ScanState {
        if header_value(line, b"transfer-encoding:").is_some() {
            self.body = BodyLength::Chunked;
        } else if let Some(value) = header_value(line, b"content-length:")
            && !matches!(self.body, BodyLength::Chunked)
        {
            let Some(length) = parse_number(value, 10) else { return ScanState::Invalid };
            self.body = BodyLength::Known(length);
        }
        ScanState::Headers
    }
}

/// Returns `true` if hyper rejects this byte in a target or, for `#`, truncates the target there.
fn needs_escaping(byte: u8) -> bool {
    matches!(byte, b'"' | b'#' | b'<' | b'>' | b'`' | 0x80..)
}

fn header_value<'l>(line: &'l [u8], name: &[u8]) -> Option<&'l [u8]> {
    let (prefix, value) = line.split_at_checked(name.len())?;
    prefix.eq_ignore_ascii_case(name).then_some(value)
}

/// Parses a chunk-size line, ignoring extensions.
fn parse_chunk_size(line: &[u8]) -> Option<u64> {
    parse_number(line.split(|byte| *byte == b';').next()?, 16)
}

fn parse_number(text: &[u8], radix: u32) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(text).ok()?.trim(), radix).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Scans a request with the given headers and body, followed by `GET /<>`. Returns the number
    /// of bytes that the scanner marks for escaping.
    fn count_escapes_in_next_request(headers: &str, body: &str) -> usize {
        let sent = format!("PUT /a HTTP/1.1\r\n{headers}\r\n\r\n{body}GET /<> HTTP/1.1\r\n\r\n");
        RequestScanner::default().scan(sent.as_bytes()).len()
    }

    #[test]
    fn skips_bodies_according_to_framing_headers() {
        assert_eq!(count_escapes_in_next_request("Host: x", ""), 2);
        assert_eq!(count_escapes_in_next_request("CONTENT-LENGTH:  3 ", "<<<"), 2);
        assert_eq!(
            count_escapes_in_next_request(
                "Content-Length: 3\r\nTransfer-Encoding: chunked",
                "0\r\n\r\n"
            ),
            2
        );
        assert_eq!(
            count_escapes_in_next_request(
                "Transfer-Encoding: chunked",
                "a ;x\r\n<<<<<<<<<<\r\n00\r\n\r\n"
            ),
            2
        );
        assert_eq!(
            count_escapes_in_next_request(&format!("X: {}", "x".repeat(2 * MAX_LINE_BYTES)), ""),
            2
        );
    }

    #[test]
    fn escapes_nothing_after_invalid_or_endless_body() {
        assert_eq!(count_escapes_in_next_request("Content-Length: many", ""), 0);
        assert_eq!(count_escapes_in_next_request("Transfer-Encoding: chunked", "x\r\n"), 0);
        assert_eq!(count_escapes_in_next_request("Content-Length: 18446744073709551615", ""), 0);
    }

    #[test]
    fn stops_on_truncated_length_line() {
        let zeros = "0".repeat(2 * MAX_LINE_BYTES);
        for (headers, body) in [
            (format!("Content-Length: {zeros}17"), "<".repeat(17)),
            ("Transfer-Encoding: chunked".to_owned(), format!("{zeros}1\r\n<\r\n0\r\n\r\n")),
        ] {
            let sent = format!("PUT /a HTTP/1.1\r\n{headers}\r\n\r\n{body}");
            let mut scanner = RequestScanner::default();
            for fragment in sent.as_bytes().chunks(100) {
                assert_eq!(scanner.scan(fragment), [] as [usize; 0]);
            }
        }
        assert_eq!(count_escapes_in_next_request("Transfer-Encoding: chunked", "0\r\nX: y\n\n"), 0);
    }

    #[test]
    fn head_starts_at_first_non_newline_byte() {
        let mut scanner = RequestScanner::default();
        scanner.scan(b"\r\n");
        assert!(!scanner.is_within_head());
        scanner.scan(b"G");
        assert!(scanner.is_within_head());
        scanner.scan(b"ET / HTTP/1.1\r\n\r\n");
        assert!(!scanner.is_within_head());
    }

    #[test]
    fn line_buffer_is_bounded() {
        let mut scanner = RequestScanner::default();
        scanner.scan(b"GET / HTTP/1.1\r\n");
        for _ in 0..100 {
            scanner.scan(&[b'x'; 1000]);
        }
        assert_eq!(scanner.line.len(), MAX_LINE_BYTES);
    }
}
