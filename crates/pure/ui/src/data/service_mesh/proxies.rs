//! The registrations of sidecars and gateways. Their status is in the memory of their agents, so
//! the browser requests it from the API.

use model::{
    CheckServiceNode, Scope, Str, Tenancy,
    catalog::{CONNECT_PROXY, GATEWAY_KINDS},
    tenancy::namespace_matches,
};
use serde::{Deserialize, Serialize};
use state::{Reader, query};

use crate::data::service_row::Health;

/// A registered sidecar or gateway.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProxyRow {
    pub id: Str,
    /// The proxy's own service name.
    pub name: Str,
    pub namespace: Str,
    pub kind: Str,
    pub node: Str,
    /// The service that a sidecar represents; empty for a gateway.
    pub destination: Str,
    /// The worst status among the proxy's checks and its node's.
    pub status: Health,
}

impl ProxyRow {
    /// Lists the proxies of a namespace, gateways first.
    pub(super) fn list(reader: &Reader<'_>, tenancy: &Tenancy) -> Vec<Self> {
        let mut rows = Vec::new();
        for kind in GATEWAY_KINDS.into_iter().chain([CONNECT_PROXY]) {
            let scope = Scope::local(&tenancy.partition);
            let instances = reader.query(&query::InstancesOfKind { scope, kind: kind.into() });
            rows.extend(instances.iter().map(Self::new));
        }
        rows.retain(|row| namespace_matches(&tenancy.namespace, &row.namespace));
        rows
    }

    pub(crate) fn new(instance: &CheckServiceNode) -> Self {
        let service = &instance.service;
        Self {
            id: service.id.clone(),
            name: service.service.clone(),
            namespace: service.namespace.clone(),
            kind: service.kind.clone(),
            node: instance.node.node.clone(),
            destination: service.proxy.destination_service_name.clone(),
            status: Health::worst(&instance.checks),
        }
    }
}
