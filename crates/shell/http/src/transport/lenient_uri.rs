//! Accepts HTTP/1 request targets with unescaped characters, as Go's server does.
//!
//! `curl 'HOST/v1/agent/services?filter=Service=="web"'` sends the quotes verbatim. hyper parses
//! the target with `http::Uri`, which rejects `"`, `<` and `>` in a query, and responds with 400
//! before the service is called. Neither hyper 1.12 nor http 1.5 has an option that relaxes this,
//! so this adapter percent-encodes such bytes before hyper reads them.

use std::{
    io::{Error, ErrorKind, Result},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::{Buf, Bytes};
use percent_encoding::percent_encode_byte;
use syntax::request_scanner::RequestScanner;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};

/// HTTP/1 connection adapter that percent-encodes request targets as they are read. Input is copied
/// only if it contains a byte that needs escaping.
#[derive(Debug)]
pub(crate) struct LenientUriStream<S> {
    stream: S,
    scanner: RequestScanner,
    /// Escaped bytes that did not fit in the caller's buffer.
    pending: Bytes,
    /// Timeout for reading a request head, and for the first request to start. Idle time between
    /// requests is unlimited.
    head_timeout: Duration,
    /// Deadline for the current request head; `None` while no head is being read.
    deadline: Option<Pin<Box<Sleep>>>,
}

impl<S> LenientUriStream<S> {
    /// Wraps a stream that has not been read from yet. Reads fail with `TimedOut` if a request head
    /// takes longer than `head_timeout`. Must be called within a tokio runtime.
    pub(crate) fn new(head_timeout: Duration, stream: S) -> Self {
        let deadline = Some(Box::pin(sleep(head_timeout)));
        Self {
            stream,
            scanner: RequestScanner::default(),
            pending: Bytes::new(),
            head_timeout,
            deadline,
        }
    }

    /// Returns `Pending`, or a `TimedOut` error once the deadline has passed.
    fn poll_deadline(&mut self, cx: &mut Context<'_>) -> Poll<Result<()>> {
        let Some(deadline) = &mut self.deadline else { return Poll::Pending };
        let timed_out =
            || Err(Error::new(ErrorKind::TimedOut, "timed out reading the request head"));
        deadline.as_mut().poll(cx).map(|()| timed_out())
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LenientUriStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let this = &mut *self;
        if this.pending.is_empty() {
            let before = buffer.filled().len();
            match Pin::new(&mut this.stream).poll_read(cx, buffer) {
                Poll::Ready(read) => read?,
                Poll::Pending => return this.poll_deadline(cx),
            }
            let read = buffer.filled().get(before..).unwrap_or_default();
            let escape_offsets = this.scanner.scan(read);
            if !this.scanner.is_within_head() {
                this.deadline = None;
            } else if this.deadline.is_none() {
                this.deadline = Some(Box::pin(sleep(this.head_timeout)));
            }
            if escape_offsets.is_empty() {
                return Poll::Ready(Ok(()));
            }
            this.pending = escape_at_offsets(read, &escape_offsets).into();
            buffer.set_filled(before);
        }
        let length = this.pending.len().min(buffer.remaining());
        buffer.put_slice(&this.pending[..length]);
        this.pending.advance(length);
        Poll::Ready(Ok(()))
    }
}

