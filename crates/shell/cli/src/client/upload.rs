//! Request bodies: in-memory bytes, or a streamed file.

use std::{
    fs::File,
    io::{self, Read},
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, SizeHint};

use crate::output::progress::Progress;

/// Size of each file read, in bytes.
const CHUNK_BYTES: u64 = 256 << 10;

pub(super) type RequestBody = Either<Full<Bytes>, Upload>;

/// A file streamed as a request body. The file is read with blocking I/O; this is harmless because
/// the CLI runs no other work during an upload.
pub(crate) struct Upload {
    pub(crate) file: File,
    /// Bytes left to send; `None` for a pipe.
    pub(crate) remaining: Option<u64>,
    pub(crate) progress: Progress,
    /// Message that replaces the progress line once the upload is complete.
    pub(crate) done_message: &'static str,
}

impl Body for Upload {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let chunk_len = self.remaining.map_or(CHUNK_BYTES, |remaining| remaining.min(CHUNK_BYTES));
        let mut chunk = Vec::with_capacity(chunk_len as usize);
        let length = (&self.file).take(chunk_len).read_to_end(&mut chunk)?;
        self.remaining = self.remaining.map(|remaining| remaining - length as u64);
        self.progress.advance(length);
        if length == 0 || self.remaining == Some(0) {
            self.progress.finish(self.done_message);
        }
        Poll::Ready((length > 0).then(|| Ok(Frame::data(chunk.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        self.remaining.map(SizeHint::with_exact).unwrap_or_default()
    }
}
