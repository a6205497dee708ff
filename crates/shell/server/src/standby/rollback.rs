//! Returns the servers' data to Consul.
//!
//! The leader commits a freeze, and each server stages an export of that state. Once all have, the
//! leader seals the freeze, which can then no longer be cancelled. A server that learns of the
//! seal, from the log or from a server that has acted on it, stops Raft and installs its export.
//! It keeps answering stale reads from the frozen state until Consul has a leader.

use futures_util::future::BoxFuture;
use migration::seal::{SealStep, StagedExport, last_server};
use model::{
    Str,
    member::MemberStatus,
    standby::{Rollback, RollbackStatus, ServerPhase},
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{
    Command, FreezeStep, RequestId, Store,
    migration::{frozen, frozen_store},
};

use super::{
    ROUND_INTERVAL, Shared, Standby,
    directory::{Directories, ExportRecord},
    rehearsal::report_of,
};
use crate::{
    RpcError,
    links::NEW_LEADER_EVENT,
    peers::grpc_port,
    replica::{gate::GateState, uuid_from_request},
};

/// A request to freeze the cluster and export it for Consul. The outcome lists warnings.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct BeginRollback {
    pub consul_version: Option<Str>,
    pub omits_unsupported: bool,
}

/// A request to lift the freeze of a rollback.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct CancelRollback {}

impl Standby {
    pub fn rollback_status(&self) -> BoxFuture<'_, RollbackStatus> {
        Box::pin(async move {
            let servers = self.0.survey().await;
            let export = self.0.facts.lock().layout.export.clone().map(|it| it.rollback);
            let rollback = frozen(&self.0.replica.store()).map(|it| it.rollback.clone()).or(export);
            let expected = rollback.map_or_else(|| self.0.participants(), |it| it.servers);
            let missing = expected.into_iter().filter(|it| report_of(it, &servers).is_none());
            RollbackStatus { missing: missing.map(|it| it.name).collect(), servers }
        })
    }

    /// Checks everything that [`BeginRollback`] checks, and returns its warnings. It changes
    /// nothing, and the caller must be authorized.
    pub fn rehearse_rollback(
        &self,
        params: BeginRollback,
    ) -> BoxFuture<'_, Result<Vec<String>, RpcError>> {
        Box::pin(async move {
            if self.phase() != ServerPhase::Active {
                let cause = "this server is not active; see `consul migrate status`";
                return Err(RpcError::Conflict(cause.into()));
            }
            Ok(self.0.rehearse(Str::default(), params).await?.1)
        })
    }

    /// Records that an operator has begun the rollback here, and so restarts this server last.
    pub fn set_began_rollback(&self) {
        self.0.facts.lock().began_rollback = true;
    }

    pub(crate) async fn begin_rollback(
        &self,
        request: RequestId,
        params: BeginRollback,
    ) -> Result<Vec<String>, RpcError> {
        let replica = &self.0.replica;
        if let Some(running) = frozen(&replica.store()).map(|it| &it.rollback) {
            let is_covered = params.consul_version.is_none_or(|it| it == running.consul_version)
                && (running.omits_unsupported || !params.omits_unsupported);
            let cause = "a rollback with other options is in progress; cancel it first";
            return if is_covered { Ok(Vec::new()) } else { Err(RpcError::Conflict(cause.into())) };
        }
        let (rollback, warnings) = self.0.rehearse(uuid_from_request(request), params).await?;
        let begun = replica.commit(request, Command::Freeze(FreezeStep::Begin(rollback))).await?;
        if !begun.is_success() {
            return Err(RpcError::Conflict("another rollback has just begun".into()));
        }
        tracing::warn!("writes are frozen for a rollback to Consul");
        Ok(warnings)
    }

    pub(crate) async fn cancel_rollback(&self, request: RequestId) -> Result<(), RpcError> {
        if self.0.replica.commit(request, Command::Freeze(FreezeStep::Cancel)).await?.is_success() {
            return Ok(());
        }
        Err(Self::sealed_error())
    }

    /// Returns the error for a request to cancel a rollback that is already sealed.
    pub fn sealed_error() -> RpcError {
        RpcError::Conflict(
            "the servers have exported their data, so the rollback cannot be cancelled; finish it \
             with `consul migrate rollback`, then migrate again"
                .into(),
        )
    }
}

