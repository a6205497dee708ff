//! Check registration and deregistration.

use std::sync::Arc;

use checks::{Generation, Outcome, Plan};
use model::{
    Str,
    agent::{CheckDefinition, ScopedId},
};

use crate::{
    Local, LocalError, Source,
    registrant::non_empty,
    registry::{ChangeTime, NewCheck, Registry},
    registry_files::Change,
    report::RegistrySink,
    restart_state::may_keep_status,
    shared::{Disk, Shared},
    stored::StoredCheck,
};

/// A check whose runner must be started.
pub(crate) struct PendingRunner {
    id: ScopedId,
    generation: Generation,
    definition: CheckDefinition,
    source: Source,
    /// `true` if the check has its status from before a restart, which must be confirmed.
    is_restored: bool,
}

impl Local {
    /// Registers and persists a node-level or service check.
    ///
    /// # Errors
    /// Fails, without changing anything, if the definition is invalid or names another partition,
    /// its service is not registered, a script is not allowed, or the write fails.
    pub async fn register_check(
        &self,
        definition: CheckDefinition,
        source: Source,
    ) -> Result<(), LocalError> {
        self.shared.require_agent_partition(&definition.partition)?;
        definition.validate_registration()?;
        self.run_change(move |shared, disk| shared.register_check(disk, definition, source)).await
    }

    /// Deregisters a check. The ID is looked up in `namespace` first, and then among the node-level
    /// checks.
    ///
    /// # Errors
    /// Fails if the check is not registered or the change cannot be persisted.
    pub async fn deregister_check(&self, namespace: &str, id: &str) -> Result<(), LocalError> {
        let requested_id = ScopedId::new(namespace, id);
        self.run_change(move |shared, disk| {
            let id = shared.with_registry(|state| {
                state.resolve_check_id(&requested_id.namespace, &requested_id.id)
            });
            shared.deregister_check(disk, &id.ok_or(LocalError::UnknownCheck(requested_id))?)
        })
        .await
    }
}

impl Shared {
    fn register_check(
        self: &Arc<Self>,
        disk: &mut Disk,
        definition: CheckDefinition,
        source: Source,
    ) -> Result<(), LocalError> {
        self.require_script_allowed(&definition, source)?;
        let id = definition.service_row_id();
        let service = self.with_registry(|state| Some(Arc::clone(&state.services.get(&id)?.row)));
        if service.is_none() && !id.id.is_empty() {
            return Err(LocalError::CheckServiceNotFound(id));
        }
        let mut row = definition.row(&self.node.node, service.as_deref());
        row.partition = self.node.partition.clone();
        let token = non_empty(&definition.token);
        self.add_check(disk, NewCheck { row, definition: Some(definition), source, token })
    }

    /// Persists a check, adds it to the registry and starts its runner.
    pub(crate) fn add_check(
        self: &Arc<Self>,
        disk: &mut Disk,
        check: NewCheck,
    ) -> Result<(), LocalError> {
        if let Some(store) = &disk.store {
            store.commit(&[match check.source {
                // Checks defined in configuration files are not persisted. Maintenance checks also
                // have `Source::File`, but they have no definition and must be persisted to survive
                // a restart.
                Source::File if check.definition.is_some() => {
                    Change::RemoveCheckKeepState(ScopedId::from_check(&check.row))
                }
                _ => Change::PutCheck(Box::new(StoredCheck {
                    row: check.row.clone(),
                    definition: check.definition.clone(),
                    source: check.source,
                    token: check.token.clone(),
                })),
            }])?;
        }
        let change_time = self.change_time();
        let runners =
            self.with_registry(|state| self.put_checks(state, disk, vec![check], change_time));
        self.start_runners(runners);
        Ok(())
    }

    pub(crate) fn deregister_check(&self, disk: &Disk, id: &ScopedId) -> Result<(), LocalError> {
        if !self.with_registry(|state| state.checks.contains_key(id)) {
            return Err(LocalError::UnknownCheck(id.clone()));
        }
        if let Some(store) = &disk.store {
            store.commit(&[Change::RemoveCheck(id.clone())])?;
        }
        let change_time = self.change_time();
        self.with_registry(|state| {
            state.remove_check(id, change_time);
            state.update_exposed_checks(&self.settings);
        });
        self.runners.stop(id);
        Ok(())
    }

