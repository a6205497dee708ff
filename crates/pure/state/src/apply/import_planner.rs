//! Reduces received services and deltas to the patches that the leader writes to the log.
//!
//! A patch omits the instances that exceed a quota. Otherwise every health change would write those
//! instances to the log again. To find them when usage is near a quota, the planner applies the
//! patch to its own copy of the store.

use std::collections::{BTreeMap, BTreeSet};

use model::{
    CheckServiceNode, Node, NodeName, NodeService, QualifiedName, Scope, Str,
    import_quota::ImportUsage, tenancy::DEFAULT,
};

use super::{
    catalog,
    import_instance::ImportTarget,
    import_patch::{self, OverQuota, Staged},
    peering,
    transaction::Transaction,
};
use crate::{
    ApplyError, ImportedService, Key, Store,
    import_quota::Limits,
    import_usage::Arithmetic,
    keys::{check_key, name_prefix, node_key, service_key, service_key_from_name_index},
    service_patch::ServicePatch,
};

/// Plans the patches of one batch. Each patch assumes that the preceding ones are applied first.
#[derive(Debug)]
pub struct ImportPlanner {
    store: Store,
    target: ImportTarget,
    limits: Limits,
    /// Planned patches that are applied to `store` only if a later one may depend on them.
    deferred: Vec<ServicePatch>,
    /// Upper bound on the usage that `deferred` adds.
    deferred_charge: ImportUsage,
}

/// The result of comparing a received service with the store.
#[derive(Clone, Debug)]
pub struct PlannedImport {
    /// The changes that fit the quotas.
    pub patch: ServicePatch,
    pub withheld: Option<Withheld>,
}

/// The instances of a service that are missing or outdated because of a quota.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Withheld {
    pub instances: u64,
    /// Upper bound on the usage that the withheld instances would add. A new node is counted once
    /// for each of its instances.
    pub missing: ImportUsage,
    /// Growth of the smallest new instance, and of the smallest update of a stored one.
    smallest: [Option<ImportUsage>; 2],
}

impl Withheld {
    fn of(upserts: &[OverQuota]) -> Option<Self> {
        let smallest = [1, 0].map(|instances| {
            let growths = upserts.iter().map(|upsert| upsert.growth);
            growths.filter(|growth| growth.instances == instances).min_by_key(|growth| growth.bytes)
        });
        let missing = upserts.iter().map(|upsert| upsert.growth).reduce(ImportUsage::plus)?;
        Some(Self { instances: upserts.len() as u64, missing, smallest })
    }

    /// Estimates the instances that a service lacks after a delta. `earlier` was withheld before
    /// the delta, `delta` was withheld from the delta itself, and `absent` is the exact number of
    /// missing instances. Returns `None` if the quota does not explain a difference.
    pub fn after_delta(earlier: Option<Self>, delta: Option<Self>, absent: u64) -> Option<Self> {
        let both = || earlier.iter().chain(&delta);
        // Take the larger count of outdated instances. `earlier` and `delta` may count the same
        // ones, so a sum would grow with every health change.
        let outdated =
            both().map(|part| part.instances.saturating_sub(part.missing.instances)).max()?;
        let [addition, update] = [0, 1].map(|kind| {
            both().filter_map(|part| part.smallest[kind]).min_by_key(|growth| growth.bytes)
        });
        let instances = absent.saturating_add(outdated);
        if instances == 0 || (absent > 0 && addition.is_none()) {
            return None;
        }
        let mean_bytes = both().map(|part| part.missing.bytes / part.instances.max(1)).max()?;
        Some(Self {
            instances,
            missing: ImportUsage { instances: absent, bytes: mean_bytes.saturating_mul(instances) },
            smallest: [addition.filter(|_| absent > 0), update],
        })
    }

    /// Returns `true` if at least one of the instances could now be imported.
    pub fn fits(&self, available: ImportUsage) -> bool {
        self.smallest.iter().flatten().any(|growth| growth.fits(available))
    }
}

impl ImportPlanner {
    /// Creates a planner for the stream with import epoch `epoch` of peering `id`.
    ///
    /// # Errors
    /// Fails if the store would reject the stream's imports.
    pub fn new(store: &Store, id: &Str, epoch: u64) -> Result<Self, ApplyError> {
        let target = ImportTarget::of(&peering::require_epoch(store, id, epoch)?.peering);
        Ok(Self {
            store: store.clone(),
            limits: Limits::of(store, &target.scope),
            target,
            deferred: Vec::new(),
            deferred_charge: ImportUsage::default(),
        })
    }

