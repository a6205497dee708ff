//! In-memory state of the local registry and its transitions. Never blocks, and takes the time as
//! an argument.

mod status_log;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use checks::{Generation, Outcome, TtlClock, deregistration_delay, is_overdue};
use model::{
    CheckStatus, HealthCheck, NodeName, NodeService, Secret, StoredStatus, Str,
    agent::{CheckDefinition, CheckKind, ScopedId},
    catalog::{ExposePath, SERVICE_MAINTENANCE_PREFIX, SIDECAR_SUFFIX, Tags},
    mesh::central_config::CachedEntries,
};
use tokio::{sync::watch, time::Instant};

use crate::{
    Source, changes::Changes, deadlines::Deadlines, id_index::IdIndex, tag_override::TagOverrides,
};

/// Prefix of the ID of the check that exists while a proxy's configuration is broken.
pub(crate) const PROXY_CHECK_PREFIX: &str = "_proxy_config:";

/// The listener of a sidecar through which a check runs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Exposure {
    pub(crate) proxy: ScopedId,
    pub(crate) host: Str,
    pub(crate) path: ExposePath,
}

/// A registered service instance.
#[derive(Clone, Debug)]
pub(crate) struct ServiceEntry {
    pub(crate) row: Arc<NodeService>,
    pub(crate) source: Source,
    /// The ACL token of the registration, if it had one.
    pub(crate) token: Option<Secret<String>>,
    /// `true` if the instance was registered as another instance's sidecar, and is therefore
    /// deregistered with that instance.
    pub(crate) sidecar: bool,
    /// `true` if the definition's `Tags` was `[]`. The row cannot distinguish an empty list from an
    /// absent field.
    pub(crate) has_empty_tags: bool,
}

/// A registered check and its runtime state.
#[derive(Clone, Debug)]
pub(crate) struct CheckEntry {
    pub(crate) row: Arc<HealthCheck>,
    /// The check's definition; `None` for maintenance checks and configuration checks.
    pub(crate) definition: Option<Arc<CheckDefinition>>,
    pub(crate) source: Source,
    /// The ACL token of the registration, if it had one.
    pub(crate) token: Option<Secret<String>>,
    /// Generation of the current runner. Results from other generations are ignored.
    pub(crate) generation: Generation,
    pub(crate) ttl: Option<TtlClock>,
    /// Start of the check's current run of critical results. `None` if the last result was not
    /// critical or the check has no result yet.
    pub(crate) critical_since: Option<Instant>,
    /// `true` while the warning about a new proxy's failing check is postponed.
    pub(crate) is_starting: bool,
    /// Unix time, in seconds, of the restart at which the status was restored; `None` once a result
    /// has confirmed the status. Further restarts do not change it.
    pub(crate) unconfirmed_since: Option<i64>,
    /// Time until which syncing the new output is deferred.
    pub(crate) output_deferred_until: Option<Instant>,
}

impl CheckEntry {
    /// Returns the time at which the TTL expires or the deferred output is due, whichever is first.
    fn deadline(&self) -> Option<Instant> {
        let ttl = self.ttl.as_ref().and_then(TtlClock::deadline);
        ttl.into_iter().chain(self.output_deferred_until).min()
    }
}

/// A check to insert or replace.
#[derive(Clone, Debug)]
pub(crate) struct NewCheck {
    pub(crate) row: HealthCheck,
    pub(crate) definition: Option<CheckDefinition>,
    pub(crate) source: Source,
    /// The ACL token of the registration, if it had one.
    pub(crate) token: Option<Secret<String>>,
}

/// Timing of a registry change: the current time, and how long to defer syncing output-only
/// updates. A zero delay syncs immediately.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ChangeTime {
    pub(crate) now: Instant,
    pub(crate) defer_output: Duration,
}

