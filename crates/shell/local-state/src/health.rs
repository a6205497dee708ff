//! The health of this node's instances, for `/v1/agent/health/service/…`.

use model::{
    HealthCheck,
    agent::{AgentServiceHealth, CheckKind, ScopedId},
    tenancy::namespace_matches,
};

use crate::{
    Local,
    registry::{CheckEntry, Registry, ServiceEntry},
};

impl Local {
    /// Returns the health of an instance, or `None` if it is not registered.
    pub fn service_health_by_id(&self, namespace: &str, id: &str) -> Option<AgentServiceHealth> {
        let id = ScopedId::new(namespace, id);
        self.shared
            .with_registry(|state| Some(self.service_health(state, state.services.get(&id)?)))
    }

    /// Returns the health of all instances of `name` in a namespace (or in
    /// [all](model::tenancy::ALL_NAMESPACES)), ordered by ID.
    pub fn service_health_by_name(&self, namespace: &str, name: &str) -> Vec<AgentServiceHealth> {
        self.shared.with_registry(|state| {
            let matching = state.services.values().filter(|entry| {
                &*entry.row.service == name && namespace_matches(namespace, &entry.row.namespace)
            });
            matching.map(|entry| self.service_health(state, entry)).collect()
        })
    }

    /// Returns the numbers of script checks and TTL checks, in that order.
    pub fn count_script_and_ttl_checks(&self) -> (usize, usize) {
        self.shared.with_registry(|state| {
            let count = |kind: CheckKind| {
                let has_kind = |check: &&CheckEntry| {
                    check.definition.as_ref().and_then(|definition| definition.kind()) == Some(kind)
                };
                state.checks.values().filter(has_kind).count()
            };
            (count(CheckKind::Script), count(CheckKind::Ttl))
        })
    }

    fn service_health(&self, state: &Registry, entry: &ServiceEntry) -> AgentServiceHealth {
        let service = state.to_agent_service(entry, &self.shared.node.datacenter);
        let id = ScopedId::from_service(&entry.row);
        let is_relevant = |row: &&HealthCheck| {
            row.service_id.is_empty() || ScopedId::from_check_service(row) == id
        };
        let rows = state.checks.values().map(|check| &*check.row).filter(is_relevant);
        let health = AgentServiceHealth::new(service, rows);
        if entry.has_empty_tags { health.with_empty_tags() } else { health }
    }
}
