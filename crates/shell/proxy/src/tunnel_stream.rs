//! One connection inside a tunnel: an HTTP/2 stream that behaves like a TCP socket.
//!
//! `END_STREAM` is a half-close. Every other ending, also the loss of the tunnel, is a reset, which
//! the reader sees after the data that arrived before it.
//!
//! A task for each stream copies received frames out of h2 at once. There, a small unread frame
//! would keep a whole read buffer allocated, and the [`UnreadBudget`] could not count it. The task
//! also passes written data on to h2, as the stream's window and the [`SharedLink`] permit.

#[cfg(test)]
mod link_tests;

use std::{
    collections::{HashMap, VecDeque},
    future::poll_fn,
    io,
    pin::Pin,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::SeqCst},
    },
    task::{Context, Poll, ready},
};

use bytes::{Buf, Bytes, BytesMut};
use futures_util::{FutureExt, task::AtomicWaker};
use h2::{Reason, RecvStream, SendStream, client::ResponseFuture};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio_util::task::TaskTracker;

use crate::{
    buffer::BUFFER_SIZE,
    log_throttle::ThrottledLog,
    shared_link::{Admitted, LinkShare, SharedLink},
    stats::GaugeGuard,
};

/// Number of unsent bytes from which a write waits.
const MAX_UNSENT_BYTES: usize = 2 * BUFFER_SIZE;
/// Approximate size of h2's record of a queued frame, in bytes.
const FRAME_OVERHEAD: usize = 256;
/// Size below which a block of unread data also takes the next frame, in bytes.
const MIN_BLOCK_BYTES: usize = 4 << 10;

/// The receiving half of a stream.
#[derive(Debug)]
pub(crate) enum Receiving {
    /// The hub writes without waiting for the response.
    Response(ResponseFuture),
    Body(RecvStream),
}

#[derive(Debug)]
pub(crate) struct TunnelStream {
    shared: Arc<Shared>,
    budget: Arc<UnreadBudget>,
    resets_on_drop: AtomicBool,
}

#[derive(Debug)]
struct Shared {
    /// The serial number of the peering.
    peering: u64,
    state: Mutex<State>,
    unsent: Arc<Unsent>,
    reader: AtomicWaker,
    task: Arc<AtomicWaker>,
}

#[derive(Debug, Default)]
struct State {
    /// `None` once the stream has been reset.
    halves: Option<(SendStream<Chunk>, Receiving)>,
    /// `None` once the end has been passed to h2, or the stream has been reset.
    share: Option<LinkShare>,
    /// Written data that h2 does not have yet.
    backlog: VecDeque<Bytes>,
    backlog_bytes: usize,
    unread: VecDeque<BytesMut>,
    unread_bytes: usize,
    has_received_end: bool,
    is_shut_down: bool,
    is_dropped: bool,
}

/// The size of a stream's backlog and chunks, and the task that waits for it to fall.
#[derive(Debug, Default)]
struct Unsent {
    bytes: AtomicUsize,
    writer: AtomicWaker,
}

/// Data that counts as unsent until h2 drops it. A reset discards h2's queue, and h2 has no other
/// way to tell that the queue is empty.
#[derive(Debug)]
pub(crate) struct Chunk {
    bytes: Bytes,
    cost: usize,
    /// Set on the last chunk of those that were admitted together.
    _admitted: Option<Admitted>,
    unsent: Arc<Unsent>,
}

impl Buf for Chunk {
    fn remaining(&self) -> usize {
        self.bytes.len()
    }

    fn chunk(&self) -> &[u8] {
        &self.bytes
    }

    fn advance(&mut self, count: usize) {
        self.bytes.advance(count);
    }
}

impl Drop for Chunk {
    fn drop(&mut self) {
        self.unsent.bytes.fetch_sub(self.cost, SeqCst);
        self.unsent.writer.wake();
    }
}

/// The limit on the received data that all streams of a proxy hold for their readers.
#[derive(Debug)]
pub(crate) struct UnreadBudget {
    max: usize,
    used: AtomicUsize,
    /// The streams by their address in memory. Never locked while a stream's state is.
    streams: Mutex<HashMap<usize, Arc<Shared>>>,
    resets: ThrottledLog,
}

