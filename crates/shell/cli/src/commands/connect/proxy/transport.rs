//! Sends the requests of a proxy session through the CLI's HTTP client.

use bytes::Bytes;
use proxy_session::{ApiError, ApiRequest, Lines, Pending, SessionError, Transport};

use crate::client::{Client, ClientError, LineStream, Request};
use crate::report::Failure;

fn build<'a>(client: &'a Client, request: &ApiRequest<'_>) -> Request<'a> {
    let mut built = Request::new(client, request.method.clone(), request.path);
    for (name, value) in &request.query {
        built = built.query(name, *value);
    }
    match request.body {
        Some(body) => built.json(body),
        None => built,
    }
}

impl Transport for Client {
    fn send(&self, request: &ApiRequest<'_>) -> Pending<'_, Bytes> {
        let request = build(self, request);
        Box::pin(async move { Ok(request.send_ok().await?.body) })
    }

    fn open_stream(&self, request: &ApiRequest<'_>) -> Pending<'_, Box<dyn Lines>> {
        let request = build(self, request);
        Box::pin(async move { Ok(Box::new(request.send_lines().await?) as Box<dyn Lines>) })
    }

    fn close_idle_connection(&self) {
        self.disconnect();
    }
}

impl Lines for LineStream {
    fn has_header(&self, name: &str) -> bool {
        self.headers.contains_key(name)
    }

    fn next_line(&mut self, max_bytes: usize) -> Pending<'_, Option<Vec<u8>>> {
        Box::pin(async move { Ok(self.next_whole(max_bytes).await?) })
    }
}

impl From<ClientError> for ApiError {
    fn from(error: ClientError) -> Self {
        match error {
            ClientError::Transport { method, url, reason } => {
                Self::Transport { method, url, reason }
            }
            ClientError::Status { code, body } => Self::Status { code, body },
            ClientError::Decode(reason) => Self::Decode(reason),
            other => Self::InvalidRequest(other.to_string()),
        }
    }
}

impl From<SessionError> for Failure {
    fn from(error: SessionError) -> Self {
        Self::new(error.to_string())
    }
}
