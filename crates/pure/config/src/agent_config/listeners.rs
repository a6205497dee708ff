//! Addresses and ports of the client-facing listeners.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::ops::RangeInclusive;
use std::path::PathBuf;

use crate::address::{self, Address};
use crate::error::{AddressError, ConfigError};
use crate::read;
use crate::settings::Settings;
use crate::warning::Warning;

/// A listen address.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum ListenAddr {
    Tcp(SocketAddr),
    /// A Unix socket, configured as `unix:///path`.
    Unix(PathBuf),
}

/// Bind addresses of the client-facing listeners. An empty list disables the listener.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Listeners {
    /// `client_addr`: default addresses for all listeners.
    pub client_addrs: Vec<IpAddr>,
    /// HTTP API addresses, from `addresses.http` and `ports.http`. May include Unix sockets.
    pub http: Vec<ListenAddr>,
    /// HTTPS API addresses, from `addresses.https` and `ports.https`. May include Unix sockets.
    pub https: Vec<ListenAddr>,
    /// DNS addresses for both UDP and TCP, from `addresses.dns` and `ports.dns`.
    pub dns: Vec<SocketAddr>,
    /// Plaintext gRPC addresses, from `addresses.grpc` and `ports.grpc`. May include Unix sockets.
    pub grpc: Vec<ListenAddr>,
    /// gRPC TLS addresses, from `addresses.grpc_tls` and `ports.grpc_tls`. May include Unix
    /// sockets.
    pub grpc_tls: Vec<ListenAddr>,
}

/// Listener ports from the `ports` section. `None` means that the listener is disabled (configured
/// as `-1` or `0`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports {
    /// DNS port; 8600 by default.
    pub dns: Option<u16>,
    /// HTTP API port; 8500 by default.
    pub http: Option<u16>,
    /// HTTPS API port; disabled by default.
    pub https: Option<u16>,
    /// Plaintext gRPC port; disabled by default, 8502 in dev mode.
    pub grpc: Option<u16>,
    /// gRPC TLS port, which peers dial; 8503 by default on servers, disabled on clients.
    pub grpc_tls: Option<u16>,
    /// Server RPC port; 8300 by default. It cannot be disabled.
    pub server: u16,
    /// LAN gossip port; 8301 by default. It cannot be disabled.
    pub serf_lan: u16,
    /// WAN gossip port; 8302 by default.
    pub serf_wan: Option<u16>,
    /// Range of ports assigned to sidecars that are registered without a port (`sidecar_min_port`
    /// to `sidecar_max_port`); 21000 to 21255 by default.
    pub sidecar: Option<RangeInclusive<u16>>,
    /// Range of ports on which sidecars expose their services' checks (`expose_min_port` to
    /// `expose_max_port`); 21500 to 21755 by default.
    pub expose: Option<RangeInclusive<u16>>,
}

/// The default of `ports.grpc_tls` on servers.
const DEFAULT_SERVER_GRPC_TLS_PORT: u16 = 8503;

impl Ports {
    pub(super) fn build(settings: &Settings, server: bool) -> Result<Self, ConfigError> {
        let required =
            |key, flag| read::port(settings, key)?.ok_or(ConfigError::PortRequired { flag });
        let grpc_tls = match settings.int("ports.grpc_tls") {
            None if server => Some(DEFAULT_SERVER_GRPC_TLS_PORT),
            _ => read::port(settings, "ports.grpc_tls")?,
        };
        Ok(Self {
            dns: read::port(settings, "ports.dns")?,
            http: read::port(settings, "ports.http")?,
            https: read::port(settings, "ports.https")?,
            grpc: read::port(settings, "ports.grpc")?,
            grpc_tls,
            server: required("ports.server", "server-port")?,
            serf_lan: required("ports.serf_lan", "serf-lan-port")?,
            serf_wan: read::port(settings, "ports.serf_wan")?,
            sidecar: sidecar_range(settings)?,
            expose: expose_range(settings)?,
        })
    }
}

fn sidecar_range(settings: &Settings) -> Result<Option<RangeInclusive<u16>>, ConfigError> {
    let min = read::port(settings, "ports.sidecar_min_port")?;
    match min.zip(read::port(settings, "ports.sidecar_max_port")?) {
        Some((min, max)) if min > max => Err(ConfigError::SidecarPortRange { min, max }),
        range => Ok(range.map(|(min, max)| min..=max)),
    }
}

