//! Records check results, which come from runners or, for TTL checks, from clients.

use std::{
    sync::{Arc, Weak},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use checks::{Generation, Outcome, Sink, output_limit, truncate_output, truncate_ttl_output};
use mesh::HostPort;
use model::{CheckStatus, agent::ScopedId};

use crate::{Local, LocalError, registry::Exposure, shared::Shared, stored::StoredState};

/// Number of bytes by which a check's output may exceed its limit, to leave space for the
/// truncation and timeout notices that a runner adds.
const NOTICE_BYTES: usize = 128;

/// Sink for runner results. Holds only a weak reference to the registry.
pub(crate) struct RegistrySink(Weak<Shared>);

impl RegistrySink {
    pub(crate) fn new(shared: &Arc<Shared>) -> Arc<Self> {
        Arc::new(Self(Arc::downgrade(shared)))
    }
}

impl Sink for RegistrySink {
    fn report(&self, id: &ScopedId, generation: Generation, outcome: Outcome) {
        if let Some(shared) = self.0.upgrade() {
            shared.update_check(id, Some(generation), outcome);
        }
    }

    fn exposed_at(&self, id: &ScopedId) -> Option<String> {
        self.0.upgrade()?.with_registry(|state| {
            let Exposure { proxy, host, path } = state.exposed.get(id)?;
            // A proxy of an earlier release opens no stream, and no exposed listener.
            state.proxy_tokens.get(proxy)?;
            Some(HostPort { address: host.clone(), port: path.listener_port }.to_string())
        })
    }
}

impl Local {
    /// Applies a reloaded `discard_check_output` to later results.
    pub fn set_discards_output(&self, discards: bool) {
        self.shared.with_registry(|state| state.discards_output = discards);
    }

    /// Records a check's result, truncating its output. Ignores unknown checks, which may have been
    /// removed while running.
    pub fn update_check(&self, namespace: &str, id: &str, outcome: Outcome) {
        if let Some(id) = self.shared.with_registry(|state| state.resolve_check_id(namespace, id)) {
            self.shared.update_check(&id, None, outcome);
        }
    }

    /// Records a TTL update and restarts the TTL. The check is looked up in `namespace` first, and
    /// then among the node-level checks.
    ///
    /// # Errors
    /// Fails if the check is unknown or not a TTL check, or if the update cannot be persisted. An
    /// update that was not persisted stays in effect until the agent restarts.
    pub async fn update_ttl(
        &self,
        namespace: &str,
        id: &str,
        status: CheckStatus,
        output: &str,
    ) -> Result<(), LocalError> {
        let id = self
            .shared
            .with_registry(|state| state.resolve_check_id(namespace, id))
            .ok_or_else(|| LocalError::UnknownCheck(ScopedId::new(namespace, id)))?;
        let ttl = self.shared.apply_ttl_update(&id, status, output)?;
        if self.shared.settings.data_dir.is_none() {
            return Ok(());
        }
        self.run_change(move |shared, disk| {
            let (Some(store), Some(state)) = (&disk.store, shared.ttl_state_to_persist(&id, ttl))
            else {
                return Ok(());
            };
            Ok(store.put_state(&state)?)
        })
        .await
    }
}

impl Shared {
    fn update_check(&self, id: &ScopedId, generation: Option<Generation>, outcome: Outcome) {
        let change_time = self.change_time();
        self.with_registry(|state| {
            let Some(entry) = state.checks.get(id) else { return };
            // Ignore late results from a replaced runner.
            if generation.is_some_and(|generation| generation != entry.generation) {
                return;
            }
            // Runners enforce the limit themselves, but may add a truncation notice.
            let max_output =
                self.max_output(entry.definition.as_deref()).saturating_add(NOTICE_BYTES);
            let outcome =
                Outcome { output: truncate_output(outcome.output, max_output), ..outcome };
            state.set_status(id, outcome, change_time);
        });
    }

    /// Applies a TTL update in memory and returns the TTL.
    fn apply_ttl_update(
        &self,
        id: &ScopedId,
        status: CheckStatus,
        output: &str,
    ) -> Result<Duration, LocalError> {
        let change_time = self.change_time();
        self.with_registry(|state| {
            let entry = state.checks.get(id).ok_or_else(|| LocalError::UnknownCheck(id.clone()))?;
            let output = truncate_ttl_output(output, self.max_output(entry.definition.as_deref()));
            let ttl = state.renew_ttl(id, Outcome { status, output }, change_time);
            ttl.ok_or_else(|| LocalError::NoTtl(id.clone()))
        })
    }

    /// Returns the TTL state to persist. The state is read from the registry rather than taken from
    /// the request, so that the file matches the registry after concurrent updates.
    fn ttl_state_to_persist(&self, id: &ScopedId, ttl: Duration) -> Option<StoredState> {
        let row = self.with_registry(|state| Some(Arc::clone(&state.checks.get(id)?.row)))?;
        let expires = unix_now().saturating_add(i64::try_from(ttl.as_secs()).unwrap_or(i64::MAX));
        let status = row.status.clone();
        let output = row.output.clone();
        let namespace = id.namespace.clone();
        let check_id = id.id.clone();
        Some(StoredState { check_id, namespace, status, output, expires })
    }

    fn max_output(&self, definition: Option<&model::agent::CheckDefinition>) -> usize {
        let max_output = self.settings.checks.output_max_size;
        definition.map_or(max_output, |definition| output_limit(definition, max_output))
    }
}

/// Returns the Unix time in seconds, or 0 before 1970.
pub(crate) fn unix_now() -> i64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH);
    since.map_or(0, |since| i64::try_from(since.as_secs()).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use model::{agent::CheckDefinition, tenancy::DEFAULT};
    use serde_json::json;

    use super::*;
    use crate::{Source, test_catalog::settings};

    #[tokio::test]
    async fn ignores_result_of_replaced_runner() {
        let local = Local::open(settings()).unwrap();
        for address in ["127.0.0.1:1", "127.0.0.1:2"] {
            let body = json!({"Name": "c", "TCP": address, "Interval": "24h"});
            let definition = CheckDefinition::decode(&body).unwrap();
            local.register_check(definition, Source::Api).await.unwrap();
        }
        let sink = RegistrySink::new(&local.shared);
        let status =
            || local.checks(DEFAULT)[&ScopedId::in_default_namespace("c")].status.to_string();
        sink.report(&ScopedId::in_default_namespace("c"), 1, Outcome::passing("of the first"));
        assert_eq!(status(), "critical");
        sink.report(&ScopedId::in_default_namespace("c"), 2, Outcome::passing("of the second"));
        assert_eq!(status(), "passing");
    }
}
