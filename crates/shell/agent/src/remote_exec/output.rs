//! What a program prints, in the pieces in which `consul exec` hears of it.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use tokio::{
    io::{AsyncRead, AsyncReadExt},
    time::{Instant, timeout_at},
};

/// Size of the largest piece, in bytes.
const LARGEST: usize = 4 * 1024;
/// How long a smaller one waits for more.
const IDLE: Duration = Duration::from_millis(500);

/// The output of a program that runs.
pub(super) struct Pieces<R> {
    output: R,
    /// The longest time without a piece.
    wait: Duration,
    is_over: bool,
}

impl<R: AsyncRead + Unpin> Pieces<R> {
    pub(super) const fn new(output: R, wait: Duration) -> Self {
        Self { output, wait, is_over: false }
    }

    /// The next piece. An empty one is a sign of life: the command takes for lost what it hears
    /// nothing of. `None` at the end.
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
    async fn something_is_heard_in_time_however_a_program_prints() {
        let (mut program, output) = tokio::io::duplex(LARGEST);
        let mut pieces = Pieces::new(output, Duration::from_secs(2));
        let print = async {
            // Each sign comes before the last one has waited long enough to go alone.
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
        assert!(sizes.contains(&0), "silence has its signs, too: {sizes:?}");
        assert_eq!(sizes[sizes.len() - 2..], [LARGEST, 1]);
    }
}
