//! A read buffer between the socket and rustls. rustls reads 4 KiB at a time, so without the
//! buffer a full-size TLS record would take five system calls.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll, ready},
};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::{
    buffer::{BUFFER_SIZE, Buffer},
    client_hello::MAX_CLIENT_HELLO,
    records::RecordTracker,
    socket::Socket,
};

/// A socket with buffered reads and unbuffered writes. EOF inside a TLS record is an error.
#[derive(Debug)]
pub(crate) struct ReadAhead {
    stream: Socket,
    records: RecordTracker,
    /// Buffered data; `bytes[pos..end]` is unconsumed.
    bytes: Option<Buffer>,
    pos: usize,
    end: usize,
}

impl ReadAhead {
    /// `hello` was already read from the socket, and has at most [`MAX_CLIENT_HELLO`] bytes.
    pub(crate) fn new(stream: Socket, hello: &[u8]) -> Self {
        const { assert!(MAX_CLIENT_HELLO <= BUFFER_SIZE) };
        let mut records = RecordTracker::default();
        records.advance(hello);
        let bytes = (!hello.is_empty()).then(|| {
            let mut bytes = Buffer::acquire();
            bytes[..hello.len()].copy_from_slice(hello);
            bytes
        });
        Self { stream, records, bytes, pos: 0, end: hello.len() }
    }

    pub(crate) const fn get_ref(&self) -> &Socket {
        &self.stream
    }
}

impl AsyncRead for ReadAhead {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        let mut bytes = match this.bytes.take() {
            Some(bytes) => bytes,
            None => {
                let mut bytes = Buffer::acquire();
                let mut read = ReadBuf::new(&mut bytes);
                ready!(Pin::new(&mut this.stream).poll_read(cx, &mut read))?;
                if read.filled().is_empty() && !this.records.is_at_boundary() {
                    let text = "the connection ended inside a TLS record";
                    return Poll::Ready(Err(io::Error::new(io::ErrorKind::InvalidData, text)));
                }
                this.records.advance(read.filled());
                this.pos = 0;
                this.end = read.filled().len();
                bytes
            }
        };
        let length = buf.remaining().min(this.end - this.pos);
        buf.put_slice(&bytes.as_mut()[this.pos..this.pos + length]);
        this.pos += length;
        if this.pos < this.end {
            this.bytes = Some(bytes);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ReadAhead {
    connector::delegate_io!(stream: write, write_vectored, flush, shutdown);
}
