//! In-memory state of the local registry and its transitions. Never blocks, and takes the time as
//! an argument.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use model::{
    CheckStatus, HealthCheck, NodeService, Str,
    agent::{CheckDefinition, CheckKind, RowId},
    catalog::{SERVICE_MAINTENANCE_PREFIX, SIDECAR_SUFFIX},
    mesh::central_config::KnownEntries,
};
use tokio::time::Instant;

use super::{Source, status_log, tag_override::TagOverrides};
use crate::checks::{Generation, Outcome, TtlClock, is_overdue, reap_after};

/// A service instance of this node.
#[derive(Clone, Debug)]
pub(super) struct ServiceEntry {
    pub(super) row: Arc<NodeService>,
    pub(super) source: Source,
    /// `true` if registered as another instance's sidecar, and thus removed with it.
    pub(super) sidecar: bool,
    /// `true` if `Tags` was `[]`, which the row cannot distinguish from absent.
    pub(super) has_empty_tags: bool,
}

/// A check of this node.
#[derive(Clone, Debug)]
pub(super) struct CheckEntry {
    pub(super) row: Arc<HealthCheck>,
    /// `None` for maintenance checks.
    pub(super) definition: Option<Arc<CheckDefinition>>,
    pub(super) source: Source,
    /// Generation of the current runner. Results from other generations are ignored.
    pub(super) generation: Generation,
    pub(super) ttl: Option<TtlClock>,
    /// Start of the current run of critical results. `None` if the last result was not critical or
    /// there is none.
    pub(super) critical_since: Option<Instant>,
    /// Time until which syncing the new output is deferred.
    pub(super) output_deferred_until: Option<Instant>,
}

/// A check that is to be added or replaced.
#[derive(Clone, Debug)]
pub(super) struct NewCheck {
    pub(super) row: HealthCheck,
    pub(super) definition: Option<CheckDefinition>,
    pub(super) source: Source,
}

/// The time of a change, and how long to defer syncing output-only updates (zero syncs at once).
#[derive(Clone, Copy, Debug)]
pub(super) struct Moment {
    pub(super) now: Instant,
    pub(super) defer_output: Duration,
}

/// All rows of this node.
#[derive(Debug)]
pub(super) struct Registry {
    pub(super) node_name: Str,
    pub(super) services: BTreeMap<RowId, ServiceEntry>,
    pub(super) checks: BTreeMap<RowId, CheckEntry>,
    /// Check IDs by service ID. Node-level checks are under an empty ID in the default namespace.
    pub(super) by_service: BTreeMap<RowId, BTreeSet<RowId>>,
    /// Alias check IDs by target service.
    pub(super) aliases: BTreeMap<RowId, BTreeSet<RowId>>,
    /// Central config entries to merge into proxies, if any.
    pub(super) central: Option<KnownEntries>,
    pub(super) tag_overrides: TagOverrides,
    /// Incremented on every change that must be synced to the catalog.
    version: u64,
    /// `true` if a deadline may have moved earlier since [`Self::take_deadlines_moved`].
    deadlines_moved: bool,
    last_generation: Generation,
}

impl Registry {
    pub(super) fn new(node_name: Str) -> Self {
        Self {
            node_name,
            services: BTreeMap::new(),
            checks: BTreeMap::new(),
            by_service: BTreeMap::new(),
            aliases: BTreeMap::new(),
            central: None,
            tag_overrides: TagOverrides::default(),
            version: 1,
            deadlines_moved: false,
            last_generation: 0,
        }
    }

    pub(super) const fn version(&self) -> u64 {
        self.version
    }

    /// Returns and clears the flag that a deadline may have moved earlier.
    pub(super) fn take_deadlines_moved(&mut self) -> bool {
        std::mem::take(&mut self.deadlines_moved)
    }

    pub(super) fn touch(&mut self) {
        self.version += 1;
    }

    /// Inserts or replaces an instance, and copies its name and tags to its checks.
    pub(super) fn put_service(&mut self, entry: ServiceEntry, moment: Moment) {
        let id = RowId::of_service(&entry.row);
        self.label_checks(&entry.row);
        self.services.insert(id.clone(), entry);
        self.touch();
        self.refresh_aliases(&id, moment);
    }

