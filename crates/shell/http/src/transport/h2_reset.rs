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

/// Length of a frame header, in bytes (RFC 9113, 4.1).
const HEADER_LEN: usize = 9;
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

/// Cursor that tracks the frame header and offset in the outgoing byte stream.
#[derive(Clone, Copy, Debug, Default)]
struct FrameCursor {
    header: [u8; HEADER_LEN],
    /// Offset within the current frame, including its header, in bytes.
    offset: usize,
    /// `true` if all payload bytes of the current `RST_STREAM` frame have been zero so far.
    leading_zeros: bool,
}

impl<S> ResetRewriter<S> {
    /// Wraps a stream that has not been written to yet.
    pub(crate) fn new(stream: S) -> Self {
        Self { stream, cursor: FrameCursor::default() }
    }
}

impl FrameCursor {
    /// Returns the payload length of the current frame.
    fn payload_len(&self) -> usize {
        let [high, middle, low, ..] = self.header;
        usize::from(high) << 16 | usize::from(middle) << 8 | usize::from(low)
    }

    fn is_in_rst_stream_payload(&self) -> bool {
        self.offset >= HEADER_LEN && (self.header[3], self.payload_len()) == RST_STREAM
    }

    /// Advances over `bytes`, stopping before the last byte of a `PROTOCOL_ERROR` code. Returns the
    /// number of bytes consumed.
    fn advance(&mut self, bytes: &[u8]) -> usize {
        let mut consumed = 0;
        while let Some(&byte) = bytes.get(consumed) {
            let is_last = self.offset == HEADER_LEN + RST_STREAM.1 - 1;
            if self.is_in_rst_stream_payload()
                && is_last
                && self.leading_zeros
                && byte == PROTOCOL_ERROR
            {
                break;
            }
            consumed += self.step(byte, bytes.len() - consumed);
        }
        consumed
    }

    /// Advances the cursor and returns the number of bytes consumed. Headers and `RST_STREAM`
    /// payloads are consumed one byte at a time; other payloads are skipped by up to `limit` bytes.
    fn step(&mut self, byte: u8, limit: usize) -> usize {
        let mut step = 1;
        if let Some(slot) = self.header.get_mut(self.offset) {
            *slot = byte;
            self.leading_zeros = true;
        } else if self.is_in_rst_stream_payload() {
            self.leading_zeros &= byte == 0;
        } else {
            step = limit.min(HEADER_LEN + self.payload_len() - self.offset);
        }
        self.offset += step;
        if self.offset >= HEADER_LEN && self.offset == HEADER_LEN + self.payload_len() {
            self.offset = 0;
        }
        step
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
