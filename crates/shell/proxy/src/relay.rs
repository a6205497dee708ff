//! Bidirectional relay between two connections, with half-close support.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::{Instant, Interval, interval_at, timeout},
};

use crate::{
    buffer::Buffer,
    flows::reason_of,
    limits::Limits,
    socket::PollTransmitted,
    stats::Counter,
    stream::Stream,
    tcp_call::{End, FirstRecord, TcpCall},
};

const CUT: &str = "the connection ended without TLS close_notify; check the HTTP proxy of the mesh \
    gateway (HTTPS_PROXY) and its idle timeout";

/// An error that terminated a relayed connection.
#[derive(Debug)]
pub(crate) struct RelayError {
    pub(crate) error: io::Error,
    /// `true` if any data was received from the upstream.
    pub(crate) received_data: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum DirectionState {
    #[default]
    Copying,
    /// The sending socket reached EOF, and the write half of the receiving socket is being shut
    /// down.
    ShuttingDown,
    /// The sending socket failed. The data already read from it is being flushed before the
    /// receiving socket is reset.
    Flushing,
    Ended,
}

/// An I/O error in one direction of the relay, tagged with the side that failed.
#[derive(Debug)]
enum CopyError {
    Sender(io::Error),
    Receiver(io::Error),
}

/// State of one direction of the relay.
#[derive(Debug, Default)]
struct Direction {
    state: DirectionState,
    /// Number of bytes that were read.
    read: u64,
    first_record: FirstRecord,
    /// `true` once an I/O operation on this direction's source socket has failed. The failed
    /// operation consumes the socket's pending error, so the next read returns EOF. This flag keeps
    /// that EOF from being forwarded as a clean close.
    sender_failed: bool,
    /// Buffered data; `bytes[pos..end]` is not yet written.
    bytes: Option<Buffer>,
    pos: usize,
    end: usize,
}

/// Relays data in both directions until both streams reach EOF. A stream that has closed its write
/// half keeps receiving data, for as long as its remote end exists. `progress` counts the relayed
/// bytes.
///
/// # Errors
/// Fails if either stream fails. Before returning, spends at most [`Limits::linger_timeout`] on
/// delivering the failed stream's remaining data to the other stream. The caller must then reset
/// the other stream, so that its remote end does not mistake the truncated data for a complete
/// stream.
pub(crate) async fn relay(
    downstream: &mut Stream,
    upstream: &mut Stream,
    progress: &Counter,
    limits: &Limits,
    call: &mut TcpCall,
) -> Result<(), RelayError> {
    let mut to_upstream = Direction::default();
    let mut to_downstream = Direction::default();
    let mut checks: Option<Interval> = None;

    // Copy in both directions. A failure yields its error, and `true` if the downstream caused it.
    let failure = poll_fn(|cx| {
        let sent = match to_upstream.poll(cx, downstream, upstream, progress) {
            Poll::Ready(Err(CopyError::Sender(error))) => return Poll::Ready(Some((error, true))),
            Poll::Ready(Err(CopyError::Receiver(error))) => {
                return Poll::Ready(Some((error, false)));
            }
            sent => sent.is_ready(),
        };
        let received = to_downstream.poll(cx, upstream, downstream, progress);
        let is_rejected = matches!(received, Poll::Ready(Err(CopyError::Receiver(_))));
        let is_caller_gone = || is_rejected || downstream.is_reset();
        call.observe(cx, to_upstream.sender(), to_downstream.sender(), is_caller_gone);
        let closed = match received {
            Poll::Ready(Err(CopyError::Sender(error))) => return Poll::Ready(Some((error, false))),
            Poll::Ready(Err(CopyError::Receiver(error))) => {
                return Poll::Ready(Some((error, true)));
            }
            Poll::Ready(Ok(())) if sent => return Poll::Ready(None),
            Poll::Ready(Ok(())) => &*upstream,
            Poll::Pending if sent => &*downstream,
            Poll::Pending => return Poll::Pending,
        };
        // Nothing reads a stream after its EOF, so without these checks a silent client could keep
        // both sockets open after the other end has gone. All of that end's data has been
        // forwarded, which makes the close a clean one.
        let period = limits.half_close_interval;
        let checks = checks.get_or_insert_with(|| interval_at(Instant::now() + period, period));
        loop {
            ready!(checks.poll_tick(cx));
            if closed.has_failed() {
                return Poll::Ready(None);
            }
        }
    });
    let Some((error, downstream_failed)) = failure.await else { return Ok(()) };
    if downstream_failed {
        call.cancel();
    } else {
        call.fail(reason_of(&error), pki::describe_handshake_error(&error));
    }

    // One side has failed. Deliver what it had already sent before the caller resets the other.
    let rest = async {
        if downstream_failed {
            to_upstream.deliver_remaining(downstream, upstream, progress).await
        } else {
            to_downstream.deliver_remaining(upstream, downstream, progress).await
        }
    };
    let _ = timeout(limits.linger_timeout, rest).await;
    Err(RelayError { error, received_data: to_downstream.read > 0 })
}

impl Direction {
    const fn sender(&self) -> End {
        let has_closed = matches!(self.state, DirectionState::ShuttingDown | DirectionState::Ended);
        End { bytes: self.read, has_closed, first_record: self.first_record }
    }

