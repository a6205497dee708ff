//! TCP and Unix sockets and their options, and the streams of tunnels that stand in for them.

use std::{
    io::{self, IoSlice},
    net::{IpAddr, SocketAddr},
    pin::Pin,
    task::{Context, Poll, ready},
    time::Duration,
};

use connector::forward::{ProxyFailure, ProxySettings};
use mesh::{ApplicationAddress, HostPort};
use rand::seq::SliceRandom;
use socket2::{SockRef, TcpKeepalive};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    net::{TcpStream, UnixStream, lookup_host},
};

use crate::tunnel_stream::TunnelStream;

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

#[derive(Debug)]
pub(crate) enum Socket {
    Tcp(TcpStream),
    Unix(UnixStream),
    Tunnel(TunnelStream),
}

impl Socket {
    /// Connects to `address`. The caller enforces a timeout.
    pub(crate) async fn connect(address: &ApplicationAddress) -> io::Result<Self> {
        match address {
            ApplicationAddress::Tcp(address) => {
                let stream = connect_tcp(address).await?;
                configure_tcp(&stream);
                Ok(Self::Tcp(stream))
            }
            ApplicationAddress::Unix(path) => UnixStream::connect(&**path).await.map(Self::Unix),
        }
    }
}

/// Resolves a host name for each connection, so that a replaced load balancer is found at once, and
/// races its addresses in random order.
pub(crate) async fn connect_tcp(address: &HostPort) -> io::Result<TcpStream> {
    if let Ok(ip) = address.address.parse::<IpAddr>() {
        return TcpStream::connect((ip, address.port)).await;
    }
    let mut addresses: Vec<SocketAddr> =
        lookup_host((&*address.address, address.port)).await?.collect();
    addresses.shuffle(&mut rand::rng());
    Box::pin(connector::connect(addresses.as_slice())).await
}

/// Connects through the HTTP proxy that applies to `to`, if any. The caller enforces `limit`.
pub(crate) async fn connect_through(
    proxies: &ProxySettings,
    to: &HostPort,
    limit: Duration,
) -> io::Result<TcpStream> {
    let stream = match proxies.select(&to.address, to.port) {
        // Time out before the caller does, so that the error names the proxy.
        Some(proxy) => proxy
            .connect(limit.mul_f64(0.9))
            .await
            .map_err(|error| io::Error::other(ProxyFailure { address: proxy.address(), error }))?,
        None => connect_tcp(to).await?,
    };
    configure_tcp(&stream);
    Ok(stream)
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

impl PollTransmitted for Socket {
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        match self {
            Self::Tcp(stream) => stream.poll_transmitted(cx),
            // A write to a Unix socket puts the bytes directly into the receiver's queue, so no
            // data is ever unsent.
            Self::Unix(_) => Poll::Ready(()),
            Self::Tunnel(stream) => stream.poll_transmitted(cx),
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

impl ResetOnDrop for Socket {
    fn enable_reset_on_drop(&self) {
        match self {
            Self::Tcp(stream) => stream.enable_reset_on_drop(),
            Self::Unix(_) => {}
            Self::Tunnel(stream) => stream.set_reset_on_drop(true),
        }
    }

    fn disable_reset_on_drop(&self) {
        match self {
            Self::Tcp(stream) => stream.disable_reset_on_drop(),
            Self::Unix(_) => {}
            Self::Tunnel(stream) => stream.set_reset_on_drop(false),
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
            Self::Tunnel(stream) => {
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

impl AsyncRead for Socket {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_read(cx, buffer))
    }
}

impl AsyncWrite for Socket {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        either!(self, stream => stream.poll_write(cx, bytes))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        either!(self, stream => stream.poll_write_vectored(cx, slices))
    }

    fn is_write_vectored(&self) -> bool {
        true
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
