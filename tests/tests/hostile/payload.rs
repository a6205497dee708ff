//! Builders for the resources that a mock peer exports.

use wire::peerstream::ExportedService;
use wire::service::{CheckServiceNode, Node, NodeService};

/// An address that no local node uses.
pub(crate) const REMOTE_ADDRESS: &str = "203.0.113.66";

/// Returns an instance at [`REMOTE_ADDRESS`] that falsely claims to belong to the peer `beta`.
pub(crate) fn spoofed_instance(node: &str, service: &str, id: &str) -> CheckServiceNode {
    CheckServiceNode {
        node: Some(Node {
            node: node.into(),
            address: REMOTE_ADDRESS.into(),
            peer_name: "beta".into(),
            partition: "default".into(),
            ..Node::default()
        }),
        service: Some(NodeService {
            id: id.into(),
            service: service.into(),
            port: 6_666,
            peer_name: "beta".into(),
            ..NodeService::default()
        }),
        checks: Vec::new(),
    }
}

pub(crate) fn exported_service(nodes: Vec<CheckServiceNode>) -> ExportedService {
    ExportedService { nodes }
}

/// Returns an exported service with one instance.
pub(crate) fn single_instance_service(service: &str) -> ExportedService {
    exported_service(vec![spoofed_instance("n", service, service)])
}
