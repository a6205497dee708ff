//! A TCP sidecar's service, addresses and upstreams, as flags and the released plan format describe
//! them.

use std::{fmt, time::Duration};

use model::{
    Node, NodeService, PeerName, ServiceKind, ServiceName, Str, Tenancy,
    acl::{
        Access::{Read, Write},
        Permission, Required, Resource,
    },
    catalog::{ConnectProxy, Upstream},
};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

/// Configuration of a service's sidecar proxy.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Sidecar {
    /// Service whose identity the proxy presents.
    pub service: ServiceName,
    /// Partition and namespace of the service.
    pub tenancy: Tenancy,
    /// Address on which other proxies connect; `None` for an outbound-only proxy.
    pub listen: Option<HostPort>,
    /// Address to which authorized connections are forwarded.
    pub application: ApplicationAddress,
    /// Timeout for connecting to the application.
    pub application_timeout: Duration,
    /// Timeout for the TLS handshake.
    pub handshake_timeout: Duration,
    /// Services that the application connects to through the proxy.
    pub upstreams: Vec<UpstreamSpec>,
}

/// A TCP address to listen on.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct HostPort {
    /// IP address or host name.
    pub address: Str,
    pub port: u16,
}

/// The listen address of an upstream.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(untagged)]
pub enum BindAddress {
    Tcp(HostPort),
    #[serde(rename_all = "PascalCase")]
    Unix {
        /// Path of the socket file.
        path: Str,
        /// File mode in octal; empty to use the umask.
        mode: Str,
    },
}

/// Address of the local application.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub enum ApplicationAddress {
    Tcp(HostPort),
    Unix(Str),
}

/// Configuration of one upstream: its destination and local listener.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct UpstreamSpec {
    /// Name of the destination service or prepared query.
    pub name: ServiceName,
    /// Partition and namespace of the destination. For a destination in a peer, the partition is
    /// the local partition that contains the peering.
    pub tenancy: Tenancy,
    /// Peer that the destination is imported from; empty for the local cluster.
    #[serde(default)]
    pub peer: PeerName,
    /// Datacenter of the destination; empty if unspecified.
    #[serde(default)]
    pub datacenter: Str,
    /// `true` if the destination is a prepared query.
    #[serde(default)]
    pub is_query: bool,
    /// Local address on which the proxy accepts connections for this upstream.
    pub listen: BindAddress,
    /// Timeout for connecting to one instance, including the handshake.
    pub connect_timeout: Duration,
}

pub(crate) const APPLICATION_TIMEOUT: Duration = Duration::from_secs(1);
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns the permissions that a plan in the released format requires: `service:write` on the
/// proxy's service, and then `service:read` on each local upstream service.
///
/// Imported upstreams need no additional permission. Prepared query upstreams need none either,
/// because their service is not known in advance; their results are filtered by ACLs instead.
pub(crate) fn plan_accesses<'w>(
    tenancy: &Tenancy,
    service: &ServiceName,
    upstreams: impl Iterator<Item = &'w UpstreamSpec>,
) -> impl Iterator<Item = ServiceAccess> {
    let access = |tenancy: &Tenancy, service: &ServiceName, is_write| ServiceAccess {
        tenancy: tenancy.clone(),
        service: service.clone(),
        is_write,
    };
    let upstreams = upstreams.filter(|upstream| upstream.peer.is_local() && !upstream.is_query);
    let reads = upstreams.map(move |upstream| access(&upstream.tenancy, &upstream.name, false));
    std::iter::once(access(tenancy, service, true)).chain(reads)
}

/// One permission on a service, in a form that can be sent to a client agent.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceAccess {
    tenancy: Tenancy,
    service: ServiceName,
    is_write: bool,
}

impl ServiceAccess {
    pub(crate) fn read(tenancy: &Tenancy, service: &ServiceName) -> Self {
        Self { tenancy: tenancy.clone(), service: service.clone(), is_write: false }
    }

    pub(crate) fn write(tenancy: &Tenancy, service: &ServiceName) -> Self {
        Self { is_write: true, ..Self::read(tenancy, service) }
    }

    pub fn required_permission(&self) -> Required {
        let access = if self.is_write { Write } else { Read };
        Permission::named(Resource::Service, access, &self.tenancy, self.service.as_shared())
    }
}

impl Sidecar {
    /// Returns the ACL permissions required to read this proxy's plan in the released format.
    pub fn required_permissions(&self) -> Required {
        let accesses = plan_accesses(&self.tenancy, &self.service, self.upstreams.iter());
        Required::All(accesses.map(|access| access.required_permission()).collect())
    }

