//! Size limit for the first message of a gRPC call. The caller is not yet authenticated, so an
//! oversized message is rejected from its length prefix, before it is buffered.

use std::{
    pin::Pin,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use hyper::body::{Body as HttpBody, Frame};
use tonic::{Status, body::Body, codegen::http::Request};

/// Maximum size of the first message, in bytes. A legitimate first message holds only an ID, a
/// secret, and partition and datacenter names, which take a few hundred bytes.
const MAX_FIRST_MESSAGE_BYTES: u32 = 64 << 10;

/// Size of the gRPC message prefix: a compression flag and a four-byte length.
const HEADER_BYTES: usize = 5;

/// A request body with a size limit on its first message. Later messages have the service's limit.
struct LimitedBody {
    body: Body,
    header: [u8; HEADER_BYTES],
    /// Number of prefix bytes received so far.
    header_len: usize,
}

/// Applies the size limit to the first message of a call.
pub(super) fn apply_limit(request: Request<Body>) -> Request<Body> {
    request.map(|body| Body::new(LimitedBody { body, header: [0; HEADER_BYTES], header_len: 0 }))
}

impl LimitedBody {
    fn check_header(&mut self, data: &[u8]) -> Result<(), Status> {
        if self.header_len == HEADER_BYTES {
            return Ok(());
        }
        for (slot, byte) in self.header[self.header_len..].iter_mut().zip(data) {
            *slot = *byte;
            self.header_len += 1;
        }
        let [_, length @ ..] = self.header;
        let length = u32::from_be_bytes(length);
        if self.header_len == HEADER_BYTES && length > MAX_FIRST_MESSAGE_BYTES {
            return Err(Status::out_of_range(format!(
                "the first message has {length} bytes, which exceeds the limit of {MAX_FIRST_MESSAGE_BYTES}"
            )));
        }
        Ok(())
    }
}

impl HttpBody for LimitedBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context));
        if let Some(Ok(frame)) = &frame
            && let Some(data) = frame.data_ref()
        {
            self.check_header(data)?;
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }
}