impl UnreadBudget {
    pub(crate) fn new(max: usize) -> Arc<Self> {
        let (used, streams, resets) = Default::default();
        Arc::new(Self { max, used, streams, resets })
    }

    /// Resets the fullest stream of the fullest peering until the rest fits.
    fn enforce(&self) {
        while self.used.load(SeqCst) > self.max {
            let streams = self.streams.lock();
            let sizes: Vec<_> =
                streams.values().map(|it| (it.state.lock().unread_bytes, it)).collect();
            let mut totals = HashMap::<u64, usize>::new();
            for (size, stream) in &sizes {
                *totals.entry(stream.peering).or_default() += size;
            }
            // Readers, or another call of this method, may have freed enough in the meantime.
            let is_over = totals.values().sum::<usize>() > self.max;
            let fullest = sizes.iter().max_by_key(|(size, it)| (totals.get(&it.peering), *size));
            let Some((size, stream)) = fullest.filter(|_| is_over) else { return };
            let mut state = stream.state.lock();
            state.discard_unread(self);
            // Without the discarded data, an end that has arrived is no longer a clean one.
            state.has_received_end = false;
            stream.reset(&mut state);
            self.resets.warn(format_args!(
                "reset a tunnelled connection with {size} unread bytes, because all of them hold \
                 more than {}: find the callers or services that have stopped reading",
                self.max
            ));
        }
    }
}

impl State {
    fn discard_unread(&mut self, budget: &UnreadBudget) {
        self.unread = VecDeque::new();
        budget.used.fetch_sub(std::mem::take(&mut self.unread_bytes), SeqCst);
    }

    /// Takes over what h2 has received. Returns `Ready` once the stream has failed.
    fn poll_receive(&mut self, cx: &mut Context<'_>, budget: &UnreadBudget) -> Poll<()> {
        let Some((send, receiving)) = &mut self.halves else { return Poll::Ready(()) };
        while !self.has_received_end {
            match receiving {
                Receiving::Response(response) => match ready!(response.poll_unpin(cx)) {
                    Ok(response) if response.status().is_success() => {
                        *receiving = Receiving::Body(response.into_body());
                    }
                    _ => return Poll::Ready(()),
                },
                Receiving::Body(body) => match ready!(body.poll_data(cx)) {
                    Some(Ok(_)) if self.is_dropped => {}
                    Some(Ok(data)) if data.is_empty() => {}
                    Some(Ok(data)) => {
                        self.unread_bytes += data.len();
                        budget.used.fetch_add(data.len(), SeqCst);
                        match self.unread.back_mut() {
                            Some(last) if last.len() < MIN_BLOCK_BYTES => {
                                last.extend_from_slice(&data)
                            }
                            _ => self.unread.push_back(BytesMut::from(&data[..])),
                        }
                    }
                    Some(Err(_)) => return Poll::Ready(()),
                    None => self.has_received_end = true,
                },
            }
        }
        send.poll_reset(cx).map(drop)
    }
}

impl Shared {
    fn reset(&self, state: &mut State) {
        if let Some((send, _)) = &mut state.halves {
            send.send_reset(Reason::CANCEL);
        }
        self.release(state);
    }

    /// Drops the halves, upon which h2 resets the stream unless both ends have closed it.
    fn release(&self, state: &mut State) {
        state.halves = None;
        state.share = None;
        state.backlog = VecDeque::new();
        self.reader.wake();
        self.unsent.writer.wake();
        self.task.wake();
    }

    fn send(&self, state: &mut State, bytes: Bytes) -> io::Result<()> {
        if state.halves.is_none() || state.is_shut_down {
            return Err(reset_error());
        }
        self.unsent.bytes.fetch_add(bytes.len() + FRAME_OVERHEAD, SeqCst);
        state.backlog_bytes += bytes.len();
        state.backlog.push_back(bytes);
        self.send_backlog(state).map_err(|_| reset_error())
    }

    fn send_end(&self, state: &mut State) -> io::Result<()> {
        if !state.is_shut_down {
            state.halves.as_ref().ok_or_else(reset_error)?;
            state.is_shut_down = true;
            self.unsent.bytes.fetch_add(FRAME_OVERHEAD, SeqCst);
        }
        self.send_backlog(state).map_err(|_| reset_error())
    }