    /// Builds the configuration from a registered instance. Returns `None` unless it is a
    /// `connect-proxy`.
    pub fn from_registration(node: &Node, service: &NodeService) -> Option<Self> {
        if service.kind != ServiceKind::ConnectProxy {
            return None;
        }
        let tenancy =
            Tenancy { partition: node.partition.clone(), namespace: service.namespace.clone() };
        let ConnectProxy { destination_service_name, config, upstreams, .. } = &service.proxy;
        let unspecified_address: Str = "0.0.0.0".into();
        let listen = HostPort {
            address: first_non_empty(&[
                &config_str(config, "bind_address"),
                &service.address,
                &unspecified_address,
            ]),
            port: config_number(config, "bind_port").unwrap_or(service.port),
        };
        Some(Self {
            service: destination_service_name.clone(),
            listen: (listen.port != 0).then_some(listen),
            application: application(&service.proxy),
            application_timeout: config_millis(
                config,
                "local_connect_timeout_ms",
                APPLICATION_TIMEOUT,
            ),
            handshake_timeout: config_millis(config, "handshake_timeout_ms", HANDSHAKE_TIMEOUT),
            upstreams: upstreams
                .iter()
                .filter_map(|upstream| UpstreamSpec::from_upstream(upstream, &tenancy))
                .collect(),
            tenancy,
        })
    }
}

impl UpstreamSpec {
    /// Creates an upstream for a local service in the default partition and namespace.
    pub fn local(name: &str, listen: HostPort) -> Self {
        Self {
            name: name.into(),
            tenancy: Tenancy::default(),
            peer: PeerName::local(),
            datacenter: "".into(),
            is_query: false,
            listen: BindAddress::Tcp(listen),
            connect_timeout: CONNECT_TIMEOUT,
        }
    }

    /// Converts an upstream from a proxy registration. `default_tenancy` applies if the upstream
    /// names no partition or namespace. Returns `None` if the upstream has neither a local port nor
    /// a socket path, as is allowed only for transparent proxies.
    pub fn from_upstream(upstream: &Upstream, default_tenancy: &Tenancy) -> Option<Self> {
        let listen = match (upstream.local_bind_port, &upstream.local_bind_socket_path) {
            (0, path) if path.is_empty() => return None,
            (0, path) => BindAddress::Unix {
                path: path.clone(),
                mode: upstream.local_bind_socket_mode.clone(),
            },
            (port, _) => BindAddress::Tcp(HostPort {
                address: first_non_empty(&[&upstream.local_bind_address, &"127.0.0.1".into()]),
                port,
            }),
        };
        Some(Self {
            name: upstream.destination_name.clone(),
            tenancy: Tenancy {
                partition: first_non_empty(&[
                    &upstream.destination_partition,
                    &default_tenancy.partition,
                ]),
                namespace: first_non_empty(&[
                    &upstream.destination_namespace,
                    &default_tenancy.namespace,
                ]),
            },
            peer: upstream.destination_peer.clone(),
            datacenter: upstream.datacenter.clone(),
            is_query: &*upstream.destination_type == "prepared_query",
            listen,
            connect_timeout: config_millis(&upstream.config, "connect_timeout_ms", CONNECT_TIMEOUT),
        })
    }
}

impl fmt::Display for HostPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.address.contains(':') {
            write!(f, "[{}]:{}", self.address, self.port)
        } else {
            write!(f, "{}:{}", self.address, self.port)
        }
    }
}

impl fmt::Display for BindAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix { path, .. } => f.write_str(path),
        }
    }
}

impl fmt::Display for UpstreamSpec {
    /// Formats as `db` or `db at peer east`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        if self.peer.is_local() { Ok(()) } else { write!(f, " at peer {}", self.peer) }
    }
}

impl fmt::Display for ApplicationAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => f.write_str(path),
        }
    }
}

fn application(proxy: &ConnectProxy) -> ApplicationAddress {
    if !proxy.local_service_socket_path.is_empty() {
        return ApplicationAddress::Unix(proxy.local_service_socket_path.clone());
    }
    ApplicationAddress::Tcp(HostPort {
        address: first_non_empty(&[&proxy.local_service_address, &"127.0.0.1".into()]),
        port: proxy.local_service_port,
    })
}

/// Returns the first non-empty string in `texts`, or an empty string if there is none.
fn first_non_empty(texts: &[&Str]) -> Str {
    let found = texts.iter().find(|text| !text.is_empty()).or_else(|| texts.last());
    found.map(|text| Str::clone(text)).unwrap_or_default()
}

fn config_str(config: &Map<String, Value>, key: &str) -> Str {
    config.get(key).and_then(Value::as_str).unwrap_or_default().into()
}

/// Reads a number from the proxy config. Numeric strings are also accepted.
fn config_number<N: TryFrom<u64>>(config: &Map<String, Value>, key: &str) -> Option<N> {
    let value = config.get(key)?;
    let number = value.as_u64().or_else(|| value.as_str()?.trim().parse().ok())?;
    N::try_from(number).ok()
}

/// Reads a duration in milliseconds from the proxy config, returning `default` if it is absent or
/// zero.
fn config_millis(config: &Map<String, Value>, key: &str, default: Duration) -> Duration {
    config_number(config, key).filter(|millis| *millis != 0).map_or(default, Duration::from_millis)
}
