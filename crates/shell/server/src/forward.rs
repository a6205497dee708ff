//! Sends a request to another agent, and holds and retries it while servers change.
//!
//! The agent that received a request from its client owns the only retry loop, [`Hold::run`]. It
//! retries for every transient cause (no leader, a refused or lost connection, a deposed leader)
//! until `rpc_hold_timeout`. A server that passes on a client agent's request makes one attempt,
//! [`Forwarder::once`], so that retries do not multiply.
//!
//! A [`Route`] chooses the target: the leader for a follower, any server for a client agent. An
//! attempt is abandoned as soon as the route prefers another target. Once an attempt may have taken
//! effect, no error of that request claims that nothing happened.

mod codec;
mod credentials;
mod hold;
mod leader_route;

use std::{net::SocketAddr, sync::Arc, time::Duration};

use metrics::Metrics;
use model::Caller;
use rpc::{CallError, Lane, RejectionKind};
use serde::{Serialize, de::DeserializeOwned};

use crate::{RpcError, links::ClusterLinks};

pub(crate) use codec::{decode, encode, unary, unary_up_to};
pub(crate) use credentials::Credentials;
pub(crate) use hold::{Attempt, Effect, Failure, Hold, Route};
pub(crate) use leader_route::{Leader, LeaderRoute};

/// Maximum time for which [`Forwarder::once`] waits for a target. It spares the sender of the
/// request a few retries at the end of an election.
const SINGLE_ATTEMPT_WAIT: Duration = Duration::from_millis(500);

/// A client agent's choice of server.
pub(crate) trait ServerRoute: Route<Target = SocketAddr> {
    /// Returns the highest store index that any server has reported.
    fn known_index(&self) -> u64;

    /// Records a store index that a server has reported.
    fn observe_index(&self, index: u64);
}

/// Sends requests to other agents. Clones share the connections.
#[derive(Clone, Debug)]
pub(crate) struct Forwarder {
    links: ClusterLinks,
    hold_timeout: Duration,
    metrics: Arc<Metrics>,
}

impl Forwarder {
    pub(crate) const fn new(
        links: ClusterLinks,
        hold_timeout: Duration,
        metrics: Arc<Metrics>,
    ) -> Self {
        Self { links, hold_timeout, metrics }
    }

    /// Starts the hold time of a request.
    pub(crate) fn begin(&self, effect: Effect) -> Hold {
        Hold::new(effect, self.hold_timeout).connecting_with(self)
    }

    /// Starts a request that is attempted only once, because its sender retries it.
    pub(crate) fn once(&self, effect: Effect) -> Hold {
        let timeout = SINGLE_ATTEMPT_WAIT.min(self.hold_timeout);
        Hold::new(effect, timeout).connecting_with(self).without_retries()
    }

    /// Repeats `attempt` until it has a result or the hold time has passed; see [`Hold::run`].
    pub(crate) async fn hold<R: Route, T, F: Future<Output = Result<T, Failure>>>(
        &self,
        route: &R,
        effect: Effect,
        attempt: impl FnMut(R::Target, Attempt) -> F,
    ) -> Result<T, RpcError> {
        self.begin(effect).run(route, attempt).await
    }

    /// Makes one call to a method that is served by [`unary`].
    pub(crate) async fn call<Request: Serialize, Response: DeserializeOwned>(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: &Request,
    ) -> Result<Response, Failure> {
        let request = encode(request)?;
        let response = self.links.rpc.call(address, Lane::Request, method, request).await;
        let response = response.map_err(|error| self.failure(error))?;
        // The request was served, so an unreadable response must not be reported as a rejection.
        let unreadable = |error| Failure::Lost(format!("{address}: {error}"));
        Ok(decode::<Result<Response, RpcError>>(&response).map_err(unreadable)??)
    }

    /// Like [`Self::call`], for a read that may go to a server without proof of admission. Returns
    /// `true` with the response if the server has that proof.
    pub(crate) async fn call_unproven<Request: Serialize, Response: DeserializeOwned>(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: &Request,
    ) -> Result<(Response, bool), Failure> {
        let response = self.links.rpc.call_unproven(address, method, encode(request)?).await;
        let (response, is_proven) = response.map_err(|error| self.failure(error))?;
        Ok((decode::<Result<Response, RpcError>>(&response)??, is_proven))
    }

    /// Opens a call whose request and response are streams.
    pub(crate) async fn stream(
        &self,
        address: SocketAddr,
        method: &'static str,
        request: rpc::Body,
    ) -> Result<rpc::Body, Failure> {
        let response = self.links.rpc.stream(address, Lane::Bulk, method, request).await;
        response.map_err(|error| self.failure(error))
    }

    /// Returns what represents `caller` on the network.
    pub(crate) fn credentials(&self, caller: &Caller) -> Credentials {
        Credentials::new(caller, || self.links.agent_token())
    }

    async fn connect(&self, address: SocketAddr) -> Result<(), Failure> {
        self.links.rpc.connect(address, Lane::Request).await.map_err(|error| self.failure(error))
    }

    fn failure(&self, error: CallError) -> Failure {
        self.metrics.count("client.rpc.failed");
        let rpc::Rejection { kind, message } = match error {
            CallError::NotSent(cause) => return Failure::NotSent(cause),
            CallError::Lost(cause) => return Failure::Lost(cause),
            CallError::Rejected(rejection) => rejection,
        };
        match kind {
            RejectionKind::Unavailable => Failure::NotSent(message),
            RejectionKind::Internal => Failure::Lost(message),
            RejectionKind::UnknownMethod => RpcError::Unavailable(message).into(),
            RejectionKind::Forbidden => RpcError::PermissionDenied(message).into(),
            RejectionKind::Invalid => RpcError::InvalidRequest(message).into(),
            RejectionKind::TooLarge => RpcError::TooLarge(message).into(),
        }
    }
}
