//! Applies committed commands to the store.
//!
//! [`dispatch`] routes each command to a handler in the corresponding module. Handlers write
//! through a [`Transaction`] and call each other to cascade changes: deleting a node deletes its
//! checks, which invalidates sessions, which releases locks. Imports between the modules are
//! acyclic.

mod acl;
mod adopt;
mod agent_ca;
mod autopilot;
pub mod awaited_nodes;
mod ca;
pub(crate) mod catalog;
pub mod changes;
mod checks;
mod config;
pub(crate) mod config_history;
mod config_rows;
mod config_validation;
mod coordinates;
mod derived_indexes;
mod former_groups;
pub(crate) mod former_peers;
pub mod gateway_verification;
pub mod gossip_keyring;
pub mod group_membership;
pub mod host_services;
pub mod hosts;
mod import;
mod import_addition;
mod import_budget;
mod import_health;
mod import_instance;
mod import_merge;
mod import_patch;
pub(crate) mod import_planner;
mod import_quota;
mod import_staging;
pub mod join;
mod kv;
mod leaf_horizon;
pub mod migration;
pub mod node_ids;
pub mod peer_removals;
pub mod peering;
pub(crate) mod peering_history;
pub mod peering_outages;
mod peering_terms;
pub mod peering_tombstones;
mod prepared_query;
pub mod removals;
mod reserved_names;
pub mod restore;
pub mod restore_access;
mod restore_removals;
mod restored_delays;
pub mod route_status;
mod service_exports;
mod session;
mod shares;
pub mod tenancy;
mod tenancy_cleanup;
mod token_rotation;
pub mod tombstones;
mod transaction;
mod tunnels;
pub(crate) mod txn;
mod virtual_address_sync;
mod virtual_addresses;

pub(crate) use adopt::import_consul_snapshot;
pub use config::config_write_error;
pub use import::MAX_IMPORT_BYTES;
pub use import_budget::MAX_PEER_BYTES;

use self::{
    acl::put_namespace_with_policy as put_namespace, awaited_nodes::force_leave,
    peering::put_trust_bundle, tenancy::put_partition, transaction::Transaction,
};
use crate::{
    Annotations, ApplyError, Command, Envelope, Reply, Store, TableId,
    apply_version::{
        CHANGES_VERSION, CONFIG_HISTORY_VERSION, FORMER_GROUPS_VERSION, PARTITION_SHARES_VERSION,
        PEER_GROUPS_VERSION, PEERING_HISTORY_VERSION, REMOVALS_VERSION, VIRTUAL_IPS_VERSION,
    },
    feed::record_changes,
    feed_history::Histories,
    store::share_tables,
    table_view::STORED_TABLES,
    tracker::Touched,
};

/// Outcome of applying a command.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// Reply for the client that proposed the command.
    pub reply: Reply,
    /// Every row that was written or deleted, and every changed group of instances. Empty when
    /// nothing changed.
    pub touched: Vec<Touched>,
}

impl Store {
    /// Applies the command at log `index`. A rejected command changes only the index, the clock and
    /// the reply cache. A duplicate request returns its cached reply.
    pub fn apply(&mut self, index: u64, envelope: &Envelope) -> Applied {
        self.apply_annotated(index, envelope, &Annotations::default())
    }