    /// Plans the replacement of a whole service. Its instances must have distinct keys.
    pub fn plan(&mut self, service: &ImportedService) -> PlannedImport {
        self.plan_update(service, None)
    }

    /// Plans an update of the instances in `service`, in time proportional to the update. `removed`
    /// has the node and ID of the instances to remove; `None` removes all others. Keys that are
    /// unknown or also in `service` are ignored.
    pub fn plan_update(
        &mut self,
        service: &ImportedService,
        removed: Option<&[(NodeName, Str)]>,
    ) -> PlannedImport {
        if self.may_depend_on_deferred(service) {
            self.apply_deferred();
        }
        let (patch, charge) = self.difference(service, removed);
        let charge = charge.plus(self.deferred_charge);
        if !charge.fits(self.limits.available(&self.store, &self.target.scope)) {
            self.apply_deferred();
            return self.fit_to_quotas(patch);
        }
        if !patch.is_empty() {
            self.deferred.push(patch.clone());
            self.deferred_charge = charge;
        }
        PlannedImport { patch, withheld: None }
    }

    fn may_depend_on_deferred(&self, service: &ImportedService) -> bool {
        if self.deferred.is_empty() {
            return false;
        }
        let prefix = name_prefix(&self.target.scope, &service.namespace, &service.name);
        let is_stored = self.store.services_by_name.range(&prefix).next().is_some();
        let rows = service.instances.iter().filter(|_| is_stored);
        let nodes: BTreeSet<_> = rows.map(|row| row.node.node.key()).collect();
        self.deferred.iter().any(|patch| {
            if patch.is_for(&service.namespace, &service.name) {
                return true;
            }
            if is_stored {
                // A patch of another service affects this stored service only if it changes a node
                // that both use, or that node's checks.
                let upserted = patch.upserts.iter().map(|row| &row.node.node);
                let mut changed =
                    upserted.chain(patch.removed_node_checks.iter().map(|key| &key.0));
                return changed.any(|node| nodes.contains(&*node.key()));
            }
            // Every instance of a new service is upserted, whatever the store holds. Only the
            // node-level checks that its patch removes can depend on another service's patch.
            let mut checks = patch.upserts.iter().flat_map(|row| &row.checks);
            checks.any(|check| check.service_id.is_empty())
        })
    }

    fn apply_deferred(&mut self) {
        for patch in std::mem::take(&mut self.deferred) {
            self.apply(&patch);
        }
        self.deferred_charge = ImportUsage::default();
    }

    fn apply(&mut self, patch: &ServicePatch) -> Vec<OverQuota> {
        let tx = &mut Transaction::new(&mut self.store);
        // Ignore an error here. An invalid patch fails again when it is committed, and the error is
        // reported then.
        import_patch::patch_service(tx, &self.target, self.limits, Staged::default(), patch)
            .unwrap_or_default()
    }

    /// Returns the patch, and the charge of its upserts.
    fn difference(
        &self,
        service: &ImportedService,
        removed: Option<&[(NodeName, Str)]>,
    ) -> (ServicePatch, ImportUsage) {
        let ImportedService { namespace, name, instances, .. } = service;
        let mut patch = ServicePatch::empty(namespace, name);
        patch.removed_node_checks = self.stale_node_checks(service);
        let scope = &self.target.scope;
        let prefix = name_prefix(scope, namespace, name);
        // Fast path: a new service has no rows to compare or to remove.
        if self.store.services_by_name.range(&prefix).next().is_none() {
            patch.upserts.clone_from(instances);
            let charges = instances.iter().map(|row| self.target.charge(namespace, name, row));
            return (patch, charges.fold(ImportUsage::default(), ImportUsage::plus));
        }
        let mut received = BTreeSet::new();
        let mut rewritten = BTreeSet::new();
        let mut charge = ImportUsage::default();
        for row in instances {
            let mut instance = self.target.normalize(namespace, name, row);
            received.insert(instance.service_key());
            if instance.differs(&self.store, &mut rewritten) {
                charge = charge.plus(instance.charge());
                patch.upserts.push(row.clone());
            }
        }
        let candidates: BTreeSet<Key> = if let Some(removed) = removed {
            let keys = removed.iter().map(|(node, id)| service_key(scope, node, namespace, id));
            let services = &self.store.services;
            keys.filter(|key| services.get(key).is_some_and(|row| row.service.matches(name)))
                .collect()
        } else {
            let stored = self.store.services_by_name.range(&prefix);
            stored.filter_map(|(key, _)| service_key_from_name_index(key)).collect()
        };
        patch.removed = candidates.difference(&received).filter_map(node_and_id).collect();
        (patch, charge)
    }

