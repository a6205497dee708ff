//! Splits a program's output into chunks for `consul exec`.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::{Instant, timeout_at},
};

/// Maximum chunk size, in bytes.
const LARGEST: usize = 4 * 1024;
/// Idle time after which a partial chunk is flushed.
const IDLE: Duration = Duration::from_millis(500);

/// Chunked reader of a running program's output.
pub(super) struct Pieces<R> {
    output: R,
    /// Maximum interval between chunks.
    wait: Duration,
    is_over: bool,
}

impl<R: AsyncRead + Unpin> Pieces<R> {
    pub(super) const fn new(output: R, wait: Duration) -> Self {
        Self { output, wait, is_over: false }
    }

    /// Returns the next chunk, or `None` at EOF. An empty chunk is a heartbeat, without which the
    /// CLI considers the node lost.
    pub(super) async fn next(&mut self) -> Option<Bytes> {
        let due = Instant::now() + self.wait;
        let mut piece = BytesMut::with_capacity(LARGEST);
        while !self.is_over && piece.len() < LARGEST {
            let until = if piece.is_empty() { due } else { due.min(Instant::now() + IDLE) };
            let mut room = (&mut self.output).take((LARGEST - piece.len()) as u64);
            match timeout_at(until, room.read_buf(&mut piece)).await {
                Ok(Ok(1..)) => {}
                Ok(_) => self.is_over = true,
                Err(_) => return Some(piece.freeze()),
            }
        }
        (!piece.is_empty()).then(|| piece.freeze())
    }
}

#[cfg(test)]
mod tests {
    use tokio::{io::AsyncWriteExt, time::sleep};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn emits_chunk_or_heartbeat_within_interval() {
        let (mut program, output) = tokio::io::duplex(LARGEST);
        let mut pieces = Pieces::new(output, Duration::from_secs(2));
        let print = async {
            // Each byte arrives before the idle timeout would flush the previous one.
            for _ in 0..20 {
                program.write_all(b".").await.unwrap();
                sleep(Duration::from_millis(400)).await;
            }
            sleep(Duration::from_secs(3)).await;
            program.write_all(&[b'x'; LARGEST + 1]).await.unwrap();
            drop(program);
        };
        let hear = async {
            let (mut sizes, mut last) = (Vec::new(), Instant::now());
            while let Some(piece) = pieces.next().await {
                let now = Instant::now();
                assert!(now.saturating_duration_since(last) <= Duration::from_secs(2));
                last = now;
                sizes.push(piece.len());
            }
            sizes
        };
        let ((), sizes) = tokio::join!(print, hear);
        assert_eq!(sizes.iter().sum::<usize>(), 20 + LARGEST + 1);
        assert!(sizes.contains(&0), "silence produces heartbeats: {sizes:?}");
        assert_eq!(sizes[sizes.len() - 2..], [LARGEST, 1]);
    }
}
