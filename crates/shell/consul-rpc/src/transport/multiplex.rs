//! The yamux connection on which an agent sends nearly all of its calls.

use std::{
    future::poll_fn,
    io,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    task::Poll,
};

use futures_util::{AsyncWriteExt, StreamExt, stream::FuturesUnordered};
use rpc::{Io, budget::Reservation};
use tokio::io::BufStream;
use tokio_util::{compat::TokioAsyncReadCompatExt, io::InspectReader};
use yamux::{Config, Connection, DEFAULT_CREDIT, Mode};

use super::{
    calls,
    client::{Client, IDLE_TIMEOUT, MAX_STREAMS},
};
use crate::dispatch::Dispatcher;

/// Size of each socket buffer. Without them, every frame header would cost a system call.
const BUFFER_BYTES: usize = 2 << 10;
const HEADER_BYTES: usize = 12;
/// Size above which the yamux library rejects a frame and closes the connection.
const MAX_FRAME_BYTES: usize = 1 << 20;

/// Returns settings under which no stream's window exceeds [`MAX_FRAME_BYTES`], because an agent
/// fills its whole window with one frame.
///
/// The library enlarges the windows of busy streams, and limits only their sum. Whatever that limit
/// allows beyond each stream's initial window can go to a single stream.
fn config() -> Config {
    let streams = MAX_STREAMS as usize;
    let total = (streams - 1) * DEFAULT_CREDIT as usize + MAX_FRAME_BYTES;
    let mut config = Config::default();
    config.set_max_connection_receive_window(Some(total)).set_max_num_streams(streams);
    config
}

pub(super) async fn serve(
    dispatcher: &Dispatcher,
    client: &Client,
    io: Box<dyn Io>,
) -> io::Result<()> {
    let has_read = AtomicBool::new(false);
    let mut frame = PartialFrame::default();
    let io = InspectReader::new(io, |bytes: &[u8]| {
        has_read.store(true, Relaxed);
        frame.advance(bytes, client);
    });
    let io = BufStream::with_capacity(BUFFER_BYTES, BUFFER_BYTES, io).compat();
    let mut connection = Connection::new(io, config(), Mode::Server);
    let mut streams = FuturesUnordered::new();
    let drive = poll_fn(|context| {
        while let Poll::Ready(next) = connection.poll_next_inbound(context) {
            match next {
                // Lend the stream, because an `async fn` stores its arguments twice.
                Some(Ok(mut stream)) => streams.push(async move {
                    serve_stream(dispatcher, client, &mut stream).await;
                }),
                Some(Err(error)) => return Poll::Ready(Err(io::Error::other(error))),
                None => return Poll::Ready(Ok(())),
            }
        }
        while streams.poll_next_unpin(context) == Poll::Ready(Some(())) {}
        Poll::Pending
    });
    let silence = async {
        loop {
            tokio::time::sleep(IDLE_TIMEOUT).await;
            if !has_read.swap(false, Relaxed) {
                return Err(io::ErrorKind::TimedOut.into());
            }
        }
    };
    tokio::select! {
        biased;
        result = drive => result,
        result = silence => result,
    }
}

async fn serve_stream(dispatcher: &Dispatcher, client: &Client, stream: &mut yamux::Stream) {
    // Write nothing, to make yamux acknowledge the stream now instead of with the response. An
    // agent closes the whole connection if a stream is unacknowledged for 75 s, and a blocking
    // query may take longer.
    if matches!(stream.write(&[]).await, Ok(0))
        && let Err(error) = calls::serve(dispatcher, client, stream, false).await
        && error.kind() != io::ErrorKind::UnexpectedEof
    {
        let detail = format!("{}: {error}", client.origin.remote);
        dispatcher.warn("dropped a call from a Consul agent", &detail);
    }
}

/// The frame that is being received. The library buffers it before any stream sees its data, so it
/// is counted against the budget here.
#[derive(Default)]
struct PartialFrame {
    header: Vec<u8>,
    missing: usize,
    reservation: Option<Reservation>,
}

