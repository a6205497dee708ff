//! The `service-defaults` config entry.

mod destination;
mod rate_limits;
mod upstream;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use destination::Destination;
pub use rate_limits::{InstanceRateLimits, RateLimits, RouteRateLimits};
pub use upstream::{PassiveHealthCheck, UpstreamConfiguration, UpstreamLimits, UpstreamSettings};

use syntax::{
    decoder::{Fields, Problem},
    whitespace,
};

use super::{
    EntryTenancy, InvalidEntry,
    envoy_extension::{extension_problems, read_extensions},
    proxy_settings::ProxySettings,
    read_meta,
    settings::Part,
    validation::{meta_problems, reject, reject_all},
};
use crate::{Protocol, Str, catalog::EnvoyExtension, shape};

/// A `service-defaults` config entry, which sets defaults for a service's instances and their
/// inbound and outbound traffic.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ServiceDefaults {
    pub name: Str,
    pub protocol: Protocol,
    #[serde(flatten)]
    pub proxy: ProxySettings,
    /// SNI to use when connecting to a service outside the mesh.
    #[serde(rename = "ExternalSNI", skip_serializing_if = "str::is_empty")]
    pub external_sni: Str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub upstream_config: Option<UpstreamConfiguration>,
    /// Addresses of an external service reached through a terminating gateway.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub destination: Option<Destination>,
    /// Maximum number of concurrent inbound connections per proxy. Zero means unlimited.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub max_inbound_connections: i64,
    /// Timeout for connecting to the local service, in milliseconds. Zero selects the default.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub local_connect_timeout_ms: i64,
    /// Timeout for HTTP requests to the local service, in milliseconds. Zero selects the default.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub local_request_timeout_ms: i64,
    /// Maximum size of a request's headers, in KiB. Unset selects Envoy's default.
    #[serde(rename = "MaxRequestHeadersKB", skip_serializing_if = "Option::is_none")]
    pub max_request_headers_kb: Option<u32>,
    /// Strategy for balancing inbound connections across proxy threads: `""` or `exact_balance`.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub balance_inbound_connections: Str,
    /// Rate limits. As in Consul Community Edition, validation rejects an entry that sets this
    /// field.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub rate_limits: Option<RateLimits>,
    /// Extensions, in the order in which they are applied.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub envoy_extensions: Vec<EnvoyExtension>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub meta: BTreeMap<Str, Str>,
    #[serde(flatten)]
    pub tenancy: EntryTenancy,
    /// Raft index at creation.
    pub create_index: u64,
    /// Raft index of the last modification.
    pub modify_index: u64,
}

impl ServiceDefaults {
    pub(super) fn read(fields: &mut Fields<'_, '_>, problems: &mut Vec<Problem>) -> Self {
        Self {
            name: fields.text("Name"),
            protocol: fields.text("Protocol").into(),
            proxy: ProxySettings::read(fields),
            external_sni: fields.text("ExternalSNI"),
            upstream_config: fields.nested("UpstreamConfig", UpstreamConfiguration::parts),
            destination: fields.nested("Destination", Destination::parts),
            max_inbound_connections: fields.number("MaxInboundConnections"),
            local_connect_timeout_ms: fields.number("LocalConnectTimeoutMs"),
            local_request_timeout_ms: fields.number("LocalRequestTimeoutMs"),
            max_request_headers_kb: fields.optional_number("MaxRequestHeadersKB"),
            balance_inbound_connections: fields.text("BalanceInboundConnections"),
            rate_limits: fields.nested("RateLimits", RateLimits::parts),
            envoy_extensions: read_extensions(fields, problems),
            meta: read_meta(fields),
            tenancy: EntryTenancy::read(fields),
            create_index: 0,
            modify_index: 0,
        }
    }

    pub(super) fn normalize(&mut self) -> Result<(), InvalidEntry> {
        self.protocol = self.protocol.folded();
        if let Some(upstreams) = &mut self.upstream_config {
            upstreams.normalize();
        }
        match &*self.name {
            "" => return reject("Name is required"),
            "*" => {
                return reject(
                    "service-defaults name must be the name of a service, and not a wildcard",
                );
            }
            _ => {}
        }
        let mut problems = meta_problems(&self.meta);
        if !is_balance_strategy(&self.balance_inbound_connections) {
            let strategy = &self.balance_inbound_connections;
            problems.push(format!("invalid value for balance_inbound_connections: {strategy}"));
        }
        if matches!(self.protocol, Protocol::Other(_)) {
            let note = whitespace::hint_suffix(self.protocol.as_str());
            problems.push(format!("invalid value for protocol: {}{note}", self.protocol));
        }
        if self.upstream_config.is_some() && self.destination.is_some() {
            problems.push(
                "UpstreamConfig and Destination are mutually exclusive for service defaults"
                    .to_owned(),
            );
            return reject_all(&problems);
        }
        problems.extend(self.upstream_config.iter().flat_map(UpstreamConfiguration::problems));
        problems.extend(self.destination.iter().flat_map(Destination::problems));
        if self.rate_limits.is_some() {
            problems.push(
                "invalid rate_limits config. Rate limiting is a consul enterprise feature"
                    .to_owned(),
            );
        }
        problems.extend(extension_problems(&self.envoy_extensions));
        self.proxy.validate()?;
        reject_all(&problems)
    }
}

/// Returns `true` if `text` is a valid connection balancing strategy.
fn is_balance_strategy(text: &str) -> bool {
    matches!(text, "" | "exact_balance")
}
