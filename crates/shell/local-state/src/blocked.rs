//! Keeps a failed instance out of discovery when its check cannot be written to the catalog.
//!
//! The token of a registration may be deleted, expire or lose its permission. The agent's own
//! `node:write` cannot write a service's check, but it can remove the instance. The instance stays
//! in the desired state, so it returns as soon as its token may write it again.

use std::collections::BTreeSet;

use model::{
    CheckStatus, HealthCheck,
    agent::{CheckDefinition, CheckKind, ScopedId},
    catalog::{Deregistration, Registration},
};
use state::Command;
use troubleshoot::cluster::sync::{BlockedRow, Effect};

use crate::{
    Author, Catalog, CatalogRows, Local,
    registry::{CheckEntry, Registry, alias_target},
    reserved::has_server_id,
    written::Written,
};

/// A command that the servers denied or rejected.
#[derive(Debug)]
pub(crate) struct Blocked {
    pub(crate) command: Command,
    pub(crate) author: Author,
    /// The error and its remedy.
    pub(crate) reason: String,
}

/// The last step of a sync, which acts on its blocked commands with the agent token.
pub(crate) struct Fallback<'a, C> {
    pub(crate) local: &'a Local,
    pub(crate) catalog: &'a C,
    /// The node's rows from before the sync.
    pub(crate) rows: &'a CatalogRows,
    pub(crate) written: &'a mut Written,
    pub(crate) is_full: bool,
}

impl<C: Catalog> Fallback<'_, C> {
    /// Withdraws the failed instances, and publishes the blocked rows for `consul doctor`.
    pub(crate) async fn run(mut self, blocked: &[Blocked]) -> Result<(), String> {
        let mut report = Vec::new();
        let mut instances = BTreeSet::new();
        for Blocked { command, author, reason } in blocked {
            let mut add = |kind, id: ScopedId, effect| {
                report.push(BlockedRow {
                    kind,
                    id: id.to_string(),
                    reason: reason.clone(),
                    effect,
                });
            };
            match command {
                Command::Register(registration) => {
                    for check in &registration.checks {
                        let effect = self.handle_check(registration, author, check).await?;
                        add("check", ScopedId::from_check(check), effect);
                        instances.insert(ScopedId::from_check_service(check));
                    }
                    if let Some(service) = &registration.service {
                        let id = ScopedId::from_service(service);
                        add("service", id.clone(), self.effect_on(&id));
                        instances.insert(id);
                    }
                }
                Command::Deregister(Deregistration { namespace, service_id, check_id, .. }) => {
                    let (kind, id) = if service_id.is_empty() {
                        ("check", check_id)
                    } else {
                        ("service", service_id)
                    };
                    add(kind, ScopedId::new(namespace, id), Effect::Outdated);
                }
                _ => {}
            }
        }
        self.local.shared.with_registry(|state| {
            if !state.withdrawn.is_subset(&instances) {
                state.withdrawn.retain(|id| instances.contains(id));
                state.bump_version();
            }
        });
        report.sort();
        self.local.shared.sync.set_blocked_rows(report);
        Ok(())
    }

    async fn handle_check(
        &mut self,
        registration: &Registration,
        author: &Author,
        check: &HealthCheck,
    ) -> Result<Effect, String> {
        let id = ScopedId::from_check(check);
        let instance = ScopedId::from_check_service(check);
        let stored = self.rows.checks.iter().find(|row| ScopedId::from_check(row) == id);
        if stored.is_some_and(|row| row.status == check.status) {
            return Ok(Effect::Outdated);
        }
        let has_failed = is_critical(check)
            && self.local.shared.with_registry(|state| {
                // Act only if the row still belongs to the denied author. It may since have been
                // registered again with another token.
                let registrant = match registration.service {
                    Some(_) => state.service_registrant(&instance),
                    None => state.check_registrant(&id),
                };
                registrant.map(Author::Registration).as_ref() == Some(author)
                    && is_failure_confirmed(state, &id)
            });
        if !instance.id.is_empty() {
            let is_listed = has_failed && !self.withdraw(registration, &instance).await?;
            return Ok(if is_listed { Effect::FalselyHealthy } else { self.effect_on(&instance) });
        }
        // This is a check of the node. Write it with the agent token, whose `node:write` suffices,
        // because its status applies to all of the node's instances.
        if has_failed || stored.is_some() && !is_critical(check) {
            let update = Registration { checks: vec![check.clone()], ..registration.clone() };
            let result = self.catalog.apply(Command::Register(update), &Author::Agent).await?;
            if result.is_err() && has_failed {
                return Ok(Effect::FalselyHealthy);
            }
        }
        Ok(Effect::Outdated)
    }

    fn effect_on(&self, instance: &ScopedId) -> Effect {
        let is_withdrawn =
            self.local.shared.with_registry(|state| state.withdrawn.contains(instance));
        if is_withdrawn { Effect::Withdrawn } else { Effect::Outdated }
    }

    /// Removes an instance from the catalog. Returns `false` if it may still be there.
    async fn withdraw(
        &mut self,
        registration: &Registration,
        instance: &ScopedId,
    ) -> Result<bool, String> {
        let mut services = self.rows.services.iter();
        let stored = services.find(|row| ScopedId::from_service(row).eq_ignore_case(instance));
        if stored.is_some_and(|row| has_server_id(row, &row.partition)) {
            // Never withdraw the server's own instance: the leader maintains it, and peers find the
            // server by it.
            return Ok(false);
        }
        let is_new = self.effect_on(instance) != Effect::Withdrawn;
        let may_be_hidden = self.rows.is_partial && (is_new || self.is_full);
        if stored.is_some() || may_be_hidden {
            let removal = Command::Deregister(Deregistration {
                scope: registration.scope.clone(),
                node: registration.node.node.clone(),
                namespace: instance.namespace.clone(),
                service_id: instance.id.clone(),
                check_id: "".into(),
            });
            if self.catalog.apply(removal.clone(), &Author::Removal(None)).await?.is_err() {
                return Ok(false);
            }
            self.written.record_removal(&removal);
        }
        if is_new {
            failures::notice!(warn, service = %instance, "keeping the instance out of the catalog, because its failing check cannot be synced; register it again with a valid token");
            self.local.shared.with_registry(|state| {
                state.withdrawn.insert(instance.clone());
                state.bump_version();
            });
        }
        Ok(true)
    }
}

