//! Passing bytes on between an application and a TLS connection, each direction until its sender
//! ends it.

use std::{
    future::poll_fn,
    io,
    pin::Pin,
    sync::atomic::AtomicU64,
    task::{Context, Poll, ready},
    time::Duration,
};

use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    time::timeout,
};

use crate::{buffer::Buffer, counters::add, socket::Transmit};

/// Where the bytes of each direction are counted.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Tally<'c> {
    /// From the application to the TLS connection.
    pub(crate) encrypted: &'c AtomicU64,
    /// The other way.
    pub(crate) decrypted: &'c AtomicU64,
}

/// A connection that did not end as both ends wanted.
#[derive(Debug)]
pub(crate) struct Broken {
    pub(crate) error: io::Error,
    /// Whether anything had come over the TLS connection.
    pub(crate) was_answered: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Flow {
    #[default]
    Moving,
    /// The sender has ended; the receiver is being told.
    Ending,
    /// The sender has failed; what it sent before is leaving, and the receiver will be reset.
    Flushing,
    Ended,
}

/// Which end of a direction has failed.
#[derive(Debug)]
enum Fault {
    Sender(io::Error),
    Receiver(io::Error),
}

/// One direction.
#[derive(Debug, Default)]
struct Direction {
    flow: Flow,
    has_moved: bool,
    /// A write to the sender has failed. That consumes the socket's error, so that the end of its
    /// bytes looks like an orderly one.
    sender_failed: bool,
    /// `bytes[at..end]` is still to be written.
    bytes: Option<Buffer>,
    at: usize,
    end: usize,
}

/// Passes bytes on until both ends have ended. One that has said everything may still listen.
///
/// # Errors
/// When either end fails. The other end first gets all that the failed one had sent, for at most
/// `linger`. It must then be reset, so that it does not take a part for the whole.
pub(crate) async fn relay<P, T>(
    plain: &mut P,
    tls: &mut T,
    tally: Tally<'_>,
    linger: Duration,
) -> Result<(), Broken>
where
    P: AsyncRead + AsyncWrite + Transmit + Unpin,
    T: AsyncRead + AsyncWrite + Transmit + Unpin,
{
    let (mut there, mut back) = (Direction::default(), Direction::default());
    let failure = poll_fn(|cx| match there.poll(cx, plain, tls, tally.encrypted) {
        Poll::Ready(Err(Fault::Sender(error))) => Poll::Ready(Some((error, true))),
        Poll::Ready(Err(Fault::Receiver(error))) => Poll::Ready(Some((error, false))),
        first => match ready!(back.poll(cx, tls, plain, tally.decrypted)) {
            Err(Fault::Sender(error)) => Poll::Ready(Some((error, false))),
            Err(Fault::Receiver(error)) => Poll::Ready(Some((error, true))),
            Ok(()) => first.map(|_| None),
        },
    });
    let Some((error, plain_failed)) = failure.await else { return Ok(()) };
    let rest = async {
        match plain_failed {
            true => there.deliver_rest(plain, tls, tally.encrypted).await,
            false => back.deliver_rest(tls, plain, tally.decrypted).await,
        }
    };
    let _ = timeout(linger, rest).await;
    Err(Broken { error, was_answered: back.has_moved })
}

impl Direction {
    /// Delivers what a failed sender had sent. The receiver's own bytes are discarded meanwhile:
    /// it may read only after it has finished writing.
    async fn deliver_rest<R, W>(&mut self, from: &mut R, to: &mut W, counter: &AtomicU64)
    where
        R: AsyncRead + Unpin,
        W: AsyncRead + AsyncWrite + Transmit + Unpin,
    {
        self.sender_failed = true;
        let mut is_discarding = true;
        poll_fn(|cx| {
            loop {
                match self.poll(cx, from, to, counter) {
                    Poll::Ready(Err(Fault::Sender(_))) => {}
                    Poll::Ready(_) => return Poll::Ready(()),
                    Poll::Pending => break,
                }
            }
            while is_discarding {
                let mut bytes = Buffer::take();
                let mut read = ReadBuf::new(&mut bytes);
                let result = ready!(Pin::new(&mut *to).poll_read(cx, &mut read));
                is_discarding = result.is_ok() && !read.filled().is_empty();
            }
            Poll::Pending
        })
        .await;
    }

    fn poll<R, W>(
        &mut self,
        cx: &mut Context<'_>,
        from: &mut R,
        to: &mut W,
        counter: &AtomicU64,
    ) -> Poll<Result<(), Fault>>
    where
        R: AsyncRead + Unpin,
        W: AsyncWrite + Transmit + Unpin,
    {
        let (mut from, mut to) = (Pin::new(from), Pin::new(to));
        loop {
            match self.flow {
                Flow::Moving => {
                    let bytes = self.bytes.get_or_insert_with(Buffer::take);
                    if self.at < self.end {
                        let rest = &bytes[self.at..self.end];
                        let written =
                            ready!(to.as_mut().poll_write(cx, rest)).map_err(Fault::Receiver)?;
                        if written == 0 {
                            let error = io::ErrorKind::WriteZero.into();
                            return Poll::Ready(Err(Fault::Receiver(error)));
                        }
                        add(counter, written);
                        self.at += written;
                        continue;
                    }
                    // A TLS connection fills the buffer with all records that are there: one
                    // write for four of them costs less than four, though they are copied.
                    let mut read = ReadBuf::new(bytes);
                    match from.as_mut().poll_read(cx, &mut read) {
                        Poll::Pending => {
                            self.bytes = None;
                            ready!(to.as_mut().poll_flush(cx)).map_err(Fault::Receiver)?;
                            return Poll::Pending;
                        }
                        // An end between two TLS records without close_notify counts as orderly,
                        // as it does in Go: many clients close that way.
                        Poll::Ready(Err(error)) if error.kind() != io::ErrorKind::UnexpectedEof => {
                            (self.bytes, self.flow) = (None, Flow::Flushing);
                            return Poll::Ready(Err(Fault::Sender(error)));
                        }
                        Poll::Ready(_) => {}
                    }
                    (self.at, self.end) = (0, read.filled().len());
                    if self.end == 0 {
                        self.bytes = None;
                        self.flow = if self.sender_failed { Flow::Flushing } else { Flow::Ending };
                    } else {
                        self.has_moved = true;
                    }
                }
                Flow::Ending => {
                    ready!(to.as_mut().poll_shutdown(cx)).map_err(Fault::Receiver)?;
                    self.flow = Flow::Ended;
                }
                Flow::Flushing => {
                    ready!(to.as_mut().poll_flush(cx)).map_err(Fault::Receiver)?;
                    ready!(to.poll_transmitted(cx));
                    self.flow = Flow::Ended;
                }
                Flow::Ended => return Poll::Ready(Ok(())),
            }
        }
    }
}
