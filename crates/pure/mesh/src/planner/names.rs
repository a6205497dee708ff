//! Consul's names for listeners, routes and clusters. Dashboards parse them.

use model::{
    FullName, Str, Tenancy,
    connect::{ServiceId, service_sni},
};

use crate::sidecar::BindAddress;

pub(super) const LOCAL_APP: &str = "local_app";
pub(super) const OUTBOUND_LISTENER: &str = "outbound_listener";

/// Returns `NAME:ADDRESS:PORT` or `NAME:PATH`. An IPv6 address has no brackets.
pub(super) fn listener(name: &str, address: &BindAddress) -> Str {
    match address {
        BindAddress::Tcp(tcp) => format!("{name}:{}:{}", tcp.address, tcp.port).into(),
        BindAddress::Unix { path, .. } => format!("{name}:{path}").into(),
    }
}

/// Returns `NAME`, `NAMESPACE/NAME` or `PARTITION/NAMESPACE/NAME`, whichever is shortest.
pub(super) fn qualified(tenancy: &Tenancy, name: &str) -> String {
    FullName::new("", tenancy, name).short().to_string()
}

/// Returns the prefix of a filter's statistics, in which Envoy allows no colon.
pub(super) fn stat_prefix(prefix: &str, name: &str) -> Str {
    format!("{prefix}{}", name.replace(':', "_")).into()
}

/// Returns the name of a named port's statistics or routes, given that of the default port. It adds
/// no dot, so that the labels of a statistic keep their positions.
pub(super) fn with_port(name: &str, port: &str) -> String {
    format!("{name}~{port}")
}

/// Returns the cluster name and SNI for one address of a service's `Destination`.
pub(super) fn destination(service: &ServiceId, address: &str) -> Str {
    format!("destination.{}.{}", address.replace([':', '.'], "-"), service_sni(service)).into()
}
