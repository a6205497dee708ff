//! Checks the preconditions of a rollback, while the cluster still accepts writes.

use consul_format::export::{ConsulVersion, Export, ExportOptions};
use model::{
    Str, Timestamp,
    member::{MemberStatus, tag},
    standby::{ForeignSetting, Rollback, RollbackServer, ServerReport},
};
use raft::rt;
use state::{Store, migration::former_servers};

use super::{BeginRollback, Shared, directory::Directories};
use crate::{RpcError, error::invalid_request, peers::grpc_port};

/// Maximum number of failed nodes that a warning names.
const MAX_NAMES: usize = 20;

impl Shared {
    /// Returns the rollback that `params` would begin, and its warnings.
    pub(super) async fn rehearse(
        &self,
        id: Str,
        params: BeginRollback,
    ) -> Result<(Rollback, Vec<String>), RpcError> {
        let default_version = || ConsulVersion::default().to_string().into();
        let rollback = Rollback {
            id,
            servers: self.participants(),
            consul_version: params.consul_version.unwrap_or_else(default_version),
            omits_unsupported: params.omits_unsupported,
        };
        let version: ConsulVersion = rollback.consul_version.parse().map_err(invalid_request)?;
        self.on_disk(Directories::check_movable).await?;
        let trial = self.export(Store::clone(&self.replica.store()), &rollback).await?;
        let reports = self.survey().await;
        self.check_members(&rollback, &reports)
            .and_then(|()| check_settings(&reports, version))
            .map_err(|cause| RpcError::Conflict(format!("cannot roll back: {cause}")))?;
        let omitted = trial.omitted.iter().map(|name| format!("omitted: {name}"));
        let mut warnings: Vec<String> = omitted.chain(trial.warnings).collect();
        let store = self.replica.store();
        warnings.extend(absent_servers_warning(former_servers(&store), &rollback.servers));
        warnings.extend(self.failed_nodes_warning());
        if let Some(peerings) = self.peerings.get() {
            warnings.extend(grpc_port::rollback_warnings(peerings).await);
        }
        warnings.extend(reports.iter().filter(|it| it.foreign_settings.is_none()).map(|report| {
            format!(
                "the settings of server {:?} were not checked; run Consul's `consul validate` there",
                report.name
            )
        }));
        Ok((rollback, warnings))
    }

    /// Names the failed members. Consul's new leader has never seen them in gossip, so it
    /// deregisters them without the usual 72 hours of grace.
    fn failed_nodes_warning(&self) -> Option<String> {
        let members = self.members();
        let failed = members.values().filter(|member| member.status == MemberStatus::Failed);
        let names: Vec<&str> = failed.map(|member| &*member.name).collect();
        (!names.is_empty()).then(|| {
            format!(
                "Consul removes the nodes that are down at once, with their services and locks, \
                 until their agents return: {}{}",
                names[..names.len().min(MAX_NAMES)].join(", "),
                if names.len() > MAX_NAMES { " and others" } else { "" }
            )
        })
    }

    pub(super) fn participants(&self) -> Vec<RollbackServer> {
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

    fn check_members(&self, rollback: &Rollback, reports: &[ServerReport]) -> Result<(), String> {
        for member in self.members().values().filter(|it| it.status != MemberStatus::Left) {
            let name = &member.name;
            let is_server = member.is_consul_server() || member.server_address().is_some();
            // Reject a server that gets no export, because its old Consul log has a higher term
            // than the export and would win the election.
            if is_server && rollback.servers.iter().all(|server| server.name != *name) {
                return Err(format!(
                    "server {name:?} is not in the Raft configuration and may have outdated data; \
                     let it join as Proconsul, or stop it, move its raft/ away and use force-leave"
                ));
            }
            if !is_server && member.is_proconsul() && member.status == MemberStatus::Alive {
                return Err(format!(
                    "client agent {name:?} runs Proconsul, which cannot use Consul's servers; \
                     return all client agents to Consul first"
                ));
            }
        }
        let is_serving =
            |server| report_of(server, reports).is_some_and(|it| it.phase.is_serving());
        match rollback.servers.iter().find(|server| !is_serving(*server)) {
            Some(RollbackServer { name, .. }) => Err(format!(
                "server {name:?} does not respond; start, upgrade or remove it, or use \
                     `consul snapshot save -stale -format=consul`"
            )),
            None => Ok(()),
        }
    }

    pub(super) async fn export(
        &self,
        store: Store,
        rollback: &Rollback,
    ) -> Result<Export, RpcError> {
        let options = ExportOptions {
            version: rollback.consul_version.parse().map_err(invalid_request)?,
            omit_unsupported: rollback.omits_unsupported,
            datacenter: self.replica.options().datacenter.clone(),
            now: Timestamp::from_millis(store.now()),
        };
        let export = rt::run_blocking(move || Export::new(&store, &options)).await;
        export.map_err(|error| RpcError::internal(&error))?.map_err(invalid_request)
    }
}

/// Fails if a server has a setting with which Consul `version` does not start.
fn check_settings(reports: &[ServerReport], version: ConsulVersion) -> Result<(), String> {
    let is_unknown = |setting: &&ForeignSetting| {
        let since = setting.since.as_deref().and_then(ConsulVersion::parse_any);
        since.is_none_or(|since| version < since)
    };
    let servers = reports.iter().filter_map(|report| {
        let unknown = report.foreign_settings.iter().flatten().filter(is_unknown);
        let keys: Vec<&str> = unknown.map(|setting| setting.key.as_str()).collect();
        (!keys.is_empty()).then(|| format!("{} on {:?}", keys.join(" and "), report.name))
    });
    let servers: Vec<String> = servers.collect();
    if servers.is_empty() {
        return Ok(());
    }
    Err(format!(
        "Consul {version} does not start with {}; remove these settings, and run `consul reload` \
         on those servers",
        servers.join(", ")
    ))
}

/// Names the servers from before the cutover that get no export. Gossip may have forgotten them.
fn absent_servers_warning(former: &[Str], servers: &[RollbackServer]) -> Option<String> {
    let absent = former.iter().filter(|id| servers.iter().all(|server| server.node_id != **id));
    let absent: Vec<&str> = absent.map(|id| &**id).collect();
    (!absent.is_empty()).then(|| {
        format!(
            "move raft/ away on the former servers with these node IDs before they start again, or \
             their data from before the migration can replace the cluster's: {}",
            absent.join(", ")
        )
    })
}

/// Finds a server's report by node ID and address, because any member can claim a node ID in
/// gossip.
pub(super) fn report_of<'r>(
    server: &RollbackServer,
    reports: &'r [ServerReport],
) -> Option<&'r ServerReport> {
    reports.iter().find(|report| {
        report.node_id == server.node_id && report.address.to_string() == server.address
    })
}
