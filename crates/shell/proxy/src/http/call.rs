//! Counts a request in its flow, with the reason if it failed.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use http::{
    HeaderMap, Response,
    header::{ACCEPT, CONTENT_TYPE},
};
use hyper::body::{Body, Incoming};
use mesh::traffic::{BodyKind, PROMPT_TIME, response_failure};
use model::mesh::traffic::{LastError, Reason};

use super::reply::LocalReply;
use crate::{
    access_log::Record,
    dialer::Target,
    flows::{BodyProgress, FlowStats, Usage, failure},
};

/// Size of a request's body from which it may take long to send, in bytes.
const UPLOAD_BYTES: u64 = 64 << 10;

/// A request that awaits the head of its response. Dropping it then means that the caller gave up.
#[derive(Debug)]
pub(super) struct Call {
    pub(super) counted: Option<(Arc<FlowStats>, Instant)>,
    /// The request's number in its flow.
    number: u64,
    /// The endpoint of the current attempt.
    pub(super) target: Option<Target>,
    /// The failure of the current attempt, if more is known about it than its [`LocalReply`] says.
    pub(super) cause: Option<Box<LastError>>,
    pub(super) is_dialing: bool,
    /// `true` if the endpoint or the connection was silent when the attempt was dropped.
    pub(super) is_unanswered: bool,
    pub(super) record: Record,
    pub(super) usage: Option<Arc<Usage>>,
}

impl Call {
    pub(super) fn begin(
        flow: Option<Arc<FlowStats>>,
        headers: &HeaderMap,
        body: &Incoming,
    ) -> Self {
        // The body of a gRPC call has no length, so it counts as an upload.
        let is_open_ended = || {
            let is_upload = body.size_hint().exact().is_none_or(|bytes| bytes > UPLOAD_BYTES);
            is_upload || headers.get(ACCEPT).is_some_and(|value| value == "text/event-stream")
        };
        let number = flow.as_ref().map_or(0, |flow| flow.begin_request(is_open_ended()));
        Self {
            usage: flow.as_ref().and_then(|flow| flow.usage.clone()),
            counted: flow.map(|flow| (flow, Instant::now())),
            number,
            target: None,
            cause: None,
            is_dialing: false,
            is_unanswered: false,
            record: Record::default(),
        }
    }

    /// Notes the head of the next hop's response. Returns the call unless that is a failure.
    pub(super) fn respond(
        &mut self,
        response: &Response<Incoming>,
        is_upgraded: bool,
    ) -> Option<RespondedCall> {
        let (flow, started_at) = self.counted.take()?;
        let responded_at = Instant::now();
        let latency = responded_at.duration_since(started_at);
        if let Some(error) = status_failure(&flow, response.status().as_u16(), response.headers()) {
            flow.record_response(latency, Some(self.locate(error)), false);
            return None;
        }
        let is_4xx = response.status().is_client_error();
        let body = response.body();
        let kind = if body.size_hint().exact().is_some() {
            BodyKind::Sized
        } else {
            let content_type = response.headers().get(CONTENT_TYPE);
            BodyKind::of(false, content_type.and_then(|it| it.to_str().ok()).unwrap_or_default())
        };
        let is_decided = is_4xx || is_upgraded || body.is_end_stream() || kind == BodyKind::Stream;
        let unfinished = self.target.as_ref().filter(|_| !is_decided).map(|target| {
            let (progress, began_at) = flow.begin_body(latency, kind, target.address.clone());
            let max_pause = Duration::ZERO;
            Unfinished { progress, kind, began_at, responded_at, awaited_at: None, max_pause }
        });
        if unfinished.is_none() {
            flow.record_response(latency, None, is_4xx);
        }
        Some(RespondedCall { flow, unfinished })
    }

    pub(super) fn reply(&mut self, reply: &LocalReply) {
        let Some((flow, started_at)) = self.counted.take() else { return };
        let (status, text) = reply.status_and_text();
        let error = reply.reason().map(|reason| {
            let error = self.cause.take().map_or_else(|| failure(reason, text), |cause| *cause);
            self.locate(LastError { http_status: Some(status.as_u16()), ..error })
        });
        flow.record_unanswered(self.number, Some(Instant::now().duration_since(started_at)), error);
    }

