//! Restores the store from a snapshot archive. The archive is decoded here and only the decoded
//! state goes through the log, so an invalid archive changes nothing and all servers apply a valid
//! one identically.

use std::{sync::Arc, time::Duration};

use model::{
    HealthCheck, Node, NodeName, NodeService, Scope, Secret, Str, Timestamp,
    agent::ScopedId,
    catalog::{CONSUL_SERVICE_NAME, Registration, SERF_HEALTH},
    member::MemberStatus,
    tenancy::{ALL_NAMESPACES, default_name},
};
use raft::rt::{self, channel::Mutex};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use state::{
    Archive, ArchiveError, Command, DEFAULT_NODE_GRACE_MS, MESH_PORTS_VERSION, PEER_GROUPS_VERSION,
    Store, TERMS_VERSION, pack_for_log, query, restore_report,
};

use super::{
    settle::settle,
    upload::{LocalUpload, RestoreMode},
};
use crate::{
    RpcError,
    acl::maintenance::write_builtin_acl,
    ca::{require_vault_support, wait_for_vault_certificate},
    forward::Forwarder,
    initial_state::InitialState,
    membership::self_registration::SelfRegistration,
    peers::PeeringManager,
    replica::Replica,
    tasks::Tasks,
};

/// Size of each part of a restore that is written to the Raft log, in bytes. Equal to the maximum
/// size of a KV value.
const PART_BYTES: usize = 512 << 10;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct RestoreOptions {
    /// Grace period before nodes whose agents do not rejoin are removed.
    node_grace: Duration,
    /// Namespaces and IDs of the local agent's services.
    local_services: Vec<(Str, Str)>,
    /// Node of the agent that has those services; `None` for the agent that holds these options.
    node: Option<NodeName>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    omits_dialers: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    only_once: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    has_summary: bool,
    /// Set if the cluster that took the snapshot is known to stop. The warning that both clusters
    /// would dial the same peers is then omitted.
    #[serde(skip)]
    is_cutover: bool,
}

/// The result of a restore.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Restored {
    /// Store index from which the store has the restored data.
    pub(crate) index: u64,
    /// Warnings for the operator, one line each.
    pub(crate) warnings: Vec<String>,
}

impl Default for RestoreOptions {
    fn default() -> Self {
        Self {
            node_grace: Duration::from_millis(DEFAULT_NODE_GRACE_MS),
            local_services: Vec::new(),
            node: None,
            omits_dialers: false,
            only_once: false,
            has_summary: false,
            is_cutover: false,
        }
    }
}

impl RestoreOptions {
    /// Sets the services registered with the local agent.
    #[must_use]
    pub fn with_local_services(self, services: impl IntoIterator<Item = ScopedId>) -> Self {
        let services = services.into_iter().map(|ScopedId { namespace, id }| (namespace, id));
        Self { local_services: services.collect(), ..self }
    }

    /// Sets the grace period after which nodes whose agents have not rejoined are removed.
    #[must_use]
    pub fn with_node_grace(self, node_grace: Duration) -> Self {
        Self { node_grace, ..self }
    }

    /// Leaves out the peerings that this cluster would dial, as a test restore should.
    #[must_use]
    pub fn without_dialing_peerings(self) -> Self {
        Self { omits_dialers: true, ..self }
    }

    /// Skips the restore if the cluster has had one, so that a retry cannot undo later writes.
    #[must_use]
    pub fn only_once(self) -> Self {
        Self { only_once: true, ..self }
    }

    /// Precedes the warnings with a line about the snapshot's cluster, datacenter and date.
    #[must_use]
    pub fn with_summary(self) -> Self {
        Self { has_summary: true, ..self }
    }

    pub(crate) fn for_cutover() -> Self {
        Self { is_cutover: true, ..Self::default() }
    }

    pub(crate) fn node_grace_millis(&self) -> u64 {
        u64::try_from(self.node_grace.as_millis()).unwrap_or(u64::MAX)
    }

