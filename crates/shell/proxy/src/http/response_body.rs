//! The body of a response, which holds the request's resources until it ends.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};

use super::{deadline::Deadline, pool::Lease, request_body::BodyError};
use crate::stats::Counter;

pub(super) type ResponseBody = Either<ForwardedBody, Full<Bytes>>;

/// The requests of one client connection.
#[derive(Debug, Default)]
pub(super) struct Activity(Arc<Counter>);

/// Marks a request as being in progress until dropped.
#[derive(Debug)]
pub(super) struct InProgress(Arc<Counter>);

impl Activity {
    pub(super) fn begin(&self) -> InProgress {
        InProgress(Arc::clone(&self.0))
    }

    pub(super) fn is_busy(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Waits until no request has been in progress for `period`.
    pub(super) async fn wait_until_idle_for(&self, period: Duration) {
        self.0.wait_until_idle_for(period).await;
        while self.is_busy() {
            self.0.wait_until_idle_for(period).await;
        }
    }
}

impl Drop for InProgress {
    fn drop(&mut self) {
        self.0.increment();
    }
}

/// An upstream's body. Dropping it early closes the upstream's HTTP/1 connection, or resets its
/// HTTP/2 stream.
#[derive(Debug)]
pub(super) struct ForwardedBody {
    incoming: Incoming,
    lease: Option<Lease>,
    deadline: Option<Deadline>,
    _request: InProgress,
}

impl ForwardedBody {
    pub(super) fn new(
        incoming: Incoming,
        lease: Lease,
        deadline: Option<Deadline>,
        request: InProgress,
    ) -> Self {
        let mut body = Self { incoming, lease: Some(lease), deadline, _request: request };
        body.record_progress(false);
        body
    }

    fn record_progress(&mut self, has_ended: bool) {
        if let Some(deadline) = &self.deadline {
            deadline.progress.record(false);
        }
        if let Some(lease) = self.lease.take_if(|_| has_ended || self.incoming.is_end_stream()) {
            lease.release();
        }
    }
}

impl Body for ForwardedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        if self.deadline.as_mut().is_some_and(|deadline| deadline.poll_expired(cx).is_ready()) {
            return Poll::Ready(Some(Err("the route's timeout expired".into())));
        }
        let frame = ready!(Pin::new(&mut self.incoming).poll_frame(cx)).transpose()?;
        self.record_progress(frame.as_ref().is_none_or(Frame::is_trailers));
        Poll::Ready(frame.map(Ok))
    }

    fn is_end_stream(&self) -> bool {
        self.incoming.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.incoming.size_hint()
    }
}