    /// Flushes the data already received from the failed stream `from` to `to`.
    ///
    /// Data arriving from `to` is discarded in the meantime, because its remote end may not start
    /// reading until it has finished writing.
    async fn deliver_remaining(&mut self, from: &mut Stream, to: &mut Stream, counter: &Counter) {
        self.sender_failed = true;
        let mut is_discarding = true;
        poll_fn(|cx| {
            loop {
                match self.poll(cx, from, to, counter) {
                    Poll::Ready(Err(CopyError::Sender(_))) => {}
                    Poll::Ready(_) => return Poll::Ready(()),
                    Poll::Pending => break,
                }
            }
            while is_discarding {
                let mut bytes = Buffer::acquire();
                let mut read = ReadBuf::new(&mut bytes);
                let result = ready!(Pin::new(&mut *to).poll_read(cx, &mut read));
                is_discarding = result.is_ok() && !read.filled().is_empty();
            }
            Poll::Pending
        })
        .await;
    }

    fn poll(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut Stream,
        to: &mut Stream,
        counter: &Counter,
    ) -> Poll<Result<(), CopyError>> {
        let mut from = Pin::new(from);
        let mut to = Pin::new(to);
        loop {
            match self.state {
                DirectionState::Copying => {
                    let bytes = self.bytes.get_or_insert_with(Buffer::acquire);
                    if self.pos < self.end {
                        let rest = &bytes[self.pos..self.end];
                        let written = ready!(to.as_mut().poll_write(cx, rest))
                            .map_err(CopyError::Receiver)?;
                        if written == 0 {
                            let error = io::ErrorKind::WriteZero.into();
                            return Poll::Ready(Err(CopyError::Receiver(error)));
                        }
                        counter.add(written);
                        self.pos += written;
                        continue;
                    }
                    // A TLS read fills the buffer with as many records as are available. Copying
                    // four records into one buffer and writing once is cheaper than writing four
                    // times.
                    let mut read = ReadBuf::new(bytes);
                    match from.as_mut().poll_read(cx, &mut read) {
                        Poll::Pending => {
                            self.bytes = None;
                            ready!(to.as_mut().poll_flush(cx)).map_err(CopyError::Receiver)?;
                            return Poll::Pending;
                        }
                        // Every read error except `UnexpectedEof` is a failure. rustls returns
                        // `UnexpectedEof` for EOF without a `close_notify` alert. Many clients
                        // close that way, so it counts as a clean close by default, as in Go.
                        Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => {
                            self.bytes = None;
                            self.state = DirectionState::Flushing;
                            return Poll::Ready(Err(CopyError::Sender(error)));
                        }
                        Poll::Ready(Err(_)) if from.requires_close_notify => {
                            self.bytes = None;
                            self.state = DirectionState::Flushing;
                            let error = io::Error::new(io::ErrorKind::ConnectionReset, CUT);
                            return Poll::Ready(Err(CopyError::Sender(error)));
                        }
                        Poll::Ready(_) => {}
                    }
                    self.pos = 0;
                    self.end = read.filled().len();
                    if self.read == 0 && self.end > 0 {
                        self.first_record = FirstRecord::of(read.filled());
                    }
                    if self.end == 0 {
                        self.bytes = None;
                        self.state = if self.sender_failed {
                            DirectionState::Flushing
                        } else {
                            DirectionState::ShuttingDown
                        };
                    } else {
                        self.read += self.end as u64;
                    }
                }
                DirectionState::ShuttingDown => {
                    ready!(to.as_mut().poll_shutdown(cx)).map_err(CopyError::Receiver)?;
                    self.state = DirectionState::Ended;
                }
                DirectionState::Flushing => {
                    ready!(to.as_mut().poll_flush(cx)).map_err(CopyError::Receiver)?;
                    ready!(to.poll_transmitted(cx));
                    self.state = DirectionState::Ended;
                }
                DirectionState::Ended => return Poll::Ready(Ok(())),
            }
        }
    }
}
