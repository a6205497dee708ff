//! Data for the service page: instances, exports and intentions.

use std::collections::BTreeSet;

use model::{CheckServiceNode, PeerName, ServiceName, intention::Service as IntentionService};
use serde::{Deserialize, Serialize};
use state::{Reader, ServiceQuery};
use troubleshoot::topology::{is_sidecar, mesh_endpoints_query};

use super::{Callers, catalog::export_consumers};
use crate::location::PageLocation;

/// A local or imported service.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Service {
    pub name: ServiceName,
    pub instances: Vec<CheckServiceNode>,
    /// The peers that the service is exported to.
    pub exported_to: BTreeSet<PeerName>,
    /// The service's sidecar proxies that the token may read.
    pub sidecars: Vec<CheckServiceNode>,
    /// `true` if any instance accepts mesh connections for the service, even if ACLs hide that
    /// instance.
    pub is_in_mesh: bool,
    /// Matching intentions. Empty for an imported service, because the exporting cluster authorizes
    /// its callers.
    pub callers: Callers,
}

impl Service {
    pub(super) fn read(
        reader: &Reader<'_>,
        location: &PageLocation,
        name: &ServiceName,
    ) -> Option<Self> {
        let query = ServiceQuery {
            scope: location.scope(),
            namespace: location.tenancy.namespace.clone(),
            name: name.clone(),
            connect: false,
            tags: Vec::new(),
        };
        let instances = reader.query(&query);
        let exported_to = if location.peer.is_local() {
            export_consumers(reader, &location.tenancy).remove(name).unwrap_or_default()
        } else {
            BTreeSet::new()
        };
        let destination =
            IntentionService { name: name.clone(), tenancy: location.tenancy.clone() };
        let callers = if location.peer.is_local() {
            Callers::read(reader, &destination)
        } else {
            Callers::default()
        };
        let query = mesh_endpoints_query(location.scope(), &location.tenancy.namespace, name);
        let mut sidecars = reader.query(&query);
        let is_in_mesh = !sidecars.is_empty()
            || !instances.is_empty() && !reader.query_unfiltered(&query).is_empty();
        sidecars.retain(is_sidecar);
        // A wildcard intention matches any name, so it is no evidence that the service exists.
        let is_named = callers.rows.iter().any(|row| !row.rule.destination.is_wildcard());
        let exists = is_named || !instances.is_empty() || !exported_to.is_empty();
        let name = instances.first().map_or(name, |instance| &instance.service.service).clone();
        exists.then_some(Self { name, instances, exported_to, sidecars, is_in_mesh, callers })
    }
}
