//! An instance received from a peer, in the form in which it is stored. Writing, comparing and
//! charging all start from this form, so they agree.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{
    CheckServiceNode, HealthCheck, Indexed, Node, NodeService, PeerName, Scope, ServiceName, Str,
    catalog::VIRTUAL_IP_TAG,
    import_quota::ImportUsage,
    peering::Peering,
    tenancy::{DEFAULT, default_name},
};

use super::{catalog, transaction::Transaction};
use crate::{
    ApplyError, Key, Store,
    import_usage::{Arithmetic, Charged, charge_of, check_charge, copied_bytes},
    keys::{check_key, node_key, service_key},
    table::Table,
};

/// The local names under which a peer's rows are stored.
#[derive(Clone, Debug)]
pub(super) struct ImportTarget {
    pub(super) scope: Scope,
    /// The peering's name in its original case.
    pub(super) peer_name: PeerName,
}

impl ImportTarget {
    pub(super) fn of(peering: &Peering) -> Self {
        let scope = Scope::peer(&peering.partition, &peering.name);
        Self { scope, peer_name: peering.name.clone() }
    }

    /// Returns an upper bound on the charge of a received instance of the service `name`.
    pub(super) fn charge(
        &self,
        namespace: &Str,
        name: &ServiceName,
        received: &CheckServiceNode,
    ) -> ImportUsage {
        let CheckServiceNode { node, service, checks } = received;
        // Apart from the keys, the name is the only charged field that `normalize` rewrites.
        if service.service != *name {
            return self.normalize(namespace, name, received).charge();
        }
        charge_rows(&self.scope, namespace, node, service, checks.iter().map(|check| &**check))
    }

    /// Rewrites a received instance of the service `name` with the local names.
    pub(super) fn normalize(
        &self,
        namespace: &Str,
        name: &ServiceName,
        received: &CheckServiceNode,
    ) -> ImportedInstance<'_> {
        let Self { scope, peer_name } = self;
        let mut node = Node::clone(&received.node);
        node.partition = scope.partition.clone();
        node.peer_name = peer_name.clone();

        let mut service = NodeService::clone(&received.service);
        service.service = name.clone();
        service.partition = scope.partition.clone();
        service.namespace = namespace.clone();
        service.peer_name = peer_name.clone();
        service.fill_default_port();

        let mut checks = BTreeMap::new();
        for check in &received.checks {
            let mut check = HealthCheck::clone(check);
            check.node = node.node.clone();
            check.partition = scope.partition.clone();
            check.namespace =
                if check.service_id.is_empty() { default_name() } else { namespace.clone() };
            check.peer_name = peer_name.clone();
            checks.insert(check.check_id.to_lowercase(), check);
        }
        ImportedInstance { scope, node, service, checks }
    }
}

/// The rows of one instance, without the fields that the store assigns: Raft indexes, the virtual
/// IP, and the service's name and tags in its checks.
pub(super) struct ImportedInstance<'t> {
    pub(super) scope: &'t Scope,
    pub(super) node: Node,
    pub(super) service: NodeService,
    /// Checks by lowercase ID.
    pub(super) checks: BTreeMap<String, HealthCheck>,
}

