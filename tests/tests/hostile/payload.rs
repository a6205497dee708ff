//! Builders for the resources that a mock peer exports.

use wire::peerstream::ExportedService;
use wire::service::{CheckServiceNode, Node, NodeService};

/// An address that no local node uses.
pub(crate) const FOREIGN_ADDRESS: &str = "203.0.113.66";

/// Returns an instance at [`FOREIGN_ADDRESS`] that falsely claims to belong to the peer `beta`.
pub(crate) fn instance(node: &str, service: &str, id: &str) -> CheckServiceNode {
    CheckServiceNode {
        node: Some(Node {
            node: node.into(),
            address: FOREIGN_ADDRESS.into(),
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

pub(crate) fn payload(nodes: Vec<CheckServiceNode>) -> ExportedService {
    ExportedService { nodes }
}

/// Returns an exported service with one instance.
pub(crate) fn single_instance(service: &str) -> ExportedService {
    payload(vec![instance("n", service, service)])
}
