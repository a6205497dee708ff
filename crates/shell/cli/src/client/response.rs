//! Buffered and line-by-line HTTP responses.

use bytes::Bytes;
use http::HeaderMap;
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use serde::de::DeserializeOwned;
use serde_json::Value;

use super::error::{ClientError, transport_reason};
use super::upload::RequestBody;

/// A response with a fully buffered body.
#[derive(Debug)]
pub(crate) struct Response {
    pub(crate) status: u16,
    headers: HeaderMap,
    pub(crate) body: Bytes,
}

impl Response {
    pub(super) async fn read(response: http::Response<Incoming>) -> Result<Self, String> {
        let (parts, body) = response.into_parts();
        let body = body.collect().await.map_err(|error| transport_reason(&error))?.to_bytes();
        Ok(Self { status: parts.status.as_u16(), headers: parts.headers, body })
    }

    pub(super) fn without_body(parts: http::response::Parts) -> Self {
        Self { status: parts.status.as_u16(), headers: parts.headers, body: Bytes::new() }
    }

    /// Fails unless the status is 200.
    pub(crate) fn require_ok(self) -> Result<Self, ClientError> {
        if self.status == 200 { Ok(self) } else { Err(self.status_error()) }
    }

    /// Maps a 404 to `None`. Any other status except 200 is an error.
    pub(crate) fn ok_or_not_found(self) -> Result<Option<Self>, ClientError> {
        if self.status == 404 { Ok(None) } else { self.require_ok().map(Some) }
    }

    pub(crate) fn status_error(&self) -> ClientError {
        let body = String::from_utf8_lossy(&self.body).trim().to_owned();
        ClientError::Status { code: self.status, body }
    }

    /// Decodes the body as JSON.
    pub(crate) fn json<T: DeserializeOwned>(&self) -> Result<T, ClientError> {
        serde_json::from_slice(&self.body).map_err(|error| ClientError::Decode(error.to_string()))
    }

    /// Decodes the body as untyped JSON, preserving key order.
    pub(crate) fn value(&self) -> Result<Value, ClientError> {
        self.json()
    }

    /// Returns a header's value, or `None` if it is missing or not valid text.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name)?.to_str().ok()
    }

    /// Returns the `X-Consul-Warning` headers of a successful request.
    pub(crate) fn warnings(&self) -> impl Iterator<Item = &str> {
        self.headers.get_all("x-consul-warning").iter().filter_map(|value| value.to_str().ok())
    }

    /// Returns `X-Consul-Index`, or `None` if it is missing or not a number.
    pub(crate) fn index(&self) -> Option<u64> {
        self.headers.get("x-consul-index")?.to_str().ok()?.parse().ok()
    }
}

/// A streaming response body, read line by line.
pub(crate) struct LineStream {
    pub(crate) headers: HeaderMap,
    body: Incoming,
    buffer: Vec<u8>,
    /// Request sender, retained to keep the connection open while the body is read.
    _sender: SendRequest<RequestBody>,
}

impl LineStream {
    pub(super) fn new(
        response: http::Response<Incoming>,
        sender: SendRequest<RequestBody>,
    ) -> Self {
        let (head, body) = response.into_parts();
        Self { headers: head.headers, body, buffer: Vec::new(), _sender: sender }
    }

    /// Returns the next line with its newline, or `None` if the stream ends before the line does.
    pub(crate) async fn next_whole(&mut self, max: usize) -> Result<Option<Vec<u8>>, ClientError> {
        let mut searched = 0;
        loop {
            if let Some(end) = self.buffer.iter().skip(searched).position(|byte| *byte == b'\n') {
                let rest = self.buffer.split_off(searched + end + 1);
                return Ok(Some(std::mem::replace(&mut self.buffer, rest)));
            }
            searched = self.buffer.len();
            if searched > max {
                return Err(ClientError::Decode(format!("a line is longer than {max} bytes")));
            }
            let Some(Ok(frame)) = self.body.frame().await else { return Ok(None) };
            self.buffer.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
        }
    }

    /// Returns the next line without its newline, or `None` once the stream has ended.
    pub(crate) async fn next(&mut self) -> Option<String> {
        loop {
            if let Some(end) = self.buffer.iter().position(|byte| *byte == b'\n') {
                let mut line: Vec<u8> = self.buffer.drain(..=end).collect();
                line.pop();
                return Some(String::from_utf8_lossy(&line).into_owned());
            }
            match self.body.frame().await {
                Some(Ok(frame)) => {
                    self.buffer.extend_from_slice(frame.data_ref().map_or(&[][..], |data| data));
                }
                Some(Err(_)) | None if self.buffer.is_empty() => return None,
                Some(Err(_)) | None => self.buffer.push(b'\n'),
            }
        }
    }
}