/// Percent-encodes the bytes at the given ascending offsets.
fn escape_at_offsets(bytes: &[u8], offsets: &[usize]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(bytes.len() + 2 * offsets.len());
    let mut done = 0;
    for &offset in offsets {
        escaped.extend_from_slice(&bytes[done..offset]);
        escaped.extend_from_slice(percent_encode_byte(bytes[offset]).as_bytes());
        done = offset + 1;
    }
    escaped.extend_from_slice(&bytes[done..]);
    escaped
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LenientUriStream<S> {
    connector::delegate_io!(stream: write, write_vectored, flush, shutdown);
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};

    use super::*;

    const HEAD_TIMEOUT: Duration = Duration::from_secs(120);

    #[tokio::test(start_paused = true)]
    async fn times_out_except_between_requests() {
        let (mut client, server) = tokio::io::duplex(4096);
        let mut adapter = LenientUriStream::new(HEAD_TIMEOUT, server);
        let mut buffer = [0; 4096];
        client.write_all(b"GET /v1/kv/a HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
        assert_ne!(adapter.read(&mut buffer).await.unwrap(), 0);
        let idle_read = tokio::time::timeout(30 * HEAD_TIMEOUT, adapter.read(&mut buffer)).await;
        assert!(idle_read.is_err(), "{idle_read:?}");
        client.write_all(b"GET /v1/kv/b HTTP").await.unwrap();
        assert_ne!(adapter.read(&mut buffer).await.unwrap(), 0);
        let timed_out = adapter.read(&mut buffer).await.unwrap_err();
        assert_eq!(timed_out.kind(), ErrorKind::TimedOut);
        let (_client, server) = tokio::io::duplex(64);
        let timed_out =
            LenientUriStream::new(HEAD_TIMEOUT, server).read(&mut buffer).await.unwrap_err();
        assert_eq!(timed_out.kind(), ErrorKind::TimedOut, "client never sent a request");
    }

    /// Two requests whose bodies look like request heads, followed by a third request.
    const SENT: &[u8] =
        b"PUT /v1/kv/a<b>?c=\"d\" HTTP/1.1\r\nHost: \"x\"\r\nContent-Length: 17\r\n\r\n\
        GET /<\">\r\n\r\nGET <\
        PUT /gr\xc3\xbcn#1 HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n\
        8;x=\"y\"\r\nGET /<> \r\n2\r\n<>\r\n0\r\nX: <\r\n\r\n\
        GET /v1/agent/services?filter=Service==\"web\" HTTP/1.1\r\nHost: x\r\n\r\n";
    const EXPECTED_BYTES: &[u8] =
        b"PUT /v1/kv/a%3Cb%3E?c=%22d%22 HTTP/1.1\r\nHost: \"x\"\r\nContent-Length: 17\r\n\r\n\
        GET /<\">\r\n\r\nGET <\
        PUT /gr%C3%BCn%231 HTTP/1.1\r\ntransfer-encoding: chunked\r\n\r\n\
        8;x=\"y\"\r\nGET /<> \r\n2\r\n<>\r\n0\r\nX: <\r\n\r\n\
        GET /v1/agent/services?filter=Service==%22web%22 HTTP/1.1\r\nHost: x\r\n\r\n";

    /// Reads `SENT`, split at the offsets `ends`, through the adapter with a buffer of
    /// `buffer_size` bytes.
    fn read_through_adapter(ends: &[usize], buffer_size: usize) -> Vec<u8> {
        let mut stream: Box<dyn AsyncRead + Unpin> = Box::new(tokio::io::empty());
        let mut begin = 0;
        for &end in ends.iter().chain([&SENT.len()]) {
            stream = Box::new(stream.chain(&SENT[begin..end]));
            begin = end;
        }
        let (mut all, mut chunk) = (Vec::new(), vec![0; buffer_size]);
        let runtime = tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap();
        runtime.block_on(async {
            let mut adapter = LenientUriStream::new(HEAD_TIMEOUT, stream);
            while let length @ 1.. = adapter.read(&mut chunk).await.unwrap() {
                all.extend_from_slice(&chunk[..length]);
            }
        });
        all
    }

    #[test]
    fn escapes_only_request_targets() {
        let (read, expected) =
            (read_through_adapter(&[], 4096), String::from_utf8_lossy(EXPECTED_BYTES));
        assert_eq!(String::from_utf8_lossy(&read), expected);
    }

    proptest! {
        #[test]
        fn output_is_independent_of_chunking(
            mut ends in proptest::collection::vec(0..SENT.len(), 0..12),
            buffer_size in 1..64_usize,
        ) {
            ends.sort_unstable();
            prop_assert!(read_through_adapter(&ends, buffer_size) == EXPECTED_BYTES, "{:?} {}", ends, buffer_size);
        }

        #[test]
        fn arbitrary_input_does_not_panic(bytes in proptest::collection::vec(any::<u8>(), 0..300)) {
            let mut scanner = RequestScanner::default();
            let offsets = scanner.scan(&bytes);
            prop_assert!(escape_at_offsets(&bytes, &offsets).len() == bytes.len() + 2 * offsets.len());
        }
    }
}
