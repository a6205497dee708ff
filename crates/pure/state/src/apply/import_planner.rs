//! Reduces whole services, as peers send them, to the patches that the leader writes to the log.
//!
//! A patch omits what exceeds a quota, or every health change would log the withheld instances
//! again. Near a quota, the planner therefore applies the patch to its own copy of the store.

use std::collections::{BTreeMap, BTreeSet};

use model::{NodeName, Str, import_quota::ImportUsage, tenancy::DEFAULT};

use super::{
    catalog,
    import_instance::ImportTarget,
    import_patch::{self, OverQuota},
    peering,
    transaction::Transaction,
};
use crate::{
    ApplyError, ImportedService, Key, Store,
    import_quota::Limits,
    import_usage::Arithmetic,
    keys::{check_key, name_prefix, service_key_from_name_index},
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
    /// Upper bound on the usage that they would add. A new node counts once per instance.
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
        if self.may_depend_on_deferred(service) {
            self.apply_deferred();
        }
        let patch = self.difference(service);
        let charge = patch
            .upserts
            .iter()
            .map(|row| self.target.normalize(&patch.namespace, &patch.name, row).charge())
            .fold(self.deferred_charge, ImportUsage::plus);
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
        let nodes: BTreeSet<_> = service.instances.iter().map(|row| row.node.node.key()).collect();
        self.deferred.iter().any(|patch| {
            if patch.is_for(&service.namespace, &service.name) {
                return true;
            }
            if is_stored {
                // Other services affect this one only through the rows of a shared node.
                let upserted = patch.upserts.iter().map(|row| &row.node.node);
                let mut changed =
                    upserted.chain(patch.removed_node_checks.iter().map(|key| &key.0));
                return changed.any(|node| nodes.contains(&*node.key()));
            }
            // Every instance of a new service is upserted, so only the node-level checks that it
            // removes can depend on other services.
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
        // An invalid patch fails in the same way when it is committed, which reports the error.
        import_patch::patch_service(tx, &self.target, self.limits, patch).unwrap_or_default()
    }

    fn difference(&self, service: &ImportedService) -> ServicePatch {
        let ImportedService { namespace, name, instances, .. } = service;
        let mut patch = ServicePatch::empty(namespace, name);
        let mut received = BTreeSet::new();
        let mut rewritten = BTreeSet::new();
        for row in instances {
            let instance = self.target.normalize(namespace, name, row);
            received.insert(instance.service_key());
            if instance.differs(&self.store, &mut rewritten) {
                patch.upserts.push(row.clone());
            }
        }
        let prefix = name_prefix(&self.target.scope, namespace, name);
        let stored = self.store.services_by_name.range(&prefix);
        patch.removed = stored
            .filter_map(|(key, _)| service_key_from_name_index(key))
            .filter(|key| !received.contains(key))
            .filter_map(|key| node_and_id(&key))
            .collect();
        patch.removed_node_checks = self.stale_node_checks(service);
        patch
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
        // Updates that free capacity go first, and stored instances precede new ones.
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

/// Returns the node and the ID in the key of an instance or a check.
fn node_and_id(key: &Key) -> Option<(NodeName, Str)> {
    let [_, _, node, _, id] = key.parts_exact::<5>()?;
    Some((node.into(), id.into()))
}
