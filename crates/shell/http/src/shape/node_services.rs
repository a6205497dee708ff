//! Responses of `/v1/catalog/node/…` and `/v1/catalog/node-services/…`.

use std::{collections::BTreeMap, sync::Arc};

use model::{Node, NodeService, Str, agent::ScopedId};
use serde::Serialize;

/// A node and its service instances, keyed by ID.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NodeServiceMap {
    node: Arc<Node>,
    services: BTreeMap<Str, Arc<NodeService>>,
}

impl NodeServiceMap {
    /// Builds the map. IDs can collide across namespaces, so with `all_namespaces` set, keys
    /// outside `default` are `NAMESPACE/ID`.
    pub(crate) fn new(
        node: Arc<Node>,
        services: Vec<Arc<NodeService>>,
        all_namespaces: bool,
    ) -> Self {
        let key = |service: &NodeService| {
            if all_namespaces {
                ScopedId::from_service(service).to_string().into()
            } else {
                service.id.clone()
            }
        };
        let services = services.into_iter().map(|service| (key(&service), service)).collect();
        Self { node, services }
    }
}

/// A node and the list of its service instances.
#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "PascalCase")]
pub(crate) struct NodeServiceList {
    node: Option<Arc<Node>>,
    services: Option<Vec<Arc<NodeService>>>,
}

impl NodeServiceList {
    pub(crate) fn new(entry: Option<(Arc<Node>, Vec<Arc<NodeService>>)>) -> Self {
        let (node, services) = entry.unzip();
        Self { node, services }
    }
}
