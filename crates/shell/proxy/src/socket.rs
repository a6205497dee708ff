//! Socket options, and TCP or Unix connections to the local application.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use mesh::ApplicationAddress;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpStream, UnixStream},
};

/// TCP keepalive settings, which detect a dead remote host on an idle connection after two minutes.
///
/// Do not add `TCP_USER_TIMEOUT`. That timeout also runs while the receive window is zero, so it
/// would reset a connection whose reader has merely paused.
const KEEPALIVE: TcpKeepalive = TcpKeepalive::new()
    .with_time(Duration::from_secs(60))
    .with_interval(Duration::from_secs(15))
    .with_retries(4);

/// A stream that can be closed with a reset, so that the peer does not mistake truncated data for a
/// complete stream.
pub(crate) trait ResetOnDrop {
    /// Makes dropping the stream reset the connection.
    fn enable_reset_on_drop(&self);

    /// Undoes [`Self::enable_reset_on_drop`], restoring a graceful close.
    fn disable_reset_on_drop(&self);
}

/// A stream that can wait until the kernel has sent all data written to it.
///
/// Waiting prevents data loss. The kernel discards unsent data immediately when a socket is reset,
/// and a few minutes after a socket is closed.
pub(crate) trait PollTransmitted {
    /// Returns `Ready` once all written bytes have been sent, or the connection has failed. The
    /// caller should not write afterwards.
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()>;
}

/// A connection to the local application.
#[derive(Debug)]
pub(crate) enum LocalStream {
    Tcp(TcpStream),
    Unix(UnixStream),
}

impl LocalStream {
    pub(crate) async fn connect(application: &ApplicationAddress) -> io::Result<Self> {
        match application {
            ApplicationAddress::Tcp(addr) => {
                let stream = TcpStream::connect((&*addr.address, addr.port)).await?;
                configure_tcp(&stream);
                Ok(Self::Tcp(stream))
            }
            ApplicationAddress::Unix(path) => UnixStream::connect(&**path).await.map(Self::Unix),
        }
    }
}

/// Enables `TCP_NODELAY` and keepalive. Errors are ignored, because they occur only if the
/// connection has just closed, and the next read reports the close.
pub(crate) fn configure_tcp(stream: &TcpStream) {
    let _ = stream.set_nodelay(true);
    let _ = SockRef::from(stream).set_tcp_keepalive(&KEEPALIVE);
}

impl PollTransmitted for TcpStream {
    /// Sets `TCP_NOTSENT_LOWAT` to one byte, so that the socket is writable only when no unsent
    /// data remains.
    #[cfg(target_os = "linux")]
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        use std::os::fd::AsFd;

        use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

        if SockRef::from(self).set_tcp_notsent_lowat(1).is_err() {
            return Poll::Ready(());
        }
        // Tokio's cached readiness may date from before `TCP_NOTSENT_LOWAT` was set, so query the
        // kernel directly with `poll`.
        let is_writable = || {
            let mut socket = [PollFd::new(self.as_fd(), PollFlags::POLLOUT)];
            match poll(&mut socket, PollTimeout::ZERO) {
                Ok(0) => Err(io::Error::from(io::ErrorKind::WouldBlock)),
                _ => Ok(()),
            }
        };
        while is_writable().is_err() && ready!(self.poll_write_ready(cx)).is_ok() {
            if self.try_io(tokio::io::Interest::WRITABLE, is_writable).is_ok() {
                break;
            }
        }
        Poll::Ready(())
    }

    #[cfg(not(target_os = "linux"))]
    fn poll_transmitted(&self, _: &mut Context<'_>) -> Poll<()> {
        Poll::Ready(())
    }
}

impl PollTransmitted for LocalStream {
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Self::Tcp(stream) => stream.poll_transmitted(cx),
            // A write to a Unix socket puts the bytes directly into the receiver's queue, so no
            // data is ever unsent.
            Self::Unix(_) => Poll::Ready(()),
        }
    }
}

impl ResetOnDrop for TcpStream {
    fn enable_reset_on_drop(&self) {
        let _ = self.set_zero_linger();
    }

    fn disable_reset_on_drop(&self) {
        let _ = SockRef::from(self).set_linger(None);
    }
}

impl ResetOnDrop for LocalStream {
    fn enable_reset_on_drop(&self) {
        if let Self::Tcp(stream) = self {
            stream.enable_reset_on_drop();
        }
    }

    fn disable_reset_on_drop(&self) {
        if let Self::Tcp(stream) = self {
            stream.disable_reset_on_drop();
        }
    }
}

macro_rules! either {
    ($self:ident, $stream:ident => $call:expr) => {
        match &mut *$self {
            Self::Tcp(stream) => {
                let $stream = Pin::new(stream);
                $call
            }
            Self::Unix(stream) => {
                let $stream = Pin::new(stream);
                $call
            }
        }
    };
}

impl AsyncRead for LocalStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for LocalStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self, stream => stream.poll_write(cx, bytes))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(self.poll_transmitted(cx));
        either!(self, stream => stream.poll_shutdown(cx))
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[tokio::test]
    async fn enables_keepalive_without_user_timeout() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        configure_tcp(&stream);
        let socket = SockRef::from(&stream);
        assert_eq!(socket.tcp_user_timeout().unwrap(), None);
        assert!(socket.keepalive().unwrap());
    }
}