    /// Decodes an archive, without the parts that must not be restored. Blocks.
    pub(crate) fn read(&self, archive: &Archive) -> Result<state::Restored, ArchiveError> {
        let state::Restored { mut store, mut warnings, mut losses, mut replaces_ca } =
            archive.to_store()?;
        let now = rt::unix_millis();
        warnings.extend(state::chain_warnings(&store));
        let ca_warning = discard_unusable_ca(&mut store, Timestamp::from_millis(now));
        if ca_warning.is_some() && store.ca_state().is_none() {
            replaces_ca = true;
            losses.extend(ca_warning.clone());
        }
        warnings.extend(ca_warning);
        if !self.is_cutover {
            warnings.extend(dialers_warning(&store, self.omits_dialers));
            let saved = archive.meta().saved_millis().unwrap_or(now);
            state::restore::skip_used_indexes(&mut store, now.saturating_sub(saved));
        }
        if self.omits_dialers {
            state::peering::discard_dialers(&mut store);
        }
        Ok(state::Restored { store, warnings, losses, replaces_ca })
    }

    /// Records the agent that sent the options, unless it passed them on for another.
    pub(super) fn requested_by(self, node: &str) -> Self {
        Self { node: self.node.or_else(|| Some(node.into())), ..self }
    }
}

/// Replaces the store with the content of a snapshot archive.
#[derive(Debug)]
pub(crate) struct SnapshotRestorer {
    replica: Replica,
    forwarder: Forwarder,
    tasks: Tasks,
    self_registration: SelfRegistration,
    initial_state: Arc<InitialState>,
    peerings: PeeringManager,
    /// Lock that serializes restores and their cleanup.
    restore_lock: Arc<Mutex<()>>,
}

impl SnapshotRestorer {
    pub(crate) fn new(
        replica: Replica,
        forwarder: Forwarder,
        tasks: Tasks,
        self_registration: SelfRegistration,
        initial_state: Arc<InitialState>,
        peerings: PeeringManager,
    ) -> Self {
        Self {
            restore_lock: Arc::default(),
            replica,
            forwarder,
            tasks,
            self_registration,
            initial_state,
            peerings,
        }
    }

