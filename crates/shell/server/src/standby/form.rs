//! Sets Consul's data aside, and forms or joins the cluster, by the rules of [`migration::pledge`].

use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use migration::pledge::{is_void, may_join, may_pledge};
use model::{Secret, Str, standby::ServerReport};
use raft::{STANDBY_DIRECTORY, SeedError, ServerInfo, rt};
use state::Store;

use super::{
    Imported, RETRY_INTERVAL, ROUND_INTERVAL, Shared, Standby,
    directory::{Directories, Pledge, RAFT},
};
use crate::{RpcError, replica::gate::GateState};

/// Method that takes the coordinator's node ID and the operator's token. The receiver requests
/// that server's report itself.
pub(crate) const INVITE: &str = "standby.invite";

/// Time that each voter has for its pledge.
const PLEDGE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

impl Standby {
    /// Forms a cluster of `voters`, which include this server. The work continues if the caller
    /// stops waiting.
    ///
    /// The voters' reports must be older than the snapshot, so that their Raft IDs reveal a server
    /// on which Consul has run since.
    ///
    /// # Errors
    /// Except after [`RpcError::OutcomeUnknown`], no cluster exists, and each voter puts Consul's
    /// data back.
    pub fn form(
        &self,
        imported: Imported,
        voters: Vec<ServerReport>,
    ) -> BoxFuture<'static, Result<(), RpcError>> {
        let this = self.clone();
        Box::pin(rt::SpawnOnDrop::new(async move { this.0.form(imported, &voters).await }))
    }

    /// Serves [`INVITE`].
    pub(crate) async fn accept_invitation(
        self,
        (coordinator, token): (Str, Secret<String>),
    ) -> Result<(), RpcError> {
        let accept = async move {
            // Reject before taking the `decision` lock, because two coordinators that invite each
            // other would otherwise wait for each other's lock.
            let local = self.report();
            if local.has_log || !local.invited.is_empty() {
                return Err(RpcError::Conflict("it has a cluster, or is forming one".into()));
            }
            self.0.authorize_invitation(&token).await?;
            let _decision = self.0.decision.lock().await;
            self.0.pledge_to(&self.0.report_of(&coordinator).await?).await
        };
        rt::SpawnOnDrop::new(accept).await
    }
}

impl Shared {
    pub(super) async fn form(
        &self,
        imported: Imported,
        voters: &[ServerReport],
    ) -> Result<(), RpcError> {
        let _decision = self.decision.lock().await;
        let index = imported.index();
        self.facts.lock().invited = voters.iter().map(|voter| voter.raft_id).collect();
        let formed = self.commit(imported.store, voters, &imported.token).await;
        match &formed {
            Ok(()) => {
                tracing::info!(index, voters = voters.len(), "formed a cluster from a snapshot");
                imported.warnings.iter().for_each(|it| tracing::warn!("snapshot import: {it}"));
            }
            // Keep the invitation: the cluster may exist, so no server may put Consul's data back.
            Err(RpcError::OutcomeUnknown(_)) => return formed,
            Err(_) => {}
        }
        self.facts.lock().invited.clear();
        self.set_problem(self.withdraw_if_void().await.err());
        formed
    }

    async fn commit(
        &self,
        store: Store,
        voters: &[ServerReport],
        token: &Secret<String>,
    ) -> Result<(), RpcError> {
        let local = self.report();
        self.pledge_to(&local).await.map_err(|error| rejection(&local, &error))?;
        let others = voters.iter().filter(|voter| voter.raft_id != local.raft_id);
        let invitations: Vec<_> = others.map(|voter| self.invite(voter, token)).collect();
        try_join_all(invitations).await?;
        let servers = voters.iter().map(|voter| ServerInfo {
            raft_id: voter.raft_id,
            node_id: voter.node_id.clone(),
            name: voter.name.clone(),
            address: voter.address.to_string(),
        });
        let servers = servers.collect();
        self.replica.consensus().seed(store, servers).await.map_err(|error| {
            let message = format!("failed to store the imported state: {error}");
            match error {
                SeedError::Unchanged(_) => RpcError::Unavailable(message),
                SeedError::Unknown(_) => RpcError::OutcomeUnknown(message),
            }
        })
    }

    async fn invite(&self, voter: &ServerReport, token: &Secret<String>) -> Result<(), RpcError> {
        let (deadline, local) = (rt::now() + PLEDGE_TIMEOUT, &self.replica.options().node_id);
        loop {
            match self.call(voter.address, INVITE, &(local, token), PLEDGE_TIMEOUT).await {
                Err(RpcError::Unavailable(_)) if rt::now() < deadline => {
                    rt::sleep(ROUND_INTERVAL).await;
                }
                pledged => return pledged.map_err(|error| rejection(voter, &error)),
            }
        }
    }

