//! Recognition of HTTP by the first bytes of a connection.
//!
//! A relayed request would reach the application with the caller's own `x-forwarded-client-cert`.
//! So anything that a lenient server could parse as a request with headers counts as HTTP, even if
//! the proxy then rejects it: servers variously accept leading blank lines, any method, any white
//! space, and a request line without a version.

/// Maximum number of bytes to inspect. If they are inconclusive, the first word decides. The limit
/// exceeds the longest request line of Python's servers, which accept methods that are not tokens.
const MAX_OPENING_BYTES: usize = 65 * 1024;

/// The protocol of a connection, as far as its first bytes reveal it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Opening {
    Http,
    Other,
    /// The bytes contain no header, but more bytes could make them a request.
    Incomplete,
}

impl Opening {
    pub fn of_client(bytes: &[u8]) -> Self {
        let bytes = bytes.get(..MAX_OPENING_BYTES).unwrap_or(bytes);
        let blank = bytes.iter().take_while(|byte| is_space(byte)).count();
        let text = bytes.get(blank..).unwrap_or_default();
        let mut lines = text.split_inclusive(|byte| *byte == b'\n');
        let first = lines.next().unwrap_or_default();
        let mut words = first.split(is_space).filter(|word| !word.is_empty());
        let [method, target, third] = [(); 3].map(|()| words.next().unwrap_or_default());
        let fallback = match bytes.len() {
            ..MAX_OPENING_BYTES => Self::Incomplete,
            _ if is_token(method) => Self::Http,
            _ => Self::Other,
        };
        if is_version(target) || is_version(third) {
            return Self::Http;
        }
        if !first.ends_with(b"\n") {
            return fallback;
        }
        // The version may come later in the line, because some servers accept spaces in a target.
        if is_token(method) && words.any(is_plain_version) {
            return Self::Http;
        }
        // A line without an HTTP version may be HTTP/0.9, or RTSP, which Node's parser accepts. It
        // may also be a Redis command, so it counts as HTTP only once a header or an empty line
        // follows.
        let is_request = method == b"GET" || is_usual_method(method) && is_target(target);
        if !is_request {
            return Self::Other;
        }
        if lines.any(is_header_or_end) { Self::Http } else { fallback }
    }

    /// Classifies the first bytes from a server that sent them before it had a complete request.
    /// They count as HTTP if they start an HTTP/1 response, or the `SETTINGS` frame of HTTP/2.
    pub fn of_server(bytes: &[u8]) -> Self {
        match bytes {
            [0, 0, _, 4, 0, 0, 0, 0, 0, ..] => Self::Http,
            _ if bytes.starts_with(b"HTTP/1.") => Self::Http,
            _ => Self::Other,
        }
    }

    /// Returns `true` if `bytes` begin an ordinary request line, whose rest is worth waiting for.
    pub fn is_partial_request_line(bytes: &[u8]) -> bool {
        let mut words = bytes.split(|byte| *byte == b' ');
        !bytes.contains(&b'\n')
            && words.next().is_some_and(is_usual_method)
            && words.next().is_none_or(|target| target.is_empty() || is_target(target))
    }

    pub fn is_http10(bytes: &[u8]) -> bool {
        let first = bytes.trim_ascii_start().split(|byte| *byte == b'\n').next();
        first.is_some_and(|line| line.trim_ascii_end().ends_with(b" HTTP/1.0"))
    }
}

/// Matches the white space of Latin-1, at which Python splits a request line.
const fn is_space(byte: &u8) -> bool {
    matches!(byte, b'\t'..=b'\r' | 0x1c..=b' ' | 0x85 | 0xa0)
}

fn is_token(word: &[u8]) -> bool {
    word.iter().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte))
}

fn is_usual_method(word: &[u8]) -> bool {
    word.iter().all(|byte| byte.is_ascii_uppercase() || b"-_".contains(byte))
}

fn is_target(word: &[u8]) -> bool {
    matches!(word, [b'/' | b'*', ..]) || word.windows(3).any(|part| part == b"://")
}

fn is_version(word: &[u8]) -> bool {
    word.get(..5).is_some_and(|name| name.eq_ignore_ascii_case(b"HTTP/"))
}

/// Returns `true` for an HTTP version that ends with a digit. This excludes a line of an access log
/// that is sent over TCP, in which a quote follows the version.
fn is_plain_version(word: &[u8]) -> bool {
    is_version(word) && word.last().is_some_and(u8::is_ascii_digit)
}

fn is_header_or_end(line: &[u8]) -> bool {
    // Some servers also end a line at a carriage return.
    let is_header = |part: &[u8]| {
        let name = part.iter().position(|byte| *byte == b':').and_then(|end| part.get(..end));
        name.is_some_and(|name| is_token(name.trim_ascii()))
    };
    matches!(line, b"\n" | b"\r\n") || line.split(|byte| *byte == b'\r').any(is_header)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::{Opening::*, *};

    #[test]
    fn whatever_a_server_could_parse_opens_http() {
        let long = |start: &str, filler: &str| start.to_owned() + &filler.repeat(MAX_OPENING_BYTES);
        for (expected, starts) in [
            (Http, &["GET / HTTP/1.1\r\n", "GET / HTTP/1.0\n", "PRI * HTTP/2.0\r\n\r\nSM"][..]),
            (Http, &["CONNECT db:1 HTTP/1.1", "GET http://a/ HTTP/1.1", "OPTIONS * HTTP/1.1"]),
            (Http, &["\r\n\r\nget\t/  http/1.1", "\x01 x HTTP/1.1", "PUT a b c HTTP/1.1\n"]),
            (Http, &["GET x\r\nname:", "POST / RTSP/1.0\r\nname:", "GET /\r\n\r\n"]),
            (Http, &[&long("GET /", "a"), &long("", "\n"), &long("", "a")]),
            (Incomplete, &["", "PRI *", "PING", "hello", "\x16\x03\x01", "GET a:1\r\nGET a:2\r\n"]),
            (Other, &["PING\r\n", "*1\r\n", "get key\r\n", "SSH-2.0-a b\r\n", &long("", "\0")]),
            (Other, &["10.0.0.1 - \"GET / HTTP/1.1\" 200\n"]),
        ] {
            for start in starts {
                assert_eq!(Opening::of_client(start.as_bytes()), expected, "{start:.40}");
            }
        }
    }

    proptest! {
        #[test]
        fn verdict_is_independent_of_chunking(
            start in r"(GET|PRI \*|x|\n)( |/|a|:| HTTP/1\.1|\r|\n){0,9}",
            rest in vec(any::<u8>(), 0..8),
        ) {
            let bytes = [start.as_bytes(), &rest].concat();
            let whole = Opening::of_client(&bytes);
            for length in 0..bytes.len() {
                let early = Opening::of_client(&bytes[..length]);
                prop_assert!(early == whole || early == Incomplete);
            }
        }

        #[test]
        fn every_request_line_opens_http(
            line in r"[\r\n ]{0,3}[!-~]{1,8}[ \t]{1,2}[!-~]{1,8}[ \t]{1,2}HTTP/[0-9]\.[0-9]",
        ) {
            prop_assert_eq!(Opening::of_client(line.as_bytes()), Http);
        }
    }
}
