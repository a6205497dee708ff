//! A server's planned stop and its graceful leave.
//!
//! A leaving server does not remove itself. It says so in its description, and the leader's
//! autopilot removes it if the other voters keep a quorum. The request thus survives an election,
//! and no caller can remove a server in its name.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use raft::{ServerInfo, rt};

use crate::{
    RpcError,
    membership::server_probe::{Description, ServerProbe},
    replica::Replica,
};

const TRANSFER_TIMEOUT: Duration = Duration::from_secs(5);
/// Maximum time for the transfer of leadership and the removal together.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(15);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Takes this server out of its cluster without disturbing the other servers.
#[derive(Clone, Debug)]
pub(crate) struct Departure {
    replica: Replica,
    probe: Arc<ServerProbe>,
}

impl Departure {
    pub(crate) const fn new(replica: Replica, probe: Arc<ServerProbe>) -> Self {
        Self { replica, probe }
    }

    /// See [`crate::Server::step_down`].
    pub(crate) async fn step_down(&self) {
        if !self.replica.is_leader() || self.other_voters().is_empty() {
            return;
        }
        let transfer = self.replica.consensus().transfer_leadership(None);
        match rt::timeout_at(rt::now() + TRANSFER_TIMEOUT, transfer).await {
            Ok(Ok(())) => tracing::info!("transferred leadership"),
            Ok(Err(error)) => tracing::warn!(%error, "failed to transfer leadership"),
            Err(_) => tracing::warn!("failed to transfer leadership within {TRANSFER_TIMEOUT:?}"),
        }
    }

    /// See [`crate::Server::check_leave`].
    pub(crate) async fn check_leave(&self) -> Result<(), RpcError> {
        let (local, others) = (self.probe.describe(), self.other_voters());
        let is_voter = local.voters.iter().any(|voter| voter.raft_id == local.server.raft_id);
        if !is_voter || local.configuration.len() <= 1 || self.replica.gate().is_retired() {
            return Ok(());
        }
        let responses = self.ask(&others).await;
        let staying = responses.iter().filter(|it| !it.is_leaving).count();
        if staying > others.len() / 2 {
            return Ok(());
        }
        Err(RpcError::Conflict(format!(
            "the cluster would have no quorum without this server: {staying} of the {} other \
             voters are available; wait until `consul operator autopilot state` shows them as \
             healthy voters, or force the leave",
            others.len()
        )))
    }

    /// See [`crate::Server::leave`].
    pub(crate) async fn leave(&self) -> Result<(), RpcError> {
        let local = self.probe.describe();
        let raft_id = local.server.raft_id;
        self.probe.set_leaving(true);
        if local.configuration.len() <= 1 || !local.configuration.contains(&raft_id) {
            return Ok(());
        }
        tracing::info!("server starting leave");
        let removed = async {
            self.check_leave().await?;
            loop {
                self.step_down().await;
                // A removed server may never receive the entry that removes it.
                let responses = self.ask(&self.other_voters()).await;
                if responses.iter().any(|it| it.is_leader && !it.configuration.contains(&raft_id)) {
                    return Ok(());
                }
                rt::sleep(POLL_INTERVAL).await;
            }
        };
        rt::timeout_at(rt::now() + LEAVE_TIMEOUT, removed).await.unwrap_or_else(|_| {
            Err(RpcError::Unavailable(format!(
                "no leader removed this server within {LEAVE_TIMEOUT:?}; if it is still listed by \
                 `consul operator raft list-peers`, remove it with `remove-peer`"
            )))
        })
    }

    fn other_voters(&self) -> Vec<ServerInfo> {
        let Description { server, mut voters, .. } = self.probe.describe();
        voters.retain(|voter| voter.raft_id != server.raft_id);
        voters
    }

    /// Returns the descriptions of those `servers` that respond with their data intact.
    async fn ask(&self, servers: &[ServerInfo]) -> Vec<Description> {
        let ask = |server: ServerInfo| async move {
            let address = self.replica.directory().address_of(&server)?;
            let response = self.probe.ask(address, &server.node_id).await.ok()?;
            (response.server.raft_id == server.raft_id).then_some(response)
        };
        join_all(servers.iter().cloned().map(ask)).await.into_iter().flatten().collect()
    }
}
