//! A service behind a gateway: what the gateway's config entry says, for one service.

use serde::{Deserialize, Serialize};

use crate::{
    ConfigEntry, Indexed, Str,
    catalog::{INGRESS_GATEWAY, ServiceName, TERMINATING_GATEWAY},
    config_entry::{
        IngressGateway, IngressListener, IngressService, LinkedService, TerminatingGateway,
    },
    mesh::discovery_chain::ServiceId,
    shape,
};

/// Stands for every service.
pub const ANY_SERVICE: &str = "*";

/// A row of `/v1/catalog/gateway-services/NAME`.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct GatewayService {
    /// The gateway.
    pub gateway: ServiceName,
    /// The service.
    pub service: ServiceName,
    /// `ingress-gateway` or `terminating-gateway`.
    pub gateway_kind: Str,
    /// Where callers from outside the mesh find it.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub port: i64,
    /// What they speak.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub protocol: Str,
    /// The hosts by which they mean it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<Str>,
    /// The CA that signed the certificate of a service outside the mesh.
    #[serde(rename = "CAFile", skip_serializing_if = "str::is_empty")]
    pub ca_file: Str,
    /// The gateway's certificate towards it.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub cert_file: Str,
    /// The key of that certificate.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub key_file: Str,
    /// The server name that is asked for.
    #[serde(rename = "SNI", skip_serializing_if = "str::is_empty")]
    pub sni: Str,
    /// Whether the entry names all services instead of this one.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub from_wildcard: bool,
    /// `service` if it is in the catalog, `destination` if only its defaults say where it is.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub service_kind: Str,
    /// Index of the creation of the gateway's entry.
    pub create_index: u64,
    /// Index of its last change.
    pub modify_index: u64,
    /// Whether requests get the host of the service in place of the one that the caller named.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub auto_host_rewrite: bool,
}

/// The services that the entry of a gateway names, with [`ANY_SERVICE`] among them where it means
/// all of a namespace. None for entries of other kinds.
pub fn behind_gateway(entry: &ConfigEntry) -> Vec<ServiceId> {
    match entry {
        ConfigEntry::IngressGateway(entry) => {
            let own = ServiceId::beside(&entry.tenancy, &entry.name);
            let all = entry.listeners.iter().flat_map(|listener| listener.services.iter());
            all.map(|to| own.or(&to.partition, &to.namespace, &to.name)).collect()
        }
        ConfigEntry::TerminatingGateway(entry) => {
            let own = ServiceId::beside(&entry.tenancy, &entry.name);
            let all = entry.services.iter();
            all.map(|to| own.or(&to.partition, &to.namespace, &to.name)).collect()
        }
        _ => Vec::new(),
    }
}

impl GatewayService {
    /// What the entry of a gateway says, service by service. Nothing for entries of other kinds.
    pub fn named_by(entry: &ConfigEntry) -> Vec<Self> {
        let (create_index, modify_index) = entry.indexes();
        let mut rows = match entry {
            ConfigEntry::IngressGateway(entry) => Self::behind(entry),
            ConfigEntry::TerminatingGateway(entry) => Self::beyond(entry),
            _ => Vec::new(),
        };
        for row in &mut rows {
            (row.create_index, row.modify_index) = (create_index, modify_index);
        }
        rows
    }

    /// The services that callers from outside the mesh reach.
    fn behind(entry: &IngressGateway) -> Vec<Self> {
        let own = ServiceId::beside(&entry.tenancy, &entry.name);
        let all = entry.listeners.iter();
        let all = all.flat_map(|listener| listener.services.iter().map(move |to| (listener, to)));
        let row = |(listener, to): (&IngressListener, &IngressService)| Self {
            gateway: own.clone().into(),
            service: own.or(&to.partition, &to.namespace, &to.name).into(),
            gateway_kind: INGRESS_GATEWAY.into(),
            port: listener.port,
            protocol: listener.protocol.clone(),
            hosts: to.hosts.to_vec(),
            ..Self::default()
        };
        all.map(row).collect()
    }

    /// The services outside the mesh.
    fn beyond(entry: &TerminatingGateway) -> Vec<Self> {
        let own = ServiceId::beside(&entry.tenancy, &entry.name);
        let row = |to: &LinkedService| Self {
            gateway: own.clone().into(),
            service: own.or(&to.partition, &to.namespace, &to.name).into(),
            gateway_kind: TERMINATING_GATEWAY.into(),
            ca_file: to.ca_file.clone(),
            cert_file: to.cert_file.clone(),
            key_file: to.key_file.clone(),
            sni: to.sni.clone(),
            auto_host_rewrite: !to.disable_auto_host_rewrite,
            ..Self::default()
        };
        entry.services.iter().map(row).collect()
    }

    /// Whether it stands for every service of a namespace.
    pub fn is_wildcard(&self) -> bool {
        &*self.service.name == ANY_SERVICE
    }

    /// The row for one of the services that this one stands for.
    pub fn for_one(&self, name: &Str) -> Self {
        let service = ServiceName { name: name.clone(), ..self.service.clone() };
        Self { service, from_wildcard: true, ..self.clone() }
    }
}
