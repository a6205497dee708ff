//! A request body that is streamed to the upstream, and whose beginning can be sent again.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, Waker, ready},
};

use bytes::Bytes;
use http::HeaderMap;
use hyper::body::{Body, Frame};
use mesh::request::FORWARDED_CLIENT_CERT;
use parking_lot::Mutex;

use super::{
    backlog::{BodyError, ReceivedBody},
    deadline::Progress,
};
use crate::{flows::Usage, stats::Counter};

/// Maximum size of a request body that a route's retry policy can send again, in bytes. Equal to
/// Envoy's buffer limit.
pub(super) const MAX_RETRY_BYTES: usize = 1 << 20;
/// Maximum size of a request body that is sent again without a retry policy, in bytes. That happens
/// if the connection was closing.
pub(super) const MAX_RESEND_BYTES: usize = 64 << 10;
/// Minimum size that a recorded chunk counts as, in bytes, because it retains a whole read buffer.
const MIN_CHUNK_COST: usize = 4 * 1024;

/// The client's body, which the attempts of a request share. `None` if it is empty.
#[derive(Debug)]
pub(super) struct BodySource(Option<Arc<Mutex<Recording>>>);

#[derive(Debug)]
struct Recording {
    incoming: ReceivedBody,
    chunks: Vec<Bytes>,
    trailers: Option<HeaderMap>,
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
            capacity: Some(capacity),
            has_ended: false,
            has_failed: false,
            attempt: 0,
            waker: None,
            progress,
            received: None,
            usage: None,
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
        recording.attempt += 1;
        if let Some(waker) = recording.waker.take() {
            waker.wake();
        }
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
    /// Reads from the client, after the current attempt has sent all recorded chunks.
    fn poll_chunk(&mut self, cx: &mut Context<'_>) -> Poll<Option<Result<Bytes, BodyError>>> {
        if self.has_ended {
            return Poll::Ready(None);
        }
        self.waker = Some(cx.waker().clone());
        let chunk = match ready!(Pin::new(&mut self.incoming).poll_frame(cx)) {
            Some(Ok(frame)) if frame.is_data() => frame.into_data().ok(),
            Some(Ok(frame)) => {
                self.trailers = frame.into_trailers().ok();
                // Some servers merge trailers into the headers, which would let a client forge its
                // identity.
                if let Some(trailers) = &mut self.trailers {
                    trailers.remove(FORWARDED_CLIENT_CERT);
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
            return Poll::Ready(Some(Err("the request is being retried".into())));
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
