//! Requests whose body or response is streamed.

use bytes::Bytes;
use http_body_util::BodyExt;
use hyper::{body::Incoming, client::conn::http1::SendRequest};

use super::Request;
use crate::client::{
    error::{ClientError, broken},
    response::Response,
    upload::{Outgoing, Upload},
};

/// A 200 response whose body is still arriving.
pub(crate) struct Download {
    /// Status and headers, with an empty body.
    pub(crate) head: Response,
    body: Incoming,
    describe: Box<dyn Fn(String) -> ClientError>,
    /// Holds the connection open.
    _sender: SendRequest<Outgoing>,
}

impl Request<'_> {
    /// Streams a file as the request body.
    pub(crate) fn upload(mut self, upload: Upload) -> Self {
        self.upload = Some(Box::new(upload));
        self
    }

    /// Sends the request and streams the response body. Fails unless the status is 200.
    pub(crate) async fn download(self) -> Result<Download, ClientError> {
        let describe = self.describe();
        let (response, sender) = self.exchange().await?;
        if response.status().as_u16() != 200 {
            return Err(Response::read(response).await.map_err(describe)?.unexpected());
        }
        let (parts, body) = response.into_parts();
        let head = Response::without_body(parts);
        Ok(Download { head, body, describe: Box::new(describe), _sender: sender })
    }
}

impl Download {
    /// Returns the next chunk, or `None` at the end of the body.
    pub(crate) async fn next_chunk(&mut self) -> Result<Option<Bytes>, ClientError> {
        let frame = self.body.frame().await.transpose();
        let frame = frame.map_err(|error| (self.describe)(broken(&error)))?;
        // Trailers have no data.
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}
