//! Minimal HTTP response parsing.

/// An HTTP response that borrows its body from the connection.
#[derive(Debug, PartialEq, Eq)]
pub struct HttpResponse<'a> {
    pub status: u16,
    /// Value of `X-Consul-Index`.
    pub index: Option<u64>,
    /// The body, with chunked encoding removed.
    pub body: &'a [u8],
}

impl HttpResponse<'_> {
    /// Fails unless the status is 200.
    pub fn ensure_success(&self) -> Result<(), String> {
        if self.status == 200 {
            return Ok(());
        }
        let body = String::from_utf8_lossy(self.body);
        Err(format!("returned {} {}", self.status, body.trim()))
    }
}

/// Framing of a response body.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum BodyLength {
    Fixed(usize),
    Chunked,
}

/// A parsed status line and headers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ResponseHead {
    pub(super) status: u16,
    pub(super) index: Option<u64>,
    pub(super) length: BodyLength,
    /// Offset of the body in the buffer.
    pub(super) body_start: usize,
}

impl ResponseHead {
    /// Parses a response head. Returns `None` if it is incomplete and an error if it is malformed.
    pub(super) fn parse(bytes: &[u8]) -> Result<Option<Self>, String> {
        let Some(end) = bytes.windows(4).position(|window| window == b"\r\n\r\n") else {
            return Ok(None);
        };
        let text =
            std::str::from_utf8(&bytes[..end]).map_err(|e| format!("invalid header: {e}"))?;
        let mut lines = text.split("\r\n");
        let status = lines.next().unwrap_or_default();
        let status = status.strip_prefix("HTTP/1.1 ").and_then(|rest| rest.get(..3)?.parse().ok());
        let status = status.ok_or("the response is not HTTP/1.1")?;
        let mut head =
            Self { status, index: None, length: BodyLength::Fixed(0), body_start: end + 4 };
        for (name, value) in lines.filter_map(|line| line.split_once(':')) {
            let value = value.trim();
            if name.eq_ignore_ascii_case("content-length") {
                let length = value.parse().map_err(|_| format!("content-length: {value}"))?;
                head.length = BodyLength::Fixed(length);
            } else if name.eq_ignore_ascii_case("transfer-encoding") {
                head.length = BodyLength::Chunked;
            } else if name.eq_ignore_ascii_case("x-consul-index") {
                head.index = value.parse().ok();
            }
        }
        Ok(Some(head))
    }
}

/// Decodes a chunked body into `body`. Returns `None` if it is incomplete.
pub(super) fn dechunk(mut rest: &[u8], body: &mut Vec<u8>) -> Option<()> {
    body.clear();
    loop {
        let line = rest.windows(2).position(|window| window == b"\r\n")?;
        let size = std::str::from_utf8(rest.get(..line)?).ok()?.trim();
        let size = usize::from_str_radix(size, 16).ok()?;
        if size == 0 {
            return Some(());
        }
        let from = line + 2;
        let to = from.checked_add(size)?;
        body.extend_from_slice(rest.get(from..to)?);
        rest = rest.get(to + 2..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_headers_case_insensitively() {
        let bytes = b"HTTP/1.1 200 OK\r\ncontent-LENGTH: 12\r\nX-Consul-Index: 7\r\n\r\nabc";
        let head = ResponseHead {
            status: 200,
            index: Some(7),
            length: BodyLength::Fixed(12),
            body_start: 58,
        };
        assert_eq!(ResponseHead::parse(bytes), Ok(Some(head)));
        assert_eq!(ResponseHead::parse(&bytes[..40]), Ok(None));
        assert!(ResponseHead::parse(b"SSH-2.0\r\n\r\n").is_err());
        assert!(ResponseHead::parse(b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n").is_err());
        let chunked = ResponseHead::parse(b"HTTP/1.1 500 No\r\nTransfer-Encoding: chunked\r\n\r\n");
        assert!(matches!(chunked, Ok(Some(head)) if head.length == BodyLength::Chunked));
    }

    #[test]
    fn dechunks_complete_bodies_only() {
        let mut body = Vec::new();
        let whole = b"3\r\nabc\r\nA\r\n0123456789\r\n0\r\n\r\n";
        assert_eq!(dechunk(whole, &mut body), Some(()));
        assert_eq!(body, b"abc0123456789");
        for end in 0..whole.len() - 5 {
            assert_eq!(dechunk(&whole[..end], &mut body), None, "{end}");
        }
        assert_eq!(dechunk(b"ffffffffffffffff\r\nx", &mut body), None);
    }
}
