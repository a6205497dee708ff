//! Minimal HTTP/1.1 client that sends one request per connection.

use std::io::{Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::time::Duration;

use serde_json::Value;

use crate::poll::WAIT_TIMEOUT;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpReply {
    pub status: u16,
    /// Raw header lines, excluding the status line.
    pub headers: Vec<String>,
    pub body: String,
}

impl HttpReply {
    /// Parses the body as JSON, or returns `Null` if it is not valid JSON.
    pub fn json(&self) -> Value {
        serde_json::from_str(&self.body).unwrap_or(Value::Null)
    }

    /// Looks up a header by case-insensitive name.
    pub fn header(&self, name: &str) -> Option<&str> {
        let parts = self.headers.iter().filter_map(|line| line.split_once(':'));
        parts
            .into_iter()
            .find(|(key, _)| key.eq_ignore_ascii_case(name))
            .map(|(_, value)| value.trim())
    }
}

/// Sends a request to a loopback port. Fails if no complete response is received.
pub fn request(port: u16, method: &str, path: &str, body: &str) -> Result<HttpReply, String> {
    request_with_token(None, port, method, path, body)
}

/// Like `request`, with an optional ACL token.
pub fn request_with_token(
    token: Option<&str>,
    port: u16,
    method: &str,
    path: &str,
    body: &str,
) -> Result<HttpReply, String> {
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, port));
    request_at(address, WAIT_TIMEOUT, token, method, path, body)
}

/// Sends a request to `address`. `timeout` bounds the connection attempt and each read.
pub fn request_at(
    address: SocketAddr,
    timeout: Duration,
    token: Option<&str>,
    method: &str,
    path: &str,
    body: &str,
) -> Result<HttpReply, String> {
    let token = token.map(|token| format!("X-Consul-Token: {token}\r\n")).unwrap_or_default();
    let describe_error = |e: std::io::Error| format!("{method} {path}: {e}");
    let mut stream = TcpStream::connect_timeout(&address, timeout).map_err(describe_error)?;
    stream.set_read_timeout(Some(timeout)).map_err(describe_error)?;
    let length = body.len();
    let head = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\n{token}Content-Length: {length}\r\nConnection: close\r\n\r\n"
    );
    // A server that rejects the head closes the connection, and a late body would then reset it.
    stream.write_all((head + body).as_bytes()).map_err(describe_error)?;
    let mut bytes = Vec::new();
    stream.read_to_end(&mut bytes).map_err(describe_error)?;
    parse_response(&bytes).ok_or_else(|| format!("{method} {path}: truncated response"))
}

fn parse_response(bytes: &[u8]) -> Option<HttpReply> {
    let end = bytes.windows(4).position(|window| window == b"\r\n\r\n")?;
    let head = String::from_utf8_lossy(&bytes[..end]).into_owned();
    let mut lines = head.lines();
    let status = lines.next()?.split(' ').nth(1)?.parse().ok()?;
    let mut response =
        HttpReply { status, headers: lines.map(str::to_owned).collect(), body: String::new() };
    let rest = &bytes[end + 4..];
    let body = if response.header("Transfer-Encoding").is_some_and(|coding| coding == "chunked") {
        dechunk(rest)?
    } else {
        let length = response.header("Content-Length").and_then(|length| length.parse().ok());
        rest.get(..length.unwrap_or(rest.len()))?.to_vec()
    };
    response.body = String::from_utf8_lossy(&body).into_owned();
    Some(response)
}

fn dechunk(mut rest: &[u8]) -> Option<Vec<u8>> {
    let mut body = Vec::new();
    loop {
        let line = rest.windows(2).position(|window| window == b"\r\n")?;
        let size =
            usize::from_str_radix(std::str::from_utf8(&rest[..line]).ok()?.trim(), 16).ok()?;
        if size == 0 {
            return Some(body);
        }
        body.extend_from_slice(rest.get(line + 2..line + 2 + size)?);
        rest = rest.get(line + 2 + size + 2..)?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_plain_and_chunked_responses_and_rejects_truncated() {
        let plain =
            parse_response(b"HTTP/1.1 404 Not Found\r\ncontent-length: 2\r\nX-A: b\r\n\r\nno")
                .unwrap();
        assert_eq!(
            (plain.status, plain.body.as_str(), plain.header("x-a")),
            (404, "no", Some("b"))
        );
        let chunked = parse_response(
            b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n[1]\r\n0\r\n\r\n",
        )
        .unwrap();
        assert_eq!(chunked.json(), serde_json::json!([1]));
        assert_eq!(parse_response(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nno"), None);
        assert_eq!(
            parse_response(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n3\r\n[1"),
            None
        );
        assert_eq!(parse_response(b""), None);
    }
}
