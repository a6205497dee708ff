//! The health of this node's instances, for `/v1/agent/health/service/…`.

use model::{
    HealthCheck,
    agent::{AgentServiceHealth, CheckKind, RowId},
    tenancy::covers,
};

use super::{
    Local,
    registry::{CheckEntry, Registry, ServiceEntry},
};

impl Local {
    /// Returns the health of an instance, or `None` if it is not registered.
    pub fn status_by_id(&self, namespace: &str, id: &str) -> Option<AgentServiceHealth> {
        let id = RowId::new(namespace, id);
        self.shared.with(|state| Some(self.health_of(state, state.services.get(&id)?)))
    }

    /// Returns the health of all instances of `name` in a namespace (or in
    /// [all](model::tenancy::ALL_NAMESPACES)), ordered by ID.
    pub fn status_by_name(&self, namespace: &str, name: &str) -> Vec<AgentServiceHealth> {
        self.shared.with(|state| {
            let named = state.services.values().filter(|entry| {
                &*entry.row.service == name && covers(namespace, &entry.row.namespace)
            });
            named.map(|entry| self.health_of(state, entry)).collect()
        })
    }

    /// Returns the number of script checks and of TTL checks.
    pub fn scripts_and_ttls(&self) -> (usize, usize) {
        self.shared.with(|state| {
            let count = |kind: CheckKind| {
                let of_kind = |check: &&CheckEntry| {
                    check.definition.as_ref().and_then(|definition| definition.kind()) == Some(kind)
                };
                state.checks.values().filter(of_kind).count()
            };
            (count(CheckKind::Script), count(CheckKind::Ttl))
        })
    }

    fn health_of(&self, state: &Registry, entry: &ServiceEntry) -> AgentServiceHealth {
        let service = state.printed(entry, &self.shared.node.datacenter);
        let id = RowId::of_service(&entry.row);
        let concerns =
            |row: &&HealthCheck| row.service_id.is_empty() || RowId::of_service_of(row) == id;
        let rows = state.checks.values().map(|check| &*check.row).filter(concerns);
        let health = AgentServiceHealth::new(service, rows);
        if entry.has_empty_tags { health.with_empty_tags() } else { health }
    }
}
