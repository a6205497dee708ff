//! Detection of a connection whose other end has fallen silent.
//!
//! Any received byte counts as a sign of life, so a busy connection carries no pings, and a ping
//! that is queued behind a large response does not fail the connection.

use std::{
    io::{self, IoSlice},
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

impl AsyncWrite for Monitored {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.io).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.io.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(context)
    }
}