    /// Passes on only what h2 can write at once, so that a stream whose reader has stalled holds no
    /// part of the link's window.
    fn send_backlog(&self, state: &mut State) -> Result<(), h2::Error> {
        let Some((send, _)) = &mut state.halves else { return Ok(()) };
        let Some(share) = &mut state.share else { return Ok(()) };
        let chunk = |bytes: Bytes, overhead: usize, admitted| {
            let cost = bytes.len() + overhead;
            Chunk { bytes, cost, _admitted: admitted, unsent: Arc::clone(&self.unsent) }
        };
        while state.backlog_bytes > 0 {
            // Reserve ahead, because h2 wakes the task each time that the capacity grows.
            if send.capacity() < state.backlog_bytes {
                send.reserve_capacity(state.backlog_bytes + MAX_UNSENT_BYTES);
            }
            let mut admitted = share.admit(send.capacity().min(state.backlog_bytes));
            let Some(mut length) = admitted.as_ref().map(|it| it.length) else { return Ok(()) };
            state.backlog_bytes -= length;
            while let Some(block) = state.backlog.front_mut().filter(|_| length > 0) {
                let bytes = block.split_to(length.min(block.len()));
                length -= bytes.len();
                let mut overhead = 0;
                if block.is_empty() {
                    overhead = FRAME_OVERHEAD;
                    state.backlog.pop_front();
                }
                send.send_data(chunk(bytes, overhead, admitted.take_if(|_| length == 0)), false)?;
            }
        }
        if state.is_shut_down {
            state.share = None;
            send.send_data(chunk(Bytes::new(), FRAME_OVERHEAD, None), true)?;
        }
        Ok(())
    }

    /// Waits until fewer than `limit` bytes are unsent, or the stream has been reset.
    fn poll_unsent_below(&self, state: &State, cx: &Context<'_>, limit: usize) -> Poll<()> {
        let is_ready = || state.halves.is_none() || self.unsent.bytes.load(SeqCst) < limit;
        if !is_ready() {
            self.unsent.writer.register(cx.waker());
        }
        if is_ready() { Poll::Ready(()) } else { Poll::Pending }
    }

    /// Runs until the stream is reset, or has been dropped and has sent everything.
    fn poll_task(&self, cx: &mut Context<'_>, budget: &UnreadBudget) -> Poll<()> {
        self.task.register(cx.waker());
        let mut state = self.state.lock();
        if let Some((send, _)) = &mut state.halves {
            // Register for the growth of the stream's window.
            while let Poll::Ready(Some(Ok(_))) = send.poll_capacity(cx) {}
        }
        let has_ended = state.poll_receive(cx, budget).is_ready()
            || self.send_backlog(&mut state).is_err()
            || (state.is_dropped && self.poll_unsent_below(&state, cx, 1).is_ready());
        if has_ended {
            self.release(&mut state);
        }
        let is_readable = state.unread_bytes > 0 || state.has_received_end;
        drop(state);
        if is_readable {
            self.reader.wake();
        }
        budget.enforce();
        if has_ended { Poll::Ready(()) } else { Poll::Pending }
    }
}

/// Never has the kind `UnexpectedEof`, which the relay takes for a clean close.
fn reset_error() -> io::Error {
    io::Error::new(io::ErrorKind::ConnectionReset, "the connection was reset in its tunnel")
}

impl TunnelStream {
    /// `slot` counts the stream among those of its tunnel, for as long as h2 does.
    pub(crate) fn start(
        halves: (SendStream<Chunk>, Receiving),
        link: &Arc<SharedLink>,
        slot: GaugeGuard,
        peering: u64,
        budget: &Arc<UnreadBudget>,
        tasks: &TaskTracker,
    ) -> Self {
        let task = Arc::default();
        let share = Some(LinkShare::new(link, &task));
        let shared = Arc::new(Shared {
            peering,
            state: Mutex::new(State { halves: Some(halves), share, ..State::default() }),
            unsent: Arc::default(),
            reader: AtomicWaker::new(),
            task,
        });
        budget.streams.lock().insert(Arc::as_ptr(&shared).addr(), Arc::clone(&shared));
        let stream = Self {
            shared: Arc::clone(&shared),
            budget: Arc::clone(budget),
            resets_on_drop: AtomicBool::new(false),
        };
        let budget = Arc::clone(budget);
        tasks.spawn(async move {
            poll_fn(|cx| shared.poll_task(cx, &budget)).await;
            drop(slot);
        });
        stream
    }

