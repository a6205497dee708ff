//! Streaming uploads and downloads.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{body::Incoming, client::conn::http1::SendRequest};

use super::Request;
use crate::client::{
    error::{ClientError, transport_reason},
    response::Response,
    upload::{RequestBody, Upload},
};

/// A 200 response whose body is still arriving.
pub(crate) struct Download {
    /// Status and headers, with an empty body.
    pub(crate) head: Response,
    body: Incoming,
    error_mapper: Box<dyn Fn(String) -> ClientError>,
    /// Request sender, retained to keep the connection open while the body is read.
    _sender: SendRequest<RequestBody>,
}

impl Request<'_> {
    /// Streams a file as the request body.
    pub(crate) fn upload(mut self, upload: Upload) -> Self {
        self.upload = Some(Box::new(upload));
        self
    }

    /// Sends the request and streams the response body. Fails unless the status is 200.
    pub(crate) async fn download(self) -> Result<Download, ClientError> {
        let error_mapper = self.error_mapper();
        let (response, sender) = self.exchange().await?;
        if response.status().as_u16() != 200 {
            return Err(Response::read(response).await.map_err(error_mapper)?.status_error());
        }
        let (parts, body) = response.into_parts();
        let head = Response::without_body(parts);
        Ok(Download { head, body, error_mapper: Box::new(error_mapper), _sender: sender })
    }
}

impl Download {
    /// Returns the next chunk, or `None` at the end of the body.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        let frame = self.body.frame().await.transpose();
        let frame = frame.map_err(|error| (self.error_mapper)(transport_reason(&error)))?;
        // A trailers frame carries no data and yields an empty chunk.
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}
