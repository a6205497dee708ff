//! Service registration and deregistration.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    NodeService, Secret,
    agent::{PlannedCheck, ScopedId, ServiceDefinition, default_sidecar_checks},
};

use crate::{
    Local, LocalError, Source,
    registrant::non_empty,
    registry::{NewCheck, Registry, Removal, ServiceEntry},
    registry_files::Change,
    reserved::has_reserved_service_id,
    shared::{Disk, Shared},
    stored::{StoredCheck, StoredService},
};

/// Options for a service registration.
#[derive(Clone, Copy, Debug)]
pub struct RegisterOptions {
    pub source: Source,
    /// Removes the instance's checks that are missing from the definition.
    pub replace_existing_checks: bool,
}

/// A planned registration of an instance and its checks.
pub(crate) struct PlannedService {
    pub(crate) row: NodeService,
    pub(crate) checks: Vec<PlannedCheck>,
    token: Option<Secret<String>>,
    sidecar: bool,
    has_empty_tags: bool,
    /// IDs of existing checks that `replace-existing-checks` removes.
    replaced: Vec<ScopedId>,
}

impl Local {
    /// Registers an instance and its sidecar, if any. Both are persisted on return;
    /// `SyncControl::flush` waits for the catalog sync.
    ///
    /// # Errors
    /// Fails, without changing anything, if the definition is invalid or names another partition, a
    /// script is not allowed, no sidecar port is free, or the write fails.
    pub async fn register_service(
        &self,
        mut definition: ServiceDefinition,
        options: RegisterOptions,
    ) -> Result<(), LocalError> {
        self.shared.validate_partitions(&definition)?;
        // Set the partition before validating, because proxy validation compares it with the
        // partitions of the upstreams.
        definition.partition = self.node().partition.clone();
        definition.validate()?;
        if has_reserved_service_id(&definition.instance()) {
            return Err(LocalError::ReservedServiceId(definition.id));
        }
        if !is_dns_label(&definition.name) {
            let service = &definition.name;
            failures::notice!(warn, %service, "service will not be discoverable through DNS: names must be 1 to 63 letters, digits or dashes");
        }
        self.run_change(move |shared, disk| shared.register(disk, &definition, options)).await
    }

    /// Deregisters an instance, its checks and the sidecar registered with it.
    ///
    /// # Errors
    /// Fails if the instance is not registered or the change cannot be persisted.
    pub async fn deregister_service(&self, namespace: &str, id: &str) -> Result<(), LocalError> {
        let id = ScopedId::new(namespace, id);
        self.run_change(move |shared, disk| shared.deregister(disk, &id)).await
    }
}

impl Shared {
    fn register(
        self: &Arc<Self>,
        disk: &mut Disk,
        definition: &ServiceDefinition,
        options: RegisterOptions,
    ) -> Result<(), LocalError> {
        let planned =
            self.with_registry(|state| self.plan_registration(state, definition, options))?;
        for check in planned.iter().flat_map(|planned| &planned.checks) {
            self.require_script_allowed(&check.definition, options.source)?;
        }
        let file_changes: Vec<Change> =
            planned.iter().flat_map(|planned| planned.file_changes(options.source)).collect();
        if let Some(store) = &disk.store {
            store.commit(&file_changes)?;
        }
        for planned in planned {
            self.apply_planned_service(disk, planned, options.source);
        }
        Ok(())
    }

    /// Rejects a definition that names another partition, including in its checks or sidecar.
    fn validate_partitions(&self, definition: &ServiceDefinition) -> Result<(), LocalError> {
        self.require_agent_partition(&definition.partition)?;
        definition
            .checks
            .iter()
            .try_for_each(|check| self.require_agent_partition(&check.partition))?;
        let sidecar = definition.connect.sidecar_service.as_deref();
        sidecar.map_or(Ok(()), |sidecar| self.validate_partitions(sidecar))
    }

    /// Plans the registration of the instance and its sidecar, filling in defaults.
    pub(crate) fn plan_registration(
        &self,
        state: &Registry,
        definition: &ServiceDefinition,
        options: RegisterOptions,
    ) -> Result<Vec<PlannedService>, LocalError> {
        let mut planned = vec![self.plan_instance(state, definition, false, options)];
        if let Some(mut sidecar) = definition.sidecar() {
            if sidecar.port == 0 {
                let id = ScopedId::from_service(&sidecar.instance());
                sidecar.port = self.sidecar_port(state, &id, &definition.instance())?;
            }
            if sidecar.checks.is_empty() {
                sidecar.checks = default_sidecar_checks(&sidecar.instance(), &self.node.address);
            }
            planned.push(self.plan_instance(state, &sidecar, true, options));
        }
        Ok(planned)
    }

    fn plan_instance(
        &self,
        state: &Registry,
        definition: &ServiceDefinition,
        sidecar: bool,
        options: RegisterOptions,
    ) -> PlannedService {
        let mut row = definition.instance();
        row.partition = self.node.partition.clone();
        let checks = definition.planned_checks(&self.node.node, &row);
        let defined_ids: BTreeSet<ScopedId> =
            checks.iter().map(|check| ScopedId::from_check(&check.row)).collect();
        let replaced = if options.replace_existing_checks {
            state.replaced_checks(&ScopedId::from_service(&row), &defined_ids)
        } else {
            Vec::new()
        };
        PlannedService {
            row,
            checks,
            token: non_empty(&definition.token),
            sidecar,
            has_empty_tags: definition.has_empty_tags,
            replaced,
        }
    }

