//! A stream wrapper that defers reads until the first write.
//!
//! An agent at its connection limit sends 429 and closes before it receives a request. The HTTP
//! client would treat that unsolicited response as a protocol error, hiding the reason from the
//! user.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, Waker},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// A stream whose reads stay pending until something has been written.
pub(super) struct WriteFirstStream<S> {
    stream: S,
    has_written: bool,
    read_waker: Option<Waker>,
}

impl<S> WriteFirstStream<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, has_written: false, read_waker: None }
    }

    fn mark_written(&mut self) {
        self.has_written = true;
        if let Some(read_waker) = self.read_waker.take() {
            read_waker.wake();
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for WriteFirstStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.has_written {
            self.read_waker = Some(context.waker().clone());
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for WriteFirstStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = match Pin::new(&mut self.stream).poll_write(context, bytes) {
            Poll::Pending => return Poll::Pending,
            // The agent has closed the connection. Report the write as successful so that the
            // agent's response can still be read.
            Poll::Ready(Err(error)) if is_disconnect(&error) => Ok(bytes.len()),
            Poll::Ready(written) => written,
        };
        self.mark_written();
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_flush(context) {
            Poll::Ready(Err(error)) if is_disconnect(&error) => Poll::Ready(Ok(())),
            flushed => flushed,
        }
    }

    connector::delegate_io!(stream: shutdown);
}

fn is_disconnect(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn early_response_is_read_after_first_write() {
        let (client_side, mut agent) = duplex(64);
        agent.write_all(b"429").await.unwrap();
        drop(agent);
        let mut stream = WriteFirstStream::new(client_side);
        let mut early = [0; 3];
        let read = std::future::poll_fn(|context| {
            Poll::Ready(Pin::new(&mut stream).poll_read(context, &mut ReadBuf::new(&mut early)))
        });
        assert!(read.await.is_pending());
        // The write succeeds although the peer is gone, and the response is readable.
        stream.write_all(b"GET").await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        assert_eq!(response, "429");
    }
}