impl Local {
    /// Returns the IDs of the checks that have run and failed.
    pub fn failed_checks(&self) -> Vec<String> {
        self.shared.with_registry(|state| {
            let failed = state.checks.keys().filter(|id| is_failure_confirmed(state, id));
            failed.map(ToString::to_string).collect()
        })
    }
}

fn is_critical(check: &HealthCheck) -> bool {
    check.status == CheckStatus::Critical
}

/// Returns `true` if a check is critical, and not only because a probe has yet to run. Otherwise a
/// restart of the agent would remove a healthy instance that cannot be written again.
fn is_failure_confirmed(state: &Registry, id: &ScopedId) -> bool {
    let Some(entry) = state.checks.get(id).filter(|entry| is_critical(&entry.row)) else {
        return false;
    };
    let Some(target) = alias_target(entry) else { return !awaits_first_run(entry) };
    let followed = [target, ScopedId::in_default_namespace("")];
    let checks = followed.iter().filter_map(|service| state.by_service.get(service)).flatten();
    !checks.filter_map(|id| state.checks.get(id)).any(awaits_first_run)
}

fn awaits_first_run(entry: &CheckEntry) -> bool {
    let kind = entry.definition.as_deref().and_then(CheckDefinition::kind);
    let has_probe = !matches!(kind, None | Some(CheckKind::Ttl | CheckKind::Alias));
    has_probe && is_critical(&entry.row) && entry.critical_since.is_none()
}