    /// Returns the sidecar's current port, or else the lowest unused port in the range. `parent` is
    /// the instance being registered, which is not yet in the registry.
    fn sidecar_port(
        &self,
        state: &Registry,
        id: &ScopedId,
        parent: &NodeService,
    ) -> Result<u16, LocalError> {
        let range = self.settings.sidecar_ports.clone().ok_or(LocalError::SidecarPortsDisabled)?;
        if let Some(entry) = state.services.get(id).filter(|entry| range.contains(&entry.row.port))
        {
            return Ok(entry.row.port);
        }
        let rows = state.services.values().map(|entry| &*entry.row).chain([parent]);
        let used: BTreeSet<u16> = rows.flat_map(NodeService::port_numbers).collect();
        let first = *range.start();
        let last = *range.end();
        let mut free = range.filter(|port| !used.contains(port));
        free.next().ok_or(LocalError::NoSidecarPort { first, last })
    }

    fn apply_planned_service(
        self: &Arc<Self>,
        disk: &mut Disk,
        planned: PlannedService,
        source: Source,
    ) {
        let PlannedService { row, checks, token, sidecar, has_empty_tags, replaced } = planned;
        let change_time = self.change_time();
        let entry = ServiceEntry {
            row: Arc::new(row),
            source,
            token: token.clone(),
            sidecar,
            has_empty_tags,
        };
        let new = |check: PlannedCheck| NewCheck {
            row: check.row,
            definition: Some(check.definition),
            source,
            token: token.clone(),
        };
        let mut checks: Vec<NewCheck> = checks.into_iter().map(new).collect();
        // Checks in the definition replace persisted checks with the same ID.
        let defined_ids: BTreeSet<ScopedId> =
            checks.iter().map(|check| ScopedId::from_check(&check.row)).collect();
        let id = ScopedId::from_service(&entry.row);
        let orphaned = |check: &mut StoredCheck| ScopedId::from_check_service(&check.row) == id;
        let orphaned: Vec<StoredCheck> = disk.orphaned_checks.extract_if(.., orphaned).collect();
        let orphaned = orphaned
            .into_iter()
            .filter(|check| !defined_ids.contains(&ScopedId::from_check(&check.row)));
        checks.extend(orphaned.map(|check| self.restore_check(check)));
        // Update under one lock, so that the instance is never visible without its checks.
        let started = self.with_registry(|state| {
            let row = Arc::clone(&entry.row);
            // If the previous registration had tag override disabled, the tags in the catalog are
            // not an external override, so the new tags must replace them.
            let override_was_disabled =
                state.services.get(&id).is_some_and(|old| !old.row.enable_tag_override);
            state.put_service(entry, change_time);
            let version = state.version();
            state.tag_overrides.register(
                &row,
                version,
                source == Source::Api || override_was_disabled,
            );
            for id in &replaced {
                state.remove_check(id, change_time);
            }
            self.put_checks(state, disk, checks, change_time)
        });
        for id in &replaced {
            self.runners.stop(id);
        }
        self.start_runners(started);
    }

    pub(crate) fn deregister(
        self: &Arc<Self>,
        disk: &Disk,
        id: &ScopedId,
    ) -> Result<(), LocalError> {
        let removal = self.with_registry(|state| state.plan_removal(id));
        if removal.services.is_empty() {
            return Err(LocalError::UnknownService(id.clone()));
        }
        if let Some(store) = &disk.store {
            store.commit(&removal_changes(&removal))?;
        }
        let change_time = self.change_time();
        self.with_registry(|state| {
            state.remove_service(id, change_time);
            state.update_exposed_checks(&self.settings);
        });
        removal.checks.iter().for_each(|check| self.runners.stop(check));
        Ok(())
    }
}

fn is_dns_label(name: &str) -> bool {
    let allowed = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'-';
    (1..=63).contains(&name.len()) && name.bytes().all(allowed)
}

fn removal_changes(removal: &Removal) -> Vec<Change> {
    let services = removal.services.iter().cloned().map(Change::RemoveService);
    services.chain(removal.checks.iter().cloned().map(Change::RemoveCheck)).collect()
}

impl PlannedService {
    /// Returns the file changes that persist this registration. A definition from a configuration
    /// file is not persisted. Instead, any persisted registration with the same ID is removed, so
    /// that it cannot reappear when the configuration file is deleted.
    fn file_changes(&self, source: Source) -> Vec<Change> {
        let mut file_changes: Vec<Change> =
            self.replaced.iter().cloned().map(Change::RemoveCheck).collect();
        match source {
            Source::Api => {
                file_changes.push(Change::PutService(Box::new(StoredService {
                    row: self.row.clone(),
                    source,
                    token: self.token.clone(),
                    sidecar: self.sidecar,
                    has_empty_tags: self.has_empty_tags,
                })));
                file_changes.extend(self.checks.iter().map(|check| {
                    Change::PutCheck(Box::new(StoredCheck {
                        row: check.row.clone(),
                        definition: Some(check.definition.clone()),
                        source,
                        token: self.token.clone(),
                    }))
                }));
            }
            Source::File => {
                file_changes.push(Change::RemoveService(ScopedId::from_service(&self.row)));
                let ids = self.checks.iter().map(|check| ScopedId::from_check(&check.row));
                file_changes.extend(ids.map(Change::RemoveCheckKeepState));
            }
        }
        file_changes
    }
}
