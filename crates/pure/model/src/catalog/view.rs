//! Joined catalog rows: an instance with its node and checks.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

use super::{
    CheckStatus, Connect, ConnectProxy, EncodingHints, HealthCheck, Locality, Node, NodeService,
    ServiceAddress, ServicePort, Tags, Weights,
};
use crate::{NodeName, Nullable, PeerName, ServiceKind, ServiceName, Str, shape};

/// One row of `/v1/health/service/…`: an instance, its node, and the checks of both.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CheckServiceNode {
    pub node: Arc<Node>,
    pub service: Arc<NodeService>,
    /// Node and instance checks, sorted by check ID.
    #[serde(deserialize_with = "shape::null_is_default")]
    pub checks: Vec<Arc<HealthCheck>>,
}

impl CheckServiceNode {
    /// Returns the worst status among the checks, or passing if there are none. Unknown statuses
    /// count as critical.
    pub fn status(&self) -> CheckStatus {
        self.checks
            .iter()
            .map(|check| check.status.or_critical())
            .max()
            .unwrap_or(CheckStatus::Passing)
    }

    /// Returns the row as a release that does not know [`EncodingHints`] decodes it.
    #[must_use]
    pub fn without_encoding_hints(&self) -> Self {
        let mut row = self.clone();
        if !row.service.encoding_hints.is_none() {
            Arc::make_mut(&mut row.service).encoding_hints = EncodingHints::NONE;
        }
        for check in row.checks.iter_mut().filter(|check| !check.encoding_hints.is_none()) {
            Arc::make_mut(check).encoding_hints = EncodingHints::NONE;
        }
        row
    }

    /// Returns the address and port that proxies dial. Those of a peer prefer WAN addresses.
    pub fn dial_address(&self, from_peer: bool) -> (&Str, u16) {
        let Self { node, service, .. } = self;
        match service.tagged_addresses.get("wan").filter(|_| from_peer) {
            Some(wan) if !wan.address.is_empty() => {
                (&wan.address, if wan.port == 0 { service.port } else { wan.port })
            }
            _ if !service.address.is_empty() => (&service.address, service.port),
            _ => {
                let wan = node.tagged_addresses.get("wan");
                let wan = wan.filter(|wan| from_peer && !wan.is_empty());
                (wan.unwrap_or(&node.address), service.port)
            }
        }
    }
}

/// One row of `/v1/catalog/service/…`: node and instance in one flat object.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceNode {
    #[serde(rename = "ID")]
    pub id: Str,
    pub node: NodeName,
    pub address: Str,
    pub datacenter: Str,
    #[serde(default)]
    pub tagged_addresses: Nullable<BTreeMap<Str, Str>>,
    #[serde(default)]
    pub node_meta: Nullable<BTreeMap<Str, Str>>,
    pub service_kind: ServiceKind,
    #[serde(rename = "ServiceID")]
    pub service_id: Str,
    pub service_name: ServiceName,
    pub service_tags: Tags,
    pub service_address: Str,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub service_tagged_addresses: BTreeMap<Str, ServiceAddress>,
    pub service_weights: Weights,
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub service_meta: BTreeMap<Str, Str>,
    pub service_port: u16,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub service_ports: Vec<ServicePort>,
    pub service_socket_path: Str,
    pub service_enable_tag_override: bool,
    pub service_proxy: ConnectProxy,
    pub service_connect: Connect,
    pub service_locality: Option<Locality>,
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub peer_name: PeerName,
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    pub create_index: u64,
    pub modify_index: u64,
}

impl ServiceNode {
    /// Joins an instance with its node.
    pub fn new(node: &Node, service: &NodeService) -> Self {
        Self {
            id: node.id.clone(),
            node: node.node.clone(),
            address: node.address.clone(),
            datacenter: node.datacenter.clone(),
            tagged_addresses: node.tagged_addresses.clone(),
            node_meta: node.meta.clone(),
            service_kind: service.kind.clone(),
            service_id: service.id.clone(),
            service_name: service.service.clone(),
            service_tags: service.tags.clone(),
            service_address: service.address.clone(),
            service_tagged_addresses: service.tagged_addresses.clone(),
            service_weights: service.weights,
            service_meta: BTreeMap::clone(&service.meta),
            service_port: service.port,
            service_ports: service.ports.clone(),
            service_socket_path: service.socket_path.clone(),
            service_enable_tag_override: service.enable_tag_override,
            service_proxy: service.proxy.clone(),
            service_connect: service.connect.clone(),
            service_locality: service.locality.clone(),
            peer_name: service.peer_name.clone(),
            partition: service.partition.clone(),
            namespace: service.namespace.clone(),
            create_index: service.create_index,
            modify_index: service.modify_index,
        }
    }
}

/// Approximate size of the field names and fixed-size fields of a row in named MessagePack, in
/// bytes.
const ROW_OVERHEAD_BYTES: usize = 1_024;

