//! Timeout for the HTTP/2 connection preface, which keepalive does not cover.

use std::{
    io::{Error, ErrorKind, Result},
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Sleep, sleep},
};
use wire_format::http2::PREFACE;

use crate::ConnectionPermit;

/// A stream wrapper whose reads fail with a timeout error if the client does not send the HTTP/2
/// connection preface in time.
#[derive(Debug)]
pub struct PrefaceTimeout<S> {
    stream: S,
    /// Number of bytes of the preface that have not arrived yet.
    remaining_bytes: usize,
    /// The deadline for the preface; `None` once it has arrived.
    pending: Option<PendingPreface>,
}

#[derive(Debug)]
struct PendingPreface {
    deadline: Pin<Box<Sleep>>,
    /// Permit that counts against the client's connection limit until the preface arrives.
    _permit: Option<ConnectionPermit>,
}

impl<S> PrefaceTimeout<S> {
    /// Wraps a stream that has not been read yet. `permit` is released once the preface arrives.
    pub fn new(timeout: Duration, stream: S, permit: Option<ConnectionPermit>) -> Self {
        let pending = PendingPreface { deadline: Box::pin(sleep(timeout)), _permit: permit };
        Self { stream, remaining_bytes: PREFACE.len(), pending: Some(pending) }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for PrefaceTimeout<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<Result<()>> {
        let before = buffer.filled().len();
        let read = Pin::new(&mut self.stream).poll_read(cx, buffer);
        let Some(pending) = &mut self.pending else { return read };
        if read.is_pending() {
            let timed_out = || {
                Err(Error::new(
                    ErrorKind::TimedOut,
                    "timed out waiting for the HTTP/2 connection preface",
                ))
            };
            return pending.deadline.as_mut().poll(cx).map(|()| timed_out());
        }
        self.remaining_bytes = self.remaining_bytes.saturating_sub(buffer.filled().len() - before);
        if self.remaining_bytes == 0 {
            self.pending = None;
        }
        read
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for PrefaceTimeout<S> {
    connector::delegate_io!(stream: write, write_vectored, flush, shutdown);
}

#[cfg(test)]
mod tests {
    use tokio::{
        io::{AsyncReadExt, AsyncWriteExt, duplex},
        time::advance,
    };

    use super::*;
    use crate::Connections;

    const TIMEOUT: Duration = Duration::from_secs(10);

    #[tokio::test(start_paused = true)]
    async fn slow_preface_times_out() {
        let (mut client, server) = duplex(64);
        let mut stream = PrefaceTimeout::new(TIMEOUT, server, None);
        for byte in b"PRI * HT" {
            client.write_all(&[*byte]).await.unwrap();
            assert_eq!(stream.read_u8().await.unwrap(), *byte);
            advance(Duration::from_secs(1)).await;
        }
        let timed_out = stream.read_u8().await.unwrap_err();
        assert_eq!(timed_out.kind(), ErrorKind::TimedOut);
    }

    #[tokio::test(start_paused = true)]
    async fn no_timeout_after_preface() {
        let (mut client, server) = duplex(64);
        let permits = Connections::default();
        let address = [10, 0, 0, 1].into();
        let mut stream = PrefaceTimeout::new(TIMEOUT, server, permits.try_acquire(address, 1));
        client.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n").await.unwrap();
        stream.read_exact(&mut [0; 23]).await.unwrap();
        assert!(permits.try_acquire(address, 1).is_none());
        stream.read_u8().await.unwrap();
        assert!(permits.try_acquire(address, 1).is_some());
        let silence = tokio::time::timeout(6 * TIMEOUT, stream.read_u8()).await;
        assert!(silence.is_err(), "{silence:?}");
        client.write_all(b"x").await.unwrap();
        assert_eq!(stream.read_u8().await.unwrap(), b'x');
    }
}
