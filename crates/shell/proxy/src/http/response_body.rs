//! The body of a response, which holds the request's resources until it ends.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use model::mesh::traffic::{LastError, Reason};

use super::{
    backlog::{BodyError, ReceivedBody},
    call::{RespondedCall, status_failure},
    deadline::Deadline,
    pool::Lease,
};
use crate::{flows::failure, stats::Counter};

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
    incoming: ReceivedBody,
    lease: Option<Lease>,
    deadline: Option<Deadline>,
    call: Option<RespondedCall>,
    _request: InProgress,
}

impl ForwardedBody {
    pub(super) fn new(
        incoming: Incoming,
        lease: Lease,
        deadline: Option<Deadline>,
        request: InProgress,
        call: Option<RespondedCall>,
    ) -> Self {
        let incoming = ReceivedBody::new(incoming, lease.backlogs());
        let mut body = Self { incoming, lease: Some(lease), deadline, call, _request: request };
        body.record_progress(false);
        body
    }

    fn count_failure(&mut self, mut error: LastError) {
        if let Some((call, lease)) = self.call.take().zip(self.lease.as_ref()) {
            error.endpoint = lease.target.address.to_string().into();
            call.fail(error);
        }
    }

    fn record_progress(&mut self, has_ended: bool) {
        if let Some(deadline) = &self.deadline {
            deadline.progress.record(false);
        }
        let has_ended = has_ended || self.incoming.is_end_stream();
        if let Some(call) = &mut self.call {
            call.advance(has_ended || self.incoming.size_hint().exact() == Some(0));
        }
        if let Some(lease) = self.lease.take_if(|_| has_ended) {
            lease.release();
        }
    }
}

impl Drop for ForwardedBody {
    fn drop(&mut self) {
        if let Some(error) = self.call.as_mut().and_then(RespondedCall::abandon) {
            self.count_failure(error);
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
        if let Some(Poll::Ready(reply)) = self.deadline.as_mut().map(|it| it.poll_expired(cx)) {
            let reason = reply.reason().unwrap_or(Reason::Other);
            self.count_failure(failure(reason, "the timeout expired during the response"));
            return Poll::Ready(Some(Err("the route's timeout expired".into())));
        }
        let Poll::Ready(frame) = Pin::new(&mut self.incoming).poll_frame(cx) else {
            if let Some(call) = &mut self.call {
                call.wait();
            }
            return Poll::Pending;
        };
        let frame = frame.transpose();
        let frame = frame.inspect_err(|error| self.count_failure(failure(Reason::Reset, error)))?;
        if let Some(trailers) = frame.as_ref().and_then(Frame::trailers_ref)
            && let Some(error) =
                self.call.as_ref().and_then(|it| status_failure(&it.flow, 200, trailers))
        {
            self.count_failure(error);
        }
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
