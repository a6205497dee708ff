//! Delivery of a request to a cluster: choice of endpoint and connection, and retries.
//!
//! A request is sent again in three cases. The first two need no retry policy, because the request
//! cannot take effect twice.
//!
//! * The endpoint is unreachable, and the cluster has another.
//! * The upstream did not process the request, or it closed a pooled connection and the method is
//!   idempotent.
//! * The route's retry policy covers the outcome. The retry prefers an endpoint not yet tried.

mod sent;

use std::{
    borrow::Cow, error::Error, future::poll_fn, net::IpAddr, pin::pin, sync::Arc, task::Poll,
};

use http::{
    HeaderValue, Method, Request, Response, Uri, Version,
    header::{CONNECTION, CONTENT_LENGTH, HOST, TRANSFER_ENCODING, UPGRADE},
    request::Parts,
    uri::{Authority, Scheme},
};
use hyper::body::Incoming;
use mesh::endpoint_health::RequestOutcome;
use mesh::request::{
    CompiledRoute, FORWARDED_PROTO, Outcome, Rejection, escape_masks, has_unknown_coding,
};
use model::mesh::traffic::Reason;
use throttle::Backoff;
use tokio::time::sleep;

use self::sent::SentRequest;
use super::{
    call::Call,
    deadline::Deadline,
    pool::{Http1Connection, Lease, Pool, Requirements, SendResult},
    reply::LocalReply,
    request_body::{BodySource, RequestBody},
};
use crate::{
    connection::ConnectionContext,
    dialer::{DialError, Dialer, Selection, Target},
    flows::{failure, reason_of},
};

/// Maximum number of times that one attempt is repeated because its connection was closing.
const MAX_RESENDS: usize = 3;
/// Envoy's bounds for the random delay before a retry, which doubles with each one.
const RETRY_BACKOFF: Backoff = Backoff::from_millis(25, 250);

/// A request that has been authorized and routed.
#[derive(Debug)]
pub(super) struct Delivery<'d> {
    pub(super) head: &'d Parts,
    /// The target to send in place of the head's path.
    pub(super) verbatim_target: Option<&'d Uri>,
    pub(super) body: &'d BodySource,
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
    InvalidResponse,
    /// The client's own body failed, which says nothing about the upstream.
    InvalidBody,
}

/// The current attempt, and the endpoints of earlier ones.
struct Attempts<'c> {
    current: &'c mut Call,
    retried: Vec<Target>,
}

