//! A request's part in the health of its endpoint and its connection.

use std::{pin::Pin, sync::Arc, time::Duration};

use http::HeaderMap;
use mesh::{endpoint_health::RequestOutcome, request::is_grpc};
use tokio::time::timeout;

use crate::{cluster::now, dialer::Monitor, http::pool::Lease};

/// A request that awaits the head of its response. Dropping it means that the caller has left.
#[derive(Debug)]
pub(super) struct SentRequest<'r> {
    monitor: &'r Arc<Monitor>,
    lease: &'r mut Lease,
    headers: &'r HeaderMap,
    /// Set if the caller leaves while the endpoint or the connection is silent.
    is_unanswered: &'r mut bool,
    sent_at: Duration,
    /// The count of the reads of an HTTP/2 connection at that time.
    reads: u64,
    response_delay: Duration,
    has_ended: bool,
}

impl<'r> SentRequest<'r> {
    /// Returns `None` for a request to the application, which has no alternative.
    pub(super) fn begin(
        monitor: &'r Arc<Monitor>,
        lease: &'r mut Lease,
        headers: &'r HeaderMap,
        is_unanswered: &'r mut bool,
    ) -> Option<Self> {
        let response_delay =
            monitor.update_endpoint(&lease.target, |state, to| state.begin_request(to))?;
        let reads = lease.link().map_or(0, |link| link.reads());
        Some(Self {
            monitor,
            lease,
            is_unanswered,
            headers,
            sent_at: now(),
            reads,
            response_delay,
            has_ended: false,
        })
    }

    /// Waits for `response`, and verifies the endpoint or the connection once if that is late.
    pub(super) async fn wait<F: Future>(&mut self, mut response: Pin<&mut F>) -> F::Output {
        if let Ok(output) = timeout(self.response_delay, &mut response).await {
            return output;
        }
        self.verify();
        response.await
    }

    pub(super) fn respond(self, outcome: RequestOutcome) {
        if let Some(link) = self.lease.link() {
            link.record_response();
        }
        self.finish(Some(outcome));
    }

    /// `outcome` is `None` if the result says nothing about the endpoint.
    pub(super) fn finish(mut self, outcome: Option<RequestOutcome>) {
        self.has_ended = true;
        let target = &self.lease.target;
        let counts_streams =
            target.cluster.health.as_ref().is_some_and(|it| it.policy.counts_streams());
        self.monitor.update_endpoint(target, |state, to| {
            if let Some(outcome) = outcome {
                state.record_outcome(to, outcome, self.sent_at, now(), rand::random);
            }
            if !counts_streams {
                state.end_request(to);
            }
        });
        if counts_streams {
            self.lease.end_request_on_drop();
        }
    }

    fn verify(&self) {
        let Self { monitor, lease, sent_at, .. } = self;
        match lease.link() {
            Some(link) if lease.target.is_proxy() && !link.is_silent() => {
                link.verify(self.reads, is_grpc(self.headers))
            }
            _ => {
                // A probe without TLS reaches the application, so it must be able to spare calls.
                let cluster = &lease.target.cluster;
                let has_alternatives =
                    cluster.health.as_ref().is_some_and(|it| it.has_alternatives());
                if has_alternatives || cluster.tls.is_some() {
                    monitor.update_endpoint(&lease.target, |state, to| {
                        state.record_missing_response(to, *sent_at, now());
                    });
                }
            }
        }
        if lease.link().is_none_or(|link| link.reads() == self.reads) {
            lease.close_unverified(now().saturating_sub(*sent_at));
        }
    }
}

impl Drop for SentRequest<'_> {
    fn drop(&mut self) {
        if self.has_ended {
            return;
        }
        self.verify();
        let is_reachable = self.monitor.update_endpoint(&self.lease.target, |state, to| {
            state.end_request(to);
            state.is_reachable(to)
        });
        *self.is_unanswered =
            is_reachable == Some(false) || self.lease.link().is_some_and(|link| link.is_silent());
    }
}
