//! Counts of the cluster's local objects, for metrics.

use std::collections::BTreeMap;

use crate::{Store, local_counts::MESH_KINDS};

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
    /// Returns the usage counts, without reading any row.
    pub fn usage(&self) -> Usage {
        let counts = &self.local_counts;
        let mut config = self.config_index.clone();
        config.refresh(&self.config);
        Usage {
            nodes: counts.nodes,
            services: counts.by_name.len(),
            service_instances: counts.instances,
            billable_service_instances: counts.billable,
            mesh_instances: MESH_KINDS.into_iter().zip(counts.mesh).collect(),
            checks: counts.checks,
            kv_entries: self.kv.rows.len(),
            config_entries: config.counts(),
            peerings: self.peerings.rows.len(),
        }
    }
}
