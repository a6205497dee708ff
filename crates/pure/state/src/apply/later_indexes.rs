//! Indexes that the first releases did not have, so that questions cost what their answers are
//! long: checks by status, and the names of services. Snapshots of those releases do not hold them.

use model::{HealthCheck, NodeService, QualifiedName, Scope};

use super::Transaction;
use crate::{
    Key, Store,
    keys::{instance_of_name_index, name_prefix, status_key},
};

impl Transaction<'_> {
    /// Keeps `checks_by_status` when a check becomes `now` (absent: it is removed).
    pub(super) fn list_status(
        &mut self,
        scope: &Scope,
        node: &str,
        before: Option<&HealthCheck>,
        now: Option<&HealthCheck>,
    ) {
        let [old, new] = [before, now].map(|check| Some(status_key(scope, node, check?)));
        if let Some(old) = old.filter(|old| Some(old) != new.as_ref()) {
            self.remove(|store| &mut store.checks_by_status, &old);
        }
        // Also if the status stays: the row's index is that of its check.
        if let Some(new) = new {
            self.put(|store| &mut store.checks_by_status, new, ());
        }
    }

    /// Keeps `service_names` after a change of an instance, which may have been the first or the
    /// last of its name.
    pub(super) fn list_service_name(&mut self, scope: &Scope, changed: &NodeService) {
        if !scope.peer.is_empty() {
            return;
        }
        let key = name_prefix(scope, &changed.namespace, &changed.service);
        let listed = self.store.service_names.get(&key);
        // A proxy that comes or goes says nothing about the others, which may be many.
        if listed.is_none() && !changed.kind.is_empty() {
            return;
        }
        let name = self.store.typical_name(&key);
        if listed.map(|listed| &**listed) == name.as_ref() {
            return;
        }
        match name {
            Some(name) => self.put(|store| &mut store.service_names, key, name),
            None => drop(self.remove(|store| &mut store.service_names, &key)),
        }
    }
}

impl Store {
    /// The name of a service as its first typical instance, which is one without a kind, spells it.
    fn typical_name(&self, service: &Key) -> Option<QualifiedName> {
        let instances = self.services_by_name.range(service);
        let mut rows =
            instances.filter_map(|(key, _)| self.services.get(&instance_of_name_index(key)?));
        rows.find(|instance| instance.kind.is_empty()).map(|instance| QualifiedName {
            namespace: instance.namespace.clone(),
            name: instance.service.clone(),
        })
    }

    /// Fills the tables of this file if they are empty, as after a snapshot of an earlier release.
    pub(crate) fn fill_later_indexes(&mut self) {
        self.config_index.refresh(&self.config);
        self.fill_node_id_index();
        if self.checks_by_status.is_new() {
            // What went before is not known one by one, so that the index of every answer is that
            // of the newest change.
            self.checks_by_status.floor = self.checks.newest();
            for (key, row) in &self.checks.rows {
                let Some([partition, peer, node, ..]) = key.parts_exact::<5>() else { continue };
                let scope = Scope { partition: partition.into(), peer: peer.into() };
                self.checks_by_status.put(row.index, status_key(&scope, &node, &row.value), ());
            }
        }
        if self.service_names.is_new() {
            self.service_names.floor = self.services.newest();
            for (key, row) in &self.services.rows {
                let Some([partition, peer, ..]) = key.parts_exact::<5>() else { continue };
                let NodeService { namespace, service, kind, .. } = &*row.value;
                let key = name_prefix(&Scope::local(&partition), namespace, service);
                if peer.is_empty()
                    && kind.is_empty()
                    && self.service_names.get(&key).is_none()
                    && let Some(name) = self.typical_name(&key)
                {
                    self.service_names.put(row.index, key, name);
                }
            }
        }
    }
}