/// In-memory registry of this node's services and checks, with lookup indexes.
#[derive(Debug)]
pub(crate) struct Registry {
    pub(crate) node_name: NodeName,
    /// The value of `discard_check_output`. The log still shows the output when a status changes.
    pub(crate) discards_output: bool,
    /// The value of [`crate::Settings::marks_gateways`].
    pub(crate) marks_gateways: bool,
    pub(crate) services: BTreeMap<ScopedId, ServiceEntry>,
    pub(crate) checks: BTreeMap<ScopedId, CheckEntry>,
    pub(crate) service_ids: IdIndex,
    pub(crate) check_ids: IdIndex,
    /// Instances that have a `Kind`, such as sidecars and gateways.
    ids_with_kind: BTreeSet<ScopedId>,
    /// Check IDs by service ID. Node-level checks are under an empty ID in the default namespace.
    pub(crate) by_service: BTreeMap<ScopedId, BTreeSet<ScopedId>>,
    /// Alias check IDs by target service.
    pub(crate) aliases: BTreeMap<ScopedId, BTreeSet<ScopedId>>,
    pub(crate) alias_count: usize,
    /// Central config entries to merge into proxies, if any.
    pub(crate) central: Option<CachedEntries>,
    /// `true` if the central config entries have changed since their last read began. `changes`
    /// cannot record that, because a running sync clears it even if the sync has read the old
    /// entries.
    pub(crate) is_central_outdated: bool,
    pub(crate) tag_overrides: TagOverrides,
    /// Exposed checks, by check ID.
    pub(crate) exposed: BTreeMap<ScopedId, Exposure>,
    /// `true` until the services from configuration files have been registered after a restart.
    pub(crate) is_restoring: bool,
    /// `true` once the lack of a port for an exposed check has been logged.
    pub(crate) lacks_expose_ports: bool,
    /// A proxy's sender is dropped when its definition changes, which wakes only its own streams.
    pub(crate) proxy_watchers: BTreeMap<ScopedId, watch::Sender<()>>,
    /// Fingerprint of the token with which each proxy last received its configuration.
    pub(crate) proxy_tokens: BTreeMap<ScopedId, Str>,
    /// Instances that are out of the catalog, because a failure of theirs could not be synced.
    pub(crate) withdrawn: BTreeSet<ScopedId>,
    pub(crate) changes: Changes,
    /// Checks whose status is new, changed or confirmed since it was saved for a restart.
    pub(crate) unsaved_statuses: BTreeSet<ScopedId>,
    /// `true` if a check has been removed since the statuses were saved.
    pub(crate) has_unsaved_removal: bool,
    /// Incremented on every change that must be synced to the catalog.
    version: u64,
    /// The version of the last change other than a check's result.
    registration_version: u64,
    deadlines: Deadlines,
    last_generation: Generation,
}

impl Registry {
    pub(crate) fn new(node_name: NodeName) -> Self {
        Self {
            node_name,
            discards_output: false,
            marks_gateways: false,
            services: BTreeMap::new(),
            checks: BTreeMap::new(),
            service_ids: IdIndex::default(),
            check_ids: IdIndex::default(),
            ids_with_kind: BTreeSet::new(),
            by_service: BTreeMap::new(),
            aliases: BTreeMap::new(),
            alias_count: 0,
            central: None,
            is_central_outdated: false,
            tag_overrides: TagOverrides::default(),
            exposed: BTreeMap::new(),
            is_restoring: false,
            lacks_expose_ports: false,
            proxy_watchers: BTreeMap::new(),
            proxy_tokens: BTreeMap::new(),
            withdrawn: BTreeSet::new(),
            changes: Changes::default(),
            unsaved_statuses: BTreeSet::new(),
            has_unsaved_removal: false,
            version: 1,
            registration_version: 1,
            deadlines: Deadlines::default(),
            last_generation: 0,
        }
    }

    pub(crate) const fn version(&self) -> u64 {
        self.version
    }

    pub(crate) const fn registration_version(&self) -> u64 {
        self.registration_version
    }

    /// Returns `true` if a TTL or deferred-output deadline may have become earlier since the last
    /// call, and resets the flag.
    pub(crate) fn take_deadlines_moved(&mut self) -> bool {
        std::mem::take(&mut self.deadlines.moved)
    }

