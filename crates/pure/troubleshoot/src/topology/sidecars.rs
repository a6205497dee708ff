//! Matches sidecar proxies to their service instances.

use std::collections::BTreeMap;

use model::{CheckServiceNode, NodeName, Scope, ServiceKind, ServiceName, Str};
use state::ServiceQuery;

/// Index of one cluster's sidecar proxies, keyed by the lowercased namespace, destination service
/// and node name.
#[derive(Debug)]
pub struct Sidecars<'a>(BTreeMap<(String, ServiceName, NodeName), Vec<&'a CheckServiceNode>>);

impl<'a> Sidecars<'a> {
    /// Indexes the sidecars among `instances`.
    pub fn from_instances(instances: &'a [CheckServiceNode]) -> Self {
        let mut index: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for proxy in instances.iter().filter(|instance| is_sidecar(instance)) {
            let destination = &proxy.service.proxy.destination_service_name;
            index.entry(index_key(proxy, destination)).or_default().push(proxy);
        }
        Self(index)
    }

    /// Returns the sidecar proxies of an instance. These are the service's proxies on the same node
    /// whose destination service ID is either empty or the instance's ID.
    pub fn for_instance(&self, instance: &CheckServiceNode) -> Vec<&'a CheckServiceNode> {
        let on_node = self.0.get(&index_key(instance, &instance.service.service));
        let matches_instance = |proxy: &&CheckServiceNode| {
            let id = &proxy.service.proxy.destination_service_id;
            id.is_empty() || id.eq_ignore_ascii_case(&instance.service.id)
        };
        on_node.into_iter().flatten().copied().filter(matches_instance).collect()
    }
}

fn index_key(
    instance: &CheckServiceNode,
    service: &ServiceName,
) -> (String, ServiceName, NodeName) {
    (instance.service.namespace.to_lowercase(), service.folded(), instance.node.node.folded())
}

pub fn is_sidecar(instance: &CheckServiceNode) -> bool {
    instance.service.kind == ServiceKind::ConnectProxy
}

/// Builds the query for a service's mesh endpoints: sidecars, Connect-native instances and
/// terminating gateways.
pub fn mesh_endpoints_query(scope: Scope, namespace: &Str, name: &ServiceName) -> ServiceQuery {
    let namespace = namespace.clone();
    let name = name.clone();
    ServiceQuery { scope, namespace, name, connect: true, tags: Vec::new() }
}
