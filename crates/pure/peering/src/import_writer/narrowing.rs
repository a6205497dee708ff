//! Reduces a full service update to the nodes that changed. A peer always sends the whole service,
//! even if one instance changed; only the nodes that differ from the store are written to the Raft
//! log.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, HealthCheck, Indexed, NodeName, NodeService, QualifiedName, Scope, Str,
    catalog::VIRTUAL_IP_TAG,
};
use state::{Command, ImportedService, ServiceQuery, Store};

use crate::import::qualified_name;

/// A service is imported in full again once partial imports have replaced more than its size
/// divided by this value. Until then, the replaced bytes still count against the peer's size
/// budget.
const MAX_REPLACED_DIVISOR: usize = 4;

/// Reduces the service updates of one stream to the nodes that changed. The first update of each
/// service is written in full, so that a new stream corrects any stale stored data.
#[derive(Debug)]
pub(super) struct Narrowing {
    scope: Scope,
    full_writes: BTreeMap<QualifiedName, FullWrite>,
}

/// Size accounting for a service since this stream last wrote it in full.
#[derive(Debug)]
struct FullWrite {
    /// Size of the rows in the full write, in bytes.
    bytes: usize,
    /// Total size of the rows that partial imports have replaced since the full write, in bytes.
    replaced_bytes: usize,
}

/// The received and the stored rows of one service on one node.
#[derive(Debug, Default)]
struct NodeRows<'a> {
    received: Vec<&'a CheckServiceNode>,
    stored: Vec<&'a CheckServiceNode>,
}

impl Narrowing {
    /// Creates the state for a new stream. `peer_name` is the local name of the peer.
    pub(super) fn new(partition: &str, peer_name: &str) -> Self {
        Self { scope: Scope::peer(partition, peer_name), full_writes: BTreeMap::new() }
    }

    /// Returns a smaller command that has the same effect on `store` as `command`, or `None` if
    /// there is no such command.
    ///
    /// The peer's rows must not change before the returned command is applied. The stream
    /// guarantees this by writing nothing else in between. If the store rejects a command, the
    /// caller must replace this `Narrowing` with a new one.
    pub(super) fn narrow(&mut self, command: &Command, store: &Store) -> Option<Command> {
        let Command::ReplaceImported { id, epoch, services } = command else { return None };
        match &services[..] {
            [service] => {
                let services = self.diff_service(service, store)?;
                Some(Command::ReplaceImported { id: id.clone(), epoch: *epoch, services })
            }
            // A command with several services is written in full. The services may share a node, so
            // writing one service can change what the next one needs to write.
            services => {
                services.iter().for_each(|service| self.record_full_write(service));
                None
            }
        }
    }

    /// Returns the parts of a service that differ from the store, or `None` if it must be written
    /// in full.
    fn diff_service(
        &mut self,
        service: &ImportedService,
        store: &Store,
    ) -> Option<Vec<ImportedService>> {
        let changes = match self.full_writes.get_mut(&service_key(service)) {
            Some(full_write) if is_whole_service(service) => {
                changed_nodes(service, &stored(store, &self.scope, service), full_write)
            }
            _ => None,
        };
        if changes.is_none() {
            self.record_full_write(service);
        }
        changes
    }

    /// Resets the byte counters for `service` after a write of the whole service. A partial write
    /// discards them.
    fn record_full_write(&mut self, service: &ImportedService) {
        if is_whole_service(service) {
            let bytes = approximate_size(&service.instances);
            self.full_writes.insert(service_key(service), FullWrite { bytes, replaced_bytes: 0 });
        } else {
            self.full_writes.remove(&service_key(service));
        }
    }
}

/// Returns `true` if `service` has instances and is not one part of a split service.
///
/// Only such services are diffed against the store. Each part of a split service is charged to the
/// peer's size budget separately, and a removal is not charged at all.
fn is_whole_service(service: &ImportedService) -> bool {
    service.from.is_none() && service.until.is_none() && !service.instances.is_empty()
}

