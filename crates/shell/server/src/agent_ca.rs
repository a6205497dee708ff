//! The leader's part of the agent CA: its import, and both steps of a rotation.
//!
//! Each server's agent issues its own certificate from the local store, and records the revision
//! that it has applied in its [`AgentCaLink`]. The leader polls those revisions, and ends the trust
//! in the previous CA once no server depends on it.

use std::{collections::BTreeSet, net::SocketAddr, sync::atomic::Ordering, time::Duration};

use futures_util::future::join_all;
use model::{
    Secret, Str,
    agent_ca::{AgentCa, AgentCaChange, AgentCaStatus, ServerProgress, server_key},
};
use raft::{ServerInfo, rt};
use serde::{Deserialize, Serialize};
use state::{Command, REMOVALS_VERSION, RequestId, query::TrustedCasGet};

use crate::{
    RpcError, error::invalid_request, exclusions::removed_member, forward::Forwarder,
    links::AgentCaLink, replica::Replica,
};

/// The RPC method that returns a server's node ID and its applied revision.
pub(crate) const REVISION: &str = "agent_ca.revision";

const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
const ROTATION_POLL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between checks of the CA's age, and between retries.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// A request for the state of the agent CA on every server.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct InspectAgentCa;

/// A request to begin a rotation, unless one is unfinished.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RotateAgentCa;

fn stored(replica: &Replica) -> Result<AgentCa, RpcError> {
    state::query::agent_ca(&replica.store()).cloned().ok_or_else(|| {
        invalid_request(
            "the servers do not manage the agent CA, which only `consul cluster init` sets up; to \
             replace your own CA, see \"Agent certificates\" in the manual",
        )
    })
}

fn link(replica: &Replica) -> Result<&AgentCaLink, RpcError> {
    replica.options().links.agent_ca.as_deref().ok_or_else(|| {
        invalid_request("the leader runs without agent_ca.enabled; set it on every server")
    })
}

/// Stores the CA from `consul cluster init`, unless the cluster has one.
pub(crate) async fn import(replica: &Replica) -> Result<(), RpcError> {
    if let Some(first) = awaiting_import(replica) {
        // Wait for the ACL bootstrap, because after the import the agent deletes both the CA key's
        // file and the bootstrap token's file.
        if awaiting_bootstrap(replica).is_some() {
            return Err(RpcError::Unavailable("ACLs have not been bootstrapped yet".to_owned()));
        }
        replica.command(Command::AgentCa(AgentCaChange::Replace(Box::new(first)))).await?;
    }
    Ok(())
}

/// Returns the token from `consul cluster init` if the leader has yet to bootstrap ACLs with it.
/// Unlike `initial_management`, the token is not created again after an operator has deleted it.
pub(crate) fn awaiting_bootstrap(replica: &Replica) -> Option<Secret<String>> {
    let options = replica.options();
    let secret = options.links.agent_ca.as_ref()?.bootstrap_token.lock().clone();
    secret.filter(|_| options.acl.enabled && !replica.store().acl_is_bootstrapped())
}

pub(crate) fn awaiting_import(replica: &Replica) -> Option<AgentCa> {
    let link = replica.options().links.agent_ca.as_ref()?;
    link.first.lock().clone().filter(|_| state::query::agent_ca(&replica.store()).is_none())
}

/// Begins a rotation, and returns the generation that it leads to.
pub(crate) async fn rotate(replica: &Replica, request: RequestId) -> Result<u64, RpcError> {
    replica.wait_ready().await?;
    let (old, link) = (stored(replica)?, link(replica)?);
    if old.previous.is_none() {
        if let Some(server) = removed_member(replica) {
            return Err(RpcError::Unavailable(format!(
                "the removed server {} is still in the Raft configuration, and would get the new \
                 key; retry when `consul operator raft list-peers` no longer shows it",
                server.name
            )));
        }
        for (server, _) in replica.consensus().configuration() {
            record_server(replica, &server.name).await?;
        }
        let now = replica.clock().corrected_millis() / 1_000;
        let new = pki::agent_ca::rotate(&old, link.ca_ttl, now)
            .map_err(|error| RpcError::internal(&error))?;
        let generation = new.generation;
        // If a concurrent request wins, its rotation serves this request too.
        let command = Command::AgentCa(AgentCaChange::Replace(Box::new(new)));
        if replica.commit(request, command).await?.is_success() {
            tracing::info!(generation, "agent_ca: began a rotation");
        }
    }
    Ok(stored(replica)?.generation)
}

