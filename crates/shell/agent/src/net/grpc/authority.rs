//! Admits requests whose `:authority` is empty.
//!
//! `consul-dataplane` and the Kubernetes controllers send one unless they have a TLS server name.
//! `h2` resets such a stream, but accepts a request without the field. Go encodes it as one byte
//! that refers to HPACK's static table, after the other pseudo-headers. Replacing that byte with
//! another static field changes neither the frame's length nor the dynamic table.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use wire_format::http2::FrameScanner;

const HEADERS_FRAME: u8 = 1;
/// Flags that put other data before the header block. Go's gRPC client sets neither.
const PADDED_OR_PRIORITY: u8 = 0x08 | 0x20;
const EMPTY_AUTHORITY: u8 = 0x81;
/// `accept-encoding: gzip, deflate`, which has no meaning in gRPC.
const REPLACEMENT: u8 = 0x90;

/// A position in a header block (RFC 7541 section 6).
#[derive(Clone, Copy, PartialEq, Eq)]
enum Position {
    Field,
    /// In the continuation of an index or of a table size.
    Integer,
    ValueLength,
    /// In a value, of which this many bytes remain.
    Value(u8),
    /// Nothing more is replaced in this frame.
    Done,
}

impl Position {
    /// Follows the encodings that pseudo-headers have, and gives up at any other.
    const fn after(self, byte: u8) -> Self {
        match self {
            Self::Field => match byte {
                0x3f | 0xff => Self::Integer,
                // A table size, or an indexed field.
                0x20..=0x3e | 0x80..=0xfe => Self::Field,
                // A literal value for one of the static table's pseudo-headers.
                0x01..=0x07 | 0x41..=0x47 => Self::ValueLength,
                _ => Self::Done,
            },
            Self::Integer if byte >= 0x80 => Self::Integer,
            Self::Integer | Self::Value(0 | 1) => Self::Field,
            Self::ValueLength => match byte & 0x7f {
                0 => Self::Field,
                // Give up at a length of several bytes: no gRPC method has a path that long.
                0x7f => Self::Done,
                length => Self::Value(length),
            },
            Self::Value(remaining) => Self::Value(remaining - 1),
            Self::Done => Self::Done,
        }
    }
}

/// The server's end of an HTTP/2 connection, which replaces each empty `:authority` that it reads.
pub(super) struct AuthorityFilter<S> {
    stream: S,
    frames: FrameScanner,
    position: Position,
}

impl<S> AuthorityFilter<S> {
    pub(super) fn new(stream: S) -> Self {
        Self { stream, frames: FrameScanner::default(), position: Position::Done }
    }

    fn rewrite(&mut self, bytes: &mut [u8]) {
        let mut offset = 0;
        while let Some(part) = self.frames.next(bytes, &mut offset) {
            if part.is_first {
                let is_block = part.kind == HEADERS_FRAME && part.flags & PADDED_OR_PRIORITY == 0;
                self.position = if is_block { Position::Field } else { Position::Done };
            }
            for byte in &mut bytes[part.payload] {
                match self.position {
                    Position::Done => break,
                    Position::Field if *byte == EMPTY_AUTHORITY => *byte = REPLACEMENT,
                    position => self.position = position.after(*byte),
                }
            }
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityFilter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        self.rewrite(buffer.filled_mut().get_mut(before..).unwrap_or_default());
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuthorityFilter<S> {
    connector::delegate_io!(stream: write, write_vectored, flush, shutdown);
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use proptest::prelude::*;
    use tokio::io::AsyncReadExt;
    use wire_format::http2::PREFACE;

    use super::*;

    /// Returns a connection's bytes. `0x81` also appears wherever it is not a field.
    fn connection(authority: u8) -> Vec<u8> {
        let frames: [(u8, u8, &[u8]); 7] = [
            (4, 0, &[]),
            (HEADERS_FRAME, 4, &[0x83, 0x86, 0x45, 0x81, 0x81, authority, 0x5f, 0x81, 0x81]),
            (0, 0, &[0x81; 300]),
            (HEADERS_FRAME, 4, &[0x3f, 0x81, 0x1f, 0x83, 0x86, 0xff, 0x81, 0x01, authority]),
            (HEADERS_FRAME, 0x24, &[0x81, 0x81, 0x81, 0x81, 0x81, 0x83]),
            (HEADERS_FRAME, 0, &[0x83, 0x04, 0x03, 0x81, 0x81]),
            (9, 4, &[0x81]),
        ];
        let mut bytes = PREFACE.to_vec();
        for (kind, flags, payload) in frames {
            let [high, low] = u16::try_from(payload.len()).unwrap().to_be_bytes();
            bytes.extend([0, high, low, kind, flags, 0, 0, 0, 0x81]);
            bytes.extend_from_slice(payload);
        }
        bytes
    }

    fn filtered(mut bytes: Vec<u8>, read_size: usize) -> Vec<u8> {
        let mut filter = AuthorityFilter::new(());
        for chunk in bytes.chunks_mut(read_size) {
            filter.rewrite(chunk);
        }
        bytes
    }

    #[test]
    fn replaces_only_the_empty_authority() {
        for read_size in 1..500 {
            assert_eq!(filtered(connection(EMPTY_AUTHORITY), read_size), connection(REPLACEMENT));
        }
    }

    #[tokio::test]
    async fn h2_accepts_an_empty_authority_only_through_the_filter() {
        async fn accepts(input: impl AsyncRead + Unpin) -> bool {
            let stream = tokio::io::join(input, tokio::io::sink());
            let mut connection = h2::server::handshake(stream).await.unwrap();
            matches!(connection.accept().now_or_never(), Some(Some(Ok(_))))
        }
        let settings = [0, 0, 0, 4, 0, 0, 0, 0, 0];
        let request = [0, 0, 4, HEADERS_FRAME, 5, 0, 0, 0, 1, 0x83, 0x86, 0x84, EMPTY_AUTHORITY];
        let bytes = [PREFACE, &settings, &request].concat();
        // h2 discards the requests of a connection that has ended.
        let (mut idle, _peer) = tokio::io::duplex(1);
        assert!(!accepts(bytes.chain(&mut idle)).await);
        assert!(accepts(AuthorityFilter::new(bytes.chain(&mut idle))).await);
    }

    proptest! {
        #[test]
        fn any_block_gives_one_result_however_it_is_split(
            block in prop::collection::vec(any::<u8>(), 0..80),
            length in 0..60_u8,
        ) {
            let mut bytes = PREFACE.to_vec();
            bytes.extend([0, 0, length, HEADERS_FRAME, 4, 0, 0, 0, 1]);
            bytes.extend(block);
            prop_assert_eq!(filtered(bytes.clone(), 1), filtered(bytes, 999));
        }
    }
}
