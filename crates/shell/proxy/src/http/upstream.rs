//! Delivery of a request to a cluster: choice of endpoint and connection, and retries.
//!
//! A request is sent again in three cases. The first two need no retry policy, because the request
//! cannot take effect twice.
//!
//! * The endpoint is unreachable, and the cluster has another.
//! * The upstream did not process the request, or it closed a pooled connection and the method is
//!   idempotent.
//! * The route's retry policy covers the outcome.

use std::{error::Error, net::IpAddr, sync::Arc, time::Duration};

use http::{
    HeaderValue, Request, Response, Uri, Version,
    header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
    uri::{Authority, Scheme},
};
use hyper::body::Incoming;
use mesh::request::{CompiledRoute, FORWARDED_PROTO, Outcome};
use tokio::time::sleep;

use super::{
    pool::{Lease, Need, Pool},
    reply::LocalReply,
    request_body::{BodySource, RequestBody},
};
use crate::{
    connection::ConnectionContext,
    dialer::{DialError, Dialer, Target},
};

/// Maximum number of times that one attempt is repeated because its connection was closing.
const MAX_RESENDS: usize = 3;
/// Envoy's bounds for the random delay before a retry, which doubles with each one.
const BASE_BACKOFF: Duration = Duration::from_millis(25);
const MAX_BACKOFF: Duration = Duration::from_millis(250);

/// A request that has been authorized and routed.
#[derive(Debug)]
pub(super) struct Delivery<'d> {
    pub(super) head: &'d Parts,
    pub(super) body: BodySource,
    pub(super) route: &'d CompiledRoute,
    pub(super) cluster: &'d str,
    pub(super) hash: Option<u64>,
    pub(super) dialer: &'d Dialer,
    pub(super) pool: &'d Arc<Pool>,
    pub(super) connections: &'d ConnectionContext,
}

enum Failure {
    Dial(DialError),
    Refused,
    Reset,
}

