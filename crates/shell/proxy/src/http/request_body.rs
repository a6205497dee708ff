//! A request body that is streamed to the upstream, and whose beginning can be sent again.
//!
//! hyper sends `100 Continue` to a client that expects it when its body is first read. Such a body
//! is therefore *held*: it stays unread until the upstream asks for it, or stays silent.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
    time::Duration,
};

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Request, StatusCode, Version,
    header::{CONNECTION, EXPECT},
};
use hyper::body::{Body, Frame};
use mesh::{
    plan::{CallerHeader, UpstreamTls},
    request::{FORWARDED_CLIENT_CERT, remove_caller_header},
};
use parking_lot::Mutex;
use tokio::time::{Sleep, sleep};

use super::{
    backlog::{BodyError, ReceivedBody},
    deadline::Progress,
};
use crate::{dialer::Target, flows::Usage, stats::Counter};

/// Maximum size of a request body that a route's retry policy can send again, in bytes. Equal to
/// Envoy's buffer limit.
pub(super) const MAX_RETRY_BYTES: usize = 1 << 20;
/// Maximum size of a request body that is sent again without a retry policy, in bytes. That happens
/// if the connection was closing.
pub(super) const MAX_RESEND_BYTES: usize = 64 << 10;
/// Minimum size that a recorded chunk counts as, in bytes, because it retains a whole read buffer.
const MIN_CHUNK_COST: usize = 4 * 1024;
/// Silence of the upstream after which a held body is sent, because a server may ignore `Expect`.
/// Equal to the default of curl and Go.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);
pub(super) const CONTINUE: &str = "100-continue";

/// The client's body, which the attempts of a request share. `None` if it is empty.
#[derive(Debug)]
pub(super) struct BodySource(Option<Arc<Mutex<Recording>>>);

#[derive(Debug)]
struct Recording {
    incoming: ReceivedBody,
    chunks: Vec<Bytes>,
    trailers: Option<HeaderMap>,
    caller_header: CallerHeader,
    /// Bytes that may still be recorded. `None` once the body cannot be sent again.
    capacity: Option<usize>,
    has_ended: bool,
    has_failed: bool,
    /// The attempt that may read, and its waker.
    attempt: u32,
    waker: Option<Waker>,
    progress: Option<Arc<Progress>>,
    received: Option<Arc<Counter>>,
    usage: Option<Arc<Usage>>,
    hold: Option<Hold>,
}

/// The wait for the upstream to ask for the body.
#[derive(Debug)]
struct Hold {
    timeout: Duration,
    /// Starts when an attempt sends its head.
    timer: Option<Pin<Box<Sleep>>>,
}

/// A body that was held when the response began. If it still is, dropping this closes the
/// upstream's connection, so it must outlive the response.
#[derive(Debug)]
pub(super) struct UnrequestedBody(Arc<Mutex<Recording>>);

impl Drop for UnrequestedBody {
    fn drop(&mut self) {
        let mut recording = self.0.lock();
        if recording.hold.is_some() {
            recording.detach();
        }
    }
}

/// The body of one attempt.
#[derive(Debug)]
pub(super) struct RequestBody {
    recording: Option<Arc<Mutex<Recording>>>,
    attempt: u32,
    next_chunk: usize,
}

impl BodySource {
    /// Records up to `capacity` bytes of `incoming`.
    pub(super) fn new(
        incoming: ReceivedBody,
        capacity: usize,
        progress: Option<Arc<Progress>>,
        caller_header: CallerHeader,
    ) -> Self {
        if incoming.is_end_stream() {
            if let Some(progress) = progress {
                progress.record(true);
            }
            return Self(None);
        }
        Self(Some(Arc::new(Mutex::new(Recording {
            incoming,
            chunks: Vec::new(),
            trailers: None,
            caller_header,
            capacity: Some(capacity),
            has_ended: false,
            has_failed: false,
            attempt: 0,
            waker: None,
            progress,
            received: None,
            usage: None,
            hold: None,
        }))))
    }

    /// Adds the size of the body to `counter` and `usage` as it arrives.
    pub(super) fn count_into(&self, counter: Option<Arc<Counter>>, usage: Option<&Arc<Usage>>) {
        if let Some(recording) = &self.0 {
            let mut recording = recording.lock();
            recording.received = counter;
            recording.usage = usage.cloned();
        }
    }

    /// Holds the body of a client that expects `100 Continue`. The wait ends in time for the body
    /// to arrive within the route's `idle_timeout`.
    pub(super) fn hold(&self, idle_timeout: Option<Duration>) {
        let Some(recording) = &self.0 else { return };
        let timeout = idle_timeout.map_or(CONTINUE_TIMEOUT, |idle| CONTINUE_TIMEOUT.min(idle / 2));
        recording.lock().hold = Some(Hold { timeout, timer: None });
    }

    /// Makes an attempt's `request` ask the upstream whether it wants the body, if that is held.
    pub(super) fn forward_expectation(&self, request: &mut Request<RequestBody>, target: &Target) {
        let Some(shared) = &self.0 else { return };
        let mut recording = shared.lock();
        let Some(Hold { timer, .. }) = &mut recording.hold else { return };
        *timer = None;
        // hyper does not report HTTP/2's interim responses, so every wait would time out.
        if request.version() == Version::HTTP_2 {
            return recording.release();
        }
        let attempt = recording.attempt;
        drop(recording);
        let shared = Arc::downgrade(shared);
        request.headers_mut().insert(EXPECT, HeaderValue::from_static(CONTINUE));
        // An application that responds without asking for the body might read it as another
        // request, which no intention has checked.
        if !matches!(target.config().tls, Some(UpstreamTls::Mutual { .. })) {
            request.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
        }
        hyper::ext::on_informational(request, move |response| {
            let Some(shared) = shared.upgrade() else { return };
            let mut recording = shared.lock();
            if response.status() == StatusCode::CONTINUE && recording.attempt == attempt {
                recording.release();
            }
        });
    }