impl PartialFrame {
    fn advance(&mut self, mut bytes: &[u8], client: &Client) {
        let mut length = 0;
        while !bytes.is_empty() {
            let wanted =
                if self.missing > 0 { self.missing } else { HEADER_BYTES - self.header.len() };
            let (taken, rest) = bytes.split_at(wanted.min(bytes.len()));
            bytes = rest;
            if self.missing > 0 {
                self.missing -= taken.len();
                continue;
            }
            self.header.extend_from_slice(taken);
            if let [_, kind, _, _, _, _, _, _, a, b, c, d] = self.header[..] {
                // Only data frames, of type 0, have a body.
                length = if kind == 0 { u32::from_be_bytes([a, b, c, d]) as usize } else { 0 };
                self.missing = length;
                self.header.clear();
            }
        }
        if self.missing == 0 {
            self.reservation = None;
        } else if length > BUFFER_BYTES {
            // Ignore a failed reservation here: the budget also cancels `Client::revoked`, which
            // closes the connection.
            self.reservation = client.reserve(length).ok();
        }
    }
}

#[cfg(test)]
mod tests {
    use rpc::budget::Budget;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

    use super::*;
    use crate::dispatch::Origin;

    /// Sends on one stream like Consul's agent, with one frame for each grant of credit.
    async fn send_whole_windows(mut io: DuplexStream) {
        let header = |kind: u8, flags: u8, stream: u32, length: u32| {
            [[0, kind, 0, flags], stream.to_be_bytes(), length.to_be_bytes()].concat()
        };
        let mut credit = DEFAULT_CREDIT;
        let mut ping = 0;
        for round in 0..48 {
            // Answer the ping late. The round trip then seems long, which makes the window grow.
            if round == 32 {
                io.write_all(&header(2, 2, 0, ping)).await.unwrap();
            }
            let is_first = u8::from(round == 0);
            io.write_all(&header(0, is_first, 1, credit)).await.unwrap();
            io.write_all(&vec![0; credit as usize]).await.unwrap();
            credit = 0;
            while credit == 0 {
                let mut frame = [0; HEADER_BYTES];
                io.read_exact(&mut frame).await.unwrap();
                let [_, kind, .., a, b, c, d] = frame;
                let value = u32::from_be_bytes([a, b, c, d]);
                if kind == 2 { ping = value } else { credit = value }
            }
            assert!(credit as usize <= MAX_FRAME_BYTES, "a grant of {credit} bytes");
        }
    }

    #[tokio::test]
    async fn window_never_exceeds_the_largest_frame() {
        let (agent, server) = tokio::io::duplex(2 * MAX_FRAME_BYTES);
        let mut connection = Connection::new(server.compat(), config(), Mode::Server);
        let receive = async {
            let stream = poll_fn(|context| connection.poll_next_inbound(context)).await;
            let mut sink = futures_util::io::sink();
            tokio::select! {
                _ = futures_util::io::copy(stream.unwrap().unwrap(), &mut sink) => {}
                _ = poll_fn(|context| connection.poll_next_inbound(context)) => {}
            }
        };
        tokio::select! {
            () = send_whole_windows(agent) => {}
            () = receive => panic!("the server closed the connection"),
        }
    }

    #[test]
    fn frame_counts_until_its_last_byte() {
        let remote = ([192, 0, 2, 1], 1).into();
        let budget = Budget::default();
        let origin = Origin { remote, is_enrolling: false, is_trusted: true.into() };
        let client = Client::new(origin, budget.clone());
        let ping = [0, 2, 0, 1, 0, 0, 0, 0, 9, 9, 9, 9];
        let data = [0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 16, 0];
        let input = [&ping[..], &data, &[0; 4095]].concat();
        let mut frame = PartialFrame::default();
        for size in [1, 5, 13, input.len()] {
            input.chunks(size).for_each(|chunk| frame.advance(chunk, &client));
            assert_eq!(budget.used(), 4096);
            frame.advance(&[0], &client);
            assert_eq!(budget.used(), 0);
        }
    }
}
