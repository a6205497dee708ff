//! The RPC method with which an agent asks a server for its report.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{StreamExt, future::BoxFuture, stream};
use model::{Caller, Secret, Str, acl::Resource, member::MemberStatus};
use rpc::{Body, CallError, Handler, Lane, Peer, Rejection, RejectionKind};
use serde::{Deserialize, Serialize};
use state::msgpack;
use troubleshoot::cluster::agents::{AgentReport, Outcome, Probe};

use super::{DoctorState, local, require_read};
use crate::Agent;

const METHOD: &str = "agent.doctor";
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_CONCURRENT_PROBES: usize = 32;
/// Size limit of a request, which is read before its sender is authorized.
const MAX_REQUEST_BYTES: usize = 64 << 10;
const MAX_RESPONSE_BYTES: usize = 1 << 20;

/// The request, in MessagePack. The response is an [`AgentReport`] in JSON.
#[derive(Serialize, Deserialize)]
struct Request {
    token: Option<Secret<String>>,
}

/// An RPC handler that serves [`METHOD`] and passes other methods on.
pub(in crate::agent) struct ReportService {
    pub(in crate::agent) next: Arc<dyn Handler>,
    pub(in crate::agent) state: Arc<DoctorState>,
}

impl Handler for ReportService {
    fn handle(
        self: Arc<Self>,
        peer: Arc<Peer>,
        method: &str,
        request: Body,
    ) -> BoxFuture<'static, Result<Body, Rejection>> {
        match method {
            METHOD => Box::pin(async move { self.respond(request).await }),
            _ => Arc::clone(&self.next).handle(peer, method, request),
        }
    }

    fn local_server(&self) -> Option<rpc::LocalServer> {
        self.next.local_server()
    }
}

impl ReportService {
    async fn respond(&self, request: Body) -> Result<Body, Rejection> {
        let request = request.bytes_up_to(MAX_REQUEST_BYTES).await?;
        // The decoder's message could quote the token.
        let Request { token } =
            msgpack::read(&request).map_err(|_| Rejection::invalid("malformed doctor request"))?;
        let agent = self.state.agent();
        let agent = agent.ok_or_else(|| Rejection::unavailable("it is starting or stopping"))?;
        let caller = Caller::Client(token);
        agent.cluster().prepare(&caller).await;
        require_read(&agent, &caller, Resource::Operator).map_err(Rejection::forbidden)?;
        let report = Box::pin(local::report(&agent, &caller)).await;
        Ok(serde_json::to_vec(&report).map_err(Rejection::internal)?.into())
    }
}

/// Asks all servers except this agent.
pub(super) async fn ask_servers(agent: &Agent, caller: &Caller) -> Vec<Probe> {
    let probe = |(node_id, (name, address)): (Str, (Str, SocketAddr))| async move {
        let outcome = ask(agent, caller, &node_id, address).await;
        let node_id = node_id.to_string();
        let name = name.to_string();
        Probe { node_id, name, address: Some(address.to_string()), outcome }
    };
    let probes = stream::iter(other_servers(agent)).map(probe);
    probes.buffer_unordered(MAX_CONCURRENT_PROBES).collect().await
}

/// Returns names and RPC addresses by node ID. A living member's address replaces the one in the
/// Raft configuration, which only a leader can update.
fn other_servers(agent: &Agent) -> BTreeMap<Str, (Str, SocketAddr)> {
    let configured = agent.cluster().known_status().servers.into_iter();
    let mut servers: BTreeMap<Str, (Str, SocketAddr)> =
        configured.filter_map(|it| Some((it.id, (it.node, it.address.parse().ok()?)))).collect();
    for member in agent.pool().members().values() {
        let (Some(id), Some(address)) = (member.node_id(), member.server_address()) else {
            continue;
        };
        let is_new = member.status == MemberStatus::Failed && !servers.contains_key(id);
        if member.status == MemberStatus::Alive || is_new {
            servers.insert(id.into(), (member.name.clone(), address));
        }
    }
    servers.remove(agent.node_id());
    servers
}

async fn ask(agent: &Agent, caller: &Caller, node_id: &str, address: SocketAddr) -> Outcome {
    let request = Request { token: caller.token().cloned() };
    let Ok(request) = msgpack::write(Vec::new(), &request) else {
        return Outcome::Rejected("the request could not be encoded".to_owned());
    };
    let call = async {
        let client = &agent.shared.node.links.rpc;
        let response = client.stream(address, Lane::Request, METHOD, request.into()).await?;
        Ok::<Bytes, CallError>(response.bytes_up_to(MAX_RESPONSE_BYTES).await?)
    };
    let sent_ms = local::clock_ms();
    let response = tokio::time::timeout(RESPONSE_TIMEOUT, Box::pin(call)).await;
    let received_ms = local::clock_ms();
    match response {
        Err(_) => Outcome::Unreachable(format!("no response within {RESPONSE_TIMEOUT:?}")),
        Ok(Err(CallError::NotSent(cause) | CallError::Lost(cause))) => Outcome::Unreachable(cause),
        Ok(Err(CallError::Rejected(rejection))) => match rejection.kind {
            RejectionKind::UnknownMethod => Outcome::Unsupported,
            _ => Outcome::Rejected(rejection.message),
        },
        Ok(Ok(response)) => match serde_json::from_slice::<AgentReport>(&response) {
            Ok(report) if report.node_id == node_id => {
                Outcome::Responded { report, sent_ms, received_ms }
            }
            Ok(_) => Outcome::Unreachable(format!("{address} belongs to another server")),
            Err(_) => Outcome::Rejected("its response is malformed".to_owned()),
        },
    }
}

#[test]
fn request_keeps_its_released_format() {
    use crate::test_recordings::check_message;

    check_message::<Request>(METHOD, "request");
}