    /// Notes the final `status`. Returns `None` if the body is not held.
    pub(super) fn note_response(&self, status: StatusCode) -> Option<UnrequestedBody> {
        let shared = self.0.as_ref()?;
        let mut recording = shared.lock();
        recording.hold.as_ref()?;
        // A server that ignores `Expect` may stream its response while it reads the body. After an
        // error the timer keeps running, for one that drains the body before it finishes.
        if status.is_success() {
            recording.release();
        }
        drop(recording);
        Some(UnrequestedBody(Arc::clone(shared)))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Raises the size of the buffer for resending the body to `MAX_RETRY_BYTES`, unless a part of
    /// the body has already been buffered.
    pub(super) fn expect_resend(&self) {
        let Some(recording) = &self.0 else { return };
        let mut recording = recording.lock();
        if recording.chunks.is_empty() && recording.capacity.is_some() {
            recording.capacity = Some(MAX_RETRY_BYTES);
        }
    }

    /// Returns `true` once the client has sent the whole body.
    pub(super) fn has_ended(&self) -> bool {
        self.0.as_ref().is_none_or(|recording| recording.lock().has_ended)
    }

    /// Returns `true` if the client broke off the body, or framed it wrongly.
    pub(super) fn has_failed(&self) -> bool {
        self.0.as_ref().is_some_and(|recording| recording.lock().has_failed)
    }

    pub(super) fn body(&self) -> RequestBody {
        let attempt = self.0.as_ref().map_or(0, |recording| recording.lock().attempt);
        RequestBody { recording: self.0.clone(), attempt, next_chunk: 0 }
    }

    /// Detaches the current attempt from the body, so that the next one can send it from the start.
    /// Returns `false` if the body is no longer buffered.
    pub(super) fn rewind(&self) -> bool {
        let Some(recording) = &self.0 else { return true };
        let mut recording = recording.lock();
        if recording.capacity.is_none() {
            return false;
        }
        recording.detach();
        true
    }
}

impl Drop for BodySource {
    fn drop(&mut self) {
        if let Some(recording) = &self.0 {
            recording.lock().capacity = None;
        }
    }
}

impl Recording {
    /// Fails the body of the current attempt.
    fn detach(&mut self) {
        self.attempt += 1;
        self.wake();
    }

    fn release(&mut self) {
        self.hold = None;
        self.wake();
    }

    fn wake(&mut self) {
        if let Some(waker) = self.waker.take() {
            waker.wake();
        }
    }

    /// Reads from the client, after the current attempt has sent all recorded chunks.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        self.waker = Some(cx.waker().clone());
        if let Some(Hold { timeout, timer }) = &mut self.hold {
            ready!(timer.get_or_insert_with(|| Box::pin(sleep(*timeout))).as_mut().poll(cx));
            self.hold = None;
        }
        let chunk = match ready!(Pin::new(&mut self.incoming).poll_frame(cx)) {
            Some(Ok(frame)) if frame.is_data() => frame.into_data().ok(),
            Some(Ok(frame)) => {
                self.trailers = frame.into_trailers().ok();
                // Some servers merge trailers into the headers, which would let a client forge its
                // identity.
                if let Some(trailers) = &mut self.trailers {
                    trailers.remove(FORWARDED_CLIENT_CERT);
                    if !self.caller_header.is_ignored() {
                        remove_caller_header(trailers);
                    }
                }
                None
            }
            Some(Err(error)) => {
                self.capacity = None;
                self.has_failed = true;
                return Poll::Ready(Some(Err(error)));
            }
            None => None,
        };
        self.has_ended = chunk.is_none() || self.incoming.is_end_stream();
        if let Some(progress) = &self.progress {
            progress.record(self.has_ended);
        }
        if let Some(chunk) = &chunk {
            if let Some(received) = &self.received {
                received.add(chunk.len());
            }
            if let Some(usage) = &self.usage {
                usage.add(chunk.len() as u64, 0);
            }
            let cost = chunk.len().max(MIN_CHUNK_COST);
            self.capacity = self.capacity.and_then(|capacity| capacity.checked_sub(cost));
            match self.capacity {
                Some(_) => self.chunks.push(chunk.clone()),
                None => self.chunks = Vec::new(),
            }
        }
        Poll::Ready(chunk.map(Ok))
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let this = &mut *self;
        let Some(shared) = &this.recording else { return Poll::Ready(None) };
        let mut recording = shared.lock();
        if recording.attempt != this.attempt {
            return Poll::Ready(Some(Err("the request was retried or declined".into())));
        }
        let chunk = match recording.chunks.get(this.next_chunk) {
            Some(chunk) => Some(chunk.clone()),
            None => ready!(recording.poll_chunk(cx)).transpose()?,
        };
        if let Some(chunk) = chunk {
            this.next_chunk = this.next_chunk.saturating_add(1);
            return Poll::Ready(Some(Ok(Frame::data(chunk))));
        }
        let trailers = recording.trailers.clone();
        drop(recording);
        this.recording = None;
        Poll::Ready(trailers.map(|trailers| Ok(Frame::trailers(trailers))))
    }

    fn is_end_stream(&self) -> bool {
        self.recording.as_ref().is_none_or(|recording| {
            let recording = recording.lock();
            recording.attempt == self.attempt
                && recording.has_ended
                && recording.trailers.is_none()
                && self.next_chunk >= recording.chunks.len()
        })
    }
}