    /// Adds checks to the registry and returns those that need a new runner.
    pub(crate) fn put_checks(
        &self,
        state: &mut Registry,
        disk: &mut Disk,
        checks: Vec<NewCheck>,
        change_time: ChangeTime,
    ) -> Vec<PendingRunner> {
        let mut runners = Vec::new();
        for check in checks {
            let id = ScopedId::from_check(&check.row);
            let source = check.source;
            let definition = check.definition.clone();
            let report = disk.ttl_states.remove(&id).map(|report| (report.status, report.output));
            let is_ttl = |d: &CheckDefinition| d.kind() == Some(model::agent::CheckKind::Ttl);
            let report = report.filter(|_| definition.as_ref().is_some_and(is_ttl));
            // A TTL check may have no report, or one that expired while no agent could take
            // another.
            let saved = disk.last_statuses.remove(&id).filter(|(_, since)| {
                definition.as_ref().is_some_and(|it| may_keep_status(it, *since))
            });
            let (last_status, unconfirmed_since) = saved.unzip();
            let is_probe = |d: &CheckDefinition| {
                !is_ttl(d) && d.kind() != Some(model::agent::CheckKind::Alias)
            };
            let awaits_catalog = disk.follows_consul && definition.as_ref().is_some_and(is_probe);
            let unconfirmed_since =
                unconfirmed_since.or_else(|| awaits_catalog.then(crate::report::unix_now));
            let is_restored = unconfirmed_since.is_some();
            let report = report.or_else(|| Some((last_status?, Str::default())));
            let generation = state.put_check(check, report, change_time);
            if let Some(entry) = state.checks.get_mut(&id) {
                entry.unconfirmed_since = unconfirmed_since;
            }
            if let (Some(generation), Some(definition)) = (generation, definition) {
                runners.push(PendingRunner { id, generation, definition, source, is_restored });
            }
        }
        state.update_exposed_checks(&self.settings);
        runners
    }

    /// Starts runners for these checks, replacing any with the same ID.
    pub(crate) fn start_runners(self: &Arc<Self>, runners: Vec<PendingRunner>) {
        for PendingRunner { id, generation, definition, source, is_restored } in runners {
            let Some(plan) = Plan::from_definition(
                &definition,
                self.settings.checks.output_max_size,
                self.settings.agent_tls.as_ref(),
            ) else {
                self.runners.stop(&id);
                continue;
            };
            if let Err(error) = self.require_script_allowed(&definition, source) {
                // Script checks have been disabled since this check was registered. The check
                // cannot run, so mark it critical instead of leaving it passing.
                self.runners.stop(&id);
                let change_time = self.change_time();
                let outcome = Outcome::critical(error.to_string());
                self.with_registry(|state| state.set_status(&id, outcome, change_time));
                continue;
            }
            let plan = Plan { starts_at_once: is_restored, ..plan };
            self.runners.start(&id, generation, plan, RegistrySink::new(self));
        }
    }

    /// Rejects a partition that is neither empty nor the agent's.
    pub(crate) fn require_agent_partition(&self, partition: &Str) -> Result<(), LocalError> {
        let agent_partition = &self.node.partition;
        if partition.is_empty() || partition == agent_partition {
            return Ok(());
        }
        Err(LocalError::PartitionMismatch {
            requested: partition.clone(),
            agent_partition: agent_partition.clone(),
        })
    }

    /// Rejects a script check unless script checks are enabled for its source. Checks registered
    /// through the API need `enable_script_checks`. For checks from configuration files,
    /// `enable_local_script_checks` is also sufficient.
    pub(crate) fn require_script_allowed(
        &self,
        definition: &CheckDefinition,
        source: Source,
    ) -> Result<(), LocalError> {
        let rules = &self.settings.checks;
        match source {
            _ if !definition.is_script() => Ok(()),
            Source::File if rules.enable_local_scripts || rules.enable_remote_scripts => Ok(()),
            Source::Api if rules.enable_remote_scripts => Ok(()),
            Source::Api if rules.enable_local_scripts => Err(LocalError::RemoteScriptsDisabled),
            _ => Err(LocalError::ScriptsDisabled),
        }
    }
}
