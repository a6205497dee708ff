//! Service definitions, as given in `service/register` or in a `service` block.

use std::collections::BTreeMap;

use serde_json::Value;
use syntax::decoder::{Fields, Problem, decode};

use super::CheckDefinition;
use crate::{
    Nullable, Secret, ServiceKind, ServiceName, Str,
    catalog::{ConnectProxy, Locality, ServiceAddress, ServicePort},
};

/// A user-supplied definition of a service instance.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ServiceDefinition {
    pub kind: ServiceKind,
    /// Instance ID, unique per node. Defaults to the service name.
    pub id: Str,
    pub name: ServiceName,
    pub tags: Vec<Str>,
    /// `true` if `Tags` was given as `[]` rather than omitted.
    pub has_empty_tags: bool,
    /// IP address or host name. If empty, the node's address is used.
    pub address: Str,
    pub tagged_addresses: BTreeMap<Str, ServiceAddress>,
    pub meta: Nullable<BTreeMap<Str, Str>>,
    /// TCP port, or 0 if there is none. If `ports` is non-empty, this field holds the default port
    /// from that list.
    pub port: u16,
    pub ports: Vec<ServicePort>,
    /// Unix socket path, used instead of a port.
    pub socket_path: Str,
    /// All embedded checks: the `Check` field if it is non-empty, followed by the elements of
    /// `Checks`.
    pub checks: Vec<CheckDefinition>,
    /// DNS weights, not yet validated.
    pub weights: Option<RawWeights>,
    /// ACL token used for registration. Empty if none was given.
    pub token: Secret<String>,
    /// Allows the tags to be changed directly in the catalog, without the agent reverting them.
    pub enable_tag_override: bool,
    /// Overrides the node's locality.
    pub locality: Option<Locality>,
    pub proxy: ConnectProxy,
    pub connect: ConnectDefinition,
    /// Partition of the instance. An empty string means `default`.
    pub partition: Str,
    /// Namespace of the instance. An empty string means `default`.
    pub namespace: Str,
}

/// DNS weights that have not been validated yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
pub struct RawWeights {
    /// Weight while the instance's health is `passing`, from 1 to 65535.
    pub passing: i64,
    /// Weight while the instance's health is `warning`, from 0 to 65535.
    pub warning: i64,
}

/// The `Connect` object of a service definition, which holds its service mesh settings.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct ConnectDefinition {
    /// `true` if the service is Connect-native and handles mTLS itself.
    pub native: bool,
    /// Sidecar proxy to register alongside the instance.
    pub sidecar_service: Option<Box<ServiceDefinition>>,
}

impl ServiceDefinition {
    /// Decodes a request body or `service` block.
    ///
    /// # Errors
    /// Returns the first unknown key or type mismatch.
    pub fn decode(json: &Value) -> Result<Self, Problem> {
        decode(json, Self::read)
    }

    /// Reads a service definition from `fields`, accepting every key spelling that Consul accepts.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self::read_with_default_kind(fields, &ServiceKind::Typical)
    }

    /// `default_kind` is the kind that the instance will have if the definition names none.
    fn read_with_default_kind(fields: &mut Fields<'_, '_>, default_kind: &ServiceKind) -> Self {
        let single = fields.nested("Check", CheckDefinition::read);
        let single = single.filter(|check| *check != CheckDefinition::default());
        fields.reject_if_set("AI");
        let checks = fields.objects("Checks", CheckDefinition::read);
        let mut proxy = fields.nested("Proxy", read_proxy).unwrap_or_default();
        let connect = fields.nested("Connect", read_connect);
        let kind: ServiceKind = fields.text("Kind").into();
        let effective_kind = if kind.is_empty() { default_kind } else { &kind };
        let is_sidecar = *effective_kind == ServiceKind::ConnectProxy;
        let (port, ports) = proxy.read_instance_ports(fields, is_sidecar);
        Self {
            kind,
            id: fields.text("ID"),
            name: fields.text("Name").into(),
            has_empty_tags: fields.is_empty_collection("Tags"),
            tags: fields.strings("Tags"),
            address: fields.text("Address"),
            tagged_addresses: fields.object_map("TaggedAddresses", ServiceAddress::read),
            meta: Nullable::read(fields, "Meta", Fields::string_map),
            port,
            ports,
            socket_path: fields.text("SocketPath"),
            checks: single.into_iter().chain(checks).collect(),
            weights: fields.nested("Weights", |fields| RawWeights {
                passing: fields.number("Passing"),
                warning: fields.number("Warning"),
            }),
            token: Secret::new(fields.text("Token").to_string()),
            enable_tag_override: fields.flag("EnableTagOverride").unwrap_or_default(),
            locality: fields.nested("Locality", Locality::read),
            proxy,
            connect: connect.unwrap_or_default(),
            partition: fields.text("Partition"),
            namespace: fields.text("Namespace"),
        }
    }
}

/// Reads `Proxy`. Unlike the catalog, the agent defaults an upstream's type to `service`.
fn read_proxy(fields: &mut Fields<'_, '_>) -> ConnectProxy {
    let mut proxy = ConnectProxy::read(fields);
    for upstream in &mut proxy.upstreams {
        if upstream.destination_type.is_empty() {
            upstream.destination_type = "service".into();
        }
    }
    proxy
}

fn read_connect(fields: &mut Fields<'_, '_>) -> ConnectDefinition {
    ConnectDefinition {
        native: fields.flag("Native").unwrap_or_default(),
        sidecar_service: fields.nested("SidecarService", read_sidecar).map(Box::new),
    }
}

fn read_sidecar(fields: &mut Fields<'_, '_>) -> ServiceDefinition {
    ServiceDefinition::read_with_default_kind(fields, &ServiceKind::ConnectProxy)
}

#[cfg(test)]
mod tests;
