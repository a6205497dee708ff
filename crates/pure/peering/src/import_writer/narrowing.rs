//! What a message about one service changes. A peer sends a service as a whole, also when only one
//! of its instances changed; only the nodes that differ from what is stored are written to the log.

use std::collections::BTreeMap;

use model::{
    CheckServiceNode, HealthCheck, Indexed, NodeService, QualifiedName, Scope, Str,
    catalog::VIRTUAL_ADDRESS,
};
use state::{Command, ImportedService, ServiceQuery, Store};

use crate::import::qualified_name;

/// The part of a service's bytes, one in so many, that narrowed imports may replace before the
/// service is written as a whole again. Until then what they replaced still counts in the peer's
/// budget.
const OUTDATED_SHARE: usize = 4;

/// Narrows the imports of one stream. The first message about a service is written as it is: what a
/// stream brings at its start mends whatever is stored.
#[derive(Debug)]
pub(super) struct Narrowing {
    scope: Scope,
    wholes: BTreeMap<QualifiedName, Whole>,
}

/// A service that this stream has written as a whole.
#[derive(Debug)]
struct Whole {
    /// Bytes of its rows.
    bytes: usize,
    /// Bytes of the rows among them that narrowed imports have replaced since.
    outdated: usize,
}

/// The rows of one service on one node, as they are sent and as they are stored.
#[derive(Debug, Default)]
struct OnNode<'a> {
    sent: Vec<&'a CheckServiceNode>,
    stored: Vec<&'a CheckServiceNode>,
}

impl Narrowing {
    /// For a stream that begins. `peer_name` is our name for the peer.
    pub(super) fn new(partition: &str, peer_name: &str) -> Self {
        Self { scope: Scope::peer(partition, peer_name), wholes: BTreeMap::new() }
    }

    /// A shorter command with the same effect on the rows in `store`, if there is one. They must
    /// not change before it is applied: the peer's stream waits for it. After a command that was
    /// refused, a new `Narrowing` is needed.
    pub(super) fn narrowed(&mut self, command: &Command, store: &Store) -> Option<Command> {
        let Command::ReplaceImported { id, epoch, services } = command else { return None };
        match &services[..] {
            [service] => {
                let services = self.changes(service, store)?;
                Some(Command::ReplaceImported { id: id.clone(), epoch: *epoch, services })
            }
            // Several services may share a node: what is written for the first can change what the
            // second has to write.
            several => {
                several.iter().for_each(|service| self.written(service));
                None
            }
        }
    }

    /// The parts of a service that differ from what is stored; `None` if it shall be written as it
    /// is.
    fn changes(
        &mut self,
        service: &ImportedService,
        store: &Store,
    ) -> Option<Vec<ImportedService>> {
        let changes = match self.wholes.get_mut(&key_of(service)) {
            Some(whole) if is_whole(service) => {
                narrower(service, &stored(store, &self.scope, service), whole)
            }
            _ => None,
        };
        if changes.is_none() {
            self.written(service);
        }
        changes
    }

    /// A service is written as it is.
    fn written(&mut self, service: &ImportedService) {
        if is_whole(service) {
            let bytes = bytes_of(&service.instances);
            self.wholes.insert(key_of(service), Whole { bytes, outdated: 0 });
        } else {
            self.wholes.remove(&key_of(service));
        }
    }
}

/// Parts are counted by themselves in the budget, and what is removed is not counted at all.
fn is_whole(service: &ImportedService) -> bool {
    service.from.is_none() && service.until.is_none() && !service.instances.is_empty()
}

fn key_of(service: &ImportedService) -> QualifiedName {
    qualified_name(service).folded()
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

/// The nodes that differ, if they are few enough.
fn narrower(
    service: &ImportedService,
    stored: &[CheckServiceNode],
    whole: &mut Whole,
) -> Option<Vec<ImportedService>> {
    let mut nodes: BTreeMap<String, OnNode<'_>> = BTreeMap::new();
    for row in &service.instances {
        nodes.entry(row.node.node.to_lowercase()).or_default().sent.push(row);
    }
    for row in stored {
        nodes.entry(row.node.node.to_lowercase()).or_default().stored.push(row);
    }
    nodes.retain(|_, rows| !rows.are_same());
    let replaced: usize = nodes.values().map(|rows| bytes_of(rows.stored.iter().copied())).sum();
    let outdated = whole.outdated.saturating_add(replaced);
    let sent: usize = nodes.values().map(|rows| bytes_of(rows.sent.iter().copied())).sum();
    if outdated.max(sent) > whole.bytes / OUTDATED_SHARE {
        return None;
    }
    whole.outdated = outdated;
    let part = |(node, rows): (String, OnNode<'_>)| ImportedService {
        namespace: service.namespace.clone(),
        name: service.name.clone(),
        instances: rows.sent.into_iter().cloned().collect(),
        // No name is between a name and the same with a NUL behind it.
        until: Some((format!("{node}\0").into(), Str::default())),
        from: Some((node.into(), Str::default())),
    };
    Some(nodes.into_iter().map(part).collect())
}

impl OnNode<'_> {
    /// Whether writing what was sent changes nothing.
    fn are_same(&self) -> bool {
        let Self { sent, stored } = self;
        sent.len() == stored.len()
            && sent.iter().zip(stored).all(|(sent, stored)| is_same(sent, stored))
    }
}

/// Rows that differ in what the store would make equal count as different: then they are written.
fn is_same(sent: &CheckServiceNode, stored: &CheckServiceNode) -> bool {
    sent.node.same_content(&stored.node)
        && is_same_service(&sent.service, &stored.service)
        && sent.checks.len() == stored.checks.len()
        && sent.checks.iter().zip(&stored.checks).all(|(check, stored)| {
            let mut check = HealthCheck::clone(check);
            if !check.service_id.is_empty() {
                // Stored checks repeat these of their service; peers leave them out.
                check.service_name = sent.service.service.clone();
                check.service_tags = sent.service.tags.clone();
            }
            check.same_content(stored)
        })
}

/// The store gives services of the mesh a virtual address of this cluster; no peer sends it.
fn is_same_service(sent: &NodeService, stored: &NodeService) -> bool {
    let Some(own) = stored.tagged_addresses.get(VIRTUAL_ADDRESS) else {
        return sent.same_content(stored);
    };
    let mut sent = sent.clone();
    sent.tagged_addresses.insert(VIRTUAL_ADDRESS.into(), own.clone());
    sent.same_content(stored)
}

fn bytes_of<'a>(rows: impl IntoIterator<Item = &'a CheckServiceNode>) -> usize {
    rows.into_iter().map(CheckServiceNode::approximate_bytes).sum()
}

#[cfg(test)]
mod tests;
