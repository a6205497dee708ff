//! A committed command makes the next version of the store. There is one file for each noun.

mod acl;
mod adopt;
mod autopilot;
mod awaited_nodes;
mod ca;
mod catalog;
mod config;
mod config_law;
mod coordinates;
mod farewell;
mod import;
mod import_budget;
mod kv;
mod later_indexes;
mod node_ids;
mod peering;
mod prepared_query;
mod put_row;
mod restore;
mod restored_delays;
mod service_exports;
mod session;
mod tenancy;
mod tenancy_cleanup;
mod tombstones;
mod txn;
mod virtual_addresses;

use std::{collections::VecDeque, sync::Arc};

use model::Timestamp;

pub(crate) use adopt::adopt;
pub use import::MAX_IMPORT_BYTES;
pub use import_budget::MAX_PEER_BYTES;

use crate::{
    Command, Envelope, Key, Refusal, Reply, Store, apply_version::VIRTUAL_ADDRESSES, table::Table,
    tracker::Touched,
};

/// What applying a command did.
#[derive(Clone, Debug, PartialEq)]
pub struct Applied {
    /// The answer to its proposer.
    pub reply: Reply,
    /// Every row that was written or deleted, in order. Empty when nothing changed.
    pub touched: Vec<Touched>,
}

impl Store {
    /// Applies the command at `index` of the log. A refused command changes nothing but the index,
    /// the clock and the memory of replies; a command whose request was applied before only repeats
    /// its reply.
    pub fn apply(&mut self, index: u64, envelope: &Envelope) -> Applied {
        self.apply_with_wall_clock(index, envelope, None)
    }

    /// Like [`Self::apply`]. `wall_clock`, in milliseconds since the Unix epoch, takes the place of
    /// the log time for token expiration and for the timestamps that users see.
    pub fn apply_with_wall_clock(
        &mut self,
        index: u64,
        envelope: &Envelope,
        wall_clock: Option<u64>,
    ) -> Applied {
        self.index = index.saturating_add(self.shift);
        self.now = self.now.max(envelope.now);
        if let Some(reply) = self.replies.of(envelope.request_id) {
            return Applied { reply: reply.clone(), touched: Vec::new() };
        }
        let is_refused_first = envelope.command.is_refused_first();
        // For those, builds with assertions keep it too, to see that nothing was written.
        let before = (cfg!(debug_assertions) || !is_refused_first).then(|| self.clone());
        let mut transaction = Transaction { wall_clock, ..Transaction::new(self) };
        let result = transaction.run(&envelope.command);
        let touched = transaction.touched;
        let applied = match result {
            Ok(reply) => Applied { reply, touched },
            Err(refusal) => {
                if let Some(before) = before {
                    debug_assert!(!is_refused_first || self.has_tables_of(&before), "{refusal}");
                    *self = before;
                }
                Applied { reply: Reply::Refused(refusal), touched: Vec::new() }
            }
        };
        self.replies.remember(self.index, self.now, envelope.request_id, applied.reply.clone());
        applied
    }
}

impl Command {
    /// Whether it can be refused only before it has written anything. Then no version is kept to go
    /// back to, and the nodes of the tables are copied once for many commands and not for each.
    const fn is_refused_first(&self) -> bool {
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

/// The version being made.
struct Transaction<'s> {
    store: &'s mut Store,
    touched: Vec<Touched>,
    /// The sessions that are still to end, while some do: the end of one can be that of others.
    ending: Option<VecDeque<Key>>,
    /// The leader's wall clock in milliseconds, if it differs from the log time.
    wall_clock: Option<u64>,
}

impl<'s> Transaction<'s> {
    const fn new(store: &'s mut Store) -> Self {
        Self { store, touched: Vec::new(), ending: None, wall_clock: None }
    }

