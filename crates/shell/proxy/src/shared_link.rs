//! The flow control and the liveness of an HTTP/2 connection that calls share, for either end.
//!
//! h2 runs on a [`LinkIo`], and each stream sends only what its [`LinkShare`] admits. The decisions
//! are those of [`mesh::flow_control`] and [`Liveness`].
//!
//! Pings bypass h2 in both directions, so its `PingPong` must not be used. It allows only one at a
//! time, and stops reading while one waits for buffer space, which can deadlock two busy ends.

use std::{
    collections::VecDeque,
    future::poll_fn,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use futures_util::task::AtomicWaker;
use mesh::{
    endpoint_health::Liveness,
    flow_control::{FullRates, LoadMeter, Ping, PingFilter, SendWindow},
};
use parking_lot::Mutex;
use tokio::{
    io::{AsyncRead, AsyncWrite, ReadBuf},
    sync::Notify,
    time::Instant,
};

use crate::stats::Traffic;

/// Maximum number of unsent acknowledgements. The oldest is dropped, since a later one covers it.
const MAX_UNSENT_ACKS: usize = 256;

#[derive(Debug)]
pub(crate) struct SharedLink {
    started_at: Instant,
    /// Never held during a call to h2, which drops an [`Admitted`] under its own lock.
    state: Mutex<State>,
    connection: AtomicWaker,
    pinger: AtomicWaker,
    sending: Notify,
    /// `false` if the streams have no [`LinkShare`], so that pings are sent only on request.
    has_flow_control: bool,
}

#[derive(Debug, Default)]
struct State {
    window: SendWindow,
    meter: LoadMeter,
    liveness: Liveness,
    /// `true` if a stream has sent data since the last call of [`SharedLink::take_has_sent`].
    has_sent: bool,
    /// The tasks of the streams that wait for the window, in the order of their turns.
    waiting: VecDeque<Arc<AtomicWaker>>,
    wants_ping: bool,
    /// `true` if a ping was acknowledged since the last call of [`SharedLink::ping`].
    has_ack: bool,
}

impl State {
    fn wake_next(&self) {
        if let Some(task) = self.waiting.front().filter(|_| self.window.is_open()) {
            task.wake();
        }
    }
}

impl SharedLink {
    pub(crate) fn new() -> Arc<Self> {
        Self::create(true)
    }

    pub(crate) fn without_flow_control() -> Arc<Self> {
        Self::create(false)
    }

    fn create(has_flow_control: bool) -> Arc<Self> {
        let (state, connection, pinger, sending) = Default::default();
        Arc::new(Self {
            started_at: Instant::now(),
            state,
            connection,
            pinger,
            sending,
            has_flow_control,
        })
    }

    fn now(&self) -> Duration {
        Instant::now() - self.started_at
    }

    /// Sends a ping, and waits for the next acknowledgement. Only one task may call this.
    pub(crate) async fn ping(&self) {
        self.state.lock().has_ack = false;
        self.request_ping();
        poll_fn(|cx| {
            self.pinger.register(cx.waker());
            if self.state.lock().has_ack { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }

    /// Returns the round-trip time, and the load since the last call, once a ping has returned.
    pub(crate) fn measure(&self, traffic: &Traffic) -> Option<(Duration, FullRates)> {
        let now = self.now();
        let state = &mut *self.state.lock();
        state.window.min_round_trip()?;
        let totals = [traffic.sent.get(), traffic.received.get()];
        Some((state.window.round_trip(now), state.meter.sample(&state.window, totals, now)))
    }

    fn start_due_ping(&self) -> Option<Ping> {
        let mut state = self.state.lock();
        let is_due = std::mem::take(&mut state.wants_ping) || state.window.needs_ping();
        let payload = is_due.then(|| state.window.start_ping(self.now()))?;
        Some(Ping { is_ack: false, payload })
    }

    /// Returns `false` if the ping was not sent by this link.
    fn acknowledge(&self, payload: u64) -> bool {
        let mut state = self.state.lock();
        let is_own = state.window.acknowledge(payload, self.now());
        state.has_ack |= is_own;
        if is_own {
            let round_trip = state.window.last_round_trip();
            state.liveness.record_round_trip(round_trip);
        }
        state.wake_next();
        self.pinger.wake();
        is_own
    }
}

/// The connection's [`Liveness`].
impl SharedLink {
    pub(crate) fn reads(&self) -> u64 {
        self.state.lock().liveness.reads()
    }

    pub(crate) fn record_round_trip(&self, sample: Duration) {
        self.state.lock().liveness.record_round_trip(sample);
    }

    pub(crate) fn record_response(&self) {
        self.state.lock().liveness.record_response();
    }

    pub(crate) fn expect_response(&self) {
        self.state.lock().liveness.expect_response(self.now());
    }

    pub(crate) fn request_ping(&self) {
        self.expect_response();
        self.state.lock().wants_ping = true;
        self.connection.wake();
    }

    /// Asks for a sign of life, unless bytes have arrived since [`Self::reads`] returned `reads`.
    pub(crate) fn verify(&self, reads: u64, is_grpc: bool) {
        let needs_ping = self.state.lock().liveness.verify(reads, is_grpc, self.now());
        if needs_ping {
            self.request_ping();
        }
    }

    pub(crate) fn is_suspect(&self) -> bool {
        self.state.lock().liveness.is_suspect(self.now())
    }

    pub(crate) fn is_silent(&self) -> bool {
        self.state.lock().liveness.is_silent(self.now())
    }

    pub(crate) fn is_lost(&self) -> bool {
        self.state.lock().liveness.is_lost(self.now())
    }

    /// Returns `true` if a stream has sent data since the last call.
    pub(crate) fn take_has_sent(&self) -> bool {
        std::mem::take(&mut self.state.lock().has_sent)
    }

    pub(crate) async fn wait_until_sending(&self) {
        while !self.take_has_sent() {
            self.sending.notified().await;
        }
    }
}

/// One stream's access to the window. Its task must call [`Self::admit`] whenever it is woken.
#[derive(Debug)]
pub(crate) struct LinkShare {
    link: Arc<SharedLink>,
    task: Arc<AtomicWaker>,
    is_waiting: bool,
}

/// Bytes that count against the window until they are written or discarded.
#[derive(Debug)]
pub(crate) struct Admitted {
    link: Arc<SharedLink>,
    pub(crate) length: usize,
}

impl LinkShare {
    pub(crate) fn new(link: &Arc<SharedLink>, task: &Arc<AtomicWaker>) -> Self {
        Self { link: Arc::clone(link), task: Arc::clone(task), is_waiting: false }
    }

    /// Admits a part of `backlog`, or else wakes the task when it is this stream's turn. Without a
    /// backlog, the stream leaves the queue.
    pub(crate) fn admit(&mut self, backlog: usize) -> Option<Admitted> {
        if backlog == 0 && !self.is_waiting {
            return None;
        }
        let mut state = self.link.state.lock();
        let is_first = state.waiting.front().is_none_or(|it| Arc::ptr_eq(it, &self.task));
        let length = state.window.admit(backlog, is_first);
        if length > 0 && !std::mem::replace(&mut state.has_sent, true) {
            self.link.sending.notify_one();
        }
        let must_wait = length == 0 && backlog > 0;
        if must_wait && !self.is_waiting {
            state.waiting.push_back(Arc::clone(&self.task));
        } else if self.is_waiting && !must_wait {
            state.waiting.retain(|it| !Arc::ptr_eq(it, &self.task));
            state.wake_next();
        }
        self.is_waiting = must_wait;
        (length > 0).then(|| Admitted { link: Arc::clone(&self.link), length })
    }
}

impl Drop for LinkShare {
    fn drop(&mut self) {
        self.admit(0);
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut state = self.link.state.lock();
        state.window.release(self.length);
        state.wake_next();
    }
}

/// The connection under h2. It writes pings when h2 flushes, which h2 does in every poll and only
/// between frames.
#[derive(Debug)]
pub(crate) struct LinkIo<T> {
    io: T,
    link: Arc<SharedLink>,
    filter: PingFilter,
    unsent_acks: VecDeque<Ping>,
    /// The rest of the pings that are being written.
    output: Vec<u8>,
    /// The acknowledgement of the ping with which h2 times a graceful shutdown, for h2 to read.
    /// It is set only once, because h2 logs a warning for each one that it does not expect.
    input: Option<Vec<u8>>,
    /// `true` if h2 has written nothing since it last flushed.
    is_between_frames: bool,
}

impl<T: AsyncWrite + Unpin> LinkIo<T> {
    pub(crate) fn new(io: T, link: &Arc<SharedLink>) -> Self {
        let (filter, unsent_acks, output, input) = Default::default();
        let link = Arc::clone(link);
        Self { io, link, filter, unsent_acks, output, input, is_between_frames: false }
    }

    /// Writes the pending pings and acknowledgements, unless h2 may be inside a frame.
    fn poll_output(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.is_between_frames && !(self.output.is_empty() && self.unsent_acks.is_empty()) {
            if self.output.is_empty() {
                self.output.extend(self.unsent_acks.drain(..).flat_map(Ping::to_bytes));
            }
            let length = ready!(Pin::new(&mut self.io).poll_write(cx, &self.output))?;
            if length == 0 {
                return Poll::Ready(Err(io::ErrorKind::WriteZero.into()));
            }
            self.output.drain(..length);
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for LinkIo<T> {
    fn poll_read(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = self.get_mut();
        // h2 does not flush while it can read. Its next flush reports an error of this write.
        let _ = this.poll_output(cx);
        if let Some(input) = &mut this.input
            && !input.is_empty()
            && this.filter.is_between_frames()
        {
            let length = input.len().min(buffer.remaining());
            buffer.put_slice(input.drain(..length).as_slice());
            return Poll::Ready(Ok(()));
        }
        let before = buffer.filled().len();
        ready!(Pin::new(&mut this.io).poll_read(cx, buffer))?;
        this.link.state.lock().liveness.record_read();
        this.filter.scan(&mut buffer.filled_mut()[before..], |ping| {
            if !ping.is_ack {
                if this.unsent_acks.len() == MAX_UNSENT_ACKS {
                    this.unsent_acks.pop_front();
                }
                this.unsent_acks.push_back(Ping { is_ack: true, ..ping });
            } else if !this.link.acknowledge(ping.payload) {
                this.input.get_or_insert_with(|| ping.to_bytes().to_vec());
            }
        });
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for LinkIo<T> {
    fn poll_write(
        self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(cx, &[io::IoSlice::new(bytes)])
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        ready!(self.poll_output(cx))?;
        self.is_between_frames = false;
        let length = ready!(Pin::new(&mut self.io).poll_write_vectored(cx, slices))?;
        if self.link.has_flow_control {
            self.link.state.lock().window.record_written(length);
        }
        Poll::Ready(Ok(length))
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.link.connection.register(cx.waker());
        self.is_between_frames = true;
        ready!(self.poll_output(cx))?;
        if let Some(ping) = self.link.start_due_ping() {
            self.output.extend(ping.to_bytes());
            ready!(self.poll_output(cx))?;
        }
        Pin::new(&mut self.io).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.io).poll_shutdown(cx)
    }
}
