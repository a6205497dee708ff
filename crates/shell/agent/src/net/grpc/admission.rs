//! The admission rules that xDS and the calls of `consul-dataplane` share.

use std::sync::Arc;

use model::{Caller, Secret};
use server::{ClusterClient, Identity, RpcError};
use state::{AclApplyError, ApplyError};
use tonic::{Code, Status, metadata::MetadataMap};

use super::{GrpcClient, availability::Availability, limits::CallPermit};
use crate::agent_tokens::AgentTokens;

const TOKEN_KEY: &str = "x-consul-token";

/// A call on a connection that may use more than the peering service.
#[derive(Debug)]
pub(crate) struct GrpcCall {
    pub(crate) client: GrpcClient,
    pub(crate) permit: Arc<CallPermit>,
    pub(crate) token: Option<Secret<String>>,
}

impl GrpcCall {
    /// Checks the connection and reads the token. `service` names the call in errors.
    pub(crate) fn admit(
        service: &str,
        metadata: &MetadataMap,
        extensions: &http::Extensions,
    ) -> Result<Self, Status> {
        let client = extensions.get::<GrpcClient>().copied();
        // Reject connections that were served with the peering certificate: peers reach that
        // endpoint, also through mesh gateways, and need no client certificate.
        let client = client.filter(|client| !client.has_peering_certificate).ok_or_else(|| {
            Status::failed_precondition(format!(
                "{service} is not served with the peering certificate; set tls.grpc.cert_file in \
                 the agent's configuration, or use ports.grpc"
            ))
        })?;
        let token = metadata.get(TOKEN_KEY).map(|value| value.to_str()).transpose();
        let token = token.map_err(|_| Status::unauthenticated("the ACL token is not ASCII"))?;
        let token =
            token.filter(|token| !token.is_empty()).map(|token| Secret::new(token.to_owned()));
        let permit = extensions.get::<Arc<CallPermit>>().cloned();
        let permit = permit.ok_or_else(|| Status::internal("the call has no permit"))?;
        Ok(Self { client, permit, token })
    }
}

/// The parts of the agent that decide whether a call is served.
#[derive(Clone, Debug)]
pub(crate) struct Admission {
    pub(crate) cluster: ClusterClient,
    pub(crate) tokens: AgentTokens,
    pub(crate) availability: Availability,
}

impl Admission {
    pub(crate) async fn identify(&self, caller: &Caller) -> Result<Arc<Identity>, Status> {
        identify(&self.cluster, caller).await
    }
}

/// Resolves the caller's token on a server.
///
/// A client logs in only once, so a new token must not be rejected by a server that lags behind. A
/// token therefore counts as unknown only after this server has applied every acknowledged write.
/// If the server cannot catch up, the status is `UNAVAILABLE`.
pub(crate) async fn identify(
    cluster: &ClusterClient,
    caller: &Caller,
) -> Result<Arc<Identity>, Status> {
    match cluster.identify(caller) {
        Err(RpcError::TokenNotFound { .. }) => {}
        resolved => return resolved.map_err(to_status),
    }
    cluster.wait_ready().await.map_err(|error| {
        Status::unavailable(format!("cannot check the ACL token: {error}; try another server"))
    })?;
    cluster.identify(caller).map_err(to_status)
}

pub fn to_status(error: RpcError) -> Status {
    let message = error.to_string();
    let code = match error {
        RpcError::TokenNotFound { .. } => Code::Unauthenticated,
        RpcError::PermissionDenied(_)
        | RpcError::Rejected(ApplyError::Acl(AclApplyError::NotLoginToken)) => {
            Code::PermissionDenied
        }
        RpcError::InvalidRequest(_) | RpcError::TooLarge(_) => Code::InvalidArgument,
        RpcError::Rejected(_) | RpcError::Conflict(_) => Code::FailedPrecondition,
        // Rate limits do not map to `RESOURCE_EXHAUSTED`. The client would change servers in vain,
        // because every server forwards to the same leader.
        RpcError::RateLimited(_)
        | RpcError::RpcRateExceeded
        | RpcError::NoLeader
        | RpcError::NoServers
        | RpcError::NotCached
        | RpcError::NotLeader { .. }
        | RpcError::Unavailable(_)
        | RpcError::OutcomeUnknown(_)
        | RpcError::PeerUnreachable(_) => Code::Unavailable,
        RpcError::Internal(_) => Code::Internal,
    };
    Status::new(code, message)
}