impl Delivery<'_> {
    /// Sends the request and waits for the head of the response. Like Envoy, counts one status in
    /// the cluster's statistics: the upstream's, or the 5xx that the proxy generates for its
    /// failure.
    pub(super) async fn run(
        &self,
        mut deadline: Option<&mut Deadline>,
        call: &mut Call,
    ) -> Result<(Response<Incoming>, Lease), LocalReply> {
        let mut attempts = Attempts { current: call, retried: Vec::new() };
        let result = {
            let mut sent = pin!(self.send_with_retries(&mut attempts));
            poll_fn(|cx| match (sent.as_mut().poll(cx), &mut deadline) {
                (Poll::Pending, Some(deadline)) => deadline.poll_expired(cx).map(Err),
                (result, _) => result,
            })
            .await
        };
        let status = match &result {
            Ok((response, _)) => Some(response.status()),
            Err(reply) => Some(reply.status_and_text().0).filter(|it| it.is_server_error()),
        };
        let cluster = call.target.as_ref().map(|target| Arc::clone(&target.cluster));
        let cluster = cluster.or_else(|| self.dialer.clusters().get(self.cluster).cloned());
        if let Some((cluster, status)) = cluster.zip(status) {
            cluster.stats.count_response(status.as_u16());
        }
        result
    }

    async fn send_with_retries(
        &self,
        attempts: &mut Attempts<'_>,
    ) -> Result<(Response<Incoming>, Lease), LocalReply> {
        let policy = &self.route.retry;
        let mut retries = 0;
        loop {
            let result = self.attempt(attempts).await;
            let outcome = match &result {
                Ok((response, _)) => Some(Outcome::Response(response.status(), response.headers())),
                Err(Failure::Dial(DialError::Failed(_))) => Some(Outcome::ConnectFailure),
                Err(Failure::Dial(_) | Failure::InvalidBody) => None,
                Err(Failure::Refused) => Some(Outcome::RefusedStream),
                Err(Failure::Reset | Failure::InvalidResponse) => Some(Outcome::Reset),
            };
            let is_retried = retries < policy.max_retries
                && outcome.is_some_and(|outcome| policy.covers(outcome))
                && self.body.rewind();
            if !is_retried {
                return result.map_err(|failure| match failure {
                    Failure::Dial(error) => {
                        attempts.current.cause = Some(Box::new(error.to_failure()));
                        error.into()
                    }
                    Failure::Refused | Failure::Reset => LocalReply::Reset,
                    Failure::InvalidResponse => LocalReply::ProtocolError,
                    Failure::InvalidBody => Rejection::BadRequest("invalid request body").into(),
                });
            }

            // Release the connection before the backoff, and prefer another endpoint for the retry.
            drop(result);
            attempts.current.cause = None;
            let failed =
                attempts.current.target.clone().filter(|it| !attempts.retried.contains(it));
            attempts.retried.extend(failed);
            let limit = RETRY_BACKOFF.delay(retries);
            Box::pin(sleep(limit.mul_f64(rand::random()))).await;
            retries += 1;
        }
    }

    async fn attempt(
        &self,
        attempts: &mut Attempts<'_>,
    ) -> Result<(Response<Incoming>, Lease), Failure> {
        let failures = &self.connections.failures;
        let mut resends = 0;
        loop {
            let required = self.requirements(resends > 0);
            let mut lease = self.lease(required, attempts).await.map_err(Failure::Dial)?;
            if lease.may_reject_version() {
                self.body.expect_resend();
            }
            let result = self.send(&mut lease, attempts.current).await;
            let target = &lease.target;
            let (is_unsent, error) = match result {
                Ok(response) if has_unknown_coding(response.headers()) => {
                    failures.warn(format_args!(
                        "invalid response from {target}: the only supported transfer coding is \
                         chunked; use Content-Encoding for compression"
                    ));
                    return Err(Failure::InvalidResponse);
                }
                Ok(response) => return Ok((response, lease)),
                Err(_) if self.body.has_failed() => return Err(Failure::InvalidBody),
                Err(error) => (error.message().is_some(), error.into_error()),
            };

            // Resend without a retry policy only if that is safe: the server did not process the
            // request, or a pooled connection was closed and the method is idempotent.
            let is_unprocessed = is_unsent || is_refused(&error) || lease.is_version_rejected();
            let is_stale = lease.is_reused && is_disconnect(&error);
            if is_unprocessed || is_stale && self.head.method.is_idempotent() {
                lease.retire();
                if resends < MAX_RESENDS && self.body.rewind() {
                    resends += 1;
                    continue;
                }
            }
            let cause = error.source().map(|cause| format!(": {cause}")).unwrap_or_default();
            failures.warn(format_args!("no response from {target}: {error}{cause}"));
            let counted = failure(classify(&error), format_args!("{error}{cause}"));
            attempts.current.cause = Some(Box::new(counted));
            return Err(if error.is_parse() {
                Failure::InvalidResponse
            } else if is_unprocessed {
                Failure::Refused
            } else {
                Failure::Reset
            });
        }
    }

    /// Obtains a connection, trying other endpoints if the first is late or unreachable.
    async fn lease(
        &self,
        required: Requirements,
        Attempts { current: call, retried }: &mut Attempts<'_>,
    ) -> Result<Lease, DialError> {
        let flow = call.counted.as_ref().map(|(flow, _)| &**flow);
        let Self { cluster, hash, .. } = *self;
        let selection = Selection { cluster, hash, retried, passthrough_name: None, flow };
        let target = call.target.insert(self.dialer.select(&selection)?);
        if let Some(lease) = self.pool.reuse(target, required) {
            return Ok(lease);
        }
        call.is_dialing = true;
        let result = Box::pin(self.pool.lease(self.dialer, &selection, target, required)).await;
        call.is_dialing = false;
        result
    }

    /// Sends the request once, and records the result in the endpoint's health.
    async fn send(&self, lease: &mut Lease, call: &mut Call) -> SendResult {
        let response = pin!(lease.send(self.request(&lease.target, lease.is_http2())));
        let is_reused = lease.is_reused;
        let Some(mut sent) = SentRequest::begin(
            &self.dialer.monitor,
            lease,
            &self.head.headers,
            &mut call.is_unanswered,
        ) else {
            return response.await;
        };
        let result = sent.wait(response).await;
        match &result {
            Ok(response) => sent.respond(RequestOutcome::of(response.status(), response.headers())),
            Err(failure) => {
                // A working endpoint also closes idle connections, and refuses surplus streams.
                let error = failure.error();
                let is_excused = self.body.has_failed()
                    || failure.message().is_some()
                    || is_refused(error)
                    || is_reused && is_disconnect(error);
                sent.finish((!is_excused).then_some(RequestOutcome::Unavailable));
            }
        }
        result
    }

    fn requirements(&self, is_resend: bool) -> Requirements {
        let head = self.head;
        let http1 = if head.headers.contains_key(UPGRADE) || self.verbatim_target.is_some() {
            Http1Connection::Dedicated
        } else if is_resend {
            Http1Connection::New
        } else {
            Http1Connection::Pooled {
                is_repeatable: head.method.is_idempotent() && self.body.is_empty(),
            }
        };
        Requirements { prefers_http2: head.version == Version::HTTP_2, http1 }
    }

    fn request(&self, target: &Target, is_http2: bool) -> Request<RequestBody> {
        let mut uri = self.verbatim_target.unwrap_or(&self.head.uri).clone();
        let mut headers = self.head.headers.clone();
        if self.head.method == Method::CONNECT {
            // Ask the server to close after its response. A server that answers 200 to any method
            // would otherwise read the tunnel's bytes as further requests.
            headers.insert(CONNECTION, HeaderValue::from_static("close"));
        }
        if self.route.rewrites_host
            && let Some(host) = target.host().filter(|host| host.parse::<IpAddr>().is_err())
            && let Ok(host) = HeaderValue::from_bytes(host.as_bytes())
        {
            headers.insert(HOST, host);
        }
        if is_http2 {
            // HTTP/2 carries the scheme and the host in pseudo-headers, which hyper takes from the
            // URI.
            let is_https = headers.get(FORWARDED_PROTO).is_some_and(|proto| proto == "https");
            let host =
                headers.remove(HOST).and_then(|host| Authority::try_from(host.as_bytes()).ok());
            let mut parts = uri.into_parts();
            if let Some(Cow::Owned(escaped)) =
                self.head.uri.path_and_query().map(|it| escape_masks(it.as_str()))
            {
                parts.path_and_query = escaped.parse().ok();
            }
            parts.scheme = Some(if is_https { Scheme::HTTPS } else { Scheme::HTTP });
            parts.authority = host.or_else(|| Some(Authority::from_static("localhost")));
            // All three parts are set, so the fallback is never used.
            uri = Uri::from_parts(parts).unwrap_or_else(|_| self.head.uri.clone());
        } else if !self.body.is_empty() && !headers.contains_key(CONTENT_LENGTH) {
            // Without the header, hyper would drop the body of a GET request.
            headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        let mut request = Request::new(self.body.body());
        *request.version_mut() = if is_http2 { Version::HTTP_2 } else { Version::HTTP_11 };
        *request.method_mut() = self.head.method.clone();
        *request.uri_mut() = uri;
        *request.headers_mut() = headers;
        self.body.forward_expectation(&mut request, target);
        request
    }
}

fn classify(error: &hyper::Error) -> Reason {
    // Look for a TLS error in the request's failure too, because in TLS 1.3 the rejection of this
    // proxy's certificate arrives after the handshake.
    let io = error.source().and_then(|cause| cause.downcast_ref());
    if error.is_parse() {
        Reason::Protocol
    } else if io.map(reason_of) == Some(Reason::Tls) {
        Reason::Tls
    } else {
        Reason::Reset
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
