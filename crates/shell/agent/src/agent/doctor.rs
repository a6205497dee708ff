//! Gathers the facts for `consul doctor`, which [`troubleshoot::cluster`] judges.
//!
//! The agent asks every server directly, so that the diagnosis needs no leader. Each server
//! authorizes the caller's token against its own store, and reports only what the token may read.

pub(crate) mod local;
mod pool;
mod remote;

use std::{
    sync::{Arc, OnceLock, Weak},
    time::Duration,
};

use futures_util::future::BoxFuture;
use model::Caller;
use server::RpcError;
use tokio::sync::Semaphore;
use troubleshoot::cluster::{
    self, ClusterFacts, ClusterReport,
    agents::{Outcome, Probe},
};

use super::{Agent, Shared};
use crate::permissions::AgentAction;
pub(super) use remote::ReportService;

/// Maximum wait of a client agent for the verification of its own tokens.
const TOKEN_WAIT: Duration = Duration::from_secs(4);

/// The state that diagnoses share.
#[derive(Debug)]
pub(super) struct DoctorState {
    /// Set once the agent exists, which is after its RPC listener has started.
    agent: OnceLock<Weak<Shared>>,
    /// Limits the threads that a hung file system can block to one.
    disk_permit: Arc<Semaphore>,
    keys: pool::KeyCache,
}

impl DoctorState {
    pub(super) fn new() -> Arc<Self> {
        let disk_permit = Arc::new(Semaphore::new(1));
        Arc::new(Self { agent: OnceLock::new(), disk_permit, keys: pool::KeyCache::default() })
    }

    pub(super) fn attach(&self, agent: &Agent) {
        self.agent.get_or_init(|| Arc::downgrade(&agent.shared));
    }

    fn agent(&self) -> Option<Agent> {
        Some(Agent { shared: self.agent.get()?.upgrade()? })
    }
}

/// Diagnoses the servers, the gossip pool and this agent. With `allow_cached`, a recent result of
/// the query for gossip keys, which every member must answer, is used again.
///
/// # Errors
/// [`RpcError::PermissionDenied`] without `operator:read`, or [`RpcError::TokenNotFound`].
pub fn diagnose_cluster<'a>(
    agent: &'a Agent,
    caller: &'a Caller,
    allow_cached: bool,
) -> BoxFuture<'a, Result<ClusterReport, RpcError>> {
    // Proving `Send` through the concrete future can exceed a caller's recursion limit.
    Box::pin(diagnose(agent, caller, allow_cached))
}

async fn diagnose(
    agent: &Agent,
    caller: &Caller,
    allow_cached: bool,
) -> Result<ClusterReport, RpcError> {
    let name = agent.local().node().node.to_string();
    agent.cluster().prepare(caller).await;
    let identity = agent.cluster().identify(caller)?;
    match agent.authorize(caller, AgentAction::ReadOperator) {
        Err(_) if identity.is_unresolved() => return Ok(cluster::without_servers(&name)),
        authorized => authorized?,
    }
    let own = async {
        let report = Box::pin(local::report(agent, caller, TOKEN_WAIT)).await;
        let (sent_ms, received_ms) = (report.clock_ms, report.clock_ms);
        Probe {
            node_id: agent.node_id().to_owned(),
            name: name.clone(),
            address: agent.server().map(|server| server.options().server_address()),
            outcome: Outcome::Responded { report, sent_ms, received_ms },
        }
    };
    let servers = Box::pin(remote::ask_servers(agent, caller));
    let pool = Box::pin(pool::facts(agent, caller, &identity, allow_cached));
    let (own, mut probes, pool) = tokio::join!(own, servers, pool);
    probes.push(own);
    probes.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(cluster::diagnose(&ClusterFacts { agent: name, probes, pool }))
}
