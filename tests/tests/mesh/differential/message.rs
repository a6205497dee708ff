//! Requests and responses as their receiver sees them, and their form in both HTTP versions.
//!
//! HTTP/1.1 is written and read without hyper, which the built-in proxy uses.

use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hasher};
use std::io::{self, BufRead};

use bytes::Bytes;
use futures_util::stream;
use http_body_util::{BodyExt, Empty, StreamBody, combinators::BoxBody};
use hyper::HeaderMap;
use hyper::body::{Frame, Incoming};
use hyper::header::HeaderName;

use super::generate::Content;

/// Header that identifies a call, in its request and in the application's response.
pub(super) const ID: &str = "x-call";
/// Headers that only Envoy adds, or that describe one connection or one run. Envoy also answers
/// `expect` itself, which the built-in proxy leaves to the application.
const IGNORED: [&str; 7] =
    [ID, "connection", "date", "expect", "server", "transfer-encoding", "x-request-id"];
const CHUNK_BYTES: usize = 10_000;

pub(super) type Http2Body = BoxBody<Bytes, io::Error>;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Message {
    /// The method and target, or the status.
    pub(super) start: String,
    headers: BTreeMap<String, Vec<String>>,
    /// Length and hash.
    body: (usize, u64),
}

impl Message {
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.first().map(String::as_str)
    }

    pub(super) fn add_header(&mut self, name: &str, value: &str) {
        self.headers.entry(name.to_lowercase()).or_default().push(value.trim().to_owned());
    }

    pub(super) fn normalize(mut self) -> Self {
        self.headers.retain(|name, _| !IGNORED.contains(&&**name) && !name.starts_with("x-envoy-"));
        // An empty body may be announced or not.
        self.headers.retain(|name, values| name != "content-length" || *values != ["0"]);
        // Each deployment has its own certificates, and its own suffix on service names.
        for value in self.headers.get_mut("x-forwarded-client-cert").into_iter().flatten() {
            let names = value.split("/svc/").skip(1).filter_map(|it| it.split('-').next());
            *value = names.collect::<Vec<_>>().join(" ");
        }
        self
    }

    /// Keeps only the status of a proxy's own response.
    pub(super) fn normalize_response(self) -> Self {
        match self.header(ID) {
            Some(_) => self.normalize(),
            None => Self { start: self.start, ..Self::default() },
        }
    }

    fn set_body(&mut self, body: &[u8]) {
        let mut hasher = DefaultHasher::new();
        hasher.write(body);
        self.body = (body.len(), hasher.finish());
    }

    pub(super) fn read_http1_head(reader: &mut impl BufRead) -> Option<Self> {
        let first = read_line(reader)?;
        let status = || first.strip_prefix("HTTP/1.1 ")?.get(..3);
        let start = first.strip_suffix(" HTTP/1.1").or_else(status)?.to_owned();
        let mut message = Self { start, ..Self::default() };
        while let Some((name, value)) = read_line(reader)?.split_once(':') {
            message.add_header(name, value);
        }
        Some(message)
    }

    /// Returns `None` if the body is incomplete.
    pub(super) fn read_http1_body(mut self, reader: &mut impl BufRead) -> Option<Self> {
        let mut body = vec![0; self.header("content-length").unwrap_or("0").parse().ok()?];
        reader.read_exact(&mut body).ok()?;
        let mut has_more = self.header("transfer-encoding").is_some();
        while has_more {
            let mut chunk = vec![0; usize::from_str_radix(&read_line(reader)?, 16).ok()?];
            reader.read_exact(&mut chunk).ok()?;
            read_line(reader).filter(String::is_empty)?;
            has_more = !chunk.is_empty();
            body.append(&mut chunk);
        }
        self.set_body(&body);
        Some(self)
    }

    pub(super) fn from_http2_head(start: String, headers: &HeaderMap) -> Self {
        let mut message = Self { start, ..Self::default() };
        message.add_all("", headers);
        message
    }

    /// Returns `None` if the body is incomplete.
    pub(super) async fn read_http2_body(mut self, body: Incoming) -> Option<Self> {
        let body = body.collect().await.ok()?;
        if let Some(trailers) = body.trailers() {
            self.add_all("trailer ", trailers);
        }
        self.set_body(&body.to_bytes());
        Some(self)
    }

    fn add_all(&mut self, prefix: &str, headers: &HeaderMap) {
        for (name, value) in headers {
            self.add_header(&format!("{prefix}{name}"), &String::from_utf8_lossy(value.as_bytes()));
        }
    }
}

fn read_line(reader: &mut impl BufRead) -> Option<String> {
    let mut line = String::new();
    reader.read_line(&mut line).ok()?;
    line.strip_suffix("\r\n").map(str::to_owned)
}

/// Returns the head, which begins with the lines in `start`, and the body.
pub(super) fn to_http1(start: &str, id: usize, content: &Content) -> [Vec<u8>; 2] {
    let mut lines = vec![start.to_owned(), format!("{ID}: {id}")];
    lines.extend(content.headers.iter().map(|(name, value)| format!("{name}: {value}")));
    let mut body = content.body();
    if content.has_length {
        lines.push(format!("Content-Length: {}", content.size));
    } else if content.size > 0 {
        lines.push("Transfer-Encoding: chunked".to_owned());
        let frame =
            |chunk: &[u8]| [format!("{:X}\r\n", chunk.len()).as_bytes(), chunk, b"\r\n"].concat();
        body = body.chunks(CHUNK_BYTES).chain([&[][..]]).map(frame).collect::<Vec<_>>().concat();
    }
    [(lines.join("\r\n") + "\r\n\r\n").into_bytes(), body]
}

pub(super) fn http2_headers(id: usize, content: &Content) -> HeaderMap {
    let mut headers = HeaderMap::new();
    headers.insert(ID, id.into());
    for (name, value) in &content.headers {
        headers.append(name.parse::<HeaderName>().unwrap(), value.as_bytes().try_into().unwrap());
    }
    if content.has_length {
        headers.insert("content-length", content.size.into());
    }
    headers
}

pub(super) fn http2_body(content: &Content, is_truncated: bool) -> Http2Body {
    if content.size == 0 {
        return Empty::new().map_err(io::Error::other).boxed();
    }
    let frame = |chunk| Ok(Frame::data(Bytes::copy_from_slice(chunk)));
    let body = content.body();
    let mut frames: Vec<_> = body.chunks(CHUNK_BYTES).map(frame).collect();
    if is_truncated {
        frames.pop();
        frames.push(Err(io::Error::other("truncated")));
    } else if content.has_trailers {
        let trailer = (HeaderName::from_static("x-size"), content.size.into());
        frames.push(Ok(Frame::trailers(HeaderMap::from_iter([trailer]))));
    }
    StreamBody::new(stream::iter(frames)).boxed()
}
