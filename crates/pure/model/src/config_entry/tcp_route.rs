//! `tcp-route`: which service answers the connections that reach an API gateway.

use super::{
    InvalidEntry, ResourceReference, Status,
    refusal::{check_meta, refuse},
    resource_reference::parents_problem,
    settings::{entry, settings},
};
use crate::{Nullable, Str, shape::is_zero};

entry! {
    /// One route.
    pub struct TcpRoute {
        /// The gateways, or listeners of them, to which it is bound.
        parents: Nullable<Vec<ResourceReference>> as "Parents",
        /// Who answers; at most one.
        services: Nullable<Vec<TcpService>> as "Services",
        /// What became of it.
        status: Status as "Status",
    }
}

settings! {
    /// A service that answers connections.
    pub struct TcpService {
        /// Its name.
        name: Str as "Name",
        /// The namespace; empty for the route's.
        namespace: Str as "Namespace" unless "is_zero",
        /// The partition; empty for the route's.
        partition: Str as "Partition" unless "is_zero",
    }
}

impl TcpRoute {
    pub(super) fn normalise(&mut self) -> Result<(), InvalidEntry> {
        self.parents.iter_mut().for_each(|parent| parent.default_to("api-gateway"));
        if self.services.len() > 1 {
            return refuse("tcp-route currently only supports one service");
        }
        if let Some(problem) = parents_problem(&self.parents) {
            return refuse(problem);
        }
        check_meta(&self.meta)
    }
}
