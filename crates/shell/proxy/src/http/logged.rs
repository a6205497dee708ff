//! The access log's facts about a request, which is logged when its response has ended.

use std::{
    pin::Pin,
    sync::Arc,
    task::{Context, Poll, ready},
};

use bytes::Bytes;
use http::{Request, Response, Version, header::HOST};
use http_body_util::Either;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use mesh::request::unmask;

use super::{backlog::BodyError, call::Call, reply::LocalReply, response_body::ResponseBody};
use crate::{
    access_log::{AccessLog, Record},
    flows::Usage,
    logged_connection::Origin,
};

/// Starts the record, with the request as the caller sent it.
pub(super) fn begin(log: &Arc<AccessLog>, origin: &Origin, request: &Request<Incoming>) -> Record {
    let mut record = log.begin(|entry| {
        origin.fill(entry);
        entry.protocol = match request.version() {
            Version::HTTP_2 => "HTTP/2",
            Version::HTTP_10 => "HTTP/1.0",
            _ => "HTTP/1.1",
        };
        entry.method = request.method().to_string();
        let uri = request.uri();
        let host = || request.headers().get(HOST)?.to_str().ok();
        let authority = uri.authority().map(|it| it.as_str()).or_else(host);
        entry.authority = authority.unwrap_or_default().to_owned();
        entry.path = unmask(uri.path_and_query().map_or("", |it| it.as_str())).into_owned();
        entry.request_headers = request.headers().clone();
    });
    // This outcome remains if the request is dropped before it has a response.
    record.set_outcome("DC", "downstream_remote_disconnect");
    record
}

/// Completes the record of `call` with its `result`, in Envoy's terms.
pub(super) fn finish(call: &mut Call, result: Result<(), &LocalReply>) -> Record {
    let mut record = std::mem::take(&mut call.record);
    let (flags, details) = match result {
        Ok(()) => ("", "via_upstream"),
        Err(LocalReply::Rejected(_)) => ("", "invalid_request"),
        Err(LocalReply::Denied(_)) => ("", "rbac_access_denied"),
        Err(LocalReply::RateLimited) => ("RL", "local_rate_limited"),
        Err(LocalReply::NoRoute) => ("NR", "route_not_found"),
        Err(LocalReply::Closed) => ("NR", "listener_closed"),
        Err(LocalReply::NoUpstream) => ("UH", "no_healthy_upstream"),
        Err(LocalReply::ConnectFailure) => ("UF", "upstream_reset_before_response_started"),
        Err(LocalReply::Overflow) => ("UO", "upstream_reset_before_response_started"),
        Err(LocalReply::Reset) => ("UC", "upstream_reset_before_response_started"),
        Err(LocalReply::ProtocolError) => ("UPE", "upstream_reset_before_response_started"),
        Err(LocalReply::Timeout) => ("UT", "response_timeout"),
        Err(LocalReply::IdleTimeout | LocalReply::RequestStalled) => ("SI", "stream_idle_timeout"),
    };
    record.set_outcome(flags, details);
    if let Some(target) = &call.target {
        record.set_target(target);
    }
    let has_failed = result.is_err_and(|reply| !matches!(reply, LocalReply::Denied(_)));
    if let Some(cause) = call.cause.as_ref().filter(|_| has_failed) {
        record.edit(|entry| entry.connect_failure = cause.detail.to_string());
    }
    record
}

#[derive(Debug)]
pub(super) struct LoggedBody {
    inner: ResponseBody,
    record: Record,
    usage: Option<Arc<Usage>>,
}

impl LoggedBody {
    pub(super) fn wrap(
        response: Response<ResponseBody>,
        mut record: Record,
        usage: Option<Arc<Usage>>,
    ) -> Response<Self> {
        record.edit(|entry| {
            entry.status = response.status().as_u16();
            entry.response_headers = response.headers().clone();
        });
        response.map(|inner| Self { inner, record, usage })
    }
}

impl Body for LoggedBody {
    type Data = Bytes;
    type Error = BodyError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BodyError>>> {
        let frame = ready!(Pin::new(&mut self.inner).poll_frame(cx));
        let has_failed = matches!(&self.inner, Either::Left(forwarded) if forwarded.has_failed);
        if has_failed || matches!(frame, Some(Err(_))) {
            self.record.set_outcome("UC", "upstream_reset_after_response_started");
        }
        match frame.as_ref().and_then(|frame| frame.as_ref().ok()?.data_ref()) {
            Some(data) => {
                self.record.edit(|entry| entry.bytes_sent += data.len() as u64);
                if let Some(usage) = &self.usage {
                    usage.add(0, data.len() as u64);
                }
            }
            None => self.record = Record::default(),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.inner.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.inner.size_hint()
    }
}

impl Drop for LoggedBody {
    fn drop(&mut self) {
        if matches!(&self.inner, Either::Left(forwarded) if !forwarded.is_end_stream()) {
            self.record.set_outcome("DC", "downstream_remote_disconnect");
        }
    }
}
