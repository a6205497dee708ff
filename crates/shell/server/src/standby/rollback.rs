//! Returns the servers' data to Consul.
//!
//! The leader commits a freeze, and each server stages an export of that state. Once all have, the
//! leader seals the freeze, which can then no longer be cancelled. A server that learns of the
//! seal, from the log or from a server that has acted on it, stops Raft and installs its export.

use consul_format::export::{ConsulVersion, Export, ExportOptions};
use futures_util::future::BoxFuture;
use migration::seal::{SealStep, StagedExport};
use model::{
    Str, Timestamp,
    member::{MemberStatus, tag},
    standby::{Rollback, RollbackServer, RollbackStatus, ServerReport},
};
use raft::rt;
use serde::{Deserialize, Serialize};
use state::{
    Command, FreezeStep, RequestId, Store,
    migration::{former_servers, frozen, frozen_store},
};

use super::{
    Shared, Standby,
    directory::{Directories, ExportRecord},
};
use crate::{
    RpcError,
    error::invalid_request,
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
        let default_version = || ConsulVersion::default().to_string().into();
        let rollback = Rollback {
            id: uuid_from_request(request),
            servers: self.0.participants(),
            consul_version: params.consul_version.unwrap_or_else(default_version),
            omits_unsupported: params.omits_unsupported,
        };
        self.0.on_disk(Directories::check_movable).await?;
        let trial = self.0.export(Store::clone(&replica.store()), &rollback).await?;
        self.0.check_members(&rollback).await?;
        let absent = absent_servers_warning(former_servers(&replica.store()), &rollback.servers);
        let begun = replica.commit(request, Command::Freeze(FreezeStep::Begin(rollback))).await?;
        if !begun.is_success() {
            return Err(RpcError::Conflict("another rollback has just begun".into()));
        }
        tracing::warn!("writes are frozen for a rollback to Consul");
        let omitted = trial.omitted.iter().map(|name| format!("omitted: {name}"));
        Ok(omitted.chain(trial.warnings).chain(absent).collect())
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
    fn participants(&self) -> Vec<RollbackServer> {
        let members = self.members();
        let servers = self.replica.consensus().configuration().into_iter();
        let servers = servers.map(|(server, _)| RollbackServer {
            // Every server but a read replica becomes a voter. One that still waits for its
            // promotion gets the same data as the voters.
            is_voter: members
                .get(&server.name)
                .is_none_or(|it| it.tag(tag::READ_REPLICA).is_none()),
            name: server.name,
            node_id: server.node_id,
            address: server.address,
        });
        servers.collect()
    }

    async fn check_members(&self, rollback: &Rollback) -> Result<(), RpcError> {
        let conflict = |cause| Err(RpcError::Conflict(format!("cannot roll back: {cause}")));
        for member in self.members().values().filter(|it| it.status != MemberStatus::Left) {
            let name = &member.name;
            let is_server = member.is_consul_server() || member.server_address().is_some();
            // Reject a server that gets no export, because its old Consul log has a higher term
            // than the export and would win the election.
            if is_server && rollback.servers.iter().all(|server| server.name != *name) {
                return conflict(format!(
                    "server {name:?} is not in the Raft configuration and may have outdated data; \
                     let it join as Proconsul, or stop it, delete its raft/ and use force-leave"
                ));
            }
            if !is_server && member.is_proconsul() && member.status == MemberStatus::Alive {
                return conflict(format!(
                    "client agent {name:?} runs Proconsul, which cannot use Consul's servers; \
                     return all client agents to Consul first"
                ));
            }
        }
        let reports = self.survey().await;
        let is_serving =
            |server| report_of(server, &reports).is_some_and(|it| it.phase.is_serving());
        match rollback.servers.iter().find(|server| !is_serving(*server)) {
            Some(RollbackServer { name, .. }) => {
                conflict(format!("server {name:?} does not respond; start, upgrade or remove it"))
            }
            None => Ok(()),
        }
    }

    async fn export(&self, store: Store, rollback: &Rollback) -> Result<Export, RpcError> {
        let options = ExportOptions {
            version: rollback.consul_version.parse().map_err(invalid_request)?,
            omit_unsupported: rollback.omits_unsupported,
            datacenter: self.replica.options().datacenter.clone(),
            now: Timestamp::from_millis(store.now()),
        };
        let export = rt::run_blocking(move || Export::new(&store, &options)).await;
        export.map_err(|error| RpcError::internal(&error))?.map_err(invalid_request)
    }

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
                self.facts.lock().layout.export = None;
                tracing::info!("the rollback was cancelled; deleted its export");
            }
            Some(SealStep::Seal) => {
                self.replica.command(Command::Freeze(FreezeStep::Seal(rollback.id))).await?;
            }
            Some(SealStep::Install) => self.retire().await?,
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

    async fn retire(&self) -> Result<(), RpcError> {
        let (gate, consensus) = (self.replica.gate(), self.replica.consensus());
        if !gate.is_retired() {
            self.on_disk(Directories::seal_export).await?;
            gate.set(GateState::Retired);
            self.replica.options().links.gossip.set_standby(true);
            consensus.watchers().fire_all();
            self.server_tasks.stop();
            consensus.shutdown().await;
        }
        let layout = self.on_disk(|it| it.install_export().and_then(|()| it.layout())).await?;
        self.facts.lock().layout = layout;
        tracing::warn!("the data directory is ready for Consul; this server serves nothing more");
        Ok(())
    }
}

/// Names the servers from before the cutover that get no export. Gossip may have forgotten them.
fn absent_servers_warning(former: &[Str], servers: &[RollbackServer]) -> Option<String> {
    let absent = former.iter().filter(|id| servers.iter().all(|server| server.node_id != **id));
    let absent: Vec<&str> = absent.map(|id| &**id).collect();
    (!absent.is_empty()).then(|| {
        format!(
            "delete raft/ on the former servers with these node IDs before they start again, or \
             their data from before the migration can replace the cluster's: {}",
            absent.join(", ")
        )
    })
}

/// Finds a server's report by node ID and address, because any member can claim a node ID in
/// gossip.
fn report_of<'r>(server: &RollbackServer, reports: &'r [ServerReport]) -> Option<&'r ServerReport> {
    reports.iter().find(|report| {
        report.node_id == server.node_id && report.address.to_string() == server.address
    })
}
