//! The body of a response, which holds the request's resources until it ends.

use std::{
    error::Error,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use http::{HeaderMap, StatusCode};
use http_body_util::{Either, Full};
use hyper::body::{Body, Frame, Incoming, SizeHint};
use mesh::{endpoint_health::RequestOutcome, request::GrpcFraming};
use model::mesh::traffic::{LastError, Reason};

use super::{
    backlog::{BodyError, ReceivedBody},
    call::{RespondedCall, status_failure},
    deadline::Deadline,
    pool::Lease,
    reply::unavailable_trailers,
    request_body::UnrequestedBody,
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
    /// Set for a gRPC response that the proxy may end with a status of its own.
    pub(super) grpc: Option<GrpcFraming>,
    /// `true` once the upstream's body has failed.
    pub(super) has_failed: bool,
    _request: InProgress,
    _unrequested: Option<UnrequestedBody>,
}

impl ForwardedBody {
    pub(super) fn new(
        incoming: Incoming,
        lease: Lease,
        deadline: Option<Deadline>,
        request: InProgress,
        call: Option<RespondedCall>,
        unrequested: Option<UnrequestedBody>,
    ) -> Self {
        let incoming = ReceivedBody::new(incoming, lease.backlogs());
        let mut body = Self {
            incoming,
            lease: Some(lease),
            deadline,
            call,
            grpc: None,
            has_failed: false,
            _request: request,
            _unrequested: unrequested,
        };
        body.record_progress(false);
        body
    }

    fn count_failure(&mut self, mut error: LastError) {
        if let Some((call, lease)) = self.call.take().zip(self.lease.as_ref()) {
            error.endpoint = lease.target.address.to_string().into();
            call.fail(error);
        }
    }

    /// Ends a body that has failed. gRPC clients reconnect after `UNAVAILABLE`, which a lost
    /// connection gives them without a proxy, but they read a reset as `INTERNAL`.
    ///
    /// A partial message still gets the reset: a gRPC-Web bridge appends trailers to the body,
    /// where they would pass for the rest of the message.
    fn fail(&mut self, error: BodyError) -> Result<Frame<Bytes>, BodyError> {
        self.count_failure(failure(Reason::Reset, &error));
        self.has_failed = true;
        if let Some(lease) = &self.lease {
            lease.record_late_error();
        }
        let is_between_messages = self.grpc.take().is_some_and(GrpcFraming::is_between_messages);
        if is_between_messages && error.downcast_ref().is_some_and(is_connection_lost) {
            Ok(Frame::trailers(unavailable_trailers()))
        } else {
            Err(error)
        }
    }

    fn record_trailers(&mut self, trailers: &HeaderMap) {
        if let Some(lease) = &self.lease
            && RequestOutcome::of(StatusCode::OK, trailers) != RequestOutcome::Success
        {
            lease.record_late_error();
        }
        if let Some(error) =
            self.call.as_ref().and_then(|it| status_failure(&it.flow, 200, trailers))
        {
            self.count_failure(error);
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

/// Returns `false` for the reset of one stream, whose code is passed on to the client.
fn is_connection_lost(error: &hyper::Error) -> bool {
    !error.source().and_then(|cause| cause.downcast_ref()).is_some_and(h2::Error::is_reset)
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
        let frame = match frame.transpose() {
            Ok(frame) => frame,
            Err(error) => return Poll::Ready(Some(self.fail(error))),
        };
        if let Some(framing) = &mut self.grpc
            && let Some(data) = frame.as_ref().and_then(Frame::data_ref)
        {
            framing.advance(data);
        }
        if let Some(trailers) = frame.as_ref().and_then(Frame::trailers_ref) {
            self.record_trailers(trailers);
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
