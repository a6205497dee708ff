//! Service and check IDs that are reserved for the agent and the server.
//!
//! New registrations cannot use these IDs. Rows that an earlier release persisted under a reserved
//! ID are still loaded, so that users can list and deregister them, but they are not synced to the
//! catalog.

use model::{
    NodeService,
    agent::ScopedId,
    catalog::{CONSUL_SERVICE_NAME, ReservedCheckId},
    tenancy::DEFAULT,
};

use crate::registry::{CheckEntry, Registry};

/// Returns `true` if the row has the ID of the server's own instance.
pub fn has_server_id(row: &NodeService, partition: &str) -> bool {
    partition == DEFAULT
        && ScopedId::from_service(row)
            .eq_ignore_case(&ScopedId::in_default_namespace(CONSUL_SERVICE_NAME))
}

/// Returns `true` if a service other than `consul` has the ID of the server's instance.
pub(crate) fn has_reserved_service_id(row: &NodeService) -> bool {
    has_server_id(row, &row.partition) && !row.service.is_consul()
}

/// Returns `true` if a user-defined check has a reserved ID. Only the agent's own checks lack a
/// definition.
fn has_reserved_check_id(check: &CheckEntry) -> bool {
    check.definition.is_some() && ReservedCheckId::detect(&check.row.check_id).is_some()
}

impl Registry {
    /// Returns `true` if the check may be written to the catalog.
    pub(crate) fn is_publishable(&self, check: &CheckEntry) -> bool {
        let id = ScopedId::from_check_service(&check.row);
        let service = self.services.get(&id);
        !has_reserved_check_id(check)
            && !service.is_some_and(|entry| has_reserved_service_id(&entry.row))
    }

    pub(crate) fn warn_of_reserved_ids(&self) {
        for (id, _) in self.services.iter().filter(|(_, entry)| has_reserved_service_id(&entry.row))
        {
            tracing::warn!(service = %id, "a persisted service has a reserved ID and will not be synced to the catalog; deregister it and choose another ID");
        }
        for (id, _) in self.checks.iter().filter(|(_, entry)| has_reserved_check_id(entry)) {
            tracing::warn!(check = %id, "a persisted check has a reserved ID and will not be synced to the catalog; deregister it and choose another ID");
        }
    }
}