/// Records that a server has the CA's key. Has no effect in a cluster without an agent CA.
pub(crate) async fn record_server(replica: &Replica, name: &Str) -> Result<(), RpcError> {
    let is_unknown = |ca: &AgentCa| !ca.servers.contains(&server_key(name));
    if state::query::agent_ca(&replica.store()).is_some_and(is_unknown) {
        replica.command(Command::AgentCa(AgentCaChange::AddServer(name.clone()))).await?;
    }
    Ok(())
}

/// Records the RPC address of a server that [`record_server`] has recorded.
pub(crate) async fn record_address(
    replica: &Replica,
    name: &Str,
    address: &str,
) -> Result<(), RpcError> {
    let Ok(address) = address.parse::<SocketAddr>() else { return Ok(()) };
    let key = server_key(name);
    let is_new =
        |ca: &AgentCa| ca.servers.contains(&key) && ca.addresses.get(&key) != Some(&address.ip());
    let store = replica.store();
    if store.apply_version() >= REMOVALS_VERSION
        && state::query::agent_ca(&store).is_some_and(is_new)
    {
        let change = AgentCaChange::SetAddress(name.clone(), address.ip());
        replica.command(Command::AgentCa(change)).await?;
    }
    Ok(())
}

pub(crate) async fn inspect(replica: &Replica) -> Result<AgentCaStatus, RpcError> {
    replica.wait_ready().await?;
    let ca = stored(replica)?;
    Ok(AgentCaStatus {
        servers: poll_servers(replica, &ca).await,
        generation: ca.generation,
        created_at: ca.created_at,
        not_after: ca.not_after,
        rotating: ca.previous.is_some() || ca.needs_rotation,
        rotation_error: link(replica).err().map(|error| error.to_string()),
        certificate: ca.certificate,
    })
}

/// Serves [`REVISION`]. The revision is `None` without `agent_ca.enabled`.
pub(crate) fn local_revision(replica: &Replica) -> (Str, Option<u64>) {
    let options = replica.options();
    let link = options.links.agent_ca.as_ref();
    (options.node_id.clone(), link.map(|link| link.applied.load(Ordering::Acquire)))
}

async fn ask(replica: &Replica, server: &ServerInfo) -> Option<(Str, Option<u64>)> {
    let options = replica.options();
    if server.node_id == options.node_id {
        return Some(local_revision(replica));
    }
    let forwarder = Forwarder::new(options.links.clone(), PROBE_TIMEOUT, options.metrics.clone());
    let call = forwarder.call(replica.directory().address_of(server)?, REVISION, &());
    rt::timeout_at(rt::now() + PROBE_TIMEOUT, call).await.ok()?.ok()
}

async fn poll_servers(replica: &Replica, ca: &AgentCa) -> Vec<ServerProgress> {
    let revision = ca.trusted().revision;
    let polls = replica.consensus().configuration().into_iter().map(|(server, _)| async move {
        let pending = match ask(replica, &server).await.filter(|it| it.0 == server.node_id) {
            Some((_, Some(applied))) if applied >= revision => None,
            Some((_, Some(_))) => Some("has not saved the current CA yet"),
            Some((_, None)) => Some("runs without agent_ca.enabled"),
            None => Some("does not respond"),
        };
        ServerProgress { name: server.name, member: true, pending: pending.map(str::to_owned) }
    });
    let mut servers = join_all(polls).await;
    let members: BTreeSet<Str> = servers.iter().map(|it| server_key(&it.name)).collect();
    servers.extend(ca.servers.difference(&members).map(|name| ServerProgress {
        name: name.clone(),
        member: false,
        pending: Some("is not in the cluster now".to_owned()),
    }));
    servers.sort_by(|a, b| a.name.cmp(&b.name));
    servers
}

