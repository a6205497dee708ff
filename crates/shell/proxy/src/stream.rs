//! A connection in either direction, with or without TLS.

use std::{
    future::poll_fn,
    io::{self, IoSlice},
    net::SocketAddr,
    os::fd::AsFd,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::oneshot,
};
use tokio_rustls::TlsStream;

use crate::{
    buffer::Buffer,
    read_ahead::ReadAhead,
    removals::{Registration, Remote},
    socket::{PollTransmitted, ResetOnDrop, Socket},
    stats::Traffic,
};

/// A connection that counts its bytes.
#[derive(Debug)]
pub(crate) struct Stream {
    transport: Transport,
    /// Bytes that were read to choose a filter chain or a protocol, and are yet to be returned.
    unread: Vec<u8>,
    traffic: Arc<Traffic>,
    /// This connection's part of `traffic`, in bytes.
    pub(crate) received: u64,
    pub(crate) sent: u64,
    /// `true` if the relay takes an end of TLS without `close_notify` for a reset.
    pub(crate) requires_close_notify: bool,
    /// Set if the other end's certificate names its host.
    registration: Option<Box<Registration>>,
    first_read: Option<oneshot::Sender<bool>>,
}

#[derive(Debug)]
enum Transport {
    Plain(Socket),
    Tls(Box<TlsStream<ReadAhead>>),
}

impl Stream {
    pub(crate) fn plain(socket: Socket, unread: Vec<u8>, traffic: &Arc<Traffic>) -> Self {
        Self {
            transport: Transport::Plain(socket),
            unread,
            traffic: Arc::clone(traffic),
            received: 0,
            sent: 0,
            requires_close_notify: false,
            first_read: None,
            registration: None,
        }
    }

    pub(crate) fn tls(
        stream: TlsStream<ReadAhead>,
        traffic: &Arc<Traffic>,
        registration: Option<Box<Registration>>,
    ) -> Self {
        let transport = Transport::Tls(Box::new(stream));
        Self {
            transport,
            unread: Vec::new(),
            traffic: Arc::clone(traffic),
            received: 0,
            sent: 0,
            requires_close_notify: false,
            first_read: None,
            registration,
        }
    }

    /// Returns the other end, if its certificate names its host.
    pub(crate) fn remote(&self) -> Option<&Arc<Remote>> {
        self.registration.as_ref().map(|it| &it.remote)
    }

    pub(crate) fn is_remote_removed(&self) -> bool {
        self.remote().is_some_and(|remote| remote.is_removed())
    }

    fn check_open(&self, cx: &Context<'_>) -> io::Result<()> {
        self.remote().map_or(Ok(()), |remote| remote.check_open(cx))
    }

    /// Returns `true` if the kernel has seen the connection fail. Consumes that error.
    pub(crate) fn has_failed(&self) -> bool {
        let error = match self.socket() {
            Socket::Tcp(stream) => stream.take_error(),
            Socket::Unix(stream) => stream.take_error(),
            Socket::Tunnel(stream) => return stream.is_reset(),
        };
        !matches!(error, Ok(None))
    }

    /// Like [`Self::has_failed`], but leaves the error for the next read or write.
    pub(crate) fn is_reset(&self) -> bool {
        let stream = match self.socket() {
            Socket::Tcp(stream) => stream,
            Socket::Unix(_) => return false,
            Socket::Tunnel(stream) => return stream.is_reset(),
        };
        let mut socket = [PollFd::new(stream.as_fd(), PollFlags::empty())];
        poll(&mut socket, PollTimeout::ZERO).is_ok()
            && socket[0].revents().is_some_and(|events| events.contains(PollFlags::POLLERR))
    }

    /// Returns the remote and the local address, or `None` unless this is a TCP socket.
    pub(crate) fn addresses(&self) -> Option<(SocketAddr, SocketAddr)> {
        let Socket::Tcp(stream) = self.socket() else { return None };
        stream.peer_addr().ok().zip(stream.local_addr().ok())
    }

    fn socket(&self) -> &Socket {
        match &self.transport {
            Transport::Plain(socket) => socket,
            Transport::Tls(stream) => stream.get_ref().0.get_ref(),
        }
    }
}

macro_rules! either {
    ($self:ident, $stream:ident => $call:expr) => {
        match &mut $self.transport {
            Transport::Plain(stream) => {
                let $stream = Pin::new(stream);
                $call
            }
            Transport::Tls(stream) => {
                let $stream = Pin::new(&mut **stream);
                $call
            }
        }
    };
}

impl Stream {
    /// Returns a channel that tells whether the first read has data, or is the end or an error.
    pub(crate) fn watch_first_read(&mut self) -> oneshot::Receiver<bool> {
        let (sender, receiver) = oneshot::channel();
        self.first_read = Some(sender);
        receiver
    }

    fn poll_transport(
        &mut self,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let result = ready!(either!(self, stream => stream.poll_read(cx, buffer)));
        if let Some(watcher) = self.first_read.take() {
            let _ = watcher.send(buffer.filled().len() > before);
        }
        Poll::Ready(result)
    }

    /// Adds to the bytes that [`Self::peeked`] returns. Returns `false` at the end of the stream.
    pub(crate) async fn peek_more(&mut self) -> io::Result<bool> {
        poll_fn(|cx| {
            self.check_open(cx)?;
            let mut bytes = Buffer::acquire();
            let mut read = ReadBuf::new(&mut bytes);
            ready!(self.poll_transport(cx, &mut read))?;
            self.unread.extend_from_slice(read.filled());
            Poll::Ready(Ok(!read.filled().is_empty()))
        })
        .await
    }

    pub(crate) fn peeked(&self) -> &[u8] {
        &self.unread
    }

    /// Drops the first `length` peeked bytes, which the caller has forwarded.
    pub(crate) fn consume_peeked(&mut self, length: usize) {
        self.unread = self.unread.split_off(length);
        self.traffic.received.add(length);
        self.received += length as u64;
    }
}

impl AsyncRead for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        let before = buffer.filled().len();
        if self.unread.is_empty() {
            ready!(self.poll_transport(cx, buffer))?;
        } else {
            let length = self.unread.len().min(buffer.remaining());
            let rest = self.unread.split_off(length);
            buffer.put_slice(&std::mem::replace(&mut self.unread, rest));
        }
        let length = buffer.filled().len() - before;
        self.traffic.received.add(length);
        self.received += length as u64;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open(cx)?;
        let written = ready!(either!(self, stream => stream.poll_write(cx, bytes)))?;
        self.traffic.sent.add(written);
        self.sent += written as u64;
        Poll::Ready(Ok(written))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(cx)?;
        let written = ready!(either!(self, stream => stream.poll_write_vectored(cx, slices)))?;
        self.traffic.sent.add(written);
        self.sent += written as u64;
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(cx)?;
        either!(self, stream => stream.poll_flush(cx))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        either!(self, stream => stream.poll_shutdown(cx))
    }
}

impl PollTransmitted for Stream {
    fn poll_transmitted(&self, cx: &mut Context<'_>) -> Poll<()> {
        self.socket().poll_transmitted(cx)
    }
}

impl ResetOnDrop for Stream {
    fn enable_reset_on_drop(&self) {
        self.socket().enable_reset_on_drop();
    }

    fn disable_reset_on_drop(&self) {
        self.socket().disable_reset_on_drop();
    }
}