    pub(crate) fn peering(&self) -> u64 {
        self.shared.peering
    }

    pub(crate) fn is_reset(&self) -> bool {
        self.shared.state.lock().halves.is_none()
    }

    pub(crate) fn set_reset_on_drop(&self, resets: bool) {
        self.resets_on_drop.store(resets, SeqCst);
    }

    /// Waits until a reset would no longer overtake the data that was written.
    pub(crate) fn poll_transmitted(&self, cx: &Context<'_>) -> Poll<()> {
        self.shared.poll_unsent_below(&self.shared.state.lock(), cx, 1)
    }
}

impl Drop for TunnelStream {
    fn drop(&mut self) {
        self.budget.streams.lock().remove(&Arc::as_ptr(&self.shared).addr());
        let mut state = self.shared.state.lock();
        state.is_dropped = true;
        state.discard_unread(&self.budget);
        if self.resets_on_drop.load(SeqCst) || self.shared.send_end(&mut state).is_err() {
            self.shared.reset(&mut state);
        }
        self.shared.task.wake();
    }
}

impl AsyncRead for TunnelStream {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let mut state = self.shared.state.lock();
        if state.unread_bytes == 0 && !state.has_received_end {
            self.shared.reader.register(cx.waker());
            return match state.halves {
                Some(_) => Poll::Pending,
                None => Poll::Ready(Err(reset_error())),
            };
        }
        let mut total = 0;
        while let Some(block) = state.unread.front_mut().filter(|_| buffer.remaining() > 0) {
            let length = block.len().min(buffer.remaining());
            buffer.put_slice(&block[..length]);
            block.advance(length);
            total += length;
            if block.is_empty() {
                state.unread.pop_front();
            }
        }
        state.unread_bytes -= total;
        self.budget.used.fetch_sub(total, SeqCst);
        if let Some((_, Receiving::Body(body))) = &mut state.halves {
            // This fails only for a stream that has ended, which the task reports.
            let _ = body.flow_control().release_capacity(total);
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for TunnelStream {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let mut state = self.shared.state.lock();
        ready!(self.shared.poll_unsent_below(&state, cx, MAX_UNSENT_BYTES));
        let length = slices.iter().map(|slice| slice.len()).sum::<usize>().min(BUFFER_SIZE);
        let mut bytes = Vec::with_capacity(length);
        for slice in slices {
            bytes.extend_from_slice(&slice[..slice.len().min(length - bytes.len())]);
        }
        // h2 closes a connection on which it receives many empty frames.
        if length > 0 {
            self.shared.send(&mut state, bytes.into())?;
        }
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(self.shared.send_end(&mut self.shared.state.lock()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Adds a stream that has received `size` bytes and its end.
    fn add_stream(budget: &UnreadBudget, peering: u64, size: usize) -> Arc<Shared> {
        let state = State { unread_bytes: size, has_received_end: true, ..State::default() };
        let shared = Arc::new(Shared {
            peering,
            state: Mutex::new(state),
            unsent: Arc::default(),
            reader: AtomicWaker::new(),
            task: Arc::default(),
        });
        budget.used.fetch_add(size, SeqCst);
        budget.streams.lock().insert(Arc::as_ptr(&shared).addr(), Arc::clone(&shared));
        shared
    }

    #[test]
    fn budget_evicts_the_fullest_stream_of_the_fullest_peering_until_the_rest_fits() {
        // The fullest stream of all belongs to the peering that holds less.
        let sizes = [(1, 60), (2, 20), (2, 40), (2, 30)];
        for (max, expected) in [
            (150, [60, 20, 40, 30]),
            (149, [60, 20, 0, 30]),
            (109, [0, 20, 0, 30]),
            (49, [0, 20, 0, 0]),
        ] {
            let budget = UnreadBudget::new(max);
            let streams = sizes.map(|(peering, size)| add_stream(&budget, peering, size));
            budget.enforce();
            for (stream, size) in streams.iter().zip(expected) {
                let state = stream.state.lock();
                assert_eq!((state.unread_bytes, state.has_received_end), (size, size > 0), "{max}");
            }
            assert_eq!(budget.used.load(SeqCst), expected.iter().sum::<usize>());
        }
    }
}
