//! Detection of a connection whose other end has fallen silent.
//!
//! Any received byte counts as a sign of life, so a busy connection carries no pings, and a ping
//! that is queued behind a large response does not fail the connection.

use std::{
    io,
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use h2::{Ping, PingPong};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, sleep_until, timeout_at},
};

use crate::dial::Io;

/// Time after which a client gives up on a server that sends nothing.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
pub(crate) struct KeepAlive {
    ping_after: Duration,
    fail_after: Duration,
}

/// The time of the last read from a connection.
#[derive(Clone, Debug)]
pub(crate) struct LastRead(Arc<Mutex<Instant>>);

impl LastRead {
    fn get(&self) -> Instant {
        *self.0.lock()
    }
}

impl KeepAlive {
    pub(crate) const CLIENT: Self =
        Self { ping_after: Duration::from_secs(1), fail_after: SILENCE_TIMEOUT };
    /// A server only reclaims memory, so it can wait longer.
    pub(crate) const SERVER: Self =
        Self { ping_after: Duration::from_secs(15), fail_after: Duration::from_secs(30) };

    /// Pings an idle connection, and returns the reason to close it.
    pub(crate) async fn run(self, pings: Option<PingPong>, last_read: LastRead) -> String {
        let Some(mut pings) = pings else { return "keep-alive is unavailable".to_owned() };
        let grace = self.fail_after - self.ping_after;
        loop {
            let mut seen = last_read.get();
            sleep_until(seen + self.ping_after).await;
            if last_read.get() != seen {
                continue;
            }
            let mut pong = pin!(pings.ping(Ping::opaque()));
            // The grace period starts now, in case this process was itself paused.
            let mut deadline = Instant::now() + grace;
            loop {
                match timeout_at(deadline, &mut pong).await {
                    Ok(Ok(_)) => break,
                    Ok(Err(error)) => return error.to_string(),
                    Err(_) if last_read.get() == seen => {
                        return format!("no response for {}s", self.fail_after.as_secs());
                    }
                    Err(_) => {
                        seen = last_read.get();
                        deadline = seen + self.fail_after;
                    }
                }
            }
        }
    }
}

/// A connection that records the time of each read.
pub(crate) struct Monitored {
    io: Box<dyn Io>,
    last_read: LastRead,
}

impl Monitored {
    pub(crate) fn new(io: Box<dyn Io>) -> (Self, LastRead) {
        let last_read = LastRead(Arc::new(Mutex::new(Instant::now())));
        (Self { io, last_read: last_read.clone() }, last_read)
    }
}

impl AsyncRead for Monitored {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let result = Pin::new(&mut self.io).poll_read(context, buffer);
        if result.is_ready() {
            *self.last_read.0.lock() = Instant::now();
        }
        result
    }
}

/// Offers no vectored writes on purpose. With them, `h2` makes a system call for each frame of 256
/// bytes or more, which includes most calls and replies. Without them the limit is 1 KiB.
impl AsyncWrite for Monitored {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use std::{
        io::IoSlice,
        sync::atomic::{AtomicUsize, Ordering::Relaxed},
    };

    use bytes::Bytes;
    use futures_util::FutureExt;

    use super::*;

    /// A socket that records the number of writes and their total size, and receives nothing.
    #[derive(Clone, Default)]
    struct Counter(Arc<(AtomicUsize, AtomicUsize)>);

    impl AsyncRead for Counter {
        fn poll_read(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            _: &mut ReadBuf<'_>,
        ) -> Poll<io::Result<()>> {
            Poll::Pending
        }
    }

    impl AsyncWrite for Counter {
        fn poll_write(
            self: Pin<&mut Self>,
            context: &mut Context<'_>,
            bytes: &[u8],
        ) -> Poll<io::Result<usize>> {
            self.poll_write_vectored(context, &[IoSlice::new(bytes)])
        }

        fn poll_write_vectored(
            self: Pin<&mut Self>,
            _: &mut Context<'_>,
            slices: &[IoSlice<'_>],
        ) -> Poll<io::Result<usize>> {
            let size = slices.iter().map(|slice| slice.len()).sum();
            self.0.0.fetch_add(1, Relaxed);
            self.0.1.fetch_add(size, Relaxed);
            Poll::Ready(Ok(size))
        }

        fn is_write_vectored(&self) -> bool {
            true
        }

        fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }

        fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
            Poll::Ready(Ok(()))
        }
    }

    #[tokio::test]
    async fn concurrent_small_calls_share_a_write() {
        let counter = Counter::default();
        let (io, _) = Monitored::new(Box::new(counter.clone()));
        let (mut sender, mut driver) = h2::client::handshake(io).await.unwrap();
        let mut calls = Vec::new();
        for _ in 0..20 {
            let head = http::Request::post("http://server/method").body(()).unwrap();
            let (response, mut request) = sender.send_request(head, false).unwrap();
            request.send_data(Bytes::from(vec![0; 500]), true).unwrap();
            calls.push((response, request));
        }
        assert!((&mut driver).now_or_never().is_none());
        let (writes, bytes) = (counter.0.0.load(Relaxed), counter.0.1.load(Relaxed));
        assert!(bytes > 20 * 500 && writes <= 3, "{bytes} bytes in {writes} writes");
    }
}