    async fn pledge_to(&self, coordinator: &ServerReport) -> Result<(), RpcError> {
        let layout = self.facts.lock().layout.clone();
        let pledged_to = layout.pledge.as_ref().map(|pledge| &*pledge.coordinator);
        may_pledge(&self.report(), pledged_to, coordinator)
            .map_err(|cause| RpcError::Conflict(cause.into()))?;
        if self.replica.gate().is_open() {
            // An ordinary empty server stores no pledge, because it has no data of Consul's to set
            // aside.
            return Ok(());
        }
        let has_moved = layout.is_consul || layout.pledge.is_some_and(|it| it.has_moved);
        self.store_pledge(Pledge { coordinator: coordinator.node_id.clone(), has_moved }).await
    }

    async fn store_pledge(&self, pledge: Pledge) -> Result<(), RpcError> {
        if pledge.has_moved {
            // Record the pledge in memory before renaming, so that renames which fail halfway are
            // reversed too.
            self.facts.lock().layout.pledge = Some(pledge.clone());
        }
        let consensus = self.replica.consensus().clone();
        let layout = self.on_disk(move |directories| {
            directories.pledge(&pledge)?;
            consensus.log_moved_to(&directories.0.join(RAFT));
            directories.layout()
        });
        let layout = layout.await?;
        if std::mem::replace(&mut self.facts.lock().layout, layout).is_consul {
            tracing::info!("moved Consul's Raft data to raft.consul");
        }
        Ok(())
    }

    async fn withdraw_if_void(&self) -> Result<(), RpcError> {
        let pledge = self.facts.lock().layout.pledge.clone();
        let local = self.report();
        let Some(pledge) = pledge.filter(|_| !local.has_log) else { return Ok(()) };
        let may_withdraw = if pledge.coordinator == local.node_id {
            local.invited.is_empty()
        } else {
            let coordinator = self.report_of(&pledge.coordinator).await.map_err(|error| {
                RpcError::Unavailable(format!(
                    "this server waits for its coordinator: {error}; start that server as Proconsul"
                ))
            })?;
            is_void(&self.report(), pledge.has_moved, &coordinator)
        };
        if !may_withdraw {
            return Ok(());
        }
        let consensus = self.replica.consensus().clone();
        let layout = self.on_disk(move |directories| {
            if pledge.has_moved {
                consensus.log_moved_to(&directories.0.join(STANDBY_DIRECTORY));
            }
            directories.withdraw(&pledge).and_then(|()| directories.layout())
        });
        let layout = layout.await?;
        self.facts.lock().layout = layout;
        tracing::warn!("no cluster was formed; the data directory is as before the attempt");
        Ok(())
    }

    async fn report_of(&self, node_id: &str) -> Result<ServerReport, RpcError> {
        let member = self.other_servers().into_iter().find(|it| it.node_id() == Some(node_id));
        let unknown = || RpcError::Unavailable(format!("server {node_id} is not in gossip"));
        self.ask(&member.ok_or_else(unknown)?).await
    }

    /// Tries repeatedly to form or join a cluster, until this server serves requests.
    pub(super) async fn find_cluster(&self) {
        while !self.replica.gate().is_open() {
            let round = Box::pin(self.round()).await;
            let pause = if round.is_ok() { ROUND_INTERVAL } else { RETRY_INTERVAL };
            self.set_problem(round.err());
            rt::sleep(pause).await;
        }
    }

    async fn round(&self) -> Result<(), RpcError> {
        if self.report().has_log {
            return Ok(());
        }
        let reports = self.survey().await;
        let decision = self.decision.lock().await;
        let local = self.report();
        if let Some(leader) = reports.iter().find(|other| may_join(&local, other)) {
            self.require_no_consul_leader().await?;
            // Pledge without `has_moved`, so that Consul's data, which is outdated by now, is never
            // put back.
            let pledge = Pledge { coordinator: leader.node_id.clone(), has_moved: false };
            if self.facts.lock().layout.pledge.as_ref() != Some(&pledge) {
                self.store_pledge(pledge).await?;
            }
            return Ok(());
        }
        self.withdraw_if_void().await?;
        drop(decision);
        if self.facts.lock().layout.is_consul {
            self.on_disk(Directories::check_movable).await?;
        }
        self.import_file(&reports).await
    }

    /// Opens the gate once the store has a leader's state.
    pub(super) async fn open_when_current(&self) {
        let consensus = self.replica.consensus();
        loop {
            let changed = self.replica.leader_changed();
            if !consensus.has_leader() {
                changed.await;
            } else if consensus.is_caught_up() {
                break;
            } else {
                rt::sleep(POLL_INTERVAL).await;
            }
        }
        self.replica.gate().set(GateState::Open);
        self.replica.options().links.gossip.set_standby(false);
        tracing::info!("this server has the cluster's data and is no longer a standby");
    }
}

fn rejection(voter: &ServerReport, cause: &RpcError) -> RpcError {
    RpcError::Conflict(format!("server {:?} cannot form the cluster: {cause}", voter.name))
}