    /// Like [`Self::apply`], with the entry's annotations. Their wall clock replaces the log time
    /// for token expiration and user-visible timestamps.
    pub fn apply_annotated(
        &mut self,
        index: u64,
        envelope: &Envelope,
        annotations: &Annotations,
    ) -> Applied {
        self.index = index.saturating_add(self.shift);
        self.now = self.now.max(envelope.now);
        if let Some(reply) = self.replies.get(envelope.request_id) {
            return Applied { reply: reply.clone(), touched: Vec::new() };
        }
        let validates_before_writing = envelope.command.validates_before_writing();
        // Debug builds always take the rollback copy, to assert that a command which validates
        // before writing changed nothing when it was rejected.
        let before = (cfg!(debug_assertions) || !validates_before_writing).then(|| self.clone());
        let wall_clock = annotations.wall_clock;
        let mut transaction = Transaction { wall_clock, ..Transaction::new(self) };
        let result = migration::check_writable(transaction.store, &envelope.command)
            .and_then(|()| dispatch(&mut transaction, &envelope.command))
            .inspect(|_| {
                gateway_verification::verify_registered(&mut transaction, &envelope.command);
                // Ignore a copy that only debug builds take, so that all builds record the same.
                let before = before.as_ref().filter(|_| !validates_before_writing);
                let accessor = annotations.accessor.as_ref();
                changes::record(&mut transaction, &envelope.command, before, accessor);
                config_history::record(&mut transaction, &envelope.command, before);
            });
        let Transaction { mut touched, mut added, .. } = transaction;
        let applied = match result {
            Ok(reply) => {
                record_changes(self, &mut touched);
                let mut derived = tunnels::derive(self, &envelope.command, &touched);
                record_changes(self, &mut derived);
                touched.append(&mut derived);
                if !added.is_empty() {
                    added.append(&mut touched);
                    touched = added;
                }
                Applied { reply, touched }
            }
            Err(error) => {
                if let Some(before) = before {
                    debug_assert!(
                        !validates_before_writing || share_tables(self, &before),
                        "{error}"
                    );
                    *self = before;
                }
                Applied { reply: Reply::Rejected(error), touched: Vec::new() }
            }
        };
        let evicted =
            self.replies.put(self.index, self.now, envelope.request_id, applied.reply.clone());
        // Snapshots from before this version lack the index, so a replay must not record it either.
        if let Some(index) =
            evicted.filter(|_| self.apply_version >= crate::apply_version::EVICTED_REPLIES_VERSION)
        {
            self.replies.evicted_index = index;
        }
        applied
    }
}

impl Command {
    /// Returns `true` if the command performs all validation before its first write.
    ///
    /// Such a command needs no copy of the store for rollback. Without that copy, the copy-on-write
    /// tree nodes of a table are cloned once per batch instead of once per command.
    const fn validates_before_writing(&self) -> bool {
        matches!(
            self,
            Self::KvPut { .. }
                | Self::KvAcquire { .. }
                | Self::KvRelease { .. }
                | Self::KvDelete { .. }
                | Self::Register(_)
                | Self::Deregister(_)
                | Self::SessionCreate(_)
                | Self::SessionDestroy { .. }
                | Self::SessionsExpire { .. }
        )
    }
}

