//! A connection to an upstream server, as hyper uses it.

use std::{
    io::{self, ErrorKind, IoSlice},
    pin::Pin,
    task::{Context, Poll, ready},
};

use mesh::request::Unmasker;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::watch,
};

use super::{
    backlog::Sweeper,
    settings::{ServerProtocol, SettingsReader},
};
use crate::stream::Stream;

/// Unmasks request targets, reports the server's protocol, and stays readable after a failed write.
///
/// A server may answer an upload early and close. hyper gives up at the first failed write, without
/// reading that response, so such writes are discarded and the reading side reports the end.
#[derive(Debug)]
pub(super) struct ServerIo<S = Stream> {
    pub(super) stream: S,
    /// Set for HTTP/2.
    pub(super) sweeper: Option<Sweeper>,
    unmasker: Unmasker,
    settings: SettingsReader,
    protocol: watch::Sender<ServerProtocol>,
    write_error: Option<ErrorKind>,
}

impl<S: Unpin> ServerIo<S> {
    pub(super) fn new(stream: S) -> (Self, watch::Receiver<ServerProtocol>) {
        let (protocol, receiver) = watch::channel(ServerProtocol::Unknown);
        let settings = SettingsReader::default();
        let unmasker = Unmasker::default();
        (Self { stream, sweeper: None, unmasker, settings, protocol, write_error: None }, receiver)
    }

    fn write_or<T>(
        &mut self,
        discarded: T,
        write: impl FnOnce(Pin<&mut S>) -> Poll<io::Result<T>>,
    ) -> Poll<io::Result<T>> {
        const CLOSED: [ErrorKind; 2] = [ErrorKind::BrokenPipe, ErrorKind::ConnectionReset];
        if self.write_error.is_none() {
            match ready!(write(Pin::new(&mut self.stream))) {
                Err(error) if CLOSED.contains(&error.kind()) => {
                    self.write_error = Some(error.kind());
                }
                result => return Poll::Ready(result),
            }
        }
        Poll::Ready(Ok(discarded))
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for ServerIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(cx, buffer))?;
        let bytes = &buffer.filled()[before..];
        // Repeat a reset that an earlier write has consumed, because the kernel reports it only
        // once. A body that the reset cut short would otherwise look complete.
        if bytes.is_empty() && self.write_error == Some(ErrorKind::ConnectionReset) {
            return Poll::Ready(Err(ErrorKind::ConnectionReset.into()));
        }
        if let Some(sweeper) = &mut self.sweeper {
            sweeper.record_read(bytes);
        }
        let protocol = self.settings.read(bytes);
        self.protocol.send_if_modified(|known| std::mem::replace(known, protocol) != protocol);
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for ServerIo<S> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = match self.unmasker.unmask(slices.iter().map(|slice| &**slice)) {
            Some(bytes) => self.write_or(bytes.len(), |stream| stream.poll_write(cx, &bytes)),
            None => {
                let length = slices.iter().map(|slice| slice.len()).sum();
                self.write_or(length, |stream| stream.poll_write_vectored(cx, slices))
            }
        };
        written.map_ok(|length| self.unmasker.advance(length))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write_or((), |stream| stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.write_or((), |stream| stream.poll_shutdown(cx))
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn response_is_readable_after_a_failed_write_and_a_reset_stays_an_error() {
        let (stream, mut server) = duplex(64);
        let (mut io, _) = ServerIo::new(stream);
        server.write_all(b"413").await.unwrap();
        drop(server);
        io.write_all(b"upload").await.unwrap();
        let mut response = String::new();
        io.read_to_string(&mut response).await.unwrap();
        assert_eq!(response, "413");

        io.write_error = Some(ErrorKind::ConnectionReset);
        assert_eq!(io.read_u8().await.unwrap_err().kind(), ErrorKind::ConnectionReset);
    }
}
