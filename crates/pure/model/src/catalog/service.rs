//! Service instances in the catalog.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{
    Locality, Tags,
    encoding_hints::{EncodingHints, hide_hints_from_json},
    ports::{ServicePort, port_or_default},
    proxy::{Connect, ConnectProxy},
};
use crate::{Nullable, PeerName, ServiceName, Str, shape, string_enum::string_enum};

string_enum! {
    /// The role of a service instance in the mesh.
    pub enum ServiceKind {
        /// An application, as opposed to a proxy or a gateway.
        Typical = "",
        /// A sidecar proxy.
        ConnectProxy = "connect-proxy",
        /// A gateway that routes mesh traffic between clusters.
        MeshGateway = "mesh-gateway",
        /// A gateway to services outside the mesh.
        TerminatingGateway = "terminating-gateway",
        /// A gateway for traffic entering the mesh.
        IngressGateway = "ingress-gateway",
        /// A gateway for traffic entering the mesh, configured by route entries.
        ApiGateway = "api-gateway",
    }
}

impl ServiceKind {
    pub const GATEWAYS: [Self; 4] =
        [Self::MeshGateway, Self::TerminatingGateway, Self::IngressGateway, Self::ApiGateway];

    pub const fn is_typical(&self) -> bool {
        matches!(self, Self::Typical)
    }

    pub fn is_gateway(&self) -> bool {
        Self::GATEWAYS.contains(self)
    }
}

/// Tagged address key for a service's virtual IP, set on its proxies and Connect-native instances.
pub const VIRTUAL_IP_TAG: &str = "consul-virtual";

/// An address of an instance under a tag such as `lan_ipv4` or `wan`.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceAddress {
    /// IP address or host name.
    #[serde(default)]
    pub address: Str,
    #[serde(default)]
    pub port: u16,
}

impl ServiceAddress {
    /// Reads one entry of `TaggedAddresses`.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self { address: fields.text("Address"), port: fields.number("Port") }
    }
}

/// Weights of an instance in DNS SRV records, by health status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Weights {
    /// Weight while the instance's health is `passing`.
    #[serde(default)]
    pub passing: u16,
    /// Weight while the instance's health is `warning`.
    #[serde(default)]
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// A service instance in the catalog. The node name is stored in the row's key, not in this struct.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", remote = "Self")]
pub struct NodeService {
    #[serde(default, skip_serializing_if = "ServiceKind::is_empty")]
    pub kind: ServiceKind,
    /// Instance ID, unique per node.
    #[serde(rename = "ID", default)]
    pub id: Str,
    /// The service's name, shared by its instances.
    #[serde(default)]
    pub service: ServiceName,
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub tags: Tags,
    /// Address of the instance. If empty, clients use the node's address.
    #[serde(default)]
    pub address: Str,
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub tagged_addresses: BTreeMap<Str, ServiceAddress>,
    /// User-defined metadata, validated by [`super::validate_meta`].
    #[serde(default)]
    pub meta: Nullable<BTreeMap<Str, Str>>,
    /// TCP port, or 0 if there is none. If `ports` is non-empty, this field holds the default port
    /// from that list.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub port: u16,
    /// Named ports; empty for an instance with at most one port.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub ports: Vec<ServicePort>,
    /// Unix socket path, used instead of a port.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub socket_path: Str,
    /// DNS weights.
    #[serde(default)]
    pub weights: Weights,
    /// Allows the tags to be changed directly in the catalog, without the agent reverting them.
    #[serde(default)]
    pub enable_tag_override: bool,
    /// Overrides the node's locality.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Locality>,
    #[serde(default)]
    pub proxy: ConnectProxy,
    #[serde(default)]
    pub connect: Connect,
    /// Partition of the instance. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Namespace of the instance. Omitted from JSON if it is `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    /// The peer that the instance was imported from. Serialized even when empty.
    #[serde(default)]
    pub peer_name: PeerName,
    #[serde(default, skip_serializing_if = "EncodingHints::is_none")]
    pub encoding_hints: EncodingHints,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

hide_hints_from_json!(NodeService);

impl NodeService {
    /// Returns the instance ID, falling back to the service name.
    pub fn effective_id(&self) -> &Str {
        if self.id.is_empty() { self.service.as_shared() } else { &self.id }
    }

    /// Sets `port` to the default port in `ports` if `port` is 0. Rows stored by Consul may have
    /// only `ports` set. The same applies to a sidecar's local port.
    pub fn fill_default_port(&mut self) {
        self.port = port_or_default(self.port, &self.ports);
        self.proxy.fill_default_port();
    }

    /// Returns `true` if the instance offers or calls a named port in the mesh. Consul and releases
    /// before 0.7 would ignore the names, and use the default port.
    pub fn uses_mesh_ports(&self) -> bool {
        !self.proxy.local_service_ports.is_empty()
            || self.proxy.upstreams.iter().any(|upstream| !upstream.destination_port.is_empty())
    }

    /// Looks up a port by name. An exact match is preferred; otherwise case is ignored, as in DNS.
    pub fn port_named(&self, name: &str) -> Option<&ServicePort> {
        let exact = self.ports.iter().find(|entry| &*entry.name == name);
        exact.or_else(|| self.ports.iter().find(|entry| entry.name.eq_ignore_ascii_case(name)))
    }

    /// Returns all port numbers of the instance, possibly with duplicates.
    pub fn port_numbers(&self) -> impl Iterator<Item = u16> {
        self.ports.iter().map(|entry| entry.port).chain([self.port])
    }

    /// Creates a typical service with default settings.
    pub fn new(id: Str, service: ServiceName) -> Self {
        Self {
            kind: ServiceKind::Typical,
            id,
            service,
            tags: Tags::default(),
            address: "".into(),
            tagged_addresses: BTreeMap::new(),
            meta: Nullable::default(),
            port: 0,
            ports: Vec::new(),
            socket_path: "".into(),
            weights: Weights::default(),
            enable_tag_override: false,
            locality: None,
            proxy: ConnectProxy::default(),
            connect: Connect::default(),
            partition: shape::default_name(),
            namespace: shape::default_name(),
            peer_name: PeerName::local(),
            encoding_hints: EncodingHints::NONE,
            create_index: 0,
            modify_index: 0,
        }
    }
}
