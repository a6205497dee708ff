//! Keeps the unread bodies of an HTTP/2 connection from ending its other calls.
//!
//! h2 closes a connection once the overhead of its unread small frames exceeds half of its window,
//! and hyper has no other setting for that. The connection therefore counts that overhead too, and
//! touches no body below the limit. At the limit, a *sweep* moves such frames into compact blocks.
//! That reopens the stream's window, so once a backlog is full, frames collect in h2 again. If a
//! sweep cannot get below the limit, the body that has been unread the longest fails.

use std::{
    collections::VecDeque,
    pin::Pin,
    sync::{
        Arc, Weak,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    task::{Context, Poll, Waker},
};

use bytes::Bytes;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use parking_lot::Mutex;
use wire_format::http2::FrameScanner;

pub(super) type BodyError = Box<dyn std::error::Error + Send + Sync>;
type NextFrame = Option<Result<Frame<Bytes>, BodyError>>;

/// Flow control window of an HTTP/2 body, and maximum size of its backlog, in bytes.
pub(super) const STREAM_WINDOW: u32 = 1 << 20;
/// Size of a connection's backlogs from which each is full with one block, in bytes.
const MAX_TOTAL_BYTES: usize = 16 << 20;
const BLOCK_BYTES: usize = 4 << 10;
/// Addition to a connection's window, in bytes. It keeps h2's limit more than one read above ours.
pub(super) const WINDOW_MARGIN: u32 = 4 << 20;
/// h2 counts the number of bytes by which a frame is shorter than this as its overhead.
const SMALL_FRAME_BYTES: usize = 256;
const OVERFLOW: &str = "too many streams of small messages are unread: find the stalled receivers";

/// hyper's body, or a test's.
pub(super) trait Source: Body<Data = Bytes, Error: Into<BodyError>> + Unpin {}

impl<B: Body<Data = Bytes, Error: Into<BodyError>> + Unpin> Source for B {}

/// The bodies that one connection receives.
#[derive(Debug)]
pub(super) struct Backlogs<B: Source = Incoming> {
    bodies: Mutex<Vec<Weak<Mutex<Backlog<B>>>>>,
    charged: Arc<ChargedOverhead>,
    should_retire: AtomicBool,
}

impl<B: Source> Backlogs<B> {
    /// Returns `true` if the connection should take no more calls, because its overhead has reached
    /// half of the limit. h2 never releases that of the frames which cross a cancellation.
    pub(super) fn should_retire(&self) -> bool {
        self.should_retire.load(Relaxed)
    }
}

impl<B: Source> Default for Backlogs<B> {
    fn default() -> Self {
        Self {
            bodies: Mutex::default(),
            charged: Arc::default(),
            should_retire: AtomicBool::new(false),
        }
    }
}

/// A copy of h2's private count of a connection's overhead, in bytes.
#[derive(Debug, Default)]
struct ChargedOverhead(Mutex<usize>);

impl ChargedOverhead {
    /// Counts a frame that arrives. As in h2, a large frame offsets the overhead of small ones.
    fn charge(&self, length: usize) {
        let mut charged = self.0.lock();
        *charged = (*charged + SMALL_FRAME_BYTES).saturating_sub(length);
    }

    fn release(&self, length: usize) {
        if (1..SMALL_FRAME_BYTES).contains(&length) {
            let mut charged = self.0.lock();
            *charged = charged.saturating_sub(SMALL_FRAME_BYTES - length);
        }
    }
}

/// The connection's handle of its [`Backlogs`].
#[derive(Debug)]
pub(super) struct Sweeper<B: Source = Incoming> {
    backlogs: Arc<Backlogs<B>>,
    max_overhead: usize,
    frames: FrameScanner,
}

#[derive(Debug)]
pub(super) enum ReceivedBody<B: Source = Incoming> {
    Direct(B),
    Swept(Arc<Mutex<Backlog<B>>>),
}

#[derive(Debug)]
pub(super) struct Backlog<B: Source> {
    body: B,
    charged: Arc<ChargedOverhead>,
    /// Data, with the overhead of the frames in which it arrived.
    blocks: VecDeque<(Vec<u8>, usize)>,
    bytes: usize,
    overhead: usize,
    /// The trailers, the error or the end that follows the blocks.
    ending: Option<NextFrame>,
    has_failed: bool,
    sweeps_since_read: u64,
    /// Sweeps poll with the reader's waker, because h2 keeps only the latest.
    reader: Waker,
}

impl<B: Source> Sweeper<B> {
    /// `window` is the connection's, without [`WINDOW_MARGIN`].
    pub(super) fn new(backlogs: &Arc<Backlogs<B>>, window: u32) -> Self {
        Self {
            backlogs: Arc::clone(backlogs),
            max_overhead: window as usize / 2,
            frames: FrameScanner::default(),
        }
    }

    pub(super) fn record_read(&mut self, bytes: &[u8]) {
        // Sweep first, because h2 has yet to receive `bytes`.
        let charged = *self.backlogs.charged.0.lock();
        if charged > self.max_overhead / 2 {
            self.backlogs.should_retire.store(true, Relaxed);
        }
        if charged > self.max_overhead {
            while let Some(stalled) = self.sweep() {
                stalled.lock().fail();
            }
        }
        self.charge_frames(bytes);
    }

    fn charge_frames(&mut self, bytes: &[u8]) {
        const DATA: u8 = 0;
        const END_STREAM: u8 = 1;
        let mut offset = 0;
        while let Some(part) = self.frames.next(bytes, &mut offset) {
            let is_charged = part.kind == DATA && part.flags & END_STREAM == 0 && part.length > 0;
            if is_charged && part.is_first {
                self.backlogs.charged.charge(part.length);
            }
        }
    }

    /// Fills the backlogs. Returns the body that must fail, if the overhead is still too high.
    fn sweep(&self) -> Option<Arc<Mutex<Backlog<B>>>> {
        let mut bodies: Vec<_> =
            self.backlogs.bodies.lock().iter().filter_map(Weak::upgrade).collect();
        let mut total: usize = bodies.iter().map(|it| it.lock().bytes).sum();
        let mut expected_overhead = 0;
        bodies.retain(|backlog| {
            let mut backlog = backlog.lock();
            backlog.sweeps_since_read += 1;
            let is_full = backlog.fill(&mut total);
            if is_full {
                // Expect another window of frames like those in the backlog.
                expected_overhead +=
                    backlog.overhead as u64 * u64::from(STREAM_WINDOW) / backlog.bytes as u64;
            }
            is_full
        });
        // Among equals, choose the oldest.
        let stalled = bodies.into_iter().rev().max_by_key(|it| it.lock().sweeps_since_read);
        // Frames that reach no body, such as those of a denied request, must not add up.
        let mut charged = self.backlogs.charged.0.lock();
        *charged = expected_overhead.min(*charged as u64) as usize;
        let is_exceeded = *charged > self.max_overhead;
        drop(charged);
        stalled.filter(|_| is_exceeded)
    }
}

impl<B: Source> Backlog<B> {
    /// Takes small frames from h2. Returns `true` if it stopped because the backlog is full.
    fn fill(&mut self, total: &mut usize) -> bool {
        let reader = self.reader.clone();
        // Larger frames use up the connection's window before they reach h2's limit.
        while self.ending.is_none() && self.overhead >= self.bytes / 2 {
            let max = if *total < MAX_TOTAL_BYTES { STREAM_WINDOW as usize } else { BLOCK_BYTES };
            if self.bytes >= max {
                return true;
            }
            let polled = self.poll_h2(&mut Context::from_waker(&reader));
            let Poll::Ready(next) = polled else { break };
            match next.as_ref().and_then(|it| it.as_ref().ok()?.data_ref()) {
                // A failed body is still read, because h2 never releases the overhead of the
                // frames that arrive for a dropped one.
                Some(data) if self.has_failed || data.is_empty() => {}
                Some(data) => {
                    *total += data.len();
                    self.push(data);
                }
                None => self.ending = Some(next),
            }
        }
        false
    }

    fn push(&mut self, data: &[u8]) {
        let overhead = SMALL_FRAME_BYTES.saturating_sub(data.len());
        self.bytes += data.len();
        self.overhead += overhead;
        match self.blocks.back_mut() {
            Some((block, sum)) if block.len() + data.len() <= BLOCK_BYTES => {
                block.reserve_exact(BLOCK_BYTES - block.len());
                block.extend_from_slice(data);
                *sum += overhead;
            }
            _ => self.blocks.push_back((data.to_vec(), overhead)),
        }
    }

    fn fail(&mut self) {
        self.has_failed = true;
        self.blocks = VecDeque::new();
        self.bytes = 0;
        self.overhead = 0;
    }

    fn poll_next(&mut self, cx: &mut Context<'_>) -> Poll<NextFrame> {
        self.sweeps_since_read = 0;
        if self.has_failed {
            return Poll::Ready(Some(Err(OVERFLOW.into())));
        }
        if let Some((block, overhead)) = self.blocks.pop_front() {
            self.bytes -= block.len();
            self.overhead -= overhead;
            return Poll::Ready(Some(Ok(Frame::data(block.into()))));
        }
        if let Some(ending) = self.ending.take() {
            return Poll::Ready(ending);
        }
        self.reader.clone_from(cx.waker());
        self.poll_h2(cx)
    }

    fn poll_h2(&mut self, cx: &mut Context<'_>) -> Poll<NextFrame> {
        let polled = poll_body(&mut self.body, cx);
        // h2 does not charge for the frame that ends a stream.
        if let Poll::Ready(Some(Ok(frame))) = &polled
            && !self.body.is_end_stream()
        {
            self.charged.release(frame.data_ref().map_or(0, Bytes::len));
        }
        polled
    }
}

impl<B: Source> Drop for Backlog<B> {
    /// Releases the overhead of the frames that h2 would discard without our seeing them.
    fn drop(&mut self) {
        let mut cx = Context::from_waker(Waker::noop());
        // Reading reopens the window, so a fast sender could otherwise keep this loop running.
        let mut length = 0;
        while length < STREAM_WINDOW as usize
            && let Poll::Ready(Some(Ok(frame))) = self.poll_h2(&mut cx)
        {
            length += frame.data_ref().map_or(0, Bytes::len);
        }
    }
}

fn poll_body(body: &mut impl Source, cx: &mut Context<'_>) -> Poll<NextFrame> {
    Pin::new(body).poll_frame(cx).map_err(Into::into)
}

impl<B: Source> ReceivedBody<B> {
    /// `backlogs` are those of the body's connection, if that speaks HTTP/2.
    pub(super) fn new(body: B, backlogs: Option<&Backlogs<B>>) -> Self {
        let Some(backlogs) = backlogs.filter(|_| !body.is_end_stream()) else {
            return Self::Direct(body);
        };
        let backlog = Arc::new(Mutex::new(Backlog {
            body,
            charged: Arc::clone(&backlogs.charged),
            blocks: VecDeque::new(),
            bytes: 0,
            overhead: 0,
            ending: None,
            has_failed: false,
            sweeps_since_read: 0,
            reader: Waker::noop().clone(),
        }));
        let mut bodies = backlogs.bodies.lock();
        if bodies.len() == bodies.capacity() {
            bodies.retain(|it| it.strong_count() > 0);
            // The spare capacity keeps this pass rare.
            let open = bodies.len();
            bodies.reserve(open);
        }
        bodies.push(Arc::downgrade(&backlog));
        Self::Swept(backlog)
    }
}

impl<B: Source> Body for ReceivedBody<B> {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<NextFrame> {
        match self.get_mut() {
            Self::Direct(body) => poll_body(body, cx),
            Self::Swept(backlog) => backlog.lock().poll_next(cx),
        }
    }

    fn is_end_stream(&self) -> bool {
        let backlog = match self {
            Self::Direct(body) => return body.is_end_stream(),
            Self::Swept(backlog) => backlog.lock(),
        };
        let has_more = backlog.bytes > 0 || matches!(backlog.ending, Some(Some(_)));
        !has_more && !backlog.has_failed && backlog.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let backlog = match self {
            Self::Direct(body) => return body.size_hint(),
            Self::Swept(backlog) => backlog.lock(),
        };
        let rest = backlog.body.size_hint().exact().filter(|_| !backlog.has_failed);
        rest.map(|it| SizeHint::with_exact(it + backlog.bytes as u64)).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use wire_format::http2::PREFACE;

    use super::*;

    /// A body that has arrived in full: frames of the given size, and then its ending.
    struct Arrived(Bytes, usize, NextFrame);

    impl Body for Arrived {
        type Data = Bytes;
        type Error = BodyError;

        fn poll_frame(mut self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<NextFrame> {
            Poll::Ready(match self.0.len().min(self.1) {
                0 => self.2.take(),
                length => Some(Ok(Frame::data(self.0.split_to(length)))),
            })
        }

        fn is_end_stream(&self) -> bool {
            self.0.is_empty() && self.2.is_none()
        }

        fn size_hint(&self) -> SizeHint {
            SizeHint::with_exact(self.0.len() as u64)
        }
    }

    fn frames(size: usize, count: usize) -> Vec<u8> {
        let length = (size as u32).to_be_bytes();
        [&length[1..], &[0, 0, 0, 0, 0, 1], &vec![7; size]].concat().repeat(count)
    }

    fn stall(sweeper: &mut Sweeper<Arrived>, body: Arrived) -> ReceivedBody<Arrived> {
        sweeper.record_read(&frames(body.1, body.0.len() / body.1));
        let body = ReceivedBody::new(body, Some(&*sweeper.backlogs));
        sweeper.record_read(&[]);
        body
    }

    fn held(body: &ReceivedBody<Arrived>) -> usize {
        let ReceivedBody::Swept(backlog) = body else { return 0 };
        backlog.lock().blocks.iter().map(|it| it.0.capacity()).sum()
    }

    fn read(mut body: ReceivedBody<Arrived>) -> (Vec<u8>, String) {
        let mut bytes = Vec::new();
        while !body.is_end_stream() {
            let next = poll_body(&mut body, &mut Context::from_waker(Waker::noop()));
            let Poll::Ready(Some(frame)) = next else { panic!("{next:?}") };
            match frame.map(Frame::into_data) {
                Ok(Ok(data)) => bytes.extend_from_slice(&data),
                Ok(Err(_)) => return (bytes, "trailers".into()),
                Err(error) => return (bytes, error.to_string()),
            }
        }
        (bytes, "end".into())
    }

    #[test]
    fn swept_body_keeps_its_data_length_and_ending() {
        let data: Vec<u8> = (0..=250).cycle().take(50_000).collect();
        for size in [1, 30, 16_384] {
            let trailers = Some(Ok(Frame::trailers(http::HeaderMap::new())));
            let reset = Some(Err(BodyError::from("reset")));
            for (ending, name) in [(None, "end"), (trailers, "trailers"), (reset, "reset")] {
                let arrived = Arrived(data.clone().into(), size, ending);
                let body = stall(&mut Sweeper::new(&Arc::default(), 0), arrived);
                assert_eq!(held(&body) >= data.len(), size < SMALL_FRAME_BYTES);
                assert_eq!(body.size_hint().exact(), Some(50_000));
                assert_eq!(read(body), (data.clone(), name.to_owned()));
            }
        }
    }

    #[test]
    fn only_the_longest_stalled_bodies_beyond_the_limit_fail() {
        let mut sweeper = Sweeper::new(&Arc::default(), 64 << 20);
        let bodies = [9_000, 2 << 20, 2 << 20, 2 << 20, 2 << 20, 2 << 20]
            .map(|length| stall(&mut sweeper, Arrived(vec![7; length].into(), 30, None)));
        assert_eq!(bodies.map(|it| read(it).1), ["end", OVERFLOW, "end", "end", "end", "end"]);
    }

    #[test]
    fn no_body_is_touched_while_h2_would_keep_the_connection() {
        for (length, large_frames) in [(740_000, 0), (1 << 20, 500)] {
            let mut sweeper = Sweeper::new(&Arc::default(), 64 << 20);
            let bodies = [(); 6].map(|()| {
                sweeper.record_read(&frames(16_384, large_frames));
                stall(&mut sweeper, Arrived(vec![7; length].into(), 30, None))
            });
            assert_eq!(bodies.iter().map(held).sum::<usize>(), 0);
            assert_eq!(bodies.map(|it| read(it).0.len()), [length; 6]);
        }
    }

    #[test]
    fn overhead_is_charged_across_reads_and_released_by_a_dropped_body() {
        let last = [0, 0, 1, 0, 1, 0, 0, 0, 1, 7];
        let bytes = [PREFACE, &frames(30, 3), &frames(0, 1), &last].concat();
        for size in 1..bytes.len() {
            let mut sweeper = Sweeper::new(&Arc::default(), 64 << 20);
            bytes.chunks(size).for_each(|part| sweeper.record_read(part));
            assert_eq!(*sweeper.backlogs.charged.0.lock(), 3 * 226);
            let body = Arrived(vec![7; 61].into(), 30, None);
            drop(ReceivedBody::new(body, Some(&*sweeper.backlogs)));
            assert_eq!(*sweeper.backlogs.charged.0.lock(), 226);
        }
    }

    #[test]
    fn backlogs_of_a_connection_are_bounded() {
        let mut sweeper = Sweeper::new(&Arc::default(), 64 << 20);
        let data = Bytes::from(vec![7; 2 << 20]);
        let bodies = [(); 24].map(|()| stall(&mut sweeper, Arrived(data.clone(), 128, None)));
        sweeper.sweep();
        assert_eq!(bodies.iter().map(held).sum::<usize>(), MAX_TOTAL_BYTES + 8 * BLOCK_BYTES);
    }
}
