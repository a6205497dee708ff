//! A connection whose answers count only after a question. An agent with too many connections
//! answers 429 and hangs up before it is asked; an HTTP client would take that for garbage, and the
//! user would not learn the reason.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, Waker},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// The stream. Nothing is read from it before something was written.
pub(super) struct AskingFirst<S> {
    stream: S,
    asked: bool,
    reader: Option<Waker>,
}

impl<S> AskingFirst<S> {
    pub(super) const fn new(stream: S) -> Self {
        Self { stream, asked: false, reader: None }
    }

    fn has_asked(&mut self) {
        self.asked = true;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AskingFirst<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if !self.asked {
            self.reader = Some(context.waker().clone());
            return Poll::Pending;
        }
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AskingFirst<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = match Pin::new(&mut self.stream).poll_write(context, bytes) {
            Poll::Pending => return Poll::Pending,
            // The agent has hung up. Why it did so can still be read.
            Poll::Ready(Err(error)) if is_end(&error) => Ok(bytes.len()),
            Poll::Ready(written) => written,
        };
        self.has_asked();
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_flush(context) {
            Poll::Ready(Err(error)) if is_end(&error) => Poll::Ready(Ok(())),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

fn is_end(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset)
}

#[cfg(test)]
mod tests {
    use tokio::io::{AsyncReadExt, AsyncWriteExt, duplex};

    use super::*;

    #[tokio::test]
    async fn an_answer_that_came_first_is_read_after_the_question() {
        let (ours, mut agent) = duplex(64);
        agent.write_all(b"429").await.unwrap();
        drop(agent);
        let mut stream = AskingFirst::new(ours);
        let mut early = [0; 3];
        let read = std::future::poll_fn(|context| {
            Poll::Ready(Pin::new(&mut stream).poll_read(context, &mut ReadBuf::new(&mut early)))
        });
        assert!(read.await.is_pending());
        // Nobody takes the question, and yet the answer is there.
        stream.write_all(b"GET").await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert_eq!(answer, "429");
    }
}
