//! The classes of HTTP results that affect an endpoint's health differently.

use http::{HeaderMap, HeaderName, StatusCode, header::RETRY_AFTER};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RequestOutcome {
    Success,
    /// The application works, and has rejected the request.
    ClientError,
    /// A denial or a rate limit, which may come from a proxy and so proves nothing.
    Denied,
    /// An error that only a `PassiveHealthCheck` counts.
    ServerError,
    /// A reset, or a status from 502 to 504 without `Retry-After`.
    Unavailable,
}

impl RequestOutcome {
    /// Classifies a response by its status, and by its headers or trailers.
    pub fn of(status: StatusCode, fields: &HeaderMap) -> Self {
        match status.as_u16() {
            200 => Self::of_grpc(fields),
            401 | 403 | 408 | 429 => Self::Denied,
            502..=504 if !fields.contains_key(RETRY_AFTER) => Self::Unavailable,
            400..500 => Self::ClientError,
            500.. => Self::ServerError,
            _ => Self::Success,
        }
    }

    fn of_grpc(fields: &HeaderMap) -> Self {
        static GRPC_STATUS: HeaderName = HeaderName::from_static("grpc-status");
        let Some(code) = fields.get(&GRPC_STATUS) else { return Self::Success };
        // Proxies send both their 429 and their 503 as `UNAVAILABLE`, with Envoy's texts.
        let message = fields.get("grpc-message").map(|it| it.as_bytes()).unwrap_or_default();
        match code.as_bytes() {
            b"0" => Self::Success,
            b"14" if message == b"local_rate_limited" => Self::Denied,
            b"14" if message.starts_with(b"upstream connect error") => Self::Unavailable,
            b"7" | b"8" | b"16" => Self::Denied,
            b"2" | b"4" | b"12" | b"13" | b"14" | b"15" => Self::ServerError,
            _ => Self::ClientError,
        }
    }
}