/// The leader task that ends rotations, and begins one before the CA expires or after the removal
/// of a server.
pub(crate) async fn maintain(replica: &Replica) {
    loop {
        let (_, _, watch) = replica.read_and_watch(|reader| reader.query(&TrustedCasGet));
        let delay = advance(replica).await.unwrap_or_else(|error| {
            tracing::warn!(%error, "agent_ca: failed to update the CA; will retry");
            CHECK_INTERVAL
        });
        let _ = rt::timeout_at(rt::now() + delay, watch.changed()).await;
    }
}

/// Takes the step that is due, and returns the time until the next check.
async fn advance(replica: &Replica) -> Result<Duration, RpcError> {
    import(replica).await?;
    let (Ok(ca), Ok(link)) = (stored(replica), link(replica)) else { return Ok(CHECK_INTERVAL) };
    // Record the leader itself. Autopilot records only the servers that it adds, which excludes the
    // cluster's first server.
    record_server(replica, &replica.options().node_name).await?;
    // Autopilot records later addresses.
    for (server, _) in replica.consensus().configuration() {
        if !ca.addresses.contains_key(&server_key(&server.name)) {
            record_address(replica, &server.name, &server.address).await?;
        }
    }
    if ca.previous.is_none() {
        link.progress.lock().clear();
        let remaining = ca.not_after.0.saturating_sub(replica.cluster_time().passed.0);
        let reserve = ca.not_after.0.saturating_sub(ca.created_at.0) / 3;
        if !ca.needs_rotation
            && let Ok(nanos @ 1..) = u64::try_from(remaining.saturating_sub(reserve))
        {
            return Ok(CHECK_INTERVAL.min(Duration::from_nanos(nanos)));
        }
        return rotate(replica, rt::request_id()).await.map(|_| ROTATION_POLL_INTERVAL);
    }
    let servers = poll_servers(replica, &ca).await;
    link.progress.lock().clone_from(&servers);
    if servers.iter().all(|it| it.pending.is_none()) {
        let generation = ca.generation;
        let ready = servers.iter().map(|it| server_key(&it.name)).collect();
        let finish = Command::AgentCa(AgentCaChange::Finish { generation, ready });
        if replica.command(finish).await?.is_success() {
            tracing::info!(generation, "agent_ca: finished the rotation");
        }
    }
    Ok(ROTATION_POLL_INTERVAL)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_cluster::{TestCluster, wait_for};

    #[tokio::test(start_paused = true)]
    async fn leader_without_the_setting_reports_an_unfinished_rotation() {
        let cluster = TestCluster::start(1).await;
        let leader = cluster.replica(0);
        assert!(inspect(&leader).await.is_err());
        let ca = Box::new(AgentCa { generation: 1, needs_rotation: true, ..AgentCa::default() });
        leader.command(Command::AgentCa(AgentCaChange::Replace(ca))).await.unwrap();
        let status = inspect(&leader).await.unwrap();
        assert!(status.rotating);
        assert_eq!(status.servers[0].pending.as_deref(), Some("runs without agent_ca.enabled"));
        let error = rotate(&leader, rt::request_id()).await.unwrap_err().to_string();
        assert!(error.contains("set it on every server"), "{error}");
        cluster.shutdown().await;
    }

    #[tokio::test(start_paused = true)]
    async fn server_without_a_join_token_is_recorded_before_it_gets_the_key() {
        let mut cluster = TestCluster::start(1).await;
        let leader = cluster.replica(0);
        let ca = Box::new(AgentCa { generation: 1, ..AgentCa::default() });
        leader.command(Command::AgentCa(AgentCaChange::Replace(ca))).await.unwrap();
        cluster.add_server(1, |_| {}).await;
        wait_for("the learner", || leader.consensus().configuration().get(1).map(|_| ())).await;
        let store = leader.store();
        assert!(state::query::agent_ca(&store).unwrap().servers.contains(&TestCluster::name(1)));
        cluster.shutdown().await;
    }
}
