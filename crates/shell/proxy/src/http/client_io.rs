//! A client's connection, as hyper uses it.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use mesh::request::Masker;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Sleep, sleep},
};

use super::backlog::Sweeper;
use crate::{buffer::Buffer, socket::ResetOnDrop, stream::Stream};

/// Silence after which a closing connection stops waiting for its client. Equal to Envoy's default.
const LINGER_IDLE_TIME: Duration = Duration::from_secs(1);
const MAX_LINGER_TIME: Duration = Duration::from_secs(30);

/// A client's stream, which masks the characters that hyper rejects in a request target and closes
/// in stages (RFC 9112, section 9.6).
///
/// It ends its own half first, and discards what the client still sends. Closing with unread data
/// would reset the connection, and a client that is still uploading would lose the response.
#[derive(Debug)]
pub(super) struct ClientIo {
    stream: Stream,
    sweeper: Sweeper,
    masker: Masker,
    /// Masked bytes that hyper has yet to read.
    masked: Bytes,
    /// Set once the proxy's half is closed: the idle timer, and its latest deadline.
    linger: Option<(Pin<Box<Sleep>>, Instant)>,
}

impl ClientIo {
    pub(super) fn new(stream: Stream, sweeper: Sweeper) -> Self {
        Self { stream, sweeper, masker: Masker::default(), masked: Bytes::new(), linger: None }
    }

    /// Returns the stream after an upgrade, and the original of the bytes that were read ahead.
    pub(super) fn into_upgraded(self, unparsed: &[u8]) -> (Stream, Vec<u8>) {
        (self.stream, self.masker.restore(&[unparsed, &self.masked].concat()))
    }

    /// Reads until the client closes its half or fails.
    fn poll_discard(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        let mut bytes = Buffer::acquire();
        loop {
            let mut read = ReadBuf::new(&mut bytes);
            let result = ready!(Pin::new(&mut self.stream).poll_read(cx, &mut read));
            if result.is_err() || read.filled().is_empty() {
                return Poll::Ready(());
            }
            if let Some((timer, latest)) = &mut self.linger {
                let deadline = Instant::now() + LINGER_IDLE_TIME;
                if deadline > *latest {
                    return Poll::Ready(());
                }
                timer.as_mut().reset(deadline);
            }
        }
    }
}

impl AsyncRead for ClientIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.masked.is_empty() {
            let before = buffer.filled().len();
            ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
            self.sweeper.record_read(&buffer.filled()[before..]);
            let Some(masked) = self.masker.mask(&buffer.filled()[before..]) else {
                return Poll::Ready(Ok(()));
            };
            self.masked = masked.into();
            buffer.set_filled(before);
        }
        let length = self.masked.len().min(buffer.remaining());
        buffer.put_slice(&self.masked.split_to(length));
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ClientIo {
    connector::delegate_io!(stream: write, write_vectored, flush);

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.linger.is_none() && Pin::new(&mut self.stream).poll_shutdown(cx)?.is_ready() {
            self.stream.disable_reset_on_drop();
            let timer = Box::pin(sleep(LINGER_IDLE_TIME));
            self.linger = Some((timer, Instant::now() + MAX_LINGER_TIME));
        }
        // Discard input even while the response is still being written, because some clients read
        // only after they have sent their whole request.
        let has_ended = self.poll_discard(cx).is_ready();
        match &mut self.linger {
            None => Poll::Pending,
            Some(_) if has_ended => Poll::Ready(Ok(())),
            Some((timer, _)) => timer.as_mut().poll(cx).map(Ok),
        }
    }
}