    fn run(&mut self, command: &Command) -> Result<Reply, Refusal> {
        match command {
            Command::Register(registration) => self.register(registration.clone()),
            Command::Deregister(deregistration) => self.deregister(deregistration),
            Command::KvPut { entry, cas } => self.kv_put(entry, *cas),
            Command::KvDelete { tenancy, key, cas, recurse } => {
                self.kv_delete(tenancy, key, *cas, *recurse)
            }
            Command::KvAcquire { entry } => self.kv_acquire(entry),
            Command::KvRelease { entry } => self.kv_release(entry),
            Command::SessionCreate(session) => self.session_create(session),
            Command::SessionDestroy { tenancy, id } => Ok(self.session_destroy(tenancy, id)),
            Command::SessionsExpire { sessions } => Ok(self.sessions_expire(sessions)),
            Command::PreparedQueryPut { query, create } => self.prepared_query_put(query, *create),
            Command::PreparedQueryDelete { partition, id } => {
                self.prepared_query_delete(partition, id)
            }
            Command::CoordinatesPut(rows) => Ok(self.coordinates_put(rows)),
            Command::Txn(operations) => self.txn(operations),
            Command::ConfigPut { tenancy, entry, cas } => self.config_put(tenancy, entry, *cas),
            Command::ConfigDelete { tenancy, kind, name, cas } => {
                self.config_delete(tenancy, kind, name, *cas)
            }
            Command::VirtualAddressesPut { tenancy, service, addresses } => {
                self.virtual_addresses_put(tenancy, service, addresses)
            }
            Command::ServiceExportPut { export, cas } => self.service_export_put(export, *cas),
            Command::ServiceExportDelete { tenancy, name, cas } => {
                self.service_export_delete(tenancy, name, *cas)
            }
            Command::PartitionPut { partition, create } => self.partition_put(partition, *create),
            Command::PartitionDelete { name } => self.partition_delete(name),
            Command::NamespacePut { namespace, create } => self.namespace_put(namespace, *create),
            Command::NamespaceDelete { tenancy } => self.namespace_delete(tenancy),
            Command::TenancyCleanup { partition, namespace } => {
                Ok(self.tenancy_cleanup(partition, namespace.as_deref()))
            }
            Command::CaInitialise(ca) => Ok(self.ca_initialise(ca)),
            Command::CaReplace { ca, index } => Ok(self.ca_replace(ca, *index)),
            Command::PeeringGenerate { peering, establishment } => {
                self.peering_generate(peering, establishment)
            }
            Command::PeeringExchange { id, establishment, pending } => {
                self.peering_exchange(id, establishment, pending)
            }
            Command::PeeringPromote { id, pending, remote } => {
                self.peering_promote(id, pending, remote)
            }
            Command::PeeringEstablish { peering, active } => {
                self.peering_establish(peering, active)
            }
            Command::PeeringDelete { partition, name } => Ok(self.peering_delete(partition, name)),
            Command::PeeringTerminate { id, epoch } => Ok(self.peering_terminate(id, *epoch)),
            Command::PeeringCleanup { id } => Ok(self.peering_cleanup(id)),
            Command::TrustBundlePut { id, epoch, bundle } => {
                self.trust_bundle_put(id, *epoch, bundle)
            }
            Command::PeeringAddresses { id, epoch, addresses } => {
                self.peering_addresses(id, *epoch, addresses)
            }
            Command::ImportBegin { id, peer_id } => self.import_begin(id, peer_id.as_ref()),
            Command::ReplaceImported { id, epoch, services } => {
                self.replace_imported(id, *epoch, services)
            }
            Command::RetainImported { id, epoch, services } => {
                self.retain_imported(id, *epoch, services)
            }
            Command::ReapTombstones { index } => Ok(self.reap_tombstones(*index)),
            Command::Acl(command) => self.acl(command),
            Command::RestorePart { restore, number, bytes } => {
                Ok(self.restore_part(restore, *number, bytes))
            }
            Command::Restore { restore, parts, node_grace } => {
                self.restore(restore, *parts, *node_grace)
            }
            Command::NodesExpire => Ok(self.nodes_expire()),
            Command::NodeForceLeave { partition, node } => {
                Ok(self.node_force_leave(partition, node))
            }
            Command::AutopilotPut { config, cas } => Ok(self.autopilot_put(config, *cas)),
            Command::RaiseApplyVersion { version } => {
                let before = self.store.apply_version;
                self.store.apply_version = before.max(*version);
                self.settle_gateways();
                if before < VIRTUAL_ADDRESSES {
                    self.draw_all_virtual_addresses();
                }
                Ok(Reply::Done)
            }
        }
    }

    /// The index of the command being applied.
    const fn index(&self) -> u64 {
        self.store.index
    }

    /// The leader's wall clock. It can go back: durations are measured by `store.now`.
    fn now(&self) -> Timestamp {
        Timestamp::from_millis(self.wall_clock.unwrap_or(self.store.now))
    }

    fn put<V>(
        &mut self,
        table: fn(&mut Store) -> &mut Table<V>,
        key: Key,
        value: impl Into<Arc<V>>,
    ) {
        let index = self.index();
        let table = table(self.store);
        table.put(index, key.clone(), value);
        self.touched.push(Touched { table: table.id, key });
    }

    fn remove<V>(&mut self, table: fn(&mut Store) -> &mut Table<V>, key: &Key) -> Option<Arc<V>> {
        let index = self.index();
        let table = table(self.store);
        let removed = table.remove(index, key)?;
        self.touched.push(Touched { table: table.id, key: key.clone() });
        Some(removed)
    }
}

/// Whether a check-and-set may go on: `cas` is the expected `ModifyIndex`, 0 for "not there".
fn cas_holds(cas: Option<u64>, stored: Option<u64>) -> bool {
    cas.is_none_or(|expected| expected == stored.unwrap_or(0))
}

#[cfg(test)]
mod tests;
