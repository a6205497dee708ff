//! How much there is of everything that is this cluster's own, for metrics.

use std::collections::{BTreeMap, BTreeSet};

use model::catalog::CONSUL;

use crate::Store;

/// The kinds of mesh instances that are counted one by one, as metrics and clients name them.
const MESH_KINDS: [&str; 6] = [
    "api-gateway",
    NATIVE,
    "connect-proxy",
    "ingress-gateway",
    "mesh-gateway",
    "terminating-gateway",
];
const NATIVE: &str = "connect-native";

/// Numbers of rows; imported ones do not count.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// Nodes.
    pub nodes: usize,
    /// Names of services.
    pub services: usize,
    /// Their instances.
    pub service_instances: usize,
    /// Those that are neither of the mesh nor servers.
    pub billable_service_instances: usize,
    /// Those of the mesh by kind; each kind is there.
    pub mesh_instances: BTreeMap<&'static str, usize>,
    /// Health checks.
    pub checks: usize,
    /// Keys.
    pub kv_entries: usize,
    /// Configuration entries by kind; those of which there are none are not in it.
    pub config_entries: BTreeMap<&'static str, usize>,
    /// Peerings.
    pub peerings: usize,
}

impl Store {
    /// Counts everything. This looks at every instance.
    pub fn usage(&self) -> Usage {
        let mut usage = Usage {
            kv_entries: self.kv.rows.len(),
            peerings: self.peerings.rows.len(),
            mesh_instances: MESH_KINDS.map(|kind| (kind, 0)).into(),
            ..Usage::default()
        };
        usage.nodes =
            self.nodes.rows.iter().filter(|(_, row)| row.value.peer_name.is_empty()).count();
        usage.checks =
            self.checks.rows.iter().filter(|(_, row)| row.value.peer_name.is_empty()).count();
        let mut names = BTreeSet::new();
        let rows = self.services.rows.iter().filter(|(_, row)| row.value.peer_name.is_empty());
        for (_, row) in rows {
            let service = &row.value;
            names.insert((&service.partition, &service.namespace, &service.service));
            usage.service_instances += 1;
            let is_plain = service.kind.is_empty() && &*service.service != CONSUL;
            usage.billable_service_instances += usize::from(is_plain);
            let native = service.connect.native.then_some(NATIVE);
            for kind in [Some(&*service.kind), native].into_iter().flatten() {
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
