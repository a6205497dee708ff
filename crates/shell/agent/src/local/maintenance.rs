//! Maintenance mode, implemented as a critical check that the operator adds and removes.

use std::sync::Arc;

use model::{
    HealthCheck, NodeService,
    agent::ScopedId,
    catalog::{NODE_MAINTENANCE, SERVICE_MAINTENANCE_PREFIX},
};

use super::{
    Local, LocalError, Source,
    registry::NewCheck,
    shared::{Disk, Shared},
};

impl Local {
    /// Enables or disables maintenance mode for an instance. Idempotent.
    ///
    /// # Errors
    /// Fails if the instance is not registered or the change cannot be persisted.
    pub async fn set_service_maintenance(
        &self,
        namespace: &str,
        id: &str,
        enable: bool,
        reason: &str,
    ) -> Result<(), LocalError> {
        let (id, reason) = (ScopedId::new(namespace, id), reason.to_owned());
        self.run_change(move |shared, disk| {
            let service =
                shared.with_registry(|state| Some(Arc::clone(&state.services.get(&id)?.row)));
            let service = service.ok_or_else(|| LocalError::UnknownService(id.clone()))?;
            let check =
                ScopedId::new(&id.namespace, &format!("{SERVICE_MAINTENANCE_PREFIX}:{}", id.id));
            shared.set_maintenance(disk, &check, Some(&service), enable, &reason)
        })
        .await
    }

    /// Enables or disables maintenance mode for the node. Idempotent.
    ///
    /// # Errors
    /// Fails if the change cannot be persisted.
    pub async fn set_node_maintenance(&self, enable: bool, reason: &str) -> Result<(), LocalError> {
        let reason = reason.to_owned();
        self.run_change(move |shared, disk| {
            shared.set_maintenance(
                disk,
                &ScopedId::in_default_namespace(NODE_MAINTENANCE),
                None,
                enable,
                &reason,
            )
        })
        .await
    }
}

impl Shared {
    fn set_maintenance(
        self: &Arc<Self>,
        disk: &mut Disk,
        id: &ScopedId,
        service: Option<&NodeService>,
        enable: bool,
        reason: &str,
    ) -> Result<(), LocalError> {
        let existing = self.with_registry(|state| Some(state.checks.get(id)?.definition.is_none()));
        match (existing == Some(true), enable) {
            (false, true) => {
                if existing.is_some() {
                    // Earlier releases let a client register an ordinary check with this ID. Remove
                    // that check first, so that the maintenance check does not inherit its status.
                    self.deregister_check(disk, id)?;
                }
                let row = self.maintenance_row(id, service, reason);
                self.add_check(disk, NewCheck { row, definition: None, source: Source::File })
            }
            (true, false) => self.deregister_check(disk, id),
            _ => Ok(()),
        }
    }

    fn maintenance_row(
        &self,
        id: &ScopedId,
        service: Option<&NodeService>,
        reason: &str,
    ) -> HealthCheck {
        let mut row = HealthCheck::new(self.node.node.clone(), id.id.clone());
        row.kind = "maintenance".into();
        row.partition = self.node.partition.clone();
        let subject = match service {
            Some(service) => {
                row.name = "Service Maintenance Mode".into();
                row.service_id = service.id.clone();
                row.service_name = service.service.clone();
                row.service_tags = service.tags.clone();
                row.namespace = service.namespace.clone();
                "service"
            }
            None => {
                row.name = "Node Maintenance Mode".into();
                "node"
            }
        };
        row.notes = match reason {
            "" => format!("This {subject} is in maintenance mode; no reason was given.").into(),
            reason => reason.into(),
        };
        row
    }
}