    /// Announces a change that may affect any row, so that the next sync compares them all.
    pub(crate) fn bump_version(&mut self) {
        self.changes.needs_comparison = true;
        self.bump_registration_version();
    }

    /// Announces a change whose rows, if it has any, are recorded in `changes`.
    pub(crate) fn bump_registration_version(&mut self) {
        self.version += 1;
        self.registration_version = self.version;
    }

    /// Returns the instances that have a `Kind`, without visiting the typical ones.
    pub(crate) fn services_with_kind(&self) -> impl Iterator<Item = (&ScopedId, &ServiceEntry)> {
        self.ids_with_kind.iter().filter_map(|id| self.services.get_key_value(id))
    }

    /// Inserts or replaces an instance, and copies its name and tags to its checks.
    pub(crate) fn put_service(&mut self, entry: ServiceEntry, change_time: ChangeTime) {
        let id = ScopedId::from_service(&entry.row);
        self.copy_service_fields_to_checks(&entry.row);
        let before = self.services.get(&id).map(|previous| &previous.row);
        // If the instance is registered again unchanged, make the next sync compare all rows. That
        // repairs the catalog if necessary, and otherwise writes nothing.
        self.changes.needs_comparison |= before == Some(&entry.row);
        self.changes.record_service(&id, before);
        self.service_ids.insert(&id);
        if entry.row.kind.is_typical() {
            self.ids_with_kind.remove(&id);
        } else {
            self.ids_with_kind.insert(id.clone());
        }
        self.services.insert(id.clone(), entry);
        self.proxy_watchers.remove(&id);
        self.withdrawn.remove(&id);
        self.bump_registration_version();
        self.refresh_aliases(&id, change_time);
    }

    fn copy_service_fields_to_checks(&mut self, service: &NodeService) {
        for check in self.by_service.get(&ScopedId::from_service(service)).into_iter().flatten() {
            let Some(entry) = self.checks.get_mut(check) else { continue };
            let row = &entry.row;
            if row.service_name != service.service || row.service_tags != service.tags {
                let row = Arc::make_mut(&mut entry.row);
                row.service_name = service.service.clone();
                row.service_tags = service.tags.clone();
            }
        }
    }

    /// Adopts the catalog's tags for an instance with `EnableTagOverride`, unless it was
    /// re-registered since the catalog was read.
    pub(crate) fn adopt_tags(&mut self, id: &ScopedId, tags: Tags) {
        if self.tag_overrides.is_pending(id) {
            return;
        }
        let Some(entry) = self.services.get_mut(id).filter(|entry| entry.row.enable_tag_override)
        else {
            return;
        };
        if entry.row.tags != tags {
            Arc::make_mut(&mut entry.row).tags = tags;
            let row = Arc::clone(&entry.row);
            self.copy_service_fields_to_checks(&row);
        }
    }

    /// Removes an instance along with its checks and its sidecar. Returns the IDs of everything
    /// that was removed.
    pub(crate) fn remove_service(&mut self, id: &ScopedId, change_time: ChangeTime) -> Removal {
        let removal = self.plan_removal(id);
        for check in &removal.checks {
            self.remove_check(check, change_time);
        }
        for service in &removal.services {
            let before = self.services.remove(service).map(|entry| entry.row);
            self.changes.record_service(service, before.as_ref());
            self.service_ids.remove(service);
            self.ids_with_kind.remove(service);
            self.proxy_watchers.remove(service);
            self.proxy_tokens.remove(service);
            self.withdrawn.remove(service);
            self.tag_overrides.remove(service);
            self.bump_registration_version();
            self.refresh_aliases(service, change_time);
        }
        removal
    }

