//! The interface through which a session reaches the agent's HTTP API.

use std::pin::Pin;

use bytes::Bytes;
use http::Method;
use serde_json::Value;

use crate::errors::ApiError;

/// The eventual result of a request. A session sends all of its requests from one thread.
pub type Pending<'a, T> = Pin<Box<dyn Future<Output = Result<T, ApiError>> + 'a>>;

/// A request to the agent. The transport escapes the path and the query, and adds credentials.
#[derive(Debug)]
pub struct ApiRequest<'a> {
    pub method: Method,
    pub path: &'a str,
    pub query: Vec<(&'static str, &'a str)>,
    pub body: Option<&'a Value>,
}

impl<'a> ApiRequest<'a> {
    pub const fn new(method: Method, path: &'a str) -> Self {
        Self { method, path, query: Vec::new(), body: None }
    }

    /// Appends a query parameter, unless `value` is empty.
    pub(crate) fn query(mut self, name: &'static str, value: &'a str) -> Self {
        if !value.is_empty() {
            self.query.push((name, value));
        }
        self
    }

    pub(crate) fn json(self, body: &'a Value) -> Self {
        Self { body: Some(body), ..self }
    }
}

/// An HTTP client for one agent. Any status except 200 is an [`ApiError::Status`].
pub trait Transport {
    /// Returns the body of the response.
    fn send(&self, request: &ApiRequest<'_>) -> Pending<'_, Bytes>;

    /// Returns as soon as the head of the response has arrived.
    fn open_stream(&self, request: &ApiRequest<'_>) -> Pending<'_, Box<dyn Lines>>;

    fn close_idle_connection(&self);
}

/// A streaming response. Dropping it closes the connection.
pub trait Lines {
    fn has_header(&self, name: &str) -> bool;

    /// Returns the next line with its newline, or `None` if the stream ends before the line does.
    fn next_line(&mut self, max_bytes: usize) -> Pending<'_, Option<Vec<u8>>>;
}