    /// Blames the path instead of the caller or the application, if the path is known to be silent.
    fn cancellation_reason(&self) -> Reason {
        match self.target.as_ref().filter(|_| self.is_dialing).and_then(Target::health) {
            Some((health, address)) if !health.is_reachable(address) => Reason::ConnectTimeout,
            _ if self.is_unanswered => Reason::Unanswered,
            _ => Reason::Canceled,
        }
    }

    fn locate(&self, error: LastError) -> LastError {
        let endpoint = self.target.as_ref().map(|target| target.address.to_string().into());
        LastError { endpoint: endpoint.unwrap_or_default(), ..error }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        if let Some(target) = &self.target {
            self.record.set_target(target);
        }
        if let Some((flow, started_at)) = self.counted.take() {
            let detail = format!(
                "the caller gave up after {:.1?}",
                Instant::now().duration_since(started_at)
            );
            flow.record_unanswered(
                self.number,
                None,
                Some(self.locate(failure(self.cancellation_reason(), detail))),
            );
        }
    }
}

/// A call whose response has begun, and may yet fail.
#[derive(Debug)]
pub(super) struct RespondedCall {
    pub(super) flow: Arc<FlowStats>,
    /// `None` once the call has been counted as a success, which a stream is from its start.
    unfinished: Option<Unfinished>,
}

#[derive(Debug)]
struct Unfinished {
    progress: BodyProgress,
    kind: BodyKind,
    /// The time of the head, on the flow's clock.
    began_at: Duration,
    responded_at: Instant,
    /// Set while the body waits for the next hop.
    awaited_at: Option<Instant>,
    max_pause: Duration,
}

impl RespondedCall {
    /// Notes that the next hop has no more data yet.
    pub(super) fn wait(&mut self) {
        if let Some(body) = self.unfinished.as_mut().filter(|body| body.awaited_at.is_none()) {
            body.awaited_at = Some(Instant::now());
            body.progress.toggle();
        }
    }

    /// Notes data of the body, or its end.
    pub(super) fn advance(&mut self, is_complete: bool) {
        let Some(body) = &mut self.unfinished else { return };
        if body.awaited_at.is_some() {
            body.progress.toggle();
        }
        let awaited_at = body.awaited_at.take();
        let age = (body.kind == BodyKind::Unsized)
            .then(|| Instant::now().duration_since(body.responded_at));
        // A body without a length that is still arriving after a while is a stream.
        if is_complete || age.is_some_and(|age| age >= PROMPT_TIME) {
            self.unfinished = None;
            self.flow.record_body(age);
        } else if let Some(awaited_at) = awaited_at {
            body.max_pause = body.max_pause.max(Instant::now().duration_since(awaited_at));
        }
    }

    /// Notes that the caller has left. Returns the failure if it has given up on a stalled body.
    pub(super) fn abandon(&mut self) -> Option<LastError> {
        let body = self.unfinished.as_ref()?;
        let waited = body.awaited_at.map_or(Duration::ZERO, |at| Instant::now().duration_since(at));
        // A download that a caller cancels during one of its usual pauses has not stalled.
        let silence = waited.saturating_sub(2 * body.max_pause);
        if self.flow.is_abandoned(body.kind, silence, body.began_at) {
            let detail = format!("the caller gave up after the response stopped for {waited:.1?}");
            return Some(failure(Reason::Stalled, detail));
        }
        self.unfinished = None;
        self.flow.record_body(None);
        None
    }

    pub(super) fn fail(self, error: LastError) {
        if self.unfinished.is_some() {
            self.flow.record_failure(error);
        } else {
            self.flow.record_late_failure(error);
        }
    }
}

/// Classifies a response by its status, and by its headers or trailers.
pub(super) fn status_failure(
    flow: &FlowStats,
    status: u16,
    fields: &HeaderMap,
) -> Option<LastError> {
    static GRPC_STATUS: http::HeaderName = http::HeaderName::from_static("grpc-status");
    let code = fields.get(&GRPC_STATUS).and_then(|value| value.to_str().ok()?.parse().ok());
    let reason = response_failure(status, code, flow.reaches_application)?;
    Some(match code.filter(|_| status == 200) {
        Some(code) => failure(reason, format_args!("gRPC status {code}")),
        None => LastError { http_status: Some(status), ..failure(reason, "") },
    })
}
