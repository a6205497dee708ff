//! Makes HTTP/2 clients retry over HTTP/1.1 if their request target has unescaped characters.
//!
//! [`super::lenient_uri`] cannot repair an HTTP/2 target, because headers are HPACK-compressed. The
//! h2 crate resets such a stream with `PROTOCOL_ERROR` before the service is called, and has no
//! option for lenient parsing or for another error code. This adapter rewrites the code in outgoing
//! `RST_STREAM` frames to `HTTP_1_1_REQUIRED`. Clients that receive that code retry automatically.

use std::{
    io::Result,
    pin::Pin,
    task::{Context, Poll},
};

use tokio::io::{AsyncRead, AsyncWrite};
use wire_format::http2::FrameScanner;

/// Frame type and payload length of `RST_STREAM`.
const RST_STREAM: (u8, usize) = (3, 4);
/// The HTTP/2 `PROTOCOL_ERROR` code (RFC 9113, 7).
const PROTOCOL_ERROR: u8 = 0x1;
const HTTP_1_1_REQUIRED: u8 = 0xd;

/// HTTP/2 connection adapter that rewrites `PROTOCOL_ERROR` to `HTTP_1_1_REQUIRED` in outgoing
/// `RST_STREAM` frames. Reads pass through unchanged.
#[derive(Debug)]
pub(crate) struct ResetRewriter<S> {
    stream: S,
    cursor: FrameCursor,
}

/// A position in the outgoing byte stream.
#[derive(Clone, Copy, Debug, Default)]
struct FrameCursor {
    frames: FrameScanner,
    /// The last four bytes of the payloads of `RST_STREAM` frames.
    code: u32,
}

impl<S> ResetRewriter<S> {
    /// Wraps a stream that has not been written to yet.
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, cursor: FrameCursor::default() }
    }
}

impl FrameCursor {
    /// Advances over `bytes` and returns their number. If a `PROTOCOL_ERROR` code ends in them,
    /// stops after it and returns the index of its last byte.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        let mut offset = 0;
        while let Some(part) = self.frames.next(bytes, &mut offset) {
            if (part.kind, part.length) == RST_STREAM {
                let payload = bytes[part.payload].iter();
                self.code = payload.fold(self.code, |all, byte| all << 8 | u32::from(*byte));
                if part.is_last && self.code == u32::from(PROTOCOL_ERROR) {
                    return offset - 1;
                }
            }
        }
        offset
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ResetRewriter<S> {
    connector::delegate_io!(stream: read);
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ResetRewriter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<Result<usize>> {
        let this = &mut *self;
        let unchanged = this.cursor.clone().advance(bytes);
        let out = match bytes {
            [PROTOCOL_ERROR, ..] if unchanged == 0 => &[HTTP_1_1_REQUIRED],
            _ => &bytes[..unchanged],
        };
        let written = std::task::ready!(Pin::new(&mut this.stream).poll_write(cx, out))?;
        this.cursor.advance(&out[..written]);
        Poll::Ready(Ok(written))
    }

    connector::delegate_io!(stream: flush, shutdown);
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt;

    use super::*;

    /// Test frames: `SETTINGS`, a `DATA` frame whose payload looks like a reset, three resets
    /// (`PROTOCOL_ERROR`, another code, `PROTOCOL_ERROR`), and a `SETTINGS` acknowledgement.
    const SENT_FRAMES: &[u8] = b"\0\0\0\x04\0\0\0\0\0\
        \0\0\x0d\0\x01\0\0\0\x01\0\0\x04\x03\0\0\0\0\x01\0\0\0\x01\
        \0\0\x04\x03\0\0\0\0\x03\0\0\0\x01\
        \0\0\x04\x03\0\0\0\0\x05\0\x01\0\x01\
        \0\0\x04\x03\0\0\0\0\x07\0\0\0\x01\0\0\0\x04\x01\0\0\0\0";
    const EXPECTED_FRAMES: &[u8] = b"\0\0\0\x04\0\0\0\0\0\
        \0\0\x0d\0\x01\0\0\0\x01\0\0\x04\x03\0\0\0\0\x01\0\0\0\x01\
        \0\0\x04\x03\0\0\0\0\x03\0\0\0\x0d\
        \0\0\x04\x03\0\0\0\0\x05\0\x01\0\x01\
        \0\0\x04\x03\0\0\0\0\x07\0\0\0\x0d\0\0\0\x04\x01\0\0\0\0";

    #[tokio::test]
    async fn rewrites_only_protocol_errors_for_any_write_size() {
        for chunk_size in 1..=SENT_FRAMES.len() {
            let mut rewriter = ResetRewriter::new(Vec::new());
            for bytes in SENT_FRAMES.chunks(chunk_size) {
                rewriter.write_all(bytes).await.unwrap();
            }
            assert_eq!(rewriter.stream, EXPECTED_FRAMES, "{chunk_size} bytes at a time");
        }
    }
}