impl Delivery<'_> {
    pub(super) async fn run(&self) -> Result<(Response<Incoming>, Lease), LocalReply> {
        let policy = &self.route.retry;
        let mut retries = 0;
        loop {
            let result = self.attempt().await;
            let outcome = match &result {
                Ok((response, _)) => Some(Outcome::Response(response.status(), response.headers())),
                Err(Failure::Dial(DialError::Failed(_))) => Some(Outcome::ConnectFailure),
                Err(Failure::Dial(_)) => None,
                Err(Failure::Refused) => Some(Outcome::RefusedStream),
                Err(Failure::Reset) => Some(Outcome::Reset),
            };
            let is_retried = retries < policy.max_retries
                && outcome.is_some_and(|outcome| policy.covers(outcome))
                && self.body.rewind();
            if !is_retried {
                return result.map_err(|failure| match failure {
                    Failure::Dial(error) => error.into(),
                    Failure::Refused | Failure::Reset => LocalReply::Reset,
                });
            }
            drop(result);
            let limit = BASE_BACKOFF.saturating_mul(2_u32.saturating_pow(retries)).min(MAX_BACKOFF);
            Box::pin(sleep(limit.mul_f64(rand::random()))).await;
            retries += 1;
        }
    }

    async fn attempt(&self) -> Result<(Response<Incoming>, Lease), Failure> {
        let mut resends = 0;
        loop {
            let need = self.need(resends > 0);
            let mut lease = self.lease(need).await.map_err(Failure::Dial)?;
            let request = self.request(&lease.target, need);
            let (is_unsent, error) = match lease.send(request).await {
                Ok(response) => {
                    lease.target.stats().count_response(response.status().as_u16());
                    return Ok((response, lease));
                }
                Err(error) => (error.message().is_some(), error.into_error()),
            };
            let is_unprocessed = is_unsent || is_refused(&error);
            let is_stale = lease.is_reused && is_disconnect(&error);
            let may_resend = is_unprocessed || is_stale && self.head.method.is_idempotent();
            if resends < MAX_RESENDS && may_resend && self.body.rewind() {
                lease.retire();
                resends += 1;
                continue;
            }
            // An error in the client's own body says nothing about the upstream.
            if !error.is_user() {
                let target = &lease.target;
                let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
                self.connections
                    .failures
                    .warn(format_args!("no response from {target}: {error}{cause}"));
            }
            return Err(if is_unprocessed { Failure::Refused } else { Failure::Reset });
        }
    }

    /// Obtains a connection, trying other endpoints if the first is unreachable.
    async fn lease(&self, need: Need) -> Result<Lease, DialError> {
        let select = |tried: &[Target]| match self.hash {
            Some(hash) => self.dialer.select_by_hash(self.cluster, hash, tried),
            None => self.dialer.select(self.cluster, tried),
        };
        let (mut target, mut tried) = (select(&[])?, Vec::new());
        loop {
            let error = match self.pool.lease(self.dialer, &target, need).await {
                Err(error @ DialError::Failed(_)) => error,
                result => return result,
            };
            tried.push(target);
            match select(&tried) {
                Ok(next) if tried.len() < self.connections.limits.max_dial_attempts => {
                    target = next;
                }
                _ => return Err(error),
            }
        }
    }

    /// Keeps the client's HTTP version, whatever protocol the service declares. Proxies accept both
    /// versions, and an application may speak only the one that its clients use.
    fn need(&self, is_resend: bool) -> Need {
        let head = self.head;
        if head.headers.contains_key(UPGRADE) {
            Need::Upgrade
        } else if head.version == Version::HTTP_2 {
            Need::Http2
        } else if is_resend {
            Need::NewHttp1
        } else {
            Need::Http1 { is_repeatable: head.method.is_idempotent() && self.body.is_empty() }
        }
    }

    fn request(&self, target: &Target, need: Need) -> Request<RequestBody> {
        let (mut uri, mut headers) = (self.head.uri.clone(), self.head.headers.clone());
        if self.route.rewrites_host
            && let Some(host) = target.host().filter(|host| host.parse::<IpAddr>().is_err())
            && let Ok(host) = HeaderValue::from_str(host)
        {
            headers.insert(HOST, host);
        }
        if need == Need::Http2 {
            let is_https = headers.get(FORWARDED_PROTO).is_some_and(|proto| proto == "https");
            let host =
                headers.remove(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
            let mut parts = uri.into_parts();
            parts.scheme = Some(if is_https { Scheme::HTTPS } else { Scheme::HTTP });
            parts.authority = host.or_else(|| Some(Authority::from_static("localhost")));
            // All three parts are set, so the fallback is never used.
            uri = Uri::from_parts(parts).unwrap_or_else(|_| self.head.uri.clone());
        } else if !self.body.is_empty() && !headers.contains_key(CONTENT_LENGTH) {
            // Without the header, hyper would drop the body of a GET request.
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        let mut request = Request::new(self.body.body());
        *request.version_mut() =
            if need == Need::Http2 { Version::HTTP_2 } else { Version::HTTP_11 };
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        request
    }
}

fn http2_cause(error: &hyper::Error) -> Option<&h2::Error> {
    error.source()?.downcast_ref()
}

/// Returns `true` if an HTTP/2 server reported that it did not process the request.
fn is_refused(error: &hyper::Error) -> bool {
    http2_cause(error).is_some_and(|cause| {
        let unprocessed =
            if cause.is_go_away() { h2::Reason::NO_ERROR } else { h2::Reason::REFUSED_STREAM };
        cause.is_remote() && cause.reason() == Some(unprocessed)
    })
}

fn is_disconnect(error: &hyper::Error) -> bool {
    let is_io = error.source().is_some_and(|cause| cause.is::<std::io::Error>());
    is_io || error.is_incomplete_message() || error.is_canceled() || error.is_closed()
}