impl Shared {
    /// Takes the next step. Returns `false` if no rollback is in progress.
    pub(super) async fn advance_rollback(&self) -> Result<bool, RpcError> {
        let store = self.replica.store();
        let staged = self.facts.lock().layout.export.clone();
        let Some(ExportRecord { rollback, index }) = staged else {
            let Some((freeze, store)) = frozen(&store).zip(frozen_store(&store)) else {
                return Ok(false);
            };
            return self.stage(store, freeze.rollback.clone()).await.map(|()| true);
        };
        let freeze = frozen(&store).filter(|freeze| freeze.rollback.id == rollback.id);
        let staged = StagedExport { id: &rollback.id, index, servers: rollback.servers.len() };
        let mut step = staged.step_from_log(freeze.map(|freeze| freeze.is_sealed), store.index());
        if self.replica.gate().is_retired() || step.is_none() && self.is_left_behind(&rollback) {
            step = Some(SealStep::Install);
        } else if step.is_none() {
            let reports = self.survey().await;
            let reports = rollback.servers.iter().filter_map(|it| report_of(it, &reports));
            step = staged.step_from_reports(reports, self.replica.is_leader());
        }
        match step {
            None => {}
            Some(SealStep::Discard) => {
                self.on_disk(Directories::discard_export).await?;
                let mut facts = self.facts.lock();
                facts.layout.export = None;
                facts.began_rollback = false;
                tracing::info!("the rollback was cancelled; deleted its export");
            }
            Some(SealStep::Seal) => {
                if let Some(peerings) = self.peerings.get() {
                    grpc_port::await_withdrawal(peerings, index).await;
                }
                self.replica.command(Command::Freeze(FreezeStep::Seal(rollback.id))).await?;
            }
            Some(SealStep::Install) => self.retire(freeze.is_some()).await?,
        }
        Ok(true)
    }

    /// Returns `true` if this server has no leader and a majority of the servers run Consul again.
    /// This implies that the rollback is sealed, even if no server is left to report the seal.
    fn is_left_behind(&self, rollback: &Rollback) -> bool {
        let members = self.members();
        let servers = rollback.servers.iter().filter_map(|server| members.get(&server.name));
        let consul = servers.filter(|it| it.is_consul_server() && it.status == MemberStatus::Alive);
        !self.replica.consensus().has_leader() && consul.count() > rollback.servers.len() / 2
    }

    async fn stage(&self, store: Store, rollback: Rollback) -> Result<(), RpcError> {
        let record = ExportRecord { index: store.index(), rollback };
        let export = self.export(store, &record.rollback).await?;
        let staged = self.on_disk(move |directories| {
            let voters = record.rollback.servers.iter().filter(|server| server.is_voter);
            let voters: Vec<_> =
                voters.map(|voter| (voter.node_id.to_string(), voter.address.clone())).collect();
            let snapshot = export.raft_snapshot(&voters);
            let staged =
                directories.stage_export(&record, &snapshot.id, &snapshot.meta, &export.state);
            // Discard a partial export, because on a full disk the log needs that space to cancel
            // the rollback.
            staged.inspect_err(|_| drop(directories.discard_export())).map(|()| record)
        });
        let record = staged.await?;
        self.facts.lock().layout.export = Some(record);
        Ok(())
    }

    /// Stops Raft and installs the export. `has_final_state` is unset on a server that has
    /// restarted and not yet replayed its log up to the freeze.
    async fn retire(&self, has_final_state: bool) -> Result<(), RpcError> {
        let (gate, consensus) = (self.replica.gate(), self.replica.consensus());
        if !gate.is_retired() {
            self.on_disk(Directories::seal_export).await?;
            gate.set_has_final_state(has_final_state);
            gate.set(GateState::Retired);
            self.replica.options().links.gossip.set_standby(true);
            consensus.watchers().fire_all();
            self.server_tasks.stop();
            consensus.shutdown().await;
        }
        let installed = self.on_disk(|it| it.install_export().and_then(|()| it.layout())).await;
        // Until the export is installed, nothing would end the stale reads when Consul leads.
        let layout = installed.inspect_err(|_| {
            gate.set_has_final_state(false);
            consensus.watchers().fire_all();
        })?;
        self.facts.lock().layout = layout;
        tracing::warn!("the data directory is ready for Consul; restart this server as Consul");
        Ok(())
    }

    /// Ends a retired server's stale reads once Consul can accept writes, which outdate the store.
    pub(super) async fn serve_until_consul_leads(&self) {
        let gate = self.replica.gate();
        if !gate.is_retired() {
            return;
        }
        let follow_last_server = async {
            loop {
                let reports = self.survey().await;
                let local = &self.replica.options().node_id;
                let is_draining = last_server(&reports).is_some_and(|it| it.node_id != *local);
                let was_draining =
                    std::mem::replace(&mut self.facts.lock().is_draining, is_draining);
                // An agent moves only when a call fails. This event makes an idle one sync, and so
                // make a call, within 3 s.
                if is_draining && !was_draining {
                    let options = self.replica.options();
                    options.links.gossip.fire_event(NEW_LEADER_EVENT, options.node_name.as_bytes());
                }
                rt::sleep(ROUND_INTERVAL).await;
            }
        };
        let follow_consul = async {
            while self.require_no_consul_leader().await.is_ok() {
                rt::sleep(ROUND_INTERVAL).await;
            }
        };
        tokio::select! {
            biased;
            () = follow_consul => {}
            () = follow_last_server => {}
        }
        gate.set_has_final_state(false);
        self.replica.consensus().watchers().fire_all();
    }
}
