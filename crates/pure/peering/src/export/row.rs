//! Conversion of nodes and service instances to their wire form.

use std::collections::BTreeMap;

use model::Str;
use model::catalog::validate_meta;
use model::mesh::port::PORTS_META;
use wire::common::{EnterpriseMeta, Locality};
use wire::service::{LegacyPort, Node, NodeService, ServiceAddress, ServicePort, Weights};

use crate::identity::wire_tenancy_name;

/// Maximum number of metadata pairs per instance.
const MAX_META_PAIRS: usize = 64;

pub(super) fn node(node: &model::Node) -> Node {
    Node {
        id: node.id.to_string(),
        node: node.node.to_string(),
        address: node.address.to_string(),
        datacenter: node.datacenter.to_string(),
        tagged_addresses: to_string_map(&node.tagged_addresses),
        meta: to_string_map(&node.meta),
        partition: wire_tenancy_name(&node.partition),
        locality: node.locality.as_ref().map(locality),
        ..Node::default()
    }
}

/// Converts an instance of kind "typical" (not a proxy or gateway). Proxy and Connect settings are
/// not exported.
pub(super) fn service(service: &model::NodeService) -> NodeService {
    let id = service.effective_id();
    // Importers take this key for the exporter's own statement.
    let mut meta = exportable_meta(&service.meta);
    meta.remove(PORTS_META);
    NodeService {
        kind: service.kind.to_string(),
        id: id.to_string(),
        service: service.service.to_string(),
        tags: service.tags.iter().map(ToString::to_string).collect(),
        meta,
        ports: service.ports.iter().map(to_wire_port).collect(),
        legacy_ports: service.ports.iter().map(to_legacy_port).collect(),
        enable_tag_override: service.enable_tag_override,
        locality: service.locality.as_ref().map(locality),
        enterprise_meta: Some(EnterpriseMeta {
            namespace: wire_tenancy_name(&service.namespace),
            partition: wire_tenancy_name(&service.partition),
        }),
        ..endpoint_fields(service)
    }
}

/// Converts only the addresses, port and weights of an instance. The virtual IP is omitted from the
/// tagged addresses.
pub(super) fn endpoint_fields(service: &model::NodeService) -> NodeService {
    let tagged_addresses = service
        .tagged_addresses
        .iter()
        .filter(|(tag, _)| &***tag != model::catalog::VIRTUAL_IP_TAG)
        .map(|(tag, tagged)| {
            let address = tagged.address.to_string();
            (tag.to_string(), ServiceAddress { address, port: tagged.port.into() })
        })
        .collect();
    NodeService {
        address: service.address.to_string(),
        port: service.port.into(),
        socket_path: service.socket_path.to_string(),
        weights: Some(Weights {
            passing: service.weights.passing.max(1).into(),
            warning: service.weights.warning.into(),
        }),
        tagged_addresses,
        ..NodeService::default()
    }
}

fn to_wire_port(entry: &model::catalog::ServicePort) -> ServicePort {
    ServicePort { name: entry.name.to_string(), port: entry.port.into(), default: entry.default }
}

fn to_legacy_port(entry: &model::catalog::ServicePort) -> LegacyPort {
    let ServicePort { name, port, default } = to_wire_port(entry);
    LegacyPort { name, port, default }
}

fn locality(locality: &model::catalog::Locality) -> Locality {
    Locality { region: locality.region.to_string(), zone: locality.zone.to_string() }
}

fn to_string_map(map: &BTreeMap<Str, Str>) -> BTreeMap<String, String> {
    map.iter().map(|(key, value)| (key.to_string(), value.to_string())).collect()
}

/// Returns the metadata pairs that an importer's store accepts. A single invalid pair would make
/// the importer reject the whole service.
fn exportable_meta(meta: &BTreeMap<Str, Str>) -> BTreeMap<String, String> {
    if validate_meta(meta).is_ok() {
        return to_string_map(meta);
    }
    meta.iter()
        .filter(|(key, value)| {
            validate_meta(&BTreeMap::from([((*key).clone(), (*value).clone())])).is_ok()
        })
        .take(MAX_META_PAIRS)
        .map(|(key, value)| (key.to_string(), value.to_string()))
        .collect()
}