fn dispatch(tx: &mut Transaction<'_>, command: &Command) -> Result<Reply, ApplyError> {
    match command {
        Command::Register(registration) => catalog::register(tx, registration.clone()),
        Command::GatewayRegister(write) => gateway_verification::register(tx, write),
        Command::GatewayVerify(gateway) => Ok(gateway_verification::verify(tx, gateway)),
        Command::GatewayTunnelsPut { gateway, peerings } => Ok(tunnels::put(tx, gateway, peerings)),
        Command::PeeringTunnel { id, is_site } => Ok(tunnels::put_dialer(tx, id, *is_site)),
        Command::Deregister(deregistration) => catalog::deregister(tx, deregistration),
        Command::KvPut { entry, cas } => kv::put(tx, entry, *cas),
        Command::KvDelete { tenancy, key, cas, recurse } => {
            kv::delete(tx, tenancy, key, *cas, *recurse)
        }
        Command::KvAcquire { entry } => kv::acquire(tx, entry),
        Command::KvRelease { entry } => kv::release(tx, entry),
        Command::SessionCreate(session) => session::create(tx, session),
        Command::SessionDestroy { tenancy, id } => Ok(session::destroy(tx, tenancy, id)),
        Command::SessionsExpire { sessions } => Ok(session::expire(tx, sessions)),
        Command::PreparedQueryPut { query, create } => prepared_query::put(tx, query, *create),
        Command::PreparedQueryDelete { partition, id } => prepared_query::delete(tx, partition, id),
        Command::CoordinatesPut(rows) => Ok(coordinates::put(tx, rows)),
        Command::Txn(operations) => txn::apply(tx, operations),
        Command::RouteVerdictPut { tenancy, kind, name, cas, verdict } => {
            Ok(route_status::put_verdict(tx, tenancy, kind, name, *cas, verdict))
        }
        Command::ConfigPut { tenancy, entry, cas } => config::put(tx, tenancy, entry, *cas),
        Command::ConfigDelete { tenancy, kind, name, cas } => {
            config::delete(tx, tenancy, kind, name, *cas)
        }
        Command::ConfigHistoryPurge { tenancy, kind, name } => {
            Ok(config_history::purge(tx, tenancy, kind, name))
        }
        Command::VirtualAddressesPut { tenancy, service, addresses } => {
            virtual_addresses::put_manual_addresses(tx, tenancy, service, addresses)
        }
        Command::ServiceExportPut { export, cas } => service_exports::put(tx, export, *cas),
        Command::ServiceExportDelete { tenancy, name, cas } => {
            service_exports::delete(tx, tenancy, name, *cas)
        }
        Command::PartitionPut { partition, create } => put_partition(tx, partition, *create),
        Command::PartitionDelete { name } => tenancy::delete_partition(tx, name),
        Command::NamespacePut { namespace, create } => put_namespace(tx, namespace, *create),
        Command::NamespaceDelete { tenancy } => tenancy::delete_namespace(tx, tenancy),
        Command::TenancyCleanup { partition, namespace } => {
            Ok(tenancy_cleanup::run_step(tx, partition, namespace.as_deref()))
        }
        Command::CaInitialise(ca) => Ok(ca::initialize(tx, ca)),
        Command::CaReplace { ca, index } => Ok(ca::replace(tx, ca, *index)),
        Command::PeeringGenerate { peering, establishment, expires_at, group } => {
            peering::generate_token(tx, peering, establishment, *expires_at, group.as_ref())
        }
        Command::PeeringTermsPut { terms, cas } => peering_terms::put(tx, terms, *cas),
        Command::PeeringExchange { id, establishment, pending } => {
            peering::exchange_secret(tx, id, establishment, pending)
        }
        Command::PeeringPromote { id, pending, remote } => {
            peering::promote_secret(tx, id, pending, remote)
        }
        Command::PeeringDialer { id, dialer } => Ok(peering::put_dialer(tx, id, dialer.as_ref())),
        Command::PeeringRoute { id, route } => Ok(peering::put_route(tx, id, route.as_ref())),
        Command::PeeringEstablish { peering, active, group } => {
            peering::establish(tx, peering, active, group.as_ref())
        }
        Command::PeerGroupPut { partition, name, group } => {
            Ok(group_membership::put(tx, partition, name, group.as_ref()))
        }
        Command::PeeringDelete { partition, name } => Ok(peering::delete(tx, partition, name)),
        Command::PeeringTerminate { id, epoch } => Ok(peering::terminate(tx, id, *epoch)),
        Command::PeeringCleanup { id } => Ok(peering::cleanup(tx, id)),
        Command::TrustBundlePut { id, epoch, bundle } => put_trust_bundle(tx, id, *epoch, bundle),
        Command::PeerRemovalsPut { id, epoch, hosts } => peer_removals::put(tx, id, *epoch, hosts),
        Command::PeeringAddresses { id, epoch, addresses } => {
            peering::put_addresses(tx, id, *epoch, addresses)
        }
        Command::ImportBegin { id, peer_id } => import::begin(tx, id, peer_id.as_ref()),
        Command::ReplaceImported { id, epoch, services } => {
            import::replace_imported(tx, id, *epoch, services)
        }
        Command::StageImported { id, epoch, sequence, part, patch } => {
            import_patch::stage(tx, id, *epoch, *sequence, *part, patch)
        }
        Command::PatchImported { id, epoch, sequence, staged_parts, services } => {
            import_patch::publish(tx, id, *epoch, *sequence, *staged_parts, services)
        }
        Command::RetainImported { id, epoch, services } => {
            import::retain_imported(tx, id, *epoch, services)
        }
        Command::ImportQuotaPut { config, cas } => Ok(import_quota::put(tx, config, *cas)),
        Command::PeeringOutages { ids } => Ok(peering_outages::replace(tx, ids)),
        Command::Freeze(step) => Ok(migration::freeze(tx, step)),
        Command::ReapTombstones { index } => Ok(tombstones::reap(tx, *index)),
        Command::CompareState { raises_indexes } => Ok(mark_comparison(tx, *raises_indexes)),
        Command::Acl(command) => acl::apply(tx, command),
        Command::RestorePart { restore, number, bytes } => {
            Ok(restore::put_part(tx, restore, *number, bytes))
        }
        Command::Restore { restore, parts, node_grace } => {
            restore::restore(tx, restore, *parts, *node_grace)
        }
        Command::NodesAwait { nodes, grace } => Ok(awaited_nodes::await_nodes(tx, nodes, *grace)),
        Command::NodesExpire => Ok(awaited_nodes::expire(tx)),
        Command::NodeForceLeave { partition, node } => Ok(force_leave(tx, partition, node)),
        Command::AgentCa(change) => Ok(agent_ca::apply(tx, change)),
        Command::HostTokensRotate(step) => token_rotation::apply(tx, step),
        Command::GossipKeyring(keyring) => Ok(gossip_keyring::put(tx, keyring)),
        Command::JoinTokenPut(token) => join::put_token(tx, token),
        Command::JoinTokenRevoke { partition, id } => Ok(join::revoke_token(tx, partition, id)),
        Command::HostJoin { partition, node, claim, tokens } => {
            join::add_host(tx, partition, node, claim.as_ref(), tokens)
        }
        Command::HostRemove { partition, node, is_running } => {
            Ok(join::remove_host(tx, partition, node, *is_running))
        }
        Command::HostService { partition, node, change } => {
            host_services::apply(tx, partition, node, change)
        }
        Command::Removal(change) => Ok(removals::apply(tx, change)),
        Command::AutopilotPut { config, cas } => Ok(autopilot::put(tx, config, *cas)),
        Command::RaiseApplyVersion { version } => Ok(raise_apply_version(tx, *version)),
    }
}

