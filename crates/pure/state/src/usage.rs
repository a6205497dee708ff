//! Counts of the cluster's local objects, for metrics.

use std::collections::{BTreeMap, BTreeSet};

use model::catalog::CONSUL_SERVICE_NAME;

use crate::Store;

/// The kinds of mesh instances that are counted separately, as named in metrics and the API.
const MESH_KINDS: [&str; 6] = [
    "api-gateway",
    CONNECT_NATIVE,
    "connect-proxy",
    "ingress-gateway",
    "mesh-gateway",
    "terminating-gateway",
];
const CONNECT_NATIVE: &str = "connect-native";

/// Counts of the objects in the local cluster, excluding those imported from peers.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    pub nodes: usize,
    /// Number of distinct service names.
    pub services: usize,
    pub service_instances: usize,
    /// Number of instances other than proxies, gateways and the `consul` service.
    pub billable_service_instances: usize,
    /// Number of mesh instances of each kind. Every kind has an entry.
    pub mesh_instances: BTreeMap<&'static str, usize>,
    pub checks: usize,
    pub kv_entries: usize,
    /// Config entries by kind. Kinds without entries are omitted.
    pub config_entries: BTreeMap<&'static str, usize>,
    pub peerings: usize,
}

impl Store {
    /// Computes the usage counts by scanning every service instance.
    pub fn usage(&self) -> Usage {
        let mut usage = Usage {
            kv_entries: self.kv.rows.len(),
            peerings: self.peerings.rows.len(),
            mesh_instances: MESH_KINDS.map(|kind| (kind, 0)).into(),
            ..Usage::default()
        };
        usage.nodes =
            self.nodes.rows.iter().filter(|(_, row)| row.value.peer_name.is_local()).count();
        usage.checks =
            self.checks.rows.iter().filter(|(_, row)| row.value.peer_name.is_local()).count();
        let mut names = BTreeSet::new();
        let rows = self.services.rows.iter().filter(|(_, row)| row.value.peer_name.is_local());
        for (_, row) in rows {
            let service = &row.value;
            names.insert((&service.partition, &service.namespace, &service.service));
            usage.service_instances += 1;
            let is_plain = service.kind.is_typical() && &*service.service != CONSUL_SERVICE_NAME;
            usage.billable_service_instances += usize::from(is_plain);
            let native = service.connect.native.then_some(CONNECT_NATIVE);
            for kind in [Some(service.kind.as_str()), native].into_iter().flatten() {
                if let Some(count) = usage.mesh_instances.get_mut(kind) {
                    *count += 1;
                }
            }
        }
        usage.services = names.len();
        for (_, row) in self.config.rows.iter() {
            *usage.config_entries.entry(row.value.kind()).or_default() += 1;
        }
        usage
    }
}