    /// Restores an uploaded archive and returns warnings for the operator, one line each. A dry run
    /// stops before the first write.
    ///
    /// # Errors
    /// Fails without changing anything if the archive is invalid or cannot be committed in full.
    pub(crate) async fn restore_archive(
        self: Arc<Self>,
        upload: LocalUpload,
        params: RestoreOptions,
        caller_token: Option<Secret<String>>,
    ) -> Result<Restored, RpcError> {
        if params.only_once && self.replica.store().restored_at() > 0 {
            let warnings = vec![state::restore::ALREADY_RESTORED_NOTICE.to_owned()];
            return Ok(Restored { index: self.replica.store().index(), warnings });
        }
        let replica = self.replica.clone();
        let LocalUpload { mode, spool, lock: restore_lock, .. } = upload;
        let options = self.replica.options();
        let requester = params.node.clone().unwrap_or_else(|| NodeName::from(&options.node_name));
        let members = options.links.gossip.members().borrow().clone();
        let mut servers = self.other_server_registrations();
        servers.push(self.self_registration.local_registration());
        let node_grace = params.node_grace_millis();
        let now = rt::unix_millis();
        let until = now.saturating_add(node_grace);
        // The decoded store is dropped in this closure, before the state machine builds a second
        // copy.
        let prepared = rt::run_blocking(move || {
            let invalid = |error: ArchiveError| {
                RpcError::InvalidRequest(format!("nothing was restored: {error}"))
            };
            let archive = Archive::open_for_restore(Box::new(spool)).map_err(invalid)?;
            let state::Restored { mut store, mut warnings, .. } =
                params.read(&archive).map_err(invalid)?;
            let running = replica.store();
            let summary = (params.has_summary || mode == RestoreMode::DryRun)
                .then(|| restore_report::summary(&store, archive.meta().saved_at(), &running));
            warnings.extend(restore_report::unknown_history_warning(&store, &running));
            if replica.options().links.agent_ca.is_none() {
                state::restore::discard_agent_ca(&mut store);
            }
            let token = caller_token.as_ref();
            let keep_access = if params.only_once {
                state::restore_access::keep_at_first_restore
            } else {
                state::restore_access::keep
            };
            let time = replica.cluster_time().estimate;
            warnings.extend(keep_access(&mut store, &running, token, time));
            let is_current =
                |name: &String| servers.iter().any(|server| server.node.node.matches_ascii(name));
            let mut former_servers = state::restore::server_nodes(&store);
            former_servers.retain(|name| !is_current(name));
            warnings.extend(former_servers_warning(&former_servers));
            warnings.extend(lost_services_warning(&store, &requester, &params.local_services));
            let agents = state::restore::replace_servers(&mut store, servers);
            let is_absent = |name: &&NodeName| {
                members.get(name.as_str()).is_none_or(|member| member.status != MemberStatus::Alive)
            };
            let absent_agents = agents.iter().filter(is_absent).count();
            warnings.extend(absent_agents_warning(absent_agents, node_grace, until));
            let uses_vault = store.ca_state().is_some_and(|ca| ca.vault.is_some());
            let feature = NewerFeature::newest_in(&store);
            state::limit_encoding(&mut store, &running);
            let packed = (mode == RestoreMode::Apply).then(|| pack_for_log(&store)).transpose();
            let packed = packed.map_err(|error| RpcError::internal(&error))?;
            warnings.extend(restore_report::peer_changes(store, &replica.store())?);
            Ok::<_, RpcError>((packed, summary, warnings, uses_vault, feature))
        });
        let (packed, summary, mut warnings, uses_vault, feature) =
            prepared.await.map_err(|error| RpcError::internal(&error))??;
        let report = |index: u64, warnings: Vec<String>| Restored {
            index,
            warnings: summary.into_iter().chain(warnings).collect(),
        };
        if uses_vault {
            require_vault_support(&self.replica).await?;
        }
        if let Some(feature) = feature {
            feature.require(&self.replica).await?;
        }
        let Some(packed) = packed else {
            return Ok(report(self.replica.store().index(), warnings));
        };
        let restore: Str = uuid::Uuid::new_v4().to_string().into();
        let restored = self.send_parts(&restore, packed, node_grace).await;
        if restored.is_err() {
            self.discard_parts().await;
        }
        drop(restore_lock);
        restored?;
        for warning in &warnings {
            failures::notice!(warn, "snapshot restore: {warning}");
        }
        tracing::info!(index = self.replica.store().index(), "restored a snapshot");
        self.reinitialize().await;
        if uses_vault {
            warnings.extend(wait_for_vault_certificate(&self.replica).await);
        }
        let index = self.replica.store().index();
        warnings.extend(settle(&self.replica, &self.forwarder, index).await);
        Ok(report(index, warnings))
    }

    /// Returns the catalog rows of the other servers in the Raft configuration, which must outlast
    /// the restore: peers learn the servers' addresses from them.
    fn other_server_registrations(&self) -> Vec<Registration> {
        let (scope, namespace) = (Scope::default(), default_name());
        let (store, local) = (self.replica.store(), &self.replica.options().node_name);
        let registration = |name: NodeName| {
            let (scope, namespace) = (scope.clone(), namespace.clone());
            let query = query::NodeServices { scope, namespace, node: name };
            let (node, services) = store.query(&query)?;
            let query::NodeServices { scope, namespace, node: name } = query;
            let checks =
                store.query(&query::NodeChecks { scope: scope.clone(), namespace, node: name });
            let checks = checks.iter().filter(|check| &*check.check_id == SERF_HEALTH);
            let service = services.iter().find(|service| &*service.id == CONSUL_SERVICE_NAME);
            Some(Registration {
                scope,
                node: Node::clone(&node),
                skip_node_update: false,
                service: service.map(|service| NodeService::clone(service)),
                checks: checks.map(|check| HealthCheck::clone(check)).collect(),
            })
        };
        let names = state::restore::server_nodes(&store).into_iter().map(NodeName::from);
        let servers = self.replica.consensus().configuration();
        names
            .filter(|name| !name.matches_ascii(local))
            .filter(|name| servers.iter().any(|(server, _)| name.matches_ascii(&server.name)))
            .filter_map(registration)
            .collect()
    }

