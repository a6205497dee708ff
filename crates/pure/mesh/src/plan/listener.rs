//! The listeners of a plan.

use std::{collections::BTreeSet, net::IpAddr, time::Duration};

use model::{
    PeerName, Str,
    config_entry::{MeshDirectionalTls, PrivateKey},
    connect::SpiffeId,
    intention::Service,
};
use serde::{Deserialize, Serialize};

use super::{Identity, http::Http};
use crate::{authorize::DefaultPolicy, jwt::Provider, rule::Rule, sidecar::BindAddress};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Listener {
    /// Consul's name, which ends with the address: `public_listener:0.0.0.0:21000`.
    pub name: Str,
    pub address: BindAddress,
    pub direction: Direction,
    /// The most specific match applies. A connection that matches no chain is closed.
    #[serde(serialize_with = "super::wire_chain::serialize_all")]
    pub filter_chains: Vec<FilterChain>,
    /// Maximum time for the ClientHello and the TLS handshake.
    pub handshake_timeout: Duration,
    /// Envoy's `exact_balance` of connections among its worker threads.
    pub balances_connections: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    Inbound,
    Outbound,
    Unspecified,
}

/// The handling of a listener's connections that satisfy `matching`. The `wire_chain` module
/// implements its encoding.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FilterChain {
    pub matching: ChainMatch,
    /// The [named port](model::mesh::port) that the ClientHello must select. Such a chain always
    /// follows one with the same `matching` and no port, which serves the callers that select none.
    /// A connection that selects any other port of that `matching` is closed.
    pub port: Option<Str>,
    /// `None` forwards the bytes as they arrive, whether or not they are encrypted.
    pub tls: Option<DownstreamTls>,
    /// Requires [`DownstreamTls::Mutual`].
    pub authorization: Option<Authorization>,
    /// Consul's prefix for the chain's statistics.
    pub stat_prefix: Str,
    pub max_connections: Option<u32>,
    /// HTTP requests, or else connections, per second. A burst may use one second's worth.
    pub max_rate: Option<u32>,
    /// The server names that peers with limits must send. Requires [`DownstreamTls::Mutual`].
    pub required_names: Vec<RequiredName>,
    pub forwarding: Forwarding,
}

impl FilterChain {
    pub const fn is_closed(&self) -> bool {
        matches!(self.forwarding, Forwarding::Closed { .. })
    }

    /// Returns a chain that matches every connection, without TLS or authorization.
    pub(crate) const fn plaintext(stat_prefix: Str, forwarding: Forwarding) -> Self {
        Self {
            matching: ChainMatch::Any,
            port: None,
            tls: None,
            authorization: None,
            stat_prefix,
            max_connections: None,
            max_rate: None,
            required_names: Vec::new(),
            forwarding,
        }
    }
}

/// The server names under which the callers of one remote partition are accepted.
///
/// A mesh gateway that passes TLS through applies limits by server name alone. Only the proxy that
/// verifies the caller can tell that it has used the name, and so the limits, of another peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct RequiredName {
    pub trust_domain: Str,
    /// In lowercase.
    pub partition: Str,
    /// The chain's peers with that trust domain and partition. Only their common roots are trusted,
    /// and those can sign any of their IDs.
    pub peers: BTreeSet<PeerName>,
    /// The ends of those peers' server names, in lowercase.
    pub suffixes: Vec<Str>,
}

impl RequiredName {
    /// Returns `true` if the caller with `uri` may not use `server_name`.
    pub fn denies(&self, uri: &str, server_name: &str) -> bool {
        let name = server_name.to_ascii_lowercase();
        let is_bound = matches!(SpiffeId::parse(uri), Some(SpiffeId::Service(id))
            if id.host.eq_ignore_ascii_case(&self.trust_domain) && id.partition == self.partition);
        is_bound && !self.suffixes.iter().any(|suffix| name.ends_with(&**suffix))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum ChainMatch {
    Any,
    /// Server names of the ClientHello, in lowercase and sorted.
    ServerNames(Vec<Str>),
    /// The original destination of a redirected connection. An empty list matches every address.
    Destination {
        addresses: Vec<IpAddr>,
        port: Option<u16>,
    },
    /// The server name, in lowercase, and the original port of a redirected TLS connection.
    ServerNameAndPort {
        name: Str,
        port: u16,
    },
    /// Client addresses with their prefix lengths.
    Source(Vec<(IpAddr, u8)>),
}

/// TLS that the proxy terminates.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DownstreamTls {
    /// Requires a client certificate from the local CA or from one of `peers`. See
    /// [`Plan::trust_for`](super::Plan::trust_for).
    Mutual { identity: Identity, peers: BTreeSet<PeerName> },
    /// An ingress listener, which asks for no client certificate.
    Server { identity: Identity, parameters: MeshDirectionalTls },
    /// An ingress listener whose certificate comes from the operator's SDS server.
    Sds { cluster: Str, resource: Str, parameters: MeshDirectionalTls },
    /// An API gateway's listener, which presents the certificate for the client's server name, or
    /// else the first.
    Certificates { certificates: Vec<Certificate>, parameters: MeshDirectionalTls },
}

/// A certificate from a config entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Certificate {
    /// Identifier of the config entry, in the form `KIND/PARTITION/NAMESPACE/NAME`.
    pub name: Str,
    pub source: CertificateSource,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CertificateSource {
    /// PEM text. A plan includes it only if the token that reads the plan may also read the
    /// `inline-certificate` entry.
    Inline { chain: Str, key: PrivateKey },
    /// Paths on the gateway's machine.
    Files { chain: Str, key: Str },
}

/// The intentions that decide each connection or, with [`Forwarding::Http`], each request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct Authorization {
    pub destination: Service,
    /// In precedence order.
    pub rules: Vec<Rule>,
    pub default: DefaultPolicy,
    /// The providers that `rules` name, in the order in which proxies try them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub jwt_providers: Vec<Provider>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Forwarding {
    /// An `idle_timeout` of `None` selects the proxy's default, and zero disables it.
    Tcp {
        cluster: Str,
        idle_timeout: Option<Duration>,
    },
    Http(Box<Http>),
    /// Closes every connection, because a protective setting cannot be enforced.
    Closed {
        reason: String,
    },
}
