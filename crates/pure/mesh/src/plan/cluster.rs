//! The clusters of a plan, in Envoy's sense: groups of endpoints that are called in the same way.

use std::time::Duration;

use model::{
    PeerName, Str,
    catalog::Locality,
    config_entry::{LoadBalancer, PassiveHealthCheck, UpstreamLimits},
};
use serde::{Deserialize, Serialize};

use super::{
    Identity,
    endpoints::{Endpoints, EndpointsQuery},
};
use crate::sidecar::ApplicationAddress;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Cluster {
    /// The destination as users name it, for messages: `db at peer east`.
    pub description: Str,
    pub discovery: Discovery,
    pub protocol: Protocol,
    /// TLS that the proxy originates. With `None`, the proxy forwards the bytes unchanged.
    pub tls: Option<UpstreamTls>,
    /// The [named port](model::mesh::port) that the handshake must select. Requires
    /// [`UpstreamTls::Mutual`], unless the cluster is static and has no endpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub port: Option<Str>,
    /// Timeout for connecting to an endpoint, including the TLS handshake.
    pub connect_timeout: Duration,
    /// `false` if `connect_timeout` is a default, so that the built-in proxy may fail over sooner.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_timeout_configured: bool,
    /// Set for the built-in proxy if a terminating gateway links the service.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_terminating_gateway: bool,
    pub load_balancer: Option<LoadBalancer>,
    pub limits: Option<UpstreamLimits>,
    pub passive_health_check: Option<PassiveHealthCheck>,
    /// If set, calls go only to the healthy endpoints that are nearest to this locality.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub preferred_locality: Option<Locality>,
    /// Set for a member of a failover cluster whose peer is disconnected, so that the health of its
    /// endpoints is outdated. Such members are listed last.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_last_resort: bool,
    #[serde(default, skip_serializing_if = "Transport::is_direct")]
    pub transport: Transport,
    /// Makes the built-in proxy reset a connection whose endpoint ends TLS without `close_notify`.
    /// A site may ask for it, because its HTTP proxy may end a connection cleanly at any point.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub requires_close_notify: bool,
    /// Makes Envoy ping its HTTP/2 connections. Requires `envoy_http2_keepalive`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_http2_keepalive: bool,
}

/// The way in which a cluster's connections leave the proxy. Envoy gets only `Direct`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Transport {
    #[default]
    Direct,
    /// Through the HTTP proxy of the gateway's environment, if it has one for the endpoint.
    /// Calls to an imported service share a forward tunnel if its hub accepts one.
    ForwardProxy,
    /// As a stream in a tunnel of the peering with this local ID. The cluster has no endpoints.
    Tunnel(Str),
}

impl Transport {
    pub const fn is_direct(&self) -> bool {
        matches!(self, Self::Direct)
    }
}

/// The source of a cluster's endpoints.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Discovery {
    Query(EndpointsQuery),
    /// Endpoints that are part of the plan. If the cluster cannot be called, the list is empty and
    /// its error gives the reason.
    Static(Endpoints),
    Application(ApplicationAddress),
    /// Other clusters, none of which is a failover cluster. The first with a healthy endpoint is
    /// used, with its own settings.
    Failover(Vec<Str>),
    /// The address that a redirected connection was sent to.
    OriginalDestination,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Protocol {
    Tcp,
    Http,
    Http2,
    Grpc,
}

/// TLS that the proxy originates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UpstreamTls {
    Mutual {
        identity: Identity,
        /// The peer whose roots verify the server; empty for the local roots.
        peer: PeerName,
        /// The server name to send, in lowercase.
        sni: Str,
        /// The server's certificate must have one of these URIs. Never empty. Local IDs are
        /// compared without regard to ASCII case, as the catalog compares service names.
        spiffe_ids: Vec<Str>,
    },
    /// Files on a terminating gateway's machine. Empty strings are unset, except `ca_file`.
    Files { ca_file: Str, cert_file: Str, key_file: Str, sni: Str },
}

impl Cluster {
    /// The default of Consul's Envoy clusters and discovery chains.
    pub const DEFAULT_CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

    /// Creates a TCP cluster without TLS.
    pub const fn new(description: Str, discovery: Discovery) -> Self {
        Self {
            description,
            discovery,
            protocol: Protocol::Tcp,
            tls: None,
            port: None,
            connect_timeout: Self::DEFAULT_CONNECT_TIMEOUT,
            is_timeout_configured: false,
            has_terminating_gateway: false,
            load_balancer: None,
            limits: None,
            passive_health_check: None,
            preferred_locality: None,
            is_last_resort: false,
            requires_close_notify: false,
            has_http2_keepalive: false,
            transport: Transport::Direct,
        }
    }

    pub(crate) const fn configure_timeout(&mut self, timeout: Option<Duration>) {
        if let Some(timeout) = timeout {
            self.connect_timeout = timeout;
            self.is_timeout_configured = true;
        }
    }
}

impl From<&model::Protocol> for Protocol {
    /// Like Consul, ignores case and treats an unknown protocol as TCP.
    fn from(protocol: &model::Protocol) -> Self {
        match protocol.folded() {
            model::Protocol::Http => Self::Http,
            model::Protocol::Http2 => Self::Http2,
            model::Protocol::Grpc => Self::Grpc,
            model::Protocol::Unset | model::Protocol::Tcp | model::Protocol::Other(_) => Self::Tcp,
        }
    }
}

impl Protocol {
    /// Parses the `protocol` key of an opaque `Config`.
    pub fn from_name(name: &str) -> Self {
        Self::from(&model::Protocol::from(name))
    }

    pub const fn is_http(self) -> bool {
        !matches!(self, Self::Tcp)
    }
}