    async fn send_parts(
        &self,
        restore: &Str,
        packed: Vec<u8>,
        node_grace: u64,
    ) -> Result<(), RpcError> {
        let mut parts = 0;
        for bytes in packed.chunks(PART_BYTES) {
            let bytes = Secret::new(ByteBuf::from(bytes));
            let part = Command::RestorePart { restore: restore.clone(), number: parts, bytes };
            self.replica.command(part).await.map_err(nothing_restored)?;
            parts += 1;
        }
        // Free the buffer before the store decodes its copy of the parts.
        drop(packed);
        let last = Command::Restore { restore: restore.clone(), parts, node_grace };
        self.replica.command(last).await.map(drop).map_err(|error| match error {
            RpcError::OutcomeUnknown(cause) => RpcError::OutcomeUnknown(format!(
                "the snapshot may or may not have been restored: {cause}; restore it again"
            )),
            error => nothing_restored(error),
        })
    }

    /// Discards the archive parts that a previous leader staged for a restore that did not
    /// complete.
    pub(crate) async fn clean_up_interrupted_restore(&self) {
        tokio::select! {
            // A new restore may already be running; let it finish first.
            _restore_lock = self.restore_lock.lock() => self.discard_parts().await,
            () = self.tasks.stopping() => {}
        }
    }

    async fn discard_parts(&self) {
        if !state::restore::has_staged_restore(&self.replica.store()) {
            return;
        }
        let command = Command::Restore { restore: "".into(), parts: 0, node_grace: 0 };
        if let Err(error) = self.replica.command(command).await {
            failures::notice!(warn, %error, "failed to discard the parts of an incomplete restore; the next restore removes them");
        }
    }

    /// Reconciles this server with the restored data: rewrites the configured token, reissues the
    /// server certificate, and resets the peering streams, whose secrets were replaced.
    async fn reinitialize(&self) {
        // Write the configured management token first: it may be the operator's only valid token
        // after the restore.
        if self.replica.options().acl.enabled
            && let Err(error) = write_builtin_acl(&self.replica).await
        {
            failures::notice!(warn, %error, "failed to write the built-in ACL objects after the restore; retrying");
        }
        if !self.initial_state.register_and_init_ca().await {
            failures::notice!(
                warn,
                "failed to reinitialize this server after the restore; retrying"
            );
        }
        self.peerings.reset_streams();
    }

    /// Starts an upload, waiting for any running restore to finish.
    pub(crate) async fn begin_upload(&self, mode: RestoreMode) -> LocalUpload {
        let lock = self.restore_lock.clone().lock_owned().await;
        LocalUpload::new(mode, lock, self.replica.options().data_dir.clone())
    }
}

/// Explains a loss of leadership before the command that completes a restore.
pub(crate) fn nothing_restored(error: RpcError) -> RpcError {
    match error {
        RpcError::NoLeader | RpcError::NotLeader { .. } | RpcError::OutcomeUnknown(_) => {
            RpcError::Unavailable(format!("nothing was restored: {error}; try again"))
        }
        error => error,
    }
}

/// Discards a CA that cannot sign, such as one with a P-224 key or a mismatched key, so that the
/// leader creates a new one. Returns a warning if the CA was discarded or its root has expired.
fn discard_unusable_ca(store: &mut Store, now: Timestamp) -> Option<String> {
    let ca = store.ca_state()?;
    let Some(root) =
        ca.active_root().filter(|root| ca.vault.is_some() || pki::is_key_of(&ca.private_key, root))
    else {
        state::restore::discard_ca(store);
        return Some(
            "the CA in the archive cannot sign, because its key is of an unsupported type (such as P-224) or does not belong to its active root: this cluster has a new CA, and peers need new tokens".to_owned(),
        );
    };
    (root.not_after < now).then(|| {
        format!(
            "the CA root in the archive expired at {} and cannot sign certificates; set a new one with consul connect ca set-config",
            root.not_after
        )
    })
}

/// A part of a snapshot that an earlier release would drop, with an effect on who reaches what.
#[derive(Clone, Copy)]
enum NewerFeature {
    Terms,
    Groups,
    MeshPorts,
}

impl NewerFeature {
    fn newest_in(store: &Store) -> Option<Self> {
        if state::restore::has_mesh_ports(store) {
            return Some(Self::MeshPorts);
        }
        if state::peer_groups::are_in_use(store) {
            return Some(Self::Groups);
        }
        state::restore::has_partner_settings(store).then_some(Self::Terms)
    }

