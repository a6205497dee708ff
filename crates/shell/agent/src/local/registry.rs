//! The rows in memory, and every change that is possible. Nothing here waits, and the time is an
//! argument.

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
    /// Whether it was registered as the sidecar of another instance, with which it is removed.
    pub(super) sidecar: bool,
    /// Whether its `Tags` were written as `[]`, which the row does not tell from absent.
    pub(super) has_empty_tags: bool,
}

/// A check of this node.
#[derive(Clone, Debug)]
pub(super) struct CheckEntry {
    pub(super) row: Arc<HealthCheck>,
    /// `None` for maintenance checks.
    pub(super) definition: Option<Arc<CheckDefinition>>,
    pub(super) source: Source,
    /// The generation of the runner whose results count.
    pub(super) generation: Generation,
    pub(super) ttl: Option<TtlClock>,
    /// Since when results have been critical; `None` before the first result.
    pub(super) critical_since: Option<Instant>,
    /// Until then the catalog keeps the older output.
    pub(super) output_deferred_until: Option<Instant>,
}

/// A check that is to be added or replaced.
#[derive(Clone, Debug)]
pub(super) struct NewCheck {
    pub(super) row: HealthCheck,
    pub(super) definition: Option<CheckDefinition>,
    pub(super) source: Source,
}

/// The moment of a change, and for how long the catalog may lack a new output if the status is the
/// same (zero: not at all).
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
    /// Ids of checks by the id of their service. The node's own are under an empty id in the
    /// default namespace.
    pub(super) by_service: BTreeMap<RowId, BTreeSet<RowId>>,
    /// Ids of alias checks by the id of the service they copy.
    pub(super) aliases: BTreeMap<RowId, BTreeSet<RowId>>,
    /// What is filled into proxies; `None` where nothing is.
    pub(super) central: Option<KnownEntries>,
    pub(super) tag_overrides: TagOverrides,
    /// Counts the changes that the catalog must learn.
    version: u64,
    /// Whether a deadline may have come nearer since [`Self::take_deadlines_moved`].
    deadlines_moved: bool,
    last_generation: Generation,
}

impl Registry {
    /// A registry without rows.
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

    /// Whether a deadline may have come nearer since the last call.
    pub(super) fn take_deadlines_moved(&mut self) -> bool {
        std::mem::take(&mut self.deadlines_moved)
    }

    pub(super) fn touch(&mut self) {
        self.version += 1;
    }

    /// Writes an instance. Its checks take over its name and tags.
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

    /// Takes over tags that others set in the catalog on an instance that allows it, unless it has
    /// been registered again since the catalog was read.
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

    /// What [`Self::remove_service`] would remove.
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

    /// Writes a check. If the id was there before, the check keeps its status and output, so that
    /// registering again does not make it flap. `restored` is the last report for a TTL check
    /// before a restart. Returns the generation for a new runner, or `None` if the present one goes
    /// on because the definition is the same.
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
        // The source counts too: a script may be allowed from a file, but not over the network.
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

    /// Takes a check out of the table and both indexes.
    fn unlink_check(&mut self, id: &RowId) -> Option<CheckEntry> {
        let entry = self.checks.remove(id)?;
        unindex(&mut self.by_service, &RowId::of_service_of(&entry.row), id);
        if let Some(target) = alias_target(&entry) {
            unindex(&mut self.aliases, &target, id);
        }
        Some(entry)
    }

    /// The id of the check that a client working in `namespace` calls `id`: a check in that
    /// namespace or, since the node belongs to none, one of the node.
    pub(super) fn check_called(&self, namespace: &str, id: &str) -> Option<RowId> {
        let own = RowId::new(namespace, id);
        if self.checks.contains_key(&own) {
            return Some(own);
        }
        let of_node = RowId::plain(id);
        let entry = self.checks.get(&of_node)?;
        entry.row.service_id.is_empty().then_some(of_node)
    }

    /// Removes a check. False if there was none.
    pub(super) fn remove_check(&mut self, id: &RowId, moment: Moment) -> bool {
        let Some(entry) = self.unlink_check(id) else { return false };
        self.touch();
        self.refresh_aliases(&RowId::of_service_of(&entry.row), moment);
        true
    }

    /// The ids of the checks that a registration with `replace-existing-checks` removes: all of the
    /// instance but those in `kept` and the operator's maintenance.
    pub(super) fn replaced_checks(&self, service: &RowId, kept: &BTreeSet<RowId>) -> Vec<RowId> {
        let checks = self.by_service.get(service).into_iter().flatten();
        let goes =
            |id: &&RowId| !kept.contains(*id) && !id.id.starts_with(SERVICE_MAINTENANCE_PREFIX);
        checks.filter(goes).cloned().collect()
    }

    /// Takes over a check's result. If only the output changed, the catalog learns it later: it is
    /// not worth an immediate write, unless it is the first reason for a failure.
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
        // Checks begin as critical, so that the first result may say the same, and is news.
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
        // Why a check fails from its start is worth a write at once.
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

    /// Takes over a client's report for a TTL check, whose time starts again. `None` if it is no
    /// TTL check.
    pub(super) fn renew_ttl(
        &mut self,
        id: &RowId,
        outcome: Outcome,
        moment: Moment,
    ) -> Option<Duration> {
        let clock = self.checks.get_mut(id)?.ttl.as_mut()?;
        // A check that had expired has a deadline again. Any other's deadline only moves away.
        self.deadlines_moved |= clock.deadline().is_none();
        clock.renew(moment.now, &outcome.output);
        let ttl = clock.ttl();
        self.set_status(id, outcome, moment);
        Some(ttl)
    }

    /// Does what is due at `moment`: expires TTL checks, and lets the catalog learn deferred
    /// outputs. Returns the time of the next deadline.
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

    /// Services with a check that has been critical for longer than its definition allows, each
    /// with that check.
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

/// The service that an alias check copies. It is in the alias's own namespace, unless the alias
/// belongs to the node: then it may name the namespace.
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
