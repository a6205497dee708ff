//! A service instance: one thing that listens, on one node.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use super::{
    Locality,
    ports::{ServicePort, port_or_default},
    proxy::{Connect, ConnectProxy},
};
use crate::{Nullable, Str, shape};

/// The name of the service that every server is an instance of.
pub const CONSUL: &str = "consul";

/// The kind of a proxy that stands beside one instance.
pub const CONNECT_PROXY: &str = "connect-proxy";

/// The kind of a gateway through which clusters call each other's services.
pub const MESH_GATEWAY: &str = "mesh-gateway";

/// The kind of a gateway to services outside the mesh.
pub const TERMINATING_GATEWAY: &str = "terminating-gateway";

/// The kind of a gateway for callers from outside the mesh.
pub const INGRESS_GATEWAY: &str = "ingress-gateway";

/// The kinds of instances that are gateways.
pub const GATEWAYS: [&str; 4] = [MESH_GATEWAY, TERMINATING_GATEWAY, INGRESS_GATEWAY, "api-gateway"];

/// The tagged address at which proxies and native instances answer for their service, whatever its
/// instances are.
pub const VIRTUAL_ADDRESS: &str = "consul-virtual";

/// An address of an instance under a tag such as `lan_ipv4` or `wan`.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct ServiceAddress {
    /// IP address or host name.
    #[serde(default)]
    pub address: Str,
    /// TCP port.
    #[serde(default)]
    pub port: u16,
}

impl ServiceAddress {
    /// Reads one of `TaggedAddresses`.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self { address: fields.text("Address"), port: fields.number("Port") }
    }
}

/// DNS SRV weights by health.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Weights {
    /// Weight while passing.
    #[serde(default)]
    pub passing: u16,
    /// Weight while warning.
    #[serde(default)]
    pub warning: u16,
}

impl Default for Weights {
    fn default() -> Self {
        Self { passing: 1, warning: 1 }
    }
}

/// A service instance as the catalog holds it. Its node is part of the row's key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct NodeService {
    /// Empty for a typical service; `connect-proxy`, `mesh-gateway`, …
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub kind: Str,
    /// Unique on its node.
    #[serde(rename = "ID", default)]
    pub id: Str,
    /// The service's name, shared by its instances.
    #[serde(default)]
    pub service: Str,
    /// Free labels.
    #[serde(default, deserialize_with = "shape::null_is_default")]
    pub tags: Vec<Str>,
    /// Empty: the node's address.
    #[serde(default)]
    pub address: Str,
    /// Addresses by tag.
    #[serde(
        default,
        skip_serializing_if = "BTreeMap::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub tagged_addresses: BTreeMap<Str, ServiceAddress>,
    /// Free pairs; limits in [`super::validate_meta`].
    #[serde(default)]
    pub meta: Nullable<BTreeMap<Str, Str>>,
    /// TCP port, 0 for none; the default one of `ports` if there are any.
    #[serde(default, skip_serializing_if = "shape::is_zero")]
    pub port: u16,
    /// Named ports; empty for an instance with at most one port.
    #[serde(
        default,
        skip_serializing_if = "Vec::is_empty",
        deserialize_with = "shape::null_is_default"
    )]
    pub ports: Vec<ServicePort>,
    /// Unix socket instead of a port.
    #[serde(default, skip_serializing_if = "str::is_empty")]
    pub socket_path: Str,
    /// DNS weights.
    #[serde(default)]
    pub weights: Weights,
    /// Whether others may change the tags in the catalog.
    #[serde(default)]
    pub enable_tag_override: bool,
    /// Where it runs, if elsewhere than its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locality: Option<Locality>,
    /// Settings of a proxy.
    #[serde(default)]
    pub proxy: ConnectProxy,
    /// Mesh membership.
    #[serde(default)]
    pub connect: Connect,
    /// Printed when not `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub partition: Str,
    /// Printed when not `default`.
    #[serde(default = "shape::default_name", skip_serializing_if = "shape::is_default_name")]
    pub namespace: Str,
    /// The peer that the instance was imported from; printed also when empty.
    #[serde(default)]
    pub peer_name: Str,
    /// Index of the row's creation.
    #[serde(default)]
    pub create_index: u64,
    /// Index of its last change.
    #[serde(default)]
    pub modify_index: u64,
}

impl NodeService {
    /// The id under which the instance is kept: its name if it has no other.
    pub fn kept_id(&self) -> &Str {
        if self.id.is_empty() { &self.service } else { &self.id }
    }

    /// Sets `port` from `ports` in a row that names only those, as Consul's stored rows may.
    pub fn fill_default_port(&mut self) {
        self.port = port_or_default(self.port, &self.ports);
    }

    /// The named port. Case matters only where it tells two ports apart, since DNS ignores it.
    pub fn port_named(&self, name: &str) -> Option<&ServicePort> {
        let exact = self.ports.iter().find(|entry| &*entry.name == name);
        exact.or_else(|| self.ports.iter().find(|entry| entry.name.eq_ignore_ascii_case(name)))
    }

    /// Every port number of the instance; one may repeat.
    pub fn port_numbers(&self) -> impl Iterator<Item = u16> {
        self.ports.iter().map(|entry| entry.port).chain([self.port])
    }

    /// A typical service without tags, checks or proxy.
    pub fn new(id: Str, service: Str) -> Self {
        Self {
            kind: "".into(),
            id,
            service,
            tags: Vec::new(),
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
            peer_name: "".into(),
            create_index: 0,
            modify_index: 0,
        }
    }
}
