//! Maintenance mode, implemented as a critical check that the operator adds and removes.

use std::sync::Arc;

use model::{
    HealthCheck, NodeService, Secret,
    agent::ScopedId,
    catalog::{NODE_MAINTENANCE, SERVICE_MAINTENANCE_PREFIX},
};

use crate::{
    Local, LocalError, Source,
    registry::NewCheck,
    shared::{Disk, Shared},
};

/// A request to enable maintenance mode.
#[derive(Clone, Debug, Default)]
pub struct Maintenance {
    /// The operator's explanation; may be empty.
    pub reason: String,
    /// The ACL token of the request, which authorizes syncing the maintenance check.
    pub token: Option<Secret<String>>,
}

impl Local {
    /// Enables maintenance mode for an instance, or disables it if `mode` is `None`. Idempotent.
    ///
    /// # Errors
    /// Fails if the instance is not registered or the change cannot be persisted.
    pub async fn set_service_maintenance(
        &self,
        namespace: &str,
        id: &str,
        mode: Option<Maintenance>,
    ) -> Result<(), LocalError> {
        let id = ScopedId::new(namespace, id);
        self.run_change(move |shared, disk| {
            let service =
                shared.with_registry(|state| Some(Arc::clone(&state.services.get(&id)?.row)));
            let service = service.ok_or_else(|| LocalError::UnknownService(id.clone()))?;
            let check =
                ScopedId::new(&id.namespace, &format!("{SERVICE_MAINTENANCE_PREFIX}:{}", id.id));
            shared.set_maintenance(disk, &check, Some(&service), mode)
        })
        .await
    }

    /// Enables maintenance mode for the node, or disables it if `mode` is `None`. Idempotent.
    ///
    /// # Errors
    /// Fails if the change cannot be persisted.
    pub async fn set_node_maintenance(&self, mode: Option<Maintenance>) -> Result<(), LocalError> {
        self.run_change(move |shared, disk| {
            shared.set_maintenance(
                disk,
                &ScopedId::in_default_namespace(NODE_MAINTENANCE),
                None,
                mode,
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
        mode: Option<Maintenance>,
    ) -> Result<(), LocalError> {
        let existing = self.with_registry(|state| Some(state.checks.get(id)?.definition.is_none()));
        match (existing == Some(true), mode) {
            (false, Some(Maintenance { reason, token })) => {
                if existing.is_some() {
                    // Earlier releases let a client register an ordinary check with this ID. Remove
                    // that check first, so that the maintenance check does not inherit its status.
                    self.deregister_check(disk, id)?;
                }
                let row = self.maintenance_row(id, service, &reason);
                self.add_check(
                    disk,
                    NewCheck { row, definition: None, source: Source::File, token },
                )
            }
            (true, None) => self.deregister_check(disk, id),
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