    fn label_checks(&mut self, service: &NodeService) {
        for check in self.by_service.get(&RowId::of_service(service)).into_iter().flatten() {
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
    pub(super) fn adopt_tags(&mut self, id: &RowId, tags: Vec<Str>) {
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
            self.label_checks(&row);
        }
    }

    /// Removes an instance with its checks and its sidecar. Returns the ids of everything that was
    /// removed.
    pub(super) fn remove_service(&mut self, id: &RowId, moment: Moment) -> Removal {
        let removal = self.removal_of(id);
        for check in &removal.checks {
            self.remove_check(check, moment);
        }
        for service in &removal.services {
            self.services.remove(service);
            self.tag_overrides.forget(service);
            self.touch();
            self.refresh_aliases(service, moment);
        }
        removal
    }

    /// Returns the IDs that [`Self::remove_service`] would remove.
    pub(super) fn removal_of(&self, id: &RowId) -> Removal {
        let mut removal = Removal::default();
        if !self.services.contains_key(id) {
            return removal;
        }
        removal.services.push(id.clone());
        let sidecar = RowId::new(&id.namespace, &format!("{}{SIDECAR_SUFFIX}", id.id));
        if self.services.get(&sidecar).is_some_and(|entry| entry.sidecar) {
            removal.services.push(sidecar);
        }
        for service in &removal.services {
            removal.checks.extend(self.by_service.get(service).into_iter().flatten().cloned());
        }
        removal
    }

    /// Inserts or replaces a check. An existing check keeps its status and output, so that
    /// re-registering does not make it flap. `restored` is a TTL check's persisted status and
    /// output. Returns the generation for a new runner, or `None` if the definition is unchanged.
    pub(super) fn put_check(
        &mut self,
        new: NewCheck,
        restored: Option<(Str, Str)>,
        moment: Moment,
    ) -> Option<Generation> {
        let NewCheck { mut row, definition, source } = new;
        let id = RowId::of_check(&row);
        let earlier = self.unlink_check(&id);
        if let Some((status, output)) = restored.filter(|_| earlier.is_none()) {
            row.status = status;
            row.output = output;
        }
        let mut entry = CheckEntry {
            row: Arc::new(row),
            ttl: definition.as_ref().and_then(|definition| clock(definition, moment.now)),
            definition: definition.map(Arc::new),
            source,
            generation: 0,
            critical_since: None,
            output_deferred_until: None,
        };
        // Compare the source too: a script may be allowed from a file but not from the API.
        let is_same = |earlier: &&CheckEntry| {
            earlier.definition == entry.definition && earlier.source == entry.source
        };
        let same_runner = earlier.as_ref().filter(is_same);
        let next = match same_runner {
            Some(earlier) => {
                entry.generation = earlier.generation;
                None
            }
            None => {
                self.last_generation += 1;
                entry.generation = self.last_generation;
                Some(entry.generation)
            }
        };
        if let Some(earlier) = &earlier {
            let row = Arc::make_mut(&mut entry.row);
            row.status = earlier.row.status.clone();
            row.output = earlier.row.output.clone();
            entry.critical_since = earlier.critical_since;
        }
        let left = earlier.map(|earlier| RowId::of_service_of(&earlier.row));
        let left = left.filter(|service| *service != RowId::of_service_of(&entry.row));
        self.link_check(id, entry, moment);
        if let Some(service) = left {
            self.refresh_aliases(&service, moment);
        }
        next
    }

    fn link_check(&mut self, id: RowId, entry: CheckEntry, moment: Moment) {
        let service = RowId::of_service_of(&entry.row);
        self.by_service.entry(service.clone()).or_default().insert(id.clone());
        let target = alias_target(&entry);
        self.deadlines_moved |= entry.ttl.is_some();
        self.checks.insert(id.clone(), entry);
        self.touch();
        if let Some(target) = target {
            self.aliases.entry(target).or_default().insert(id.clone());
            self.refresh_alias(&id, moment);
        }
        self.refresh_aliases(&service, moment);
    }

    /// Removes a check from the table and both indexes.
    fn unlink_check(&mut self, id: &RowId) -> Option<CheckEntry> {
        let entry = self.checks.remove(id)?;
        unindex(&mut self.by_service, &RowId::of_service_of(&entry.row), id);
        if let Some(target) = alias_target(&entry) {
            unindex(&mut self.aliases, &target, id);
        }
        Some(entry)
    }

    /// Resolves `id` to a check in `namespace`, falling back to node-level checks, which have no
    /// namespace.
    pub(super) fn check_called(&self, namespace: &str, id: &str) -> Option<RowId> {
        let own = RowId::new(namespace, id);
        if self.checks.contains_key(&own) {
            return Some(own);
        }
        let of_node = RowId::plain(id);
        let entry = self.checks.get(&of_node)?;
        entry.row.service_id.is_empty().then_some(of_node)
    }

    /// Removes a check. Returns `false` if it did not exist.
    pub(super) fn remove_check(&mut self, id: &RowId, moment: Moment) -> bool {
        let Some(entry) = self.unlink_check(id) else { return false };
        self.touch();
        self.refresh_aliases(&RowId::of_service_of(&entry.row), moment);
        true
    }

    /// Returns the checks that `replace-existing-checks` removes: all of the instance's except
    /// `kept` and maintenance checks.
    pub(super) fn replaced_checks(&self, service: &RowId, kept: &BTreeSet<RowId>) -> Vec<RowId> {
        let checks = self.by_service.get(service).into_iter().flatten();
        let goes =
            |id: &&RowId| !kept.contains(*id) && !id.id.starts_with(SERVICE_MAINTENANCE_PREFIX);
        checks.filter(goes).cloned().collect()
    }

    /// Records a check's result. Output-only changes are synced later, except for the first output
    /// of a failing check.
    pub(super) fn set_status(&mut self, id: &RowId, outcome: Outcome, moment: Moment) {
        if let Some(service) = self.set_status_alone(id, outcome, moment) {
            self.refresh_aliases(&service, moment);
        }
    }

    /// Like [`Self::set_status`], but does not update aliases. Returns the service whose health may
    /// have changed.
    pub(super) fn set_status_alone(
        &mut self,
        id: &RowId,
        outcome: Outcome,
        moment: Moment,
    ) -> Option<RowId> {
        let entry = self.checks.get_mut(id)?;
        let same_status = *entry.row.status == *outcome.status.as_str();
        let is_critical = outcome.status == CheckStatus::Critical;
        // Checks start as critical, so log a first critical result even though the status is
        // unchanged.
        if !same_status || (is_critical && entry.critical_since.is_none()) {
            status_log::report(id, &outcome);
        }
        if is_critical {
            entry.critical_since.get_or_insert(moment.now);
        } else {
            entry.critical_since = None;
        }
        if same_status && *entry.row.output == *outcome.output {
            return None;
        }
        // Sync the first output of a failing check immediately.
        let explains = entry.row.output.is_empty() && outcome.status != CheckStatus::Passing;
        let row = Arc::make_mut(&mut entry.row);
        row.status = outcome.status.as_str().into();
        row.output = outcome.output.into();
        if same_status && !explains && !moment.defer_output.is_zero() {
            if entry.output_deferred_until.is_none() {
                entry.output_deferred_until = moment.now.checked_add(moment.defer_output);
                self.deadlines_moved = true;
            }
        } else {
            entry.output_deferred_until = None;
            self.version += 1;
        }
        Some(RowId::of_service_of(&entry.row))
    }

    /// Records a TTL update and restarts the TTL. Returns the TTL, or `None` for other kinds of
    /// check.
    pub(super) fn renew_ttl(
        &mut self,
        id: &RowId,
        outcome: Outcome,
        moment: Moment,
    ) -> Option<Duration> {
        let clock = self.checks.get_mut(id)?.ttl.as_mut()?;
        // An expired check regains a deadline. Otherwise the deadline only moves later.
        self.deadlines_moved |= clock.deadline().is_none();
        clock.renew(moment.now, &outcome.output);
        let ttl = clock.ttl();
        self.set_status(id, outcome, moment);
        Some(ttl)
    }

    /// Expires TTL checks and releases deferred outputs that are due at `moment`. Returns the next
    /// deadline.
    pub(super) fn tick(&mut self, moment: Moment) -> Option<Instant> {
        let mut expired = Vec::new();
        let mut deferred_is_due = false;
        for (id, entry) in &mut self.checks {
            if let Some(outcome) = entry.ttl.as_mut().and_then(|ttl| ttl.expire(moment.now)) {
                expired.push((id.clone(), outcome));
            }
            if entry.output_deferred_until.is_some_and(|until| until <= moment.now) {
                entry.output_deferred_until = None;
                deferred_is_due = true;
            }
        }
        if deferred_is_due {
            self.touch();
        }
        for (id, outcome) in expired {
            self.set_status(&id, outcome, moment);
        }
        let deadlines = |entry: &CheckEntry| {
            let ttl = entry.ttl.as_ref().and_then(TtlClock::deadline);
            ttl.into_iter().chain(entry.output_deferred_until).min()
        };
        self.checks.values().filter_map(deadlines).min()
    }

    /// Returns the services to reap, each with the check that has been critical for too long.
    pub(super) fn overdue(&self, now: Instant) -> BTreeMap<RowId, RowId> {
        let is_late = |entry: &CheckEntry| {
            let after = reap_after(entry.definition.as_deref()?)?;
            Some(is_overdue(entry.critical_since?, after, now))
        };
        let late = self.checks.iter().filter(|(_, entry)| is_late(entry).unwrap_or_default());
        let service_of =
            |(id, entry): (&RowId, &CheckEntry)| (RowId::of_service_of(&entry.row), id.clone());
        late.map(service_of).filter(|(service, _)| !service.id.is_empty()).collect()
    }
}

/// The ids of a service and of everything that is removed with it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Removal {
    pub(super) services: Vec<RowId>,
    pub(super) checks: Vec<RowId>,
}

/// Returns an alias check's target service. It is in the alias's namespace, unless a node-level
/// alias names another.
pub(super) fn alias_target(entry: &CheckEntry) -> Option<RowId> {
    let definition = entry.definition.as_deref()?;
    let of_node = entry.row.service_id.is_empty() && !definition.namespace.is_empty();
    let namespace = if of_node { &definition.namespace } else { &entry.row.namespace };
    let target = || RowId::new(namespace, &definition.alias_service);
    (definition.kind() == Some(CheckKind::Alias)).then(target)
}

fn clock(definition: &CheckDefinition, now: Instant) -> Option<TtlClock> {
    let ttl = definition.ttl.to_std().filter(|_| definition.kind() == Some(CheckKind::Ttl))?;
    Some(TtlClock::new(ttl, now))
}

fn unindex(index: &mut BTreeMap<RowId, BTreeSet<RowId>>, key: &RowId, id: &RowId) {
    if let Some(ids) = index.get_mut(key) {
        ids.remove(id);
        if ids.is_empty() {
            index.remove(key);
        }
    }
}

#[cfg(test)]
mod tests;
