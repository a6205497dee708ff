//! The RPC methods with which an agent asks a server for its report and for its surveys of the
//! client agents and of the mesh, and the tests of the connections to the servers.

use std::{collections::BTreeMap, net::SocketAddr, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{
    StreamExt,
    future::{BoxFuture, join_all},
    stream::{self, FuturesUnordered},
};
use model::{Caller, Secret, Str, member::MemberStatus};
use rpc::{Body, CallError, Handler, Lane, Peer, Rejection, RejectionKind};
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use state::msgpack;
use troubleshoot::{
    cluster::{
        agents::{AgentReport, Outcome, Probe},
        clients::ClientSurvey,
    },
    report::Status,
};

use super::{
    DoctorState, clients, is_quarantined,
    local::{self, TokenLookup},
    own_report,
    survey::{self, MeshSurvey},
    viewer::Viewer,
};
use crate::{Agent, agent::member_calls::REDEEM_METHOD};

const METHOD: &str = "agent.doctor";
/// The RPC method that surveys the client agents. Like its cached variant, it takes the same
/// request as [`METHOD`] and returns a [`ClientSurvey`] in JSON.
const SURVEY_METHOD: &str = "agent.survey";
const CACHED_SURVEY_METHOD: &str = "agent.survey.cached";
/// The RPC method that takes the same request, and returns a [`MeshSurvey`] in JSON.
const MESH_METHOD: &str = "agent.survey.mesh";
/// A method that responds at once, which shows that a server is reachable and supports the survey.
const PING_METHOD: &str = "agent.ping";
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
const SURVEY_TIMEOUT: Duration = Duration::from_millis(4_500);
/// Timeout of [`MESH_METHOD`]. A server ends its traces within 5 s, but a busy one responds later.
const MESH_TIMEOUT: Duration = Duration::from_secs(8);
const MAX_SURVEY_BYTES: usize = 64 << 20;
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
        let methods =
            [METHOD, SURVEY_METHOD, CACHED_SURVEY_METHOD, MESH_METHOD, PING_METHOD, REDEEM_METHOD];
        match methods.into_iter().find(|known| *known == method) {
            Some(method) => Box::pin(async move { self.respond(method, request).await }),
            None => Arc::clone(&self.next).handle(peer, method, request),
        }
    }

    fn local_server(&self) -> Option<rpc::LocalServer> {
        self.next.local_server()
    }
}

impl ReportService {
    async fn respond(&self, method: &str, request: Body) -> Result<Body, Rejection> {
        let request = request.bytes_up_to(MAX_REQUEST_BYTES).await?;
        let agent = self.state.agent();
        let agent = agent.ok_or_else(|| Rejection::unavailable("it is starting or stopping"))?;
        match method {
            PING_METHOD if is_quarantined(&agent) => {
                return Err(Rejection::unavailable("its state differs from the other servers"));
            }
            PING_METHOD => return json(&()),
            REDEEM_METHOD => return json(&agent.shared.node.tickets.redeem(&request)?),
            _ => {}
        }
        // The decoder's message could quote the token.
        let Request { token } =
            msgpack::read(&request).map_err(|_| Rejection::invalid("malformed doctor request"))?;
        let caller = Caller::Client(token);
        agent.cluster().prepare(&caller).await;
        let viewer = Viewer::authorize(&agent, &caller).map_err(Rejection::forbidden)?;
        match method {
            METHOD => {
                let mut report = own_report(&agent, &viewer.reader, TokenLookup::Current).await;
                let node = agent.local().node();
                viewer.reduce(&node.partition, &node.node, &mut report);
                json(&report)
            }
            MESH_METHOD => json(&survey_mesh(&agent, &viewer).await),
            _ => json(&survey_clients(&agent, &viewer, method == CACHED_SURVEY_METHOD).await),
        }
    }
}

fn json(response: &impl Serialize) -> Result<Body, Rejection> {
    Ok(serde_json::to_vec(response).map_err(Rejection::internal)?.into())
}

/// Surveys the client agents, on a client agent through the first server that responds.
pub(super) fn survey_clients<'a>(
    agent: &'a Agent,
    viewer: &'a Viewer,
    allow_cached: bool,
) -> BoxFuture<'a, ClientSurvey> {
    Box::pin(async move {
        if agent.server().is_some() {
            return clients::survey(agent, viewer, allow_cached).await;
        }
        // If no server responds, return an empty survey. Other findings report that the servers are
        // unreachable or too old.
        let Ok(Some(server)) = tokio::time::timeout(RESPONSE_TIMEOUT, first_server(agent)).await
        else {
            return ClientSurvey::default();
        };
        let method = if allow_cached { CACHED_SURVEY_METHOD } else { SURVEY_METHOD };
        let survey = call_server(agent, viewer, server, method, SURVEY_TIMEOUT).await;
        survey.unwrap_or_else(|(_, error)| ClientSurvey {
            error: Some(error),
            ..ClientSurvey::default()
        })
    })
}