/// Touches no rows, so a caller that passes `raises_indexes` must wake all blocking queries.
fn mark_comparison(tx: &mut Transaction<'_>, raises_indexes: bool) -> Reply {
    if raises_indexes {
        let index = tx.index();
        let version = tx.store.apply_version;
        for (id, table) in STORED_TABLES.iter().zip(tx.store.each_table_mut()) {
            if is_on_all_servers(*id, version) {
                table.raise_floor(index);
            }
        }
        tx.store.feed = Histories::starting_at(index);
    }
    Reply::Done
}

/// Returns `false` for a table that a server at `version` may lack. Such a table must stay unused,
/// or that server would differ from the others after its upgrade. Comparisons began at version 9.
const fn is_on_all_servers(table: TableId, version: u32) -> bool {
    match table {
        TableId::PeeringHistory => version >= PEERING_HISTORY_VERSION,
        TableId::PeerGroups | TableId::PeerGroupMembers => version >= PEER_GROUPS_VERSION,
        TableId::Changes => version >= CHANGES_VERSION,
        TableId::HistoryPartitions => version >= PARTITION_SHARES_VERSION,
        TableId::FormerGroups => version >= FORMER_GROUPS_VERSION,
        TableId::ConfigHistory => version >= CONFIG_HISTORY_VERSION,
        _ => true,
    }
}

fn raise_apply_version(tx: &mut Transaction<'_>, version: u32) -> Reply {
    let before = tx.store.apply_version;
    tx.store.apply_version = before.max(version);
    config_rows::reconcile_gateways(tx);
    if before < VIRTUAL_IPS_VERSION {
        virtual_address_sync::allocate_all(tx);
    }
    if tx.store.apply_version >= REMOVALS_VERSION {
        hosts::assign_ids(tx);
    }
    Reply::Done
}

#[cfg(test)]
mod tests;