    /// Returns the IDs that [`Self::remove_service`] would remove.
    pub(crate) fn plan_removal(&self, id: &ScopedId) -> Removal {
        let mut removal = Removal::default();
        if !self.services.contains_key(id) {
            return removal;
        }
        removal.services.push(id.clone());
        let sidecar = ScopedId::new(&id.namespace, &format!("{}{SIDECAR_SUFFIX}", id.id));
        if self.services.get(&sidecar).is_some_and(|entry| entry.sidecar) {
            removal.services.push(sidecar);
        }
        for service in &removal.services {
            removal.checks.extend(self.by_service.get(service).into_iter().flatten().cloned());
        }
        removal
    }

    /// Inserts or replaces a check. An existing check keeps its status and output, so that
    /// re-registering does not make it flap. `restored` is a new check's persisted status and
    /// output. Returns the generation for a new runner, or `None` if the definition is unchanged.
    pub(crate) fn put_check(
        &mut self,
        new: NewCheck,
        restored: Option<(StoredStatus, Str)>,
        change_time: ChangeTime,
    ) -> Option<Generation> {
        let NewCheck { mut row, definition, source, token } = new;
        let id = ScopedId::from_check(&row);
        let previous = self.unlink_check(&id);
        if let Some((status, output)) = restored.filter(|_| previous.is_none()) {
            row.status = status;
            row.output = output;
        }
        let mut entry = CheckEntry {
            row: Arc::new(row),
            ttl: definition.as_ref().and_then(|definition| ttl_clock(definition, change_time.now)),
            definition: definition.map(Arc::new),
            source,
            token,
            generation: 0,
            critical_since: None,
            is_starting: false,
            unconfirmed_since: None,
            output_deferred_until: None,
        };
        // Compare the source too: a script may be allowed from a file but not from the API.
        let is_same = |previous: &&CheckEntry| {
            previous.definition == entry.definition && previous.source == entry.source
        };
        let same_runner = previous.as_ref().filter(is_same);
        let next = match same_runner {
            Some(previous) => {
                entry.generation = previous.generation;
                None
            }
            None => {
                self.last_generation += 1;
                entry.generation = self.last_generation;
                Some(entry.generation)
            }
        };
        if let Some(previous) = &previous {
            let row = Arc::make_mut(&mut entry.row);
            row.status = previous.row.status.clone();
            row.output = previous.row.output.clone();
            entry.critical_since = previous.critical_since;
            entry.is_starting = previous.is_starting;
            // If the check is registered again unchanged, make the next sync compare all rows, as
            // in `put_service`, unless the check is written with its instance anyway.
            self.changes.needs_comparison |= previous.row == entry.row
                && !self.changes.services.contains_key(&ScopedId::from_check_service(&entry.row));
        }
        let previous_service = previous.map(|previous| ScopedId::from_check_service(&previous.row));
        let previous_service =
            previous_service.filter(|service| *service != ScopedId::from_check_service(&entry.row));
        self.link_check(id, entry, change_time);
        if let Some(service) = previous_service {
            self.refresh_aliases(&service, change_time);
        }
        next
    }

    fn link_check(&mut self, id: ScopedId, entry: CheckEntry, change_time: ChangeTime) {
        let service = ScopedId::from_check_service(&entry.row);
        self.by_service.entry(service.clone()).or_default().insert(id.clone());
        let target = alias_target(&entry);
        self.deadlines.set(&id, entry.deadline());
        self.unsaved_statuses.insert(id.clone());
        self.checks.insert(id.clone(), entry);
        self.check_ids.insert(&id);
        self.changes.record_check(&id, None);
        self.bump_registration_version();
        if let Some(target) = target {
            self.alias_count += 1;
            self.aliases.entry(target).or_default().insert(id.clone());
            self.initialize_alias(&id, change_time);
        }
        self.refresh_aliases(&service, change_time);
    }

    /// Removes a check from the table and its indexes.
    fn unlink_check(&mut self, id: &ScopedId) -> Option<CheckEntry> {
        let entry = self.checks.remove(id)?;
        self.changes.record_check(id, Some(&entry.row));
        self.check_ids.remove(id);
        self.deadlines.set(id, None);
        self.unsaved_statuses.remove(id);
        remove_from_index(&mut self.by_service, &ScopedId::from_check_service(&entry.row), id);
        if let Some(target) = alias_target(&entry) {
            self.alias_count -= 1;
            remove_from_index(&mut self.aliases, &target, id);
        }
        Some(entry)
    }

