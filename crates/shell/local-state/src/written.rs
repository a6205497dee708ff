//! The rows that this process has written to the catalog.
//!
//! The agent token may be unable to read a service that was written with its own token. Without
//! this record, such a service would be written again at every sync, and never removed.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use model::{HealthCheck, NodeService, agent::ScopedId};
use state::Command;

use crate::{CatalogRows, DesiredState, Registrant};

/// The last written version of each row, with its registrant.
#[derive(Debug, Default)]
pub(crate) struct Written {
    services: BTreeMap<ScopedId, (Arc<NodeService>, Registrant)>,
    checks: BTreeMap<ScopedId, (Arc<HealthCheck>, Registrant)>,
}

impl Written {
    pub(crate) fn record_registration(&mut self, command: Command, registrant: &Registrant) {
        let Command::Register(registration) = command else { return };
        if let Some(row) = registration.service {
            self.services.insert(ScopedId::from_service(&row), (Arc::new(row), registrant.clone()));
        }
        for row in registration.checks {
            self.checks.insert(ScopedId::from_check(&row), (Arc::new(row), registrant.clone()));
        }
    }

    pub(crate) fn record_removal(&mut self, command: &Command) {
        let Command::Deregister(removal) = command else { return };
        if removal.service_id.is_empty() {
            self.checks.remove(&ScopedId::new(&removal.namespace, &removal.check_id));
            return;
        }
        let id = ScopedId::new(&removal.namespace, &removal.service_id);
        self.services.remove(&id);
        self.checks.retain(|_, (row, _)| row.service_id != id.id || row.namespace != id.namespace);
    }

    /// Returns the registrant of the row that `command` removes.
    pub(crate) fn registrant_of_removal(&self, command: &Command) -> Option<Registrant> {
        let Command::Deregister(removal) = command else { return None };
        let id = |id: &str| ScopedId::new(&removal.namespace, id);
        match &*removal.service_id {
            "" => Some(self.checks.get(&id(&removal.check_id))?.1.clone()),
            service => Some(self.services.get(&id(service))?.1.clone()),
        }
    }

    /// Adds the recorded rows that ACLs may have hidden from `rows`. A full sync adds only those
    /// that must be removed, so that the others are written again in case they have changed.
    pub(crate) fn complete(
        &mut self,
        rows: &mut CatalogRows,
        desired: &DesiredState,
        is_full: bool,
    ) {
        let stored_services: Vec<_> =
            rows.services.iter().map(|row| ScopedId::from_service(row)).collect();
        let stored_checks: Vec<_> =
            rows.checks.iter().map(|row| ScopedId::from_check(row)).collect();
        let desired_services = desired.services.iter().map(|row| ScopedId::from_service(row));
        let desired_checks = desired.checks.iter().map(|check| ScopedId::from_check(&check.row));
        let mode = (rows.is_partial, is_full);
        rows.services.extend(hidden(&mut self.services, stored_services, desired_services, mode));
        rows.checks.extend(hidden(&mut self.checks, stored_checks, desired_checks, mode));
    }
}

/// Returns the recorded rows that are not in `stored`. If nothing was hidden, those rows no longer
/// exist and are forgotten instead.
fn hidden<T>(
    recorded: &mut BTreeMap<ScopedId, (Arc<T>, Registrant)>,
    stored: Vec<ScopedId>,
    desired: impl Iterator<Item = ScopedId>,
    (is_partial, is_full): (bool, bool),
) -> Vec<Arc<T>> {
    let mut skipped: BTreeSet<ScopedId> = stored.into_iter().collect();
    if !is_partial {
        recorded.retain(|id, _| skipped.contains(id));
        return Vec::new();
    }
    if is_full {
        skipped.extend(desired);
    }
    let rows = recorded.iter().filter(|(id, _)| !skipped.contains(id));
    rows.map(|(_, (row, _))| Arc::clone(row)).collect()
}