impl ImportedInstance<'_> {
    pub(super) fn node_key(&self) -> Key {
        node_key(self.scope, &self.node.node)
    }

    pub(super) fn service_key(&self) -> Key {
        service_key(self.scope, &self.node.node, &self.service.namespace, &self.service.id)
    }

    pub(super) fn check_key(&self, check: &HealthCheck) -> Key {
        check_key(self.scope, &self.node.node, &check.namespace, &check.check_id)
    }

    /// Writes the rows, and removes the instance's other checks.
    pub(super) fn put(self, tx: &mut Transaction<'_>) -> Result<(), ApplyError> {
        let stale_checks = self.stale_checks(tx.store);
        let Self { scope, node, service, checks } = self;
        let name = node.node.clone();
        catalog::put_node(tx, scope, node);
        // Remove the stale checks first. Writing the service would otherwise copy its new tags into
        // them, which the quota check has not counted.
        for key in stale_checks {
            catalog::remove_check(tx, scope, &name, &key);
        }
        catalog::put_service(tx, scope, &name, service);
        checks.into_values().try_for_each(|check| catalog::put_check(tx, scope, &name, check))
    }

    /// Returns `true` if [`Self::put`] would change the store. `rewritten` holds the keys of the
    /// nodes and checks that preceding instances change, and receives those of this instance.
    ///
    /// Copies the fields that the store assigns from the stored rows, which changes no charge.
    pub(super) fn differs(&mut self, store: &Store, rewritten: &mut BTreeSet<Key>) -> bool {
        let mut differs = !self.stale_checks(store).is_empty() || !self.has_stored_service(store);
        let mut compare = |key: Key, is_same: bool| {
            differs |= !is_same || rewritten.contains(&key);
            if !is_same {
                rewritten.insert(key);
            }
        };
        for check in self.checks.values_mut() {
            let key = check_key(self.scope, &self.node.node, &check.namespace, &check.check_id);
            let is_same = store.checks.get(&key).is_some_and(|stored| {
                if !check.service_id.is_empty() {
                    check.service_name = stored.service_name.clone();
                    check.service_tags.clone_from(&stored.service_tags);
                }
                equals_stored(check, stored)
            });
            compare(key, is_same);
        }
        let key = self.node_key();
        let is_same = store.nodes.get(&key).is_some_and(|node| equals_stored(&mut self.node, node));
        compare(key, is_same);
        differs
    }

    fn has_stored_service(&mut self, store: &Store) -> bool {
        let Some(stored) = store.services.get(&self.service_key()) else { return false };
        if let Some((tag, address)) = stored.tagged_addresses.get_key_value(VIRTUAL_IP_TAG) {
            self.service.tagged_addresses.insert(tag.clone(), address.clone());
        }
        equals_stored(&mut self.service, stored)
    }

    /// Returns the charge of all rows, which is an upper bound on [`Self::growth`].
    pub(super) fn charge(&self) -> ImportUsage {
        let Self { scope, node, service, checks } = self;
        charge_rows(scope, &service.namespace, node, service, checks.values())
    }

    /// Returns the amount by which [`Self::put`] would raise the peer's usage.
    pub(super) fn growth(&self, store: &Store) -> ImportUsage {
        let checks = self.checks.values().map(|check| self.check_key(check));
        let replaced = checks
            .chain(self.stale_checks(store))
            .map(|key| stored_charge(&store.checks, &key))
            .fold(stored_charge(&store.nodes, &self.node_key()), ImportUsage::plus)
            .plus(stored_charge(&store.services, &self.service_key()));
        self.charge().minus(replaced)
    }

    /// Returns the keys of the instance's stored checks that the peer no longer sends.
    fn stale_checks(&self, store: &Store) -> Vec<Key> {
        let NodeService { namespace, id, .. } = &self.service;
        let mut keys =
            catalog::instance_check_keys(store, self.scope, &self.node.node, namespace, id);
        keys.retain(|key| key.parts().last().is_none_or(|id| !self.checks.contains_key(id)));
        keys
    }
}

fn charge_rows<'c>(
    scope: &Scope,
    namespace: &str,
    node: &Node,
    service: &NodeService,
    checks: impl Iterator<Item = &'c HealthCheck>,
) -> ImportUsage {
    let copied = copied_bytes(&service.service, &service.tags);
    let checks = checks.map(|check| {
        if check.service_id.is_empty() {
            check.charge(&check_key(scope, &node.node, DEFAULT, &check.check_id))
        } else {
            check_charge(check, &check_key(scope, &node.node, namespace, &check.check_id), copied)
        }
    });
    checks
        .fold(node.charge(&node_key(scope, &node.node)), ImportUsage::plus)
        .plus(service.charge(&service_key(scope, &node.node, namespace, &service.id)))
}

/// Compares a row with the stored one, after giving it the same Raft indexes.
fn equals_stored<V: Indexed>(row: &mut V, stored: &Arc<V>) -> bool {
    let (create, modify) = stored.indexes();
    row.set_indexes(create, modify);
    *row == **stored
}

fn stored_charge<V: Charged>(table: &Table<V>, key: &Key) -> ImportUsage {
    charge_of(key, table.get(key).map(|row| &**row))
}