    /// Returns the stored checks of the service's nodes that none of its instances lists.
    fn stale_node_checks(&self, service: &ImportedService) -> Vec<(NodeName, Str)> {
        let scope = &self.target.scope;
        let mut sent: BTreeMap<NodeName, BTreeSet<Key>> = BTreeMap::new();
        for instance in &service.instances {
            let node = &instance.node.node;
            let checks = instance.checks.iter().filter(|check| check.service_id.is_empty());
            let keys = checks.map(|check| check_key(scope, node, DEFAULT, &check.check_id));
            sent.entry(node.folded()).or_default().extend(keys);
        }
        let mut stale = Vec::new();
        for (node, sent) in sent {
            let stored = catalog::instance_check_keys(&self.store, scope, &node, DEFAULT, "");
            stale.extend(stored.iter().filter(|key| !sent.contains(*key)).filter_map(node_and_id));
        }
        stale
    }

    /// Applies a patch to the planner's store, and returns the part of it that took effect.
    fn fit_to_quotas(&mut self, mut patch: ServicePatch) -> PlannedImport {
        // Order the upserts by their claim to the remaining quota: updates that need no more
        // capacity, then other updates of stored instances, then new instances.
        patch.upserts.sort_by_cached_key(|row| {
            let instance = self.target.normalize(&patch.namespace, &patch.name, row);
            let growth = instance.growth(&self.store);
            (growth.instances, growth.bytes > 0)
        });
        let over_quota = self.apply(&patch);
        let withheld = Withheld::of(&over_quota);
        let mut over_quota = over_quota.into_iter().peekable();
        let upserts = patch.upserts.into_iter().enumerate().filter_map(|(position, row)| {
            match over_quota.next_if(|upsert| upsert.position == position) {
                Some(upsert) => upsert.written,
                None => Some(row),
            }
        });
        patch.upserts = upserts.collect();
        PlannedImport { patch, withheld }
    }
}

/// Returns the lowercase names of the stored services that an import of `service` may change as a
/// side effect, because they share a node with it or lose an instance ID to it.
pub fn affected_services(
    store: &Store,
    scope: &Scope,
    service: &ImportedService,
) -> BTreeSet<QualifiedName> {
    let name_of = |row: &NodeService| QualifiedName {
        namespace: row.namespace.clone(),
        name: row.service.folded(),
    };
    let mut names = BTreeSet::new();
    let mut changed_nodes = BTreeSet::new();
    for instance in &service.instances {
        let node = &instance.node.node;
        let key = service_key(scope, node, &service.namespace, &instance.service.id);
        let moved = store.services.get(&key).filter(|row| !row.service.matches(&service.name));
        names.extend(moved.map(|row| name_of(row)));
        if may_change_node(store, scope, instance) && changed_nodes.insert(node.folded()) {
            let neighbours = catalog::services_on_node(store, scope, node);
            names.extend(neighbours.iter().map(|row| name_of(row)));
        }
    }
    names
}

fn may_change_node(store: &Store, scope: &Scope, instance: &CheckServiceNode) -> bool {
    let name = &instance.node.node;
    let Some(stored) = store.nodes.get(&node_key(scope, name)) else { return false };
    let received = Node {
        partition: stored.partition.clone(),
        peer_name: stored.peer_name.clone(),
        create_index: stored.create_index,
        modify_index: stored.modify_index,
        ..Node::clone(&instance.node)
    };
    received != **stored
        || instance.checks.iter().any(|check| check.service_id.is_empty())
        || !catalog::instance_check_keys(store, scope, name, DEFAULT, "").is_empty()
}

/// Returns `true` if the store has any version of a received instance.
pub fn has_instance(store: &Store, scope: &Scope, instance: &CheckServiceNode) -> bool {
    let NodeService { namespace, id, .. } = &*instance.service;
    store.services.get(&service_key(scope, &instance.node.node, namespace, id)).is_some()
}

/// Returns the node and the ID in the key of an instance or a check.
fn node_and_id(key: &Key) -> Option<(NodeName, Str)> {
    let [_, _, node, _, id] = key.parts_exact::<5>()?;
    Some((node.into(), id.into()))
}
