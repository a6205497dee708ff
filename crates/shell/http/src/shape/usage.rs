//! Response of `/v1/operator/usage`.

use std::collections::{BTreeMap, BTreeSet};

use model::{CheckServiceNode, Str, catalog::CONSUL_SERVICE_NAME};
use serde::Serialize;
use state::query::PartitionUsage;

use super::query_meta::QueryMeta;
use crate::response::meta::Meta;

/// Mesh service kinds that are counted separately, in addition to `connect-native`.
const MESH_KINDS: [&str; 5] =
    ["api-gateway", "connect-proxy", "ingress-gateway", "mesh-gateway", "terminating-gateway"];
const CONNECT_NATIVE: &str = "connect-native";

/// Usage counts per datacenter, with query metadata.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct Usage {
    usage: BTreeMap<Str, Counts>,
    /// Present only on request, so that a client can tell that an older agent has ignored it.
    #[serde(skip_serializing_if = "Option::is_none")]
    partitions: Option<Vec<PartitionUsage>>,
    #[serde(flatten)]
    meta: QueryMeta,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "PascalCase")]
pub struct Counts {
    services: usize,
    service_instances: usize,
    connect_service_instances: BTreeMap<&'static str, usize>,
    billable_service_instances: usize,
    nodes: usize,
}

impl Usage {
    /// Computes the usage of one datacenter.
    pub(crate) fn new(
        datacenter: &Str,
        nodes: usize,
        instances: &[CheckServiceNode],
        meta: &Meta,
    ) -> Self {
        let counts = Counts::new(nodes, instances);
        let mut meta = QueryMeta::from(meta);
        meta.filtered_by_acls = false;
        Self { usage: BTreeMap::from([(datacenter.clone(), counts)]), partitions: None, meta }
    }

    pub(crate) fn set_partitions(&mut self, partitions: Vec<PartitionUsage>, is_filtered: bool) {
        self.partitions = Some(partitions);
        self.meta.filtered_by_acls = is_filtered;
    }
}

impl Counts {
    pub fn new(nodes: usize, instances: &[CheckServiceNode]) -> Self {
        let services = instances.iter().map(|instance| &instance.service);
        let count_kind =
            |kind: &str| services.clone().filter(|service| service.kind.as_str() == kind).count();
        let mut mesh_counts: BTreeMap<&'static str, usize> =
            MESH_KINDS.into_iter().map(|kind| (kind, count_kind(kind))).collect();
        mesh_counts.insert(
            CONNECT_NATIVE,
            services.clone().filter(|service| service.connect.native).count(),
        );
        let billable = services
            .clone()
            .filter(|service| service.kind.is_typical() && service.service != CONSUL_SERVICE_NAME)
            .count();
        let names: BTreeSet<(&str, &str)> =
            services.map(|service| (&*service.namespace, &*service.service)).collect();
        Self {
            services: names.len(),
            service_instances: instances.len(),
            connect_service_instances: mesh_counts,
            billable_service_instances: billable,
            nodes,
        }
    }
}
