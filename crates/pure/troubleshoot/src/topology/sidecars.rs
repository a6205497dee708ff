//! Matches sidecar proxies to their service instances.

use std::collections::BTreeMap;

use model::{CheckServiceNode, NodeName, ServiceName};

use crate::health::{gets_calls, is_sidecar};

/// Index of one cluster's sidecar proxies, keyed by the lowercased namespace, destination service
/// and node name.
#[derive(Debug)]
pub struct Sidecars<'a> {
    index: BTreeMap<(String, ServiceName, NodeName), Vec<&'a CheckServiceNode>>,
    /// `true` for each service of which any sidecar gets calls.
    is_reachable: BTreeMap<(String, ServiceName), bool>,
}

impl<'a> Sidecars<'a> {
    /// Indexes the sidecars among `instances`.
    pub fn from_instances(instances: &'a [CheckServiceNode]) -> Self {
        let mut index: BTreeMap<_, Vec<_>> = BTreeMap::new();
        let mut is_reachable = BTreeMap::new();
        for proxy in instances.iter().filter(|instance| is_sidecar(instance)) {
            let destination = &proxy.service.proxy.destination_service_name;
            let key = index_key(proxy, destination);
            *is_reachable.entry((key.0.clone(), key.1.clone())).or_insert(false) |=
                gets_calls(proxy, false);
            index.entry(key).or_default().push(proxy);
        }
        Self { index, is_reachable }
    }

    /// Returns `true` if the instance gets calls, which is what every page counts as healthy. One
    /// of its sidecars suffices.
    pub fn is_healthy(&self, instance: &CheckServiceNode) -> bool {
        let own = self.for_instance(instance);
        let is_reachable = if own.is_empty() {
            // The instance's node has no sidecar for it. Sidecars may run on other nodes, so check
            // whether any sidecar of the service gets calls.
            let (namespace, service, _) = index_key(instance, &instance.service.service);
            instance.service.connect.native
                || self.is_reachable.get(&(namespace, service)) != Some(&false)
        } else {
            own.iter().any(|it| gets_calls(it, false))
        };
        is_reachable && gets_calls(instance, false)
    }

    /// Returns the sidecar proxies of an instance. These are the service's proxies on the same node
    /// whose destination service ID is either empty or the instance's ID.
    pub fn for_instance(&self, instance: &CheckServiceNode) -> Vec<&'a CheckServiceNode> {
        let on_node = self.index.get(&index_key(instance, &instance.service.service));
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
