//! Counts a request in its flow, with the reason if it failed.

use std::{sync::Arc, time::Instant};

use http::{HeaderMap, Response};
use mesh::traffic::response_failure;
use model::mesh::traffic::{LastError, Reason};

use super::reply::LocalReply;
use crate::{
    access_log::Record,
    dialer::Target,
    flows::{FlowStats, failure},
};

/// A request that awaits the head of its response. Dropping it then means that the caller gave up.
#[derive(Debug)]
pub(super) struct Call {
    counted: Option<(Arc<FlowStats>, Instant)>,
    /// The request's number in its flow.
    number: u64,
    /// The endpoint of the current attempt.
    pub(super) target: Option<Target>,
    /// The failure of the current attempt, if more is known about it than its [`LocalReply`] says.
    pub(super) cause: Option<Box<LastError>>,
    pub(super) record: Record,
}

impl Call {
    pub(super) fn begin(flow: Option<Arc<FlowStats>>) -> Self {
        let number = flow.as_ref().map_or(0, |flow| flow.begin_request());
        Self {
            counted: flow.map(|flow| (flow, Instant::now())),
            number,
            target: None,
            cause: None,
            record: Record::default(),
        }
    }

    /// Counts the next hop's response. Returns the flow of a success, whose body may yet fail.
    pub(super) fn respond<B>(&mut self, response: &Response<B>) -> Option<Arc<FlowStats>> {
        let (flow, started_at) = self.counted.take()?;
        let error = status_failure(&flow, response.status().as_u16(), response.headers());
        let error = error.map(|error| self.locate(error));
        let latency = Instant::now().duration_since(started_at);
        flow.record_response(self.number, latency, error, response.status().is_client_error())
            .then_some(flow)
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
                Some(self.locate(failure(Reason::Canceled, detail))),
            );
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
