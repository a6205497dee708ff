//! Splits a program's output into chunks for `consul exec`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::{Instant, timeout_at},
};

/// Maximum chunk size, in bytes.
const MAX_CHUNK_BYTES: usize = 4 * 1024;
/// Idle time after which a partial chunk is flushed.
const IDLE_TIMEOUT: Duration = Duration::from_millis(500);

/// Chunked reader of a running program's output.
pub(super) struct OutputChunks<R> {
    output: R,
    /// Maximum interval between chunks.
    wait: Duration,
    is_eof: bool,
}

impl<R: AsyncRead + Unpin> OutputChunks<R> {
    pub(super) const fn new(output: R, wait: Duration) -> Self {
        Self { output, wait, is_eof: false }
    }

    /// Returns the next chunk, or `None` at EOF. An empty chunk is a heartbeat, without which the
    /// CLI considers the node lost.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        let due = Instant::now() + self.wait;
        let mut chunk = BytesMut::with_capacity(MAX_CHUNK_BYTES);
        while !self.is_eof && chunk.len() < MAX_CHUNK_BYTES {
            let until = if chunk.is_empty() { due } else { due.min(Instant::now() + IDLE_TIMEOUT) };
            let mut limited = (&mut self.output).take((MAX_CHUNK_BYTES - chunk.len()) as u64);
            match timeout_at(until, limited.read_buf(&mut chunk)).await {
                Ok(Ok(1..)) => {}
                Ok(_) => self.is_eof = true,
                Err(_) => return Some(chunk.freeze()),
            }
        }
        (!chunk.is_empty()).then(|| chunk.freeze())
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, time::sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn emits_chunk_or_heartbeat_within_interval() {
        let (mut program, output) = tokio::io::duplex(MAX_CHUNK_BYTES);
        let mut chunks = OutputChunks::new(output, Duration::from_secs(2));
        let print = async {
            // Each byte arrives before the idle timeout elapses, so the idle timeout never flushes
            // a chunk.
            for _ in 0..20 {
                program.write_all(b".").await.unwrap();
                sleep(Duration::from_millis(400)).await;
            }
            sleep(Duration::from_secs(3)).await;
            program.write_all(&[b'x'; MAX_CHUNK_BYTES + 1]).await.unwrap();
            drop(program);
        };
        let consume = async {
            let mut sizes = Vec::new();
            let mut last = Instant::now();
            while let Some(chunk) = chunks.next().await {
                let now = Instant::now();
                assert!(now.saturating_duration_since(last) <= Duration::from_secs(2));
                last = now;
                sizes.push(chunk.len());
            }
            sizes
        };
        let ((), sizes) = tokio::join!(print, consume);
        assert_eq!(sizes.iter().sum::<usize>(), 20 + MAX_CHUNK_BYTES + 1);
        assert!(sizes.contains(&0), "silence produces heartbeats: {sizes:?}");
        assert_eq!(sizes[sizes.len() - 2..], [MAX_CHUNK_BYTES, 1]);
    }
}