/// Reads the range for exposed checks. Earlier releases ignored both keys, so an inverted range is
/// not an error. It has no ports, which the agent reports when a check needs one.
fn expose_range(settings: &Settings) -> Result<Option<RangeInclusive<u16>>, ConfigError> {
    let min = read::port(settings, "ports.expose_min_port")?;
    Ok(min.zip(read::port(settings, "ports.expose_max_port")?).map(|(min, max)| min..=max))
}

impl Listeners {
    pub(super) fn build(
        settings: &Settings,
        ports: &Ports,
        warnings: &mut Vec<Warning>,
    ) -> Result<Self, ConfigError> {
        let client_addrs =
            address::parse_ip_list("client_addr", settings.text_or_empty("client_addr"))?;
        if client_addrs.is_empty() {
            warnings.push(Warning::NoClientAddress);
        }
        let addrs_for = |key, port| listen_addrs(settings, key, &client_addrs, port);
        let dns = addrs_for("addresses.dns", ports.dns)?
            .into_iter()
            .map(|address| match address {
                ListenAddr::Tcp(address) => Ok(address),
                ListenAddr::Unix(_) => Err(AddressError::Unix("DNS address")),
            })
            .collect::<Result<_, _>>()?;
        Ok(Self {
            http: addrs_for("addresses.http", ports.http)?,
            https: addrs_for("addresses.https", ports.https)?,
            dns,
            grpc: addrs_for("addresses.grpc", ports.grpc)?,
            grpc_tls: addrs_for("addresses.grpc_tls", ports.grpc_tls)?,
            client_addrs,
        })
    }

    /// Returns every listen address with its listener's display name.
    pub fn named_addrs(&self) -> impl Iterator<Item = (&'static str, ListenAddr)> {
        let dns = self.dns.iter().map(|address| ("DNS", ListenAddr::Tcp(*address)));
        let labeled = |name, list: &[ListenAddr]| {
            list.iter().cloned().map(move |a| (name, a)).collect::<Vec<_>>()
        };
        dns.chain(labeled("HTTP", &self.http))
            .chain(labeled("HTTPS", &self.https))
            .chain(labeled("gRPC", &self.grpc))
            .chain(labeled("gRPC-TLS", &self.grpc_tls))
    }
}

/// Returns the addresses configured under `key`, falling back to the `client_addr` addresses in
/// `client_addrs`. Returns an empty list if the port is disabled.
fn listen_addrs(
    settings: &Settings,
    key: &'static str,
    client_addrs: &[IpAddr],
    port: Option<u16>,
) -> Result<Vec<ListenAddr>, AddressError> {
    let configured = address::parse_list(key, settings.text_or_empty(key))?;
    let Some(port) = port else { return Ok(Vec::new()) };
    if configured.is_empty() {
        let listen = client_addrs.iter().map(|ip| ListenAddr::Tcp(SocketAddr::new(*ip, port)));
        return Ok(drop_covered_by_wildcard(listen.collect()));
    }
    let listen = configured.into_iter().map(|address| match address {
        Address::Ip(ip) => ListenAddr::Tcp(SocketAddr::new(ip, port)),
        Address::Unix(path) => ListenAddr::Unix(path),
    });
    Ok(drop_covered_by_wildcard(listen.collect()))
}

/// Removes TCP addresses that a wildcard address (`0.0.0.0` or `::`) in the list already covers.
fn drop_covered_by_wildcard(mut listen: Vec<ListenAddr>) -> Vec<ListenAddr> {
    let is_wildcard = |listen: &ListenAddr| match listen {
        ListenAddr::Tcp(address) => address.ip().is_unspecified(),
        ListenAddr::Unix(_) => false,
    };
    if let Some(wildcard) = listen.iter().find(|addr| is_wildcard(addr)).cloned() {
        listen.retain(|addr| *addr == wildcard || matches!(addr, ListenAddr::Unix(_)));
        listen.dedup();
    }
    listen
}

/// Formats as `127.0.0.1:8500` or `unix:///path`.
impl fmt::Display for ListenAddr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Tcp(address) => address.fmt(f),
            Self::Unix(path) => write!(f, "unix://{}", path.display()),
        }
    }
}
