//! Responses that the proxy generates. Clients match on Envoy's statuses and texts, so these are
//! the same.

use bytes::Bytes;
use http::{
    HeaderMap, HeaderValue, Response, StatusCode,
    header::{CONTENT_TYPE, LOCATION},
};
use mesh::request::{Rejection, unmask};
use model::mesh::traffic::Reason;

use crate::dialer::DialError;

/// The reason that a request gets no response from an upstream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum LocalReply {
    Rejected(Rejection),
    Denied(Reason),
    RateLimited,
    NoRoute,
    /// The proxy is suspended, or the filter chain no longer serves HTTP.
    Closed,
    NoUpstream,
    ConnectFailure,
    Overflow,
    Reset,
    /// The upstream sent an invalid response, or switched protocols without being asked to.
    ProtocolError,
    Timeout,
    IdleTimeout,
    /// The idle timeout expired while the client was sending the request.
    RequestStalled,
}

impl From<Rejection> for LocalReply {
    fn from(rejection: Rejection) -> Self {
        Self::Rejected(rejection)
    }
}

impl From<DialError> for LocalReply {
    fn from(error: DialError) -> Self {
        match error {
            DialError::Unavailable(_) => Self::NoUpstream,
            DialError::Overflow => Self::Overflow,
            DialError::Failed(_) | DialError::ShuttingDown => Self::ConnectFailure,
        }
    }
}

macro_rules! reset {
    ($reason:literal) => {
        concat!(
            "upstream connect error or disconnect/reset before headers. reset reason: ",
            $reason
        )
    };
}

impl LocalReply {
    /// Returns the reason under which the call counts as failed, or `None` for a redirect.
    pub(super) const fn reason(&self) -> Option<Reason> {
        Some(match self {
            Self::Rejected(Rejection::Redirect(_)) => return None,
            Self::Rejected(_) => Reason::InvalidRequest,
            Self::Denied(reason) => *reason,
            Self::RateLimited => Reason::RateLimited,
            Self::NoRoute => Reason::NoRoute,
            Self::Closed => Reason::Other,
            Self::NoUpstream => Reason::NoHealthyEndpoint,
            Self::ConnectFailure => Reason::ConnectFailed,
            Self::Overflow => Reason::UpstreamLimit,
            Self::Reset => Reason::Reset,
            Self::ProtocolError => Reason::Protocol,
            Self::Timeout => Reason::RequestTimeout,
            Self::IdleTimeout | Self::RequestStalled => Reason::IdleTimeout,
        })
    }

    pub(super) const fn status_and_text(&self) -> (StatusCode, &'static str) {
        const UNAVAILABLE: StatusCode = StatusCode::SERVICE_UNAVAILABLE;
        match self {
            Self::Rejected(Rejection::BadRequest(text)) => (StatusCode::BAD_REQUEST, text),
            Self::Rejected(Rejection::Redirect(_)) => (StatusCode::TEMPORARY_REDIRECT, ""),
            Self::Rejected(Rejection::NoPath) | Self::NoRoute => (StatusCode::NOT_FOUND, ""),
            Self::Denied(_) => (StatusCode::FORBIDDEN, "RBAC: access denied"),
            Self::RateLimited => (StatusCode::TOO_MANY_REQUESTS, "local_rate_limited"),
            Self::Closed => (UNAVAILABLE, "the proxy is suspended, or its listener is closed"),
            Self::NoUpstream => (UNAVAILABLE, "no healthy upstream"),
            Self::ConnectFailure => (UNAVAILABLE, reset!("remote connection failure")),
            Self::Overflow => (UNAVAILABLE, reset!("overflow")),
            Self::Reset => (UNAVAILABLE, reset!("connection termination")),
            Self::ProtocolError => (StatusCode::BAD_GATEWAY, reset!("protocol error")),
            Self::Timeout | Self::IdleTimeout => {
                (StatusCode::GATEWAY_TIMEOUT, "upstream request timeout")
            }
            Self::RequestStalled => (StatusCode::REQUEST_TIMEOUT, "stream timeout"),
        }
    }

    /// Builds the response. A gRPC client gets the status in headers, as its protocol requires.
    pub(super) fn to_response(&self, is_grpc: bool) -> Response<Bytes> {
        let (status, text) = self.status_and_text();
        let mut response = Response::new(Bytes::new());
        let headers = response.headers_mut();
        if is_grpc {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
            headers.insert("grpc-status", grpc_status(status).into());
            headers.insert("grpc-message", HeaderValue::from_static(text));
            return response;
        }
        if let Self::Rejected(Rejection::Redirect(target)) = self
            && let Ok(location) = HeaderValue::from_bytes(unmask(target.as_str()).as_bytes())
        {
            headers.insert(LOCATION, location);
        }
        if !text.is_empty() {
            headers.insert(CONTENT_TYPE, HeaderValue::from_static("text/plain"));
        }
        *response.status_mut() = status;
        response.map(|_| Bytes::from_static(text.as_bytes()))
    }
}

/// Returns the trailers of a gRPC stream whose upstream connection was lost.
pub(super) fn unavailable_trailers() -> HeaderMap {
    let mut trailers = HeaderMap::new();
    trailers.insert("grpc-status", grpc_status(StatusCode::SERVICE_UNAVAILABLE).into());
    let message = HeaderValue::from_static("upstream connection lost during the response");
    trailers.insert("grpc-message", message);
    trailers
}

/// Maps a status as the gRPC specification does.
const fn grpc_status(status: StatusCode) -> u16 {
    const UNKNOWN: u16 = 2;
    const PERMISSION_DENIED: u16 = 7;
    const UNIMPLEMENTED: u16 = 12;
    const INTERNAL: u16 = 13;
    const UNAVAILABLE: u16 = 14;
    match status.as_u16() {
        400 => INTERNAL,
        403 => PERMISSION_DENIED,
        404 => UNIMPLEMENTED,
        429 | 502..=504 => UNAVAILABLE,
        _ => UNKNOWN,
    }
}
