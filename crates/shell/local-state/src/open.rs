//! Opens the registry and restores persisted registrations.

use std::{collections::BTreeSet, sync::Arc};

use model::{
    CheckStatus,
    agent::{ScopedId, ServiceDefinition, default_sidecar_checks},
};

use crate::{
    Local, Settings, StoreError, consul_statuses,
    registry::{NewCheck, ServiceEntry},
    registry_files::{Change, LoadedRegistry, RegistryFiles},
    report::unix_now,
    restart_state::RestartState,
    shared::{Disk, Shared},
    stored::{StoredCheck, StoredService},
    tag_override::TagOverrides,
};

/// An error creating or listing the registry's directories.
#[derive(Debug, thiserror::Error)]
#[error("cannot restore services and checks: {0}")]
pub struct OpenError(#[from] StoreError);

impl Local {
    /// Opens the registry and starts the persisted checks. Unreadable files are skipped with a
    /// warning. Blocks on I/O and requires a Tokio runtime.
    ///
    /// # Errors
    /// Fails if the directories cannot be created or listed.
    pub fn open(settings: Settings) -> Result<Self, OpenError> {
        let store = settings.data_dir.as_deref().map(RegistryFiles::open).transpose()?;
        let loaded = match &store {
            Some(store) => store.load(unix_now())?,
            None => LoadedRegistry::default(),
        };
        for file in &loaded.damaged {
            tracing::warn!("{file}");
        }
        let LoadedRegistry { services, mut checks, states: ttl_states, .. } = loaded;
        let mut disk = Disk { store, ttl_states, ..Disk::default() };
        let shared = Arc::new(Shared::new(settings));
        if let Some(data_dir) = &shared.settings.data_dir {
            let saved = RestartState::load(data_dir, unix_now());
            shared.with_registry(|state| saved.restore(state, &mut disk));
            disk.follows_consul = consul_statuses::take_over(data_dir);
            if disk.follows_consul {
                disk.last_statuses.clear();
            }
        }
        checks.extend(shared.recreate_sidecar_checks(&disk, &services, &checks));
        shared.restore(&mut disk, services, checks);
        Ok(Self::from_parts(shared, disk))
    }
}

impl Shared {
    /// Persists and returns the default checks that sidecars lack. Consul recreates those checks
    /// at each start and reload, and deletes their files. Without them, a sidecar whose proxy is
    /// down would count as healthy.
    fn recreate_sidecar_checks(
        &self,
        disk: &Disk,
        services: &[StoredService],
        checks: &[StoredCheck],
    ) -> Vec<StoredCheck> {
        let ids: BTreeSet<ScopedId> =
            checks.iter().map(|check| ScopedId::from_check(&check.row)).collect();
        let runnable = checks.iter().filter(|check| check.definition.is_some());
        let checked: BTreeSet<ScopedId> =
            runnable.map(|check| ScopedId::from_check_service(&check.row)).collect();
        let mut recreated = Vec::new();
        for StoredService { row, source, token, sidecar, .. } in services {
            // Consul adds the default checks also to a sidecar that has others. This agent does
            // not, so it follows Consul in that only when it takes over.
            let is_checked = checked.contains(&ScopedId::from_service(row));
            if !sidecar || (is_checked && !disk.follows_consul) {
                continue;
            }
            let defaults = default_sidecar_checks(row, &self.node.address);
            let sidecar = ServiceDefinition { checks: defaults, ..ServiceDefinition::default() };
            let planned = sidecar.planned_checks(&self.node.node, row).into_iter();
            let missing = planned.filter(|check| !ids.contains(&ScopedId::from_check(&check.row)));
            recreated.extend(missing.map(|check| StoredCheck {
                row: check.row,
                definition: Some(check.definition),
                source: *source,
                token: token.clone(),
            }));
        }
        let puts: Vec<Change> =
            recreated.iter().map(|check| Change::PutCheck(Box::new(check.clone()))).collect();
        if let Some(Err(error)) = disk.store.as_ref().map(|store| store.commit(&puts)) {
            tracing::warn!(%error, "failed to persist the default checks of sidecars");
        }
        recreated
    }

    /// Restores persisted services and checks. A check whose service is not registered is set aside
    /// until the service is registered.
    fn restore(
        self: &Arc<Self>,
        disk: &mut Disk,
        services: Vec<StoredService>,
        checks: Vec<StoredCheck>,
    ) {
        let change_time = self.change_time();
        let tag_overrides = self.settings.data_dir.as_deref().map(TagOverrides::load);
        let started = self.with_registry(|state| {
            state.tag_overrides = tag_overrides.unwrap_or_default();
            for StoredService { mut row, source, token, sidecar, has_empty_tags } in services {
                // The agent may have moved to another partition since the service was stored.
                row.partition = self.node.partition.clone();
                let row = Arc::new(row);
                state.put_service(
                    ServiceEntry { row: Arc::clone(&row), source, token, sidecar, has_empty_tags },
                    change_time,
                );
                let version = state.version();
                state.tag_overrides.register(&row, version, false);
            }
            let has_service = |check: &StoredCheck| {
                let service = ScopedId::from_check_service(&check.row);
                service.id.is_empty() || state.services.contains_key(&service)
            };
            let (ready, waiting) = checks.into_iter().partition(has_service);
            disk.orphaned_checks = waiting;
            let ready: Vec<StoredCheck> = ready;
            let ready = ready.into_iter().map(|check| self.restore_check(check)).collect();
            self.put_checks(state, disk, ready, change_time)
        });
        self.start_runners(started);
        self.with_registry(|state| state.warn_of_reserved_ids());
    }

    /// Converts a persisted check into a check to register. Its status is reset to critical,
    /// because the current state of its target is unknown; `restart_state` and `consul_statuses`
    /// have the exceptions.
    pub(crate) fn restore_check(&self, check: StoredCheck) -> NewCheck {
        let StoredCheck { mut row, definition, source, token } = check;
        row.node = self.node.node.clone();
        row.partition = self.node.partition.clone();
        row.status = CheckStatus::Critical.into();
        row.output = "".into();
        row.exposed_port = 0;
        NewCheck { row, definition, source, token }
    }
}