    async fn require(self, replica: &Replica) -> Result<(), RpcError> {
        let (version, release, content) = match self {
            Self::Terms => {
                (TERMS_VERSION, "0.5.0", "peering terms, a tunnel or a peering token that expires")
            }
            Self::Groups => (PEER_GROUPS_VERSION, "0.6.0", "peer groups"),
            Self::MeshPorts => (MESH_PORTS_VERSION, "0.7.0", "proxies with named ports"),
        };
        replica.wait_for_apply_version(version).await;
        if replica.store().apply_version() >= version {
            return Ok(());
        }
        let remedy = replica.consensus().version_remedy(version);
        Err(RpcError::InvalidRequest(format!(
            "nothing was restored: the snapshot has {content}, which need the apply version of \
             Proconsul {release}; {remedy}"
        )))
    }
}

/// Returns a warning that names the peerings that the restored cluster dials, or has omitted.
///
/// An omission is confirmed even without such peerings, so that the CLI can detect an earlier
/// release, which ignores `-omit-dialing-peerings`.
fn dialers_warning(store: &Store, is_omitted: bool) -> Option<String> {
    let rows = store.all_peerings();
    let dialers = rows.iter().filter(|row| row.is_dialer() && row.peering.state.is_live());
    let names = dialers.map(|row| match &*row.peering.partition {
        model::tenancy::DEFAULT => row.peering.name.to_string(),
        partition => format!("{partition}/{}", row.peering.name),
    });
    let names = names.collect::<Vec<_>>().join(", ").escape_default().to_string();
    if is_omitted {
        let names = if names.is_empty() { "none" } else { &names };
        return Some(format!("{}: {names}", model::peering::OMITTED_DIALERS_NOTICE));
    }
    (!names.is_empty()).then(|| {
        format!(
            "this cluster now dials these peers in place of the snapshot's cluster: {names}; if that is another cluster and still in use, restore again with -omit-dialing-peerings"
        )
    })
}

/// Returns a warning that lists the archive's server nodes, which are replaced by this cluster's.
/// Returns `None` if there are none.
fn former_servers_warning(nodes: &[String]) -> Option<String> {
    let names: Vec<String> = nodes.iter().map(|node| node.escape_default().to_string()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "the consul service is deregistered from former servers, and their nodes are removed unless they have other services, checks or sessions: {}",
            names.join(", ")
        )
    })
}

/// Returns a warning if the archive has services on this node that are not registered with the
/// local agent. Anti-entropy will deregister those services.
fn lost_services_warning(
    store: &Store,
    node: &NodeName,
    local_services: &[(Str, Str)],
) -> Option<String> {
    let query = query::NodeServices {
        scope: Scope::default(),
        namespace: ALL_NAMESPACES.into(),
        node: node.clone(),
    };
    let (_, services) = store.query(&query)?;
    let is_known = |id: &ScopedId| {
        &*id.id == CONSUL_SERVICE_NAME
            || local_services.iter().any(|(namespace, service_id)| {
                id.eq_ignore_case(&ScopedId::new(namespace, service_id))
            })
    };
    let lost =
        services.iter().filter(|service| !is_known(&ScopedId::from_service(service))).count();
    (lost > 0).then(|| {
        format!(
            "{lost} of this node's restored services are not registered with the local agent and will be deregistered; register them again, or copy the services and checks directories from the old data directory"
        )
    })
}

/// Returns a warning if the archive contains nodes of other agents. Those nodes are retained for
/// `grace` milliseconds; `until` is the end of that period, in Unix milliseconds.
fn absent_agents_warning(nodes: usize, grace: u64, until: u64) -> Option<String> {
    let nodes = match nodes {
        0 => return None,
        1 => "1 node of another agent".to_owned(),
        _ => format!("{nodes} nodes of other agents"),
    };
    if grace == 0 {
        return Some(format!(
            "{nodes}: removed with all services, because the rejoin grace period is zero"
        ));
    }
    let until = Timestamp::from_millis(until / 1_000 * 1_000);
    Some(format!(
        "{nodes}: kept with all services until {until}, then removed; run consul members to list them, and see docs/reference/cluster.md to keep them"
    ))
}

#[cfg(test)]
mod tests;
