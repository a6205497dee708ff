//! Gateway-to-service mappings derived from gateway config entries.

use serde::{Deserialize, Serialize};

use crate::{
    ConfigEntry, Indexed, Protocol, ServiceKind, ServiceName, Str,
    catalog::CompoundServiceName,
    config_entry::{
        IngressGateway, IngressListener, IngressService, LinkedService, TerminatingGateway,
    },
    mesh::discovery_chain::ServiceId,
    shape,
};

/// Wildcard service name.
pub const ANY_SERVICE: &str = "*";

/// A row of `/v1/catalog/gateway-services/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GatewayService {
    pub gateway: CompoundServiceName,
    pub service: CompoundServiceName,
    /// Kind of the gateway: `ingress-gateway` or `terminating-gateway`.
    pub gateway_kind: ServiceKind,
    /// Listener port of an ingress gateway.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub port: i64,
    /// Listener protocol of an ingress gateway.
    #[serde(skip_serializing_if = "Protocol::is_empty")]
    pub protocol: Protocol,
    /// Hostnames that an ingress gateway routes to the service.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<Str>,
    /// CA bundle that verifies the external service's certificate.
    #[serde(rename = "CAFile", skip_serializing_if = "str::is_empty")]
    pub ca_file: Str,
    /// Client certificate that a terminating gateway presents.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub cert_file: Str,
    /// Private key of the client certificate.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub key_file: Str,
    /// SNI to send to the external service.
    #[serde(rename = "SNI", skip_serializing_if = "str::is_empty")]
    pub sni: Str,
    /// `true` if the row was expanded from a wildcard.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub from_wildcard: bool,
    /// Kind of the linked service. The value is `service` if the service is in the catalog, or
    /// `destination` if only a `service-defaults` entry defines it.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service_kind: Str,
    /// Raft index at which the gateway's entry was created.
    pub create_index: u64,
    /// Raft index at which the gateway's entry was last modified.
    pub modify_index: u64,
    /// Rewrites the `Host` header to the external service's hostname.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub auto_host_rewrite: bool,
}

/// Returns the services listed in an ingress or terminating gateway entry. The list may include the
/// wildcard [`ANY_SERVICE`]. Returns an empty list for other entry kinds.
pub fn gateway_service_ids(entry: &ConfigEntry) -> Vec<ServiceId> {
    match entry {
        ConfigEntry::IngressGateway(entry) => {
            let gateway_id = ServiceId::in_tenancy(&entry.tenancy, &entry.name);
            let services = entry.listeners.iter().flat_map(|listener| listener.services.iter());
            services
                .map(|linked| {
                    gateway_id.with_overrides(&linked.partition, &linked.namespace, &linked.name)
                })
                .collect()
        }
        ConfigEntry::TerminatingGateway(entry) => {
            let gateway_id = ServiceId::in_tenancy(&entry.tenancy, &entry.name);
            let services = entry.services.iter();
            services
                .map(|linked| {
                    gateway_id.with_overrides(&linked.partition, &linked.namespace, &linked.name)
                })
                .collect()
        }
        _ => Vec::new(),
    }
}

impl GatewayService {
    /// Returns one row for each service listed in an ingress or terminating gateway entry. Returns
    /// an empty list for other entry kinds.
    pub fn from_entry(entry: &ConfigEntry) -> Vec<Self> {
        let (create_index, modify_index) = entry.indexes();
        let mut rows = match entry {
            ConfigEntry::IngressGateway(entry) => Self::from_ingress(entry),
            ConfigEntry::TerminatingGateway(entry) => Self::from_terminating(entry),
            _ => Vec::new(),
        };
        for row in &mut rows {
            (row.create_index, row.modify_index) = (create_index, modify_index);
        }
        rows
    }

    fn from_ingress(entry: &IngressGateway) -> Vec<Self> {
        let gateway_id = ServiceId::in_tenancy(&entry.tenancy, &entry.name);
        let services = entry.listeners.iter();
        let services = services
            .flat_map(|listener| listener.services.iter().map(move |linked| (listener, linked)));
        let row = |(listener, linked): (&IngressListener, &IngressService)| Self {
            gateway: gateway_id.clone().into(),
            service: gateway_id
                .with_overrides(&linked.partition, &linked.namespace, &linked.name)
                .into(),
            gateway_kind: ServiceKind::IngressGateway,
            port: listener.port,
            protocol: listener.protocol.clone(),
            hosts: linked.hosts.to_vec(),
            ..Self::default()
        };
        services.map(row).collect()
    }

    fn from_terminating(entry: &TerminatingGateway) -> Vec<Self> {
        let gateway_id = ServiceId::in_tenancy(&entry.tenancy, &entry.name);
        let row = |linked: &LinkedService| Self {
            gateway: gateway_id.clone().into(),
            service: gateway_id
                .with_overrides(&linked.partition, &linked.namespace, &linked.name)
                .into(),
            gateway_kind: ServiceKind::TerminatingGateway,
            ca_file: linked.ca_file.clone(),
            cert_file: linked.cert_file.clone(),
            key_file: linked.key_file.clone(),
            sni: linked.sni.clone(),
            auto_host_rewrite: !linked.disable_auto_host_rewrite,
            ..Self::default()
        };
        entry.services.iter().map(row).collect()
    }

    /// Returns `true` if the row covers every service of a namespace.
    pub fn is_wildcard(&self) -> bool {
        self.service.name.is_wildcard()
    }

    /// Expands a wildcard row for the service `name`.
    pub fn expand_wildcard(&self, name: &ServiceName) -> Self {
        let service = CompoundServiceName { name: name.clone(), ..self.service.clone() };
        Self { service, from_wildcard: true, ..self.clone() }
    }
}
