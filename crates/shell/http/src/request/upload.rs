//! A streaming request body, which the handler reads in chunks after checking permissions.

use std::time::Duration;

use bytes::Bytes;
use http::StatusCode;
use http_body_util::{BodyExt, combinators::UnsyncBoxBody};
use hyper::body::Body;
use parking_lot::Mutex;

use crate::{error::HttpError, request::body};

/// Maximum time between two chunks.
const STALL_TIMEOUT: Duration = Duration::from_secs(120);

/// An unread request body. The mutex is never locked; it exists only to make the type `Sync`.
pub(crate) struct Upload(Mutex<UnsyncBoxBody<Bytes, String>>);

impl Upload {
    pub(crate) fn new<B>(body: B) -> Self
    where
        B: Body<Data = Bytes> + Send + 'static,
        B::Error: std::fmt::Display,
    {
        Self(Mutex::new(body.map_err(|error| error.to_string()).boxed_unsync()))
    }

    fn body(&mut self) -> &mut UnsyncBoxBody<Bytes, String> {
        self.0.get_mut()
    }

    /// Returns the remaining bytes according to `Content-Length`, or 0 without that header.
    pub(crate) fn declared_size(&mut self) -> u64 {
        self.body().size_hint().lower()
    }

    /// Returns the next chunk, or `None` at the end of the body.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, HttpError> {
        let Ok(frame) = tokio::time::timeout(STALL_TIMEOUT, self.body().frame()).await else {
            let text = format!(
                "timed out reading the request body: no data received for {} s",
                STALL_TIMEOUT.as_secs()
            );
            return Err(HttpError::new(StatusCode::REQUEST_TIMEOUT, text));
        };
        let frame = frame.transpose().map_err(|error| {
            HttpError::bad_request(format!("failed to read the request body: {error}"))
        })?;
        // A trailers frame carries no data, so it yields an empty chunk.
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }

    /// Drains the body so that the client sees the response; see [`body::discard`].
    pub(crate) async fn discard(&mut self) {
        body::discard(self.body()).await;
    }
}

#[cfg(test)]
mod tests {
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stalled_upload_times_out() {
        let stalled = futures_util::stream::pending::<Result<Frame<Bytes>, String>>();
        let failure = Upload::new(StreamBody::new(stalled)).next_chunk().await.unwrap_err();
        assert_eq!(failure.status, StatusCode::REQUEST_TIMEOUT);
        assert_eq!(failure.text, "timed out reading the request body: no data received for 120 s");
    }
}
