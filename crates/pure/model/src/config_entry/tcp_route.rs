//! The `tcp-route` config entry, which routes TCP connections from an API gateway to a service.

use super::{
    InvalidEntry, ResourceReference, Status,
    resource_reference::parents_problem,
    settings::{entry, settings},
    validation::{reject, validate_entry_meta},
};
use crate::{Nullable, ServiceName, Str, shape::is_zero};

entry! {
    /// A TCP route of an API gateway.
    pub struct TcpRoute {
        /// The gateways or listeners that the route binds to.
        parents: Nullable<Vec<ResourceReference>> as "Parents",
        /// The backend service. At most one is supported.
        services: Nullable<Vec<TcpService>> as "Services",
        /// Reconciliation status, written by the servers.
        status: Status as "Status",
    }
}

settings! {
    /// The backend service of a TCP route.
    pub struct TcpService {
        name: ServiceName as "Name",
        /// Namespace of the service. Defaults to the route's namespace.
        namespace: Str as "Namespace" unless "is_zero",
        /// Partition of the service. Defaults to the route's partition.
        partition: Str as "Partition" unless "is_zero",
    }
}

impl TcpRoute {
    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        self.parents.iter_mut().for_each(|parent| parent.set_default_kind("api-gateway"));
        if self.services.len() > 1 {
            return reject("tcp-route currently only supports one service");
        }
        if let Some(problem) = parents_problem(&self.parents) {
            return reject(problem);
        }
        validate_entry_meta(&self.meta)
    }
}