/// Surveys the proxies, peerings and calls. A client agent and a quarantined server do so through
/// the first server that responds.
pub(super) fn survey_mesh<'a>(agent: &'a Agent, viewer: &'a Viewer) -> BoxFuture<'a, MeshSurvey> {
    Box::pin(async move {
        if let Some(server) = agent.server().filter(|server| !server.is_quarantined()) {
            return survey::run(agent, server, viewer).await;
        }
        let Ok(Some(server)) = tokio::time::timeout(RESPONSE_TIMEOUT, first_server(agent)).await
        else {
            return MeshSurvey::unchecked(Status::Warning, "no server offers the check");
        };
        let survey = call_server(agent, viewer, server, MESH_METHOD, MESH_TIMEOUT).await;
        survey.unwrap_or_else(|(status, error)| MeshSurvey::unchecked(status, &error))
    })
}

/// Requests a survey. The error's status is a warning if the server is of an earlier release.
async fn call_server<T: DeserializeOwned>(
    agent: &Agent,
    viewer: &Viewer,
    server: SocketAddr,
    method: &'static str,
    timeout: Duration,
) -> Result<T, (Status, String)> {
    let unknown = |error: String| (Status::Unknown, error);
    let request = Request { token: viewer.presented.token().cloned() };
    let request =
        msgpack::write(Vec::new(), &request).map_err(|_| unknown("invalid request".to_owned()))?;
    let call = async {
        let rpc = &agent.shared.node.links.rpc;
        let response = rpc.stream(server, Lane::Request, method, request.into()).await?;
        Ok::<Bytes, CallError>(response.bytes_up_to(MAX_SURVEY_BYTES).await?)
    };
    match tokio::time::timeout(timeout, Box::pin(call)).await {
        Err(_) => Err(unknown(format!("no result from {server} in time"))),
        Ok(Err(CallError::Rejected(Rejection { kind: RejectionKind::UnknownMethod, .. }))) => {
            Err((Status::Warning, format!("the server at {server} runs an earlier release")))
        }
        Ok(Err(error)) => Err(unknown(error.to_string())),
        Ok(Ok(bytes)) => serde_json::from_slice(&bytes).map_err(|error| unknown(error.to_string())),
    }
}

async fn first_server(agent: &Agent) -> Option<SocketAddr> {
    let rpc = &agent.shared.node.links.rpc;
    let mut pings = FuturesUnordered::new();
    for (_, address) in other_servers(agent).into_values() {
        pings.push(async move {
            rpc.call(address, Lane::Request, PING_METHOD, Bytes::new()).await.map(|_| address)
        });
    }
    loop {
        if let Ok(address) = pings.next().await? {
            return Some(address);
        }
    }
}

/// Connects to each other server, and returns the errors by node ID. The test opens new
/// connections, because an election may need them and a firewall may pass only established ones.
pub(super) async fn test_servers(agent: &Agent) -> BTreeMap<String, String> {
    if agent.server().is_none() {
        return BTreeMap::new();
    }
    let mut tests = Vec::new();
    for (id, (_, address)) in other_servers(agent).into_iter().take(MAX_CONCURRENT_PROBES) {
        tests.push(async move {
            let connect = agent.shared.node.links.rpc.inspect(address);
            let error = match tokio::time::timeout(CONNECT_TIMEOUT, connect).await {
                Ok(connected) => connected.err()?,
                Err(_) => format!("no response within {CONNECT_TIMEOUT:?}"),
            };
            Some((id.to_string(), error))
        });
    }
    join_all(tests).await.into_iter().flatten().collect()
}

/// Returns the names of the other servers that respond on their gossip port.
pub(super) fn running_servers(agent: &Agent) -> BoxFuture<'_, Vec<String>> {
    let mut pings = Vec::new();
    for (name, _) in other_servers(agent).into_values().take(MAX_CONCURRENT_PROBES) {
        pings.push(async move {
            agent.pool().serf().responds(&name, CONNECT_TIMEOUT).await.then(|| name.to_string())
        });
    }
    Box::pin(async move { join_all(pings).await.into_iter().flatten().collect() })
}

/// Returns the node IDs of the servers without a report whose handshake, which needs no token,
/// states no voters.
pub(super) fn empty_servers<'a>(agent: &'a Agent, probes: &[Probe]) -> BoxFuture<'a, Vec<String>> {
    let candidates = troubleshoot::cluster::possibly_empty_servers(probes);
    let mut inquiries = Vec::new();
    for probe in candidates.into_iter().take(MAX_CONCURRENT_PROBES) {
        let node_id = probe.node_id.clone();
        let address = probe.address.as_deref().and_then(|it| it.parse::<SocketAddr>().ok());
        inquiries.push(async move {
            let inquiry = agent.shared.node.links.rpc.inspect(address?);
            let stated = tokio::time::timeout(CONNECT_TIMEOUT, inquiry).await.ok()?.ok()??;
            stated.voters.is_empty().then_some(node_id)
        });
    }
    Box::pin(async move { join_all(inquiries).await.into_iter().flatten().collect() })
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

#[test]
fn mesh_survey_keeps_its_released_format() {
    recordings::check_json::<MeshSurvey>(&format!("{MESH_METHOD}.response"));
}