    /// Resolves `id` to a check in `namespace`, falling back to node-level checks, which have no
    /// namespace.
    pub(crate) fn resolve_check_id(&self, namespace: &str, id: &str) -> Option<ScopedId> {
        let namespaced = ScopedId::new(namespace, id);
        if self.checks.contains_key(&namespaced) {
            return Some(namespaced);
        }
        let node_level = ScopedId::in_default_namespace(id);
        let entry = self.checks.get(&node_level)?;
        entry.row.service_id.is_empty().then_some(node_level)
    }

    /// Removes a check. Returns `false` if it did not exist.
    pub(crate) fn remove_check(&mut self, id: &ScopedId, change_time: ChangeTime) -> bool {
        let Some(entry) = self.unlink_check(id) else { return false };
        self.has_unsaved_removal = true;
        self.bump_registration_version();
        self.refresh_aliases(&ScopedId::from_check_service(&entry.row), change_time);
        true
    }

    /// Returns the checks that `replace-existing-checks` removes from an instance: all of its
    /// checks except the agent's own and those in `retained`.
    pub(crate) fn replaced_checks(
        &self,
        service: &ScopedId,
        retained: &BTreeSet<ScopedId>,
    ) -> Vec<ScopedId> {
        let checks = self.by_service.get(service).into_iter().flatten();
        let is_replaced = |id: &&ScopedId| {
            let own = [SERVICE_MAINTENANCE_PREFIX, PROXY_CHECK_PREFIX];
            !retained.contains(*id) && !own.iter().any(|prefix| id.id.starts_with(prefix))
        };
        checks.filter(is_replaced).cloned().collect()
    }

    /// Records a check's result. If only the output changed, syncing it to the catalog is deferred,
    /// unless it is the first output of a failing check.
    pub(crate) fn set_status(&mut self, id: &ScopedId, outcome: Outcome, change_time: ChangeTime) {
        if let Some(service) = self.set_status_without_aliases(id, outcome, change_time) {
            self.refresh_aliases(&service, change_time);
        }
    }

    /// Records a check's result like [`Self::set_status`], but does not update alias checks.
    /// Returns the check's service if the status or output changed.
    pub(crate) fn set_status_without_aliases(
        &mut self,
        id: &ScopedId,
        outcome: Outcome,
        change_time: ChangeTime,
    ) -> Option<ScopedId> {
        let entry = self.checks.get_mut(id)?;
        let same_status = entry.row.status == outcome.status;
        if entry.unconfirmed_since.take().is_some() || !same_status {
            self.unsaved_statuses.insert(id.clone());
        }
        let is_proxy = self.ids_with_kind.contains(&ScopedId::from_check_service(&entry.row));
        status_log::log_result(id, entry, is_proxy, &outcome, change_time.now);
        if outcome.status == CheckStatus::Critical {
            entry.critical_since.get_or_insert(change_time.now);
        } else {
            entry.critical_since = None;
        }
        let output = if self.discards_output { String::new() } else { outcome.output };
        if same_status && *entry.row.output == *output {
            return None;
        }
        // Sync the first output of a failing check immediately.
        let is_first_failure_output =
            entry.row.output.is_empty() && outcome.status != CheckStatus::Passing;
        let row = Arc::make_mut(&mut entry.row);
        row.status = outcome.status.into();
        row.output = output.into();
        if same_status && !is_first_failure_output && !change_time.defer_output.is_zero() {
            if entry.output_deferred_until.is_none() {
                entry.output_deferred_until = change_time.now.checked_add(change_time.defer_output);
            }
        } else {
            entry.output_deferred_until = None;
            self.changes.record_check(id, Some(&entry.row));
            self.version += 1;
        }
        self.deadlines.set(id, entry.deadline());
        Some(ScopedId::from_check_service(&entry.row))
    }