fn service_key(service: &ImportedService) -> QualifiedName {
    qualified_name(service).case_folded()
}

fn stored(store: &Store, scope: &Scope, service: &ImportedService) -> Vec<CheckServiceNode> {
    let query = ServiceQuery {
        scope: scope.clone(),
        namespace: service.namespace.clone(),
        name: service.name.clone(),
        connect: false,
        tags: Vec::new(),
    };
    store.query(&query)
}

/// Returns one partial import for each node whose rows changed. Returns `None` if the changes
/// exceed `1 / MAX_REPLACED_DIVISOR` of the service's last full write.
fn changed_nodes(
    service: &ImportedService,
    stored: &[CheckServiceNode],
    full_write: &mut FullWrite,
) -> Option<Vec<ImportedService>> {
    let mut nodes: BTreeMap<NodeName, NodeRows<'_>> = BTreeMap::new();
    for row in &service.instances {
        nodes.entry(row.node.node.folded()).or_default().received.push(row);
    }
    for row in stored {
        nodes.entry(row.node.node.folded()).or_default().stored.push(row);
    }
    nodes.retain(|_, rows| !rows.is_unchanged());
    let replaced: usize =
        nodes.values().map(|rows| approximate_size(rows.stored.iter().copied())).sum();
    let total_replaced = full_write.replaced_bytes.saturating_add(replaced);
    let received: usize =
        nodes.values().map(|rows| approximate_size(rows.received.iter().copied())).sum();
    if total_replaced.max(received) > full_write.bytes / MAX_REPLACED_DIVISOR {
        return None;
    }
    full_write.replaced_bytes = total_replaced;
    let part = |(node, rows): (NodeName, NodeRows<'_>)| ImportedService {
        namespace: service.namespace.clone(),
        name: service.name.clone(),
        instances: rows.received.into_iter().cloned().collect(),
        // Appending NUL gives the smallest name greater than `node`.
        until: Some((format!("{node}\0").into(), Str::default())),
        from: Some((node.into(), Str::default())),
    };
    Some(nodes.into_iter().map(part).collect())
}

impl NodeRows<'_> {
    /// Returns `true` if writing the received rows would change nothing.
    fn is_unchanged(&self) -> bool {
        let Self { received, stored } = self;
        received.len() == stored.len()
            && received
                .iter()
                .zip(stored)
                .all(|(received, stored)| is_same_instance(received, stored))
    }
}

/// Returns `true` if the received instance equals the stored one. The comparison may report a
/// difference that the store would normalize away, which only causes a redundant write.
fn is_same_instance(received: &CheckServiceNode, stored: &CheckServiceNode) -> bool {
    received.node.same_content(&stored.node)
        && is_same_service(&received.service, &stored.service)
        && received.checks.len() == stored.checks.len()
        && received.checks.iter().zip(&stored.checks).all(|(check, stored)| {
            let mut check = HealthCheck::clone(check);
            if !check.service_id.is_empty() {
                // The store copies the service name and tags into each service check, but peers do
                // not send them.
                check.service_name = received.service.service.clone();
                check.service_tags = received.service.tags.clone();
            }
            check.same_content(stored)
        })
}

/// Returns `true` if the services are equal, ignoring the virtual IP. The local store assigns that
/// address to mesh services, and peers never send it.
fn is_same_service(received: &NodeService, stored: &NodeService) -> bool {
    let Some(virtual_address) = stored.tagged_addresses.get(VIRTUAL_IP_TAG) else {
        return received.same_content(stored);
    };
    let mut received = received.clone();
    received.tagged_addresses.insert(VIRTUAL_IP_TAG.into(), virtual_address.clone());
    received.same_content(stored)
}

fn approximate_size<'a>(rows: impl IntoIterator<Item = &'a CheckServiceNode>) -> usize {
    rows.into_iter().map(CheckServiceNode::approximate_bytes).sum()
}

#[cfg(test)]
mod tests;
