//! Nodes, service instances and checks, ours and imported.

use std::sync::Arc;

use model::{
    CheckStatus, HealthCheck, Node, NodeService, Scope,
    catalog::{Deregistration, Registration, SERF_HEALTH},
    tenancy::default_name,
};

use super::{Transaction, put_row::Written, session::is_critical};
use crate::{
    Key, Refusal, Reply, Store,
    keys::{
        IndexKeys, check_key, check_key_of_index, checks_of_instance, destination, index_keys,
        instance_check_key, node_key, service_key,
    },
};

impl Transaction<'_> {
    pub(super) fn register(&mut self, mut registration: Registration) -> Result<Reply, Refusal> {
        registration.normalise().map_err(|error| Refusal::Registration(error.to_string()))?;
        let Registration { scope, node, skip_node_update, service, checks } = registration;
        self.require_partition(&scope.partition)?;
        let namespaces = service.iter().map(|service| &service.namespace);
        for namespace in namespaces.chain(checks.iter().map(|check| &check.namespace)) {
            self.require_namespace(&scope.partition, namespace)?;
        }
        let name = node.node.clone();
        let stored = self.store.nodes.get(&node_key(&scope, &name));
        let is_node_written = !(skip_node_update && stored.is_some());
        // Such a registration needs no permission on the node, so it must not alter the row.
        let node = match stored {
            Some(stored) if stored.is_unchanged_by(&node) => Node::clone(stored),
            _ => node,
        };
        if is_node_written {
            self.refuse_taken_name(&scope, &node)?;
        }
        self.refuse_unknown_services(&scope, &name, service.as_ref(), &checks)?;
        if is_node_written {
            self.put_or_rename_node(&scope, node);
        }
        if let Some(service) = service {
            self.put_service(&scope, &name, service);
        }
        for check in checks {
            self.put_check(&scope, &name, check)?;
        }
        Ok(Reply::Bool(true))
    }

    /// A check of an instance comes with it or after it.
    fn refuse_unknown_services(
        &self,
        scope: &Scope,
        node: &str,
        new: Option<&NodeService>,
        checks: &[HealthCheck],
    ) -> Result<(), Refusal> {
        let new = new.map(|service| service_key(scope, node, &service.namespace, &service.id));
        for check in checks.iter().filter(|check| !check.service_id.is_empty()) {
            let key = service_key(scope, node, &check.namespace, &check.service_id);
            if new.as_ref() != Some(&key) && self.store.services.get(&key).is_none() {
                return Err(unknown_service(check));
            }
        }
        Ok(())
    }

    pub(super) fn deregister(&mut self, what: &Deregistration) -> Result<Reply, Refusal> {
        let Deregistration { scope, node, namespace, service_id, check_id } = what;
        if !service_id.is_empty() {
            self.remove_service(scope, node, namespace, service_id);
        } else if !check_id.is_empty() {
            self.remove_check(scope, node, &check_key(scope, node, namespace, check_id));
        } else {
            self.remove_node(scope, node);
        }
        Ok(Reply::Bool(true))
    }

    /// A name belongs to one node id for as long as that node is alive.
    pub(super) fn refuse_taken_name(&self, scope: &Scope, node: &Node) -> Result<(), Refusal> {
        let Some(stored) = self.store.nodes.get(&node_key(scope, &node.node)) else {
            return Ok(());
        };
        // A live node without an ID may be given one, but not that of another node.
        let gains_id = stored.id.is_empty() && self.renamed_by(scope, node).is_empty();
        if gains_id || node.id.is_empty() || stored.id == node.id {
            return Ok(());
        }
        let serf_health = check_key(scope, &node.node, model::tenancy::DEFAULT, SERF_HEALTH);
        // Whoever had the name before the restore is not here.
        if self.store.awaited_nodes.get(&node_key(scope, &node.node)).is_some() {
            return Ok(());
        }
        let alive = self
            .store
            .checks
            .get(&serf_health)
            .is_some_and(|check| &*check.status != CheckStatus::Critical.as_str());
        if !alive {
            return Ok(());
        }
        Err(Refusal::NodeNameTaken {
            node: node.node.clone(),
            id: stored.id.clone(),
            address: stored.address.clone(),
        })
    }

    pub(super) fn put_node(&mut self, scope: &Scope, node: Node) {
        let key = node_key(scope, &node.node);
        if let Some(Written { before, now }) = self.put_row(|store| &mut store.nodes, key, node) {
            self.index_node_id(scope, before.as_deref(), Some(&now));
        }
    }

    pub(super) fn put_service(&mut self, scope: &Scope, node: &str, mut service: NodeService) {
        service.fill_default_port();
        self.tag_virtual_addresses(scope, &mut service);
        let key = service_key(scope, node, &service.namespace, &service.id);
        let written = self.put_row(|store| &mut store.services, key, service);
        let Some(Written { before, now: service }) = written else { return };
        let keys = index_keys(scope, node, &service);
        let renamed = before.clone().filter(|before| before.service != service.service);
        let left = before.clone().filter(|before| {
            before.service != service.service || destination(before) != destination(&service)
        });
        if let Some(before) = before {
            // Only what no longer holds is removed: an index row that stays keeps its index.
            self.remove_service_indexes(&index_keys(scope, node, &before), Some(&keys));
            if before.service != service.service || before.tags != service.tags {
                self.relabel_checks(scope, node, &service);
            }
            if is_respelled(&before.service, &service.service) {
                // The key knows no case, but lists show the name as it is spelled: who reads or
                // exports them must hear of it.
                self.put(|store| &mut store.services_by_name, keys.by_name.clone(), ());
            }
        }
        self.put_service_indexes(keys);
        for changed in renamed.iter().chain([&service]) {
            self.list_service_name(scope, changed);
        }
        if let Some(left) = left {
            self.free_virtual_addresses_of(scope, &left);
        }
    }

    fn put_service_indexes(&mut self, keys: IndexKeys) {
        if self.store.services_by_name.get(&keys.by_name).is_none() {
            self.put(|store| &mut store.services_by_name, keys.by_name, ());
        }
        if let Some(key) = keys.by_destination
            && self.store.services_by_destination.get(&key).is_none()
        {
            self.put(|store| &mut store.services_by_destination, key, ());
        }
        if let Some(key) = keys.by_kind
            && self.store.services_by_kind.get(&key).is_none()
        {
            self.put(|store| &mut store.services_by_kind, key, ());
        }
    }

    fn remove_service_indexes(&mut self, old: &IndexKeys, next: Option<&IndexKeys>) {
        if next.is_none_or(|next| next.by_name != old.by_name) {
            self.remove(|store| &mut store.services_by_name, &old.by_name);
        }
        if let Some(key) = &old.by_destination
            && next.is_none_or(|next| next.by_destination != old.by_destination)
        {
            self.remove(|store| &mut store.services_by_destination, key);
        }
        if let Some(key) = &old.by_kind
            && next.is_none_or(|next| next.by_kind != old.by_kind)
        {
            self.remove(|store| &mut store.services_by_kind, key);
        }
    }

    /// Checks repeat their service's name and tags.
    fn relabel_checks(&mut self, scope: &Scope, node: &str, service: &NodeService) {
        for key in self.store.check_keys_of(scope, node, &service.namespace, &service.id) {
            let Some(check) = self.store.checks.get(&key) else { continue };
            let mut check = HealthCheck::clone(check);
            check.service_name = service.service.clone();
            check.service_tags = service.tags.clone();
            self.put_row(|store| &mut store.checks, key, check);
        }
    }

    pub(super) fn put_check(
        &mut self,
        scope: &Scope,
        node: &str,
        mut check: HealthCheck,
    ) -> Result<(), Refusal> {
        if check.service_id.is_empty() {
            // Nodes, and what is checked of them, belong to no namespace.
            check.namespace = default_name();
        }
        if &*check.check_id == SERF_HEALTH && !is_critical(&check) {
            self.end_wait(scope, node);
        }
        let key = check_key(scope, node, &check.namespace, &check.check_id);
        if !check.service_id.is_empty() {
            let service = service_key(scope, node, &check.namespace, &check.service_id);
            let service =
                self.store.services.get(&service).ok_or_else(|| unknown_service(&check))?;
            check.service_name = service.service.clone();
            check.service_tags = service.tags.clone();
        }
        let written = self.put_row(|store| &mut store.checks, key, check);
        let Some(Written { before, now: check }) = written else { return Ok(()) };
        let instance = instance_check_key(scope, node, &check);
        if let Some(before) = &before {
            let old = instance_check_key(scope, node, before);
            if old != instance {
                self.remove(|store| &mut store.checks_by_instance, &old);
            }
        }
        if self.store.checks_by_instance.get(&instance).is_none() {
            self.put(|store| &mut store.checks_by_instance, instance, ());
        }
        self.list_status(scope, node, before.as_deref(), Some(&check));
        if is_critical(&check) {
            self.end_sessions_of_check(scope, node, &check);
        }
        Ok(())
    }

    pub(super) fn remove_check(&mut self, scope: &Scope, node: &str, key: &Key) {
        if let Some(check) = self.remove(|store| &mut store.checks, key) {
            let instance = instance_check_key(scope, node, &check);
            self.remove(|store| &mut store.checks_by_instance, &instance);
            self.list_status(scope, node, Some(&check), None);
            if &*check.check_id == SERF_HEALTH {
                self.end_wait(scope, node);
            }
            self.end_sessions_of_check(scope, node, &check);
        }
    }

    pub(super) fn remove_service(&mut self, scope: &Scope, node: &str, namespace: &str, id: &str) {
        let key = service_key(scope, node, namespace, id);
        let Some(service) = self.remove(|store| &mut store.services, &key) else { return };
        self.remove_service_indexes(&index_keys(scope, node, &service), None);
        self.list_service_name(scope, &service);
        self.free_virtual_addresses_of(scope, &service);
        for check in self.store.check_keys_of(scope, node, namespace, id) {
            self.remove_check(scope, node, &check);
        }
    }

    pub(super) fn remove_node(&mut self, scope: &Scope, node: &str) {
        self.end_sessions_of_node(scope, node);
        let services: Vec<Arc<NodeService>> = self.store.services_on(scope, node);
        for service in services {
            self.remove_service(scope, node, &service.namespace, &service.id);
        }
        let prefix = node_key(scope, node);
        let checks: Vec<Key> = self.store.checks.range(&prefix).map(|(k, _)| k.clone()).collect();
        for check in checks {
            self.remove_check(scope, node, &check);
        }
        self.remove_coordinates(scope, node);
        let removed = self.remove(|store| &mut store.nodes, &node_key(scope, node));
        self.index_node_id(scope, removed.as_deref(), None);
    }
}

fn unknown_service(check: &HealthCheck) -> Refusal {
    Refusal::UnknownService { service: check.service_id.clone(), check: check.check_id.clone() }
}

/// Whether a name is the same but for its case.
fn is_respelled(old: &str, new: &str) -> bool {
    old != new && old.to_lowercase() == new.to_lowercase()
}

impl Store {
    /// The instances on a node.
    pub(crate) fn services_on(&self, scope: &Scope, node: &str) -> Vec<Arc<NodeService>> {
        self.services.range(&node_key(scope, node)).map(|(_, row)| row.value.clone()).collect()
    }

    /// The keys of an instance's checks, or with an empty id of the node's own.
    pub(crate) fn check_keys_of(
        &self,
        scope: &Scope,
        node: &str,
        namespace: &str,
        service_id: &str,
    ) -> Vec<Key> {
        self.checks_by_instance
            .range(&checks_of_instance(scope, node, namespace, service_id))
            .filter_map(|(key, _)| check_key_of_index(key))
            .collect()
    }
}