impl CheckServiceNode {
    /// Estimates the size of this row in the Raft log, in bytes. The estimate is the length of all
    /// sender-controlled strings plus a fixed overhead. It is used to enforce limits on imported
    /// data.
    pub fn approximate_bytes(&self) -> usize {
        let Self { node, service, checks } = self;
        let proxied: [&str; 2] =
            [&service.proxy.destination_service_name, &service.proxy.destination_service_id];
        let peer_meta = service.connect.peer_meta.as_ref().map_or(0, |meta| {
            estimate_strings_size(&meta.sni)
                + estimate_strings_size(&meta.spiffe_id)
                + estimate_fields_size(&[meta.protocol.as_str()])
        });
        let tagged_addresses = service.tagged_addresses.iter();
        ROW_OVERHEAD_BYTES
            + estimate_fields_size(&[&node.id, &node.node, &node.address, &node.datacenter])
            + estimate_map_size(&node.meta)
            + estimate_map_size(&node.tagged_addresses)
            + estimate_locality_size(node.locality.as_ref())
            + estimate_fields_size(&[service.kind.as_str(), &service.id, &service.service])
            + estimate_fields_size(&[&service.address, &service.socket_path])
            + estimate_map_size(&service.meta)
            + service.ports.iter().map(|entry| entry.name.len() + 32).sum::<usize>()
            // Tags count twice, because the instance's checks also store them.
            + 2 * estimate_strings_size(&service.tags)
            + tagged_addresses.map(|(key, location)| key.len() + location.address.len() + 64).sum::<usize>()
            + estimate_locality_size(service.locality.as_ref())
            + estimate_fields_size(&proxied)
            + peer_meta
            + checks.iter().map(|check| estimate_check_size(check)).sum::<usize>()
    }
}

fn estimate_check_size(check: &HealthCheck) -> usize {
    256 + estimate_fields_size(&[
        &check.node,
        &check.check_id,
        &check.service_id,
        &check.service_name,
    ]) + estimate_fields_size(&[&check.name, check.status.as_str(), &check.notes, &check.output])
        + estimate_fields_size(&[&check.kind, &check.interval, &check.timeout])
        + estimate_strings_size(&check.service_tags)
}

fn estimate_locality_size(locality: Option<&Locality>) -> usize {
    locality.map_or(0, |location| location.region.len() + location.zone.len())
}

fn estimate_map_size(map: &BTreeMap<Str, Str>) -> usize {
    map.iter().map(|(key, value)| key.len() + value.len() + 8).sum()
}

fn estimate_fields_size(fields: &[&str]) -> usize {
    estimate_strings_size(fields)
}

fn estimate_strings_size(strings: &[impl AsRef<str>]) -> usize {
    strings.iter().map(|text| text.as_ref().len() + 4).sum()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn encoding_hints_are_stored_but_absent_from_json() {
        let json = json!({"Node": {"Node": "n"}, "Service": {}, "Checks": [{"Node": "n", "CheckID": "c"}]});
        let plain: CheckServiceNode = serde_json::from_value(json).unwrap();
        let mut row = plain.clone();
        Arc::make_mut(&mut row.service).encoding_hints = EncodingHints::new(vec![1]);
        Arc::make_mut(&mut row.checks[0]).encoding_hints = EncodingHints::new(vec![2]);
        assert_eq!(json!(row), json!(plain));
        let stored = rmp_serde::to_vec_named(&row).unwrap();
        assert_eq!(rmp_serde::from_slice::<CheckServiceNode>(&stored).unwrap(), row);
        assert_eq!(row.without_encoding_hints(), plain);
    }

    #[test]
    fn approximate_size_covers_every_string() {
        let long = "x".repeat(10_000);
        let long_map = json!({ &long: &long });
        let location = json!({ "Region": &long, "Zone": &long });
        let row: CheckServiceNode = serde_json::from_value(json!({
            "Node": {
                "ID": &long, "Node": &long, "Address": &long, "Datacenter": &long,
                "TaggedAddresses": &long_map, "Meta": &long_map, "Locality": &location,
            },
            "Service": {
                "Kind": &long, "ID": &long, "Service": &long, "Tags": [&long, &long],
                "Address": &long, "TaggedAddresses": { &long: { "Address": &long, "Port": 1 } },
                "Meta": &long_map, "SocketPath": &long, "Locality": &location, "Ports": [{ "Name": &long }],
                "Proxy": { "DestinationServiceName": &long, "DestinationServiceID": &long },
                "Connect": { "PeerMeta": { "SNI": [&long], "SpiffeID": [&long], "Protocol": &long } },
            },
            "Checks": [{
                "Node": &long, "CheckID": &long, "Name": &long, "Status": &long, "Notes": &long,
                "Output": &long, "ServiceID": &long, "ServiceName": &long, "ServiceTags": [&long],
                "Type": &long, "Interval": &long, "Timeout": &long,
            }],
        }))
        .unwrap();
        let string_bytes = serde_json::to_string(&row).unwrap().matches(&long).count() * long.len();
        assert!(string_bytes >= 40 * long.len(), "{string_bytes}");
        assert!(
            row.approximate_bytes() >= string_bytes,
            "{} of {string_bytes}",
            row.approximate_bytes()
        );
    }
}
