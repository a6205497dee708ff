//! Adapts a blocking writer to a stream of chunks, with backpressure.

use std::{
    io::{self, Write},
    time::Duration,
};

use bytes::Bytes;
use futures_util::{
    StreamExt,
    stream::{self, BoxStream},
};
use raft::rt::{
    self,
    channel::{
        Semaphore,
        mpsc::{self, error::TrySendError},
    },
};

/// Maximum size of a chunk, in bytes. At most a few chunks are buffered at a time.
const MAX_CHUNK_BYTES: usize = 128 << 10;

/// Runs `write` on a blocking thread and returns its output as a stream of chunks. Writes fail once
/// the stream has been dropped or has not been read for `stall_timeout`. If the output is
/// incomplete, the last item of the stream is an error.
pub(super) fn chunks(
    stall_timeout: Duration,
    write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
) -> BoxStream<'static, io::Result<Bytes>> {
    let (to_reader, receiver) = mpsc::channel(1);
    let task = rt::spawn(async move {
        // A simulation runs the writer inline, so the channel must hold the whole output.
        let capacity = if rt::is_simulated() { Semaphore::MAX_PERMITS } else { 1 };
        let (sender, written) = mpsc::channel(capacity);
        let writing = rt::run_blocking(move || write(&mut ChunkWriter(sender)));
        let (result, forwarded) =
            tokio::join!(writing, forward_chunks(written, to_reader, stall_timeout));
        let result = forwarded.and_then(|()| result.map_err(io::Error::other)?);
        if let Err(error) = &result {
            failures::notice!(warn, %error, "snapshot download did not complete");
        }
        result
    });
    let end = stream::once(task).filter_map(|ended| {
        let result = ended.map_err(io::Error::other).and_then(|result| result);
        std::future::ready(result.err().map(Err))
    });
    tokio_stream::wrappers::ReceiverStream::new(receiver).map(Ok).chain(end).boxed()
}

/// Forwards chunks to the reader and enforces the stall timeout, because the blocking thread cannot
/// use async timers.
async fn forward_chunks(
    mut from: mpsc::Receiver<Bytes>,
    to: mpsc::Sender<Bytes>,
    stall_timeout: Duration,
) -> io::Result<()> {
    while let Some(chunk) = from.recv().await {
        let sent = rt::timeout_at(rt::now() + stall_timeout, to.send(chunk)).await;
        let stalled = |_| {
            let text = format!(
                "timed out after the client read no data for {} s",
                stall_timeout.as_secs()
            );
            io::Error::new(io::ErrorKind::TimedOut, text)
        };
        sent.map_err(stalled)?.map_err(|_| disconnected_error())?;
    }
    Ok(())
}

fn disconnected_error() -> io::Error {
    io::Error::new(io::ErrorKind::BrokenPipe, "the client disconnected")
}

struct ChunkWriter(mpsc::Sender<Bytes>);

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let chunk = &bytes[..bytes.len().min(MAX_CHUNK_BYTES)];
        let is_sent = match self.0.try_send(Bytes::copy_from_slice(chunk)) {
            Err(TrySendError::Full(chunk)) => self.0.blocking_send(chunk).is_ok(),
            result => result.is_ok(),
        };
        is_sent.then_some(chunk.len()).ok_or_else(disconnected_error)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft::rt::channel::oneshot;

    /// Returns an endless stream, and a receiver for the number of chunks written before the writer
    /// was stopped.
    fn endless_stream(
        stall_timeout: Duration,
    ) -> (BoxStream<'static, io::Result<Bytes>>, oneshot::Receiver<usize>) {
        let (report, stopped) = oneshot::channel();
        let stream = chunks(stall_timeout, |to| {
            report.send((0..).take_while(|_| to.write_all(b"x").is_ok()).count()).unwrap();
            Ok(())
        });
        (stream, stopped)
    }

    #[tokio::test]
    async fn stalled_reader_stops_writer_with_error() {
        let (stream, stopped) = endless_stream(Duration::from_millis(10));
        assert!(stopped.await.unwrap() <= 3, "only a few chunks are buffered");
        let last = stream.collect::<Vec<_>>().await.pop().unwrap();
        assert_eq!(last.unwrap_err().kind(), io::ErrorKind::TimedOut);
    }

    #[tokio::test]
    async fn dropped_stream_stops_writer() {
        let (stream, stopped) = endless_stream(Duration::from_secs(3_600));
        drop(stream);
        assert!(stopped.await.unwrap() <= 3);
    }

    #[tokio::test]
    async fn writer_error_follows_written_bytes() {
        let stream = chunks(Duration::from_secs(3_600), |to| {
            to.write_all(&vec![7; MAX_CHUNK_BYTES + 1])?;
            Err(io::ErrorKind::InvalidData.into())
        });
        let items = stream.map(|item| item.map(|chunk| chunk.len()).map_err(|error| error.kind()));
        let expected = [Ok(MAX_CHUNK_BYTES), Ok(1), Err(io::ErrorKind::InvalidData)];
        assert_eq!(items.collect::<Vec<_>>().await, expected);
    }
}