    /// Records a TTL update and restarts the TTL. Returns the TTL, or `None` for other kinds of
    /// check.
    pub(crate) fn renew_ttl(
        &mut self,
        id: &ScopedId,
        outcome: Outcome,
        change_time: ChangeTime,
    ) -> Option<Duration> {
        let entry = self.checks.get_mut(id)?;
        let ttl_clock = entry.ttl.as_mut()?;
        ttl_clock.renew(change_time.now, &outcome.output);
        let ttl = ttl_clock.ttl();
        self.deadlines.set(id, entry.deadline());
        self.set_status(id, outcome, change_time);
        Some(ttl)
    }

    /// Expires overdue TTL checks and marks deferred outputs that are due at `change_time` for
    /// syncing. Returns the next deadline.
    pub(crate) fn tick(&mut self, change_time: ChangeTime) -> Option<Instant> {
        let mut expired = Vec::new();
        for id in &self.deadlines.due(change_time.now) {
            let Some(entry) = self.checks.get_mut(id) else { continue };
            if let Some(outcome) = entry.ttl.as_mut().and_then(|ttl| ttl.expire(change_time.now)) {
                expired.push((id.clone(), outcome));
            }
            if entry.output_deferred_until.is_some_and(|until| until <= change_time.now) {
                entry.output_deferred_until = None;
                self.changes.record_check(id, Some(&entry.row));
                self.version += 1;
            }
            self.deadlines.set(id, entry.deadline());
        }
        for (id, outcome) in expired {
            self.set_status(&id, outcome, change_time);
        }
        self.deadlines.first()
    }

    /// Returns the services to deregister because of `DeregisterCriticalServiceAfter`, each mapped
    /// to a check that has been critical for too long.
    pub(crate) fn overdue_services(&self, now: Instant) -> BTreeMap<ScopedId, ScopedId> {
        let is_reapable = |entry: &CheckEntry| {
            let after = deregistration_delay(entry.definition.as_deref()?)?;
            Some(is_overdue(entry.critical_since?, after, now))
        };
        let reapable =
            self.checks.iter().filter(|(_, entry)| is_reapable(entry).unwrap_or_default());
        let with_service = |(id, entry): (&ScopedId, &CheckEntry)| {
            (ScopedId::from_check_service(&entry.row), id.clone())
        };
        reapable.map(with_service).filter(|(service, _)| !service.id.is_empty()).collect()
    }
}

/// IDs of a service being removed, along with those of its sidecar and checks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Removal {
    pub(crate) services: Vec<ScopedId>,
    pub(crate) checks: Vec<ScopedId>,
}

/// Returns the target service of an alias check, or `None` for other checks. The target is in the
/// check's namespace, unless a node-level check's definition names a different namespace.
pub(crate) fn alias_target(entry: &CheckEntry) -> Option<ScopedId> {
    let definition = entry.definition.as_deref()?;
    let names_namespace = entry.row.service_id.is_empty() && !definition.namespace.is_empty();
    let namespace = if names_namespace { &definition.namespace } else { &entry.row.namespace };
    let target = || ScopedId::new(namespace, &definition.alias_service);
    (definition.kind() == Some(CheckKind::Alias)).then(target)
}

fn ttl_clock(definition: &CheckDefinition, now: Instant) -> Option<TtlClock> {
    let ttl = definition.ttl.to_std().filter(|_| definition.kind() == Some(CheckKind::Ttl))?;
    Some(TtlClock::new(ttl, now))
}

fn remove_from_index(
    index: &mut BTreeMap<ScopedId, BTreeSet<ScopedId>>,
    key: &ScopedId,
    id: &ScopedId,
) {
    if let Some(ids) = index.get_mut(key) {
        ids.remove(id);
        if ids.is_empty() {
            index.remove(key);
        }
    }
}

#[cfg(test)]
mod tests;
