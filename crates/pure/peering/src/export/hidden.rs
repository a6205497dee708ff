//! The rows that stand in for the real ones if a peering's terms hide instances.
//!
//! Each row is built from nothing, so that a new field of the catalog is not disclosed by default.

use std::sync::Arc;

use model::catalog::stale_health::STALE_HEALTH_NOTES;
use model::peering::UNREACHABLE_HOST;
use model::{
    CheckServiceNode, CheckStatus, HealthCheck, Node, NodeService, QualifiedName, ServiceKind, Str,
    tenancy::default_name,
};
use state::{Reader, exports::has_mesh_gateway};

/// Name of the node of every placeholder.
const PLACEHOLDER_NODE: &str = "hidden";
/// Port of an outbound-only gateway, which no peer dials. Port 0 would mean "no listener".
const TUNNELLED_PORT: u16 = 443;

pub fn hides_instances(reader: &Reader<'_>, partition: &str, peer: &str) -> bool {
    reader.peering_terms(partition, peer).is_some_and(|terms| terms.hide_instances)
}

/// Returns `true` if nothing is exported to `peer`, because its terms need a mesh gateway and there
/// is none. The peer would otherwise dial the sidecars, which neither hide nor limit anything.
pub fn is_withheld(reader: &Reader<'_>, partition: &str, peer: &str) -> bool {
    let terms = reader.peering_terms(partition, peer);
    terms.is_some_and(|terms| terms.hide_instances || terms.has_limits())
        && !has_mesh_gateway(reader, partition)
}

/// Returns the one instance that represents all instances of `name`.
pub(crate) fn placeholder(
    name: &QualifiedName,
    health: CheckStatus,
    partition: &str,
    datacenter: &Str,
) -> CheckServiceNode {
    // The ID is in lowercase, because Consul loses an instance whose ID changes only in case.
    let mut service = NodeService::new(name.name.folded().into(), name.name.clone());
    service.namespace = name.namespace.clone();
    service.partition = partition.into();
    service.address = UNREACHABLE_HOST.into();
    row(PLACEHOLDER_NODE, datacenter, service, health, "")
}

/// Reduces mesh gateways to their health, their weights, and the address that peers dial.
pub(crate) fn gateways(mut real: Vec<CheckServiceNode>, datacenter: &Str) -> Vec<CheckServiceNode> {
    // Number them by address, because the order of their nodes' names says something about those.
    real.sort_by(|a, b| a.dial_address(true).cmp(&b.dial_address(true)));
    let anonymous = |(gateway, number): (&CheckServiceNode, usize)| {
        let (address, port) = gateway.dial_address(true);
        let mut service = NodeService::new("gateway".into(), "gateway".into());
        service.kind = ServiceKind::MeshGateway;
        service.namespace = default_name();
        service.partition = gateway.service.partition.clone();
        service.address = address.clone();
        service.port = if &**address == UNREACHABLE_HOST { TUNNELLED_PORT } else { port };
        service.weights = gateway.service.weights;
        let notes = if gateway.is_health_stale() { STALE_HEALTH_NOTES } else { "" };
        row(&format!("gateway-{number}"), datacenter, service, gateway.status(), notes)
    };
    real.iter().zip(1..).map(anonymous).collect()
}

fn row(
    node: &str,
    datacenter: &Str,
    service: NodeService,
    health: CheckStatus,
    notes: &str,
) -> CheckServiceNode {
    let node = Node {
        id: Str::default(),
        node: node.into(),
        address: service.address.clone(),
        datacenter: datacenter.clone(),
        partition: service.partition.clone(),
        peer_name: Default::default(),
        tagged_addresses: Default::default(),
        meta: Default::default(),
        locality: None,
        create_index: 0,
        modify_index: 0,
    };
    let mut check = HealthCheck::new(node.node.clone(), "health".into());
    check.status = health.as_str().into();
    check.notes = notes.into();
    CheckServiceNode {
        node: Arc::new(node),
        service: Arc::new(service),
        checks: vec![Arc::new(check)],
    }
}
