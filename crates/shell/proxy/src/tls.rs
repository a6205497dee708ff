//! The TLS configurations of filter chains and clusters.
//!
//! Each is built on its first use, so a gateway pays only for the exports that are called. Two are
//! equal if their inputs are, which lets an update keep those that it does not affect.

use std::{
    collections::HashMap,
    sync::{Arc, OnceLock},
};

use mesh::{
    Trust, builtin,
    plan::{DownstreamTls, FilterChain, Forwarding, Identity, Plan, Protocol, UpstreamTls},
};
use model::{Str, peering::TrustBundle};
use pki::{ServiceIdentity, TlsOptions};
use rustls::{
    ClientConfig, ServerConfig,
    pki_types::{DnsName, ServerName},
};

const H2: &[u8] = b"h2";
const HTTP_1: &[u8] = b"http/1.1";
pub(crate) const NO_LEAF: &str = "the proxy has no leaf certificate: its token needs service:write \
    on the service, or mesh:write for a mesh gateway; see also the agent's log";
pub(crate) const NOT_A_DNS_NAME: &str = "the built-in proxy supports only server names that are \
    DNS names; name the service with at most 63 letters, digits, - and _";

/// The leaf certificates that the proxy has obtained.
pub(crate) type Leaves = HashMap<Identity, ServiceIdentity>;

/// Returns `true` if rustls can send and receive `name` as a server name.
pub(crate) fn is_dns_name(name: &str) -> bool {
    DnsName::try_from(name).is_ok()
}

/// A configuration that is built on first use, or the error from building it. All values compare
/// equal, so that a containing struct is compared by its inputs only.
#[derive(Debug)]
struct LazyConfig<C>(OnceLock<Result<Arc<C>, String>>);

impl<C> LazyConfig<C> {
    const fn new() -> Self {
        Self(OnceLock::new())
    }

    fn get(&self, build: impl FnOnce() -> Result<Arc<C>, String>) -> Result<Arc<C>, String> {
        self.0.get_or_init(build).clone()
    }
}

impl<C> PartialEq for LazyConfig<C> {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

/// TLS that a filter chain terminates.
#[derive(Debug, PartialEq)]
pub(crate) struct ServerTls {
    leaf: Option<ServiceIdentity>,
    clients: Trust,
    options: TlsOptions,
    built: LazyConfig<ServerConfig>,
}

impl ServerTls {
    /// Returns `None` unless the chain has mutual TLS. A chain with any other TLS is closed.
    pub(crate) fn new(plan: &Plan, chain: &FilterChain, leaves: &Leaves) -> Option<Self> {
        let Some(DownstreamTls::Mutual { identity, peers }) = &chain.tls else { return None };
        let leaf = leaves.get(identity);
        let clients = plan.trust_for(peers);
        let parameters = builtin::tls_parameters(plan.tls.incoming.as_ref());
        let alpn = match &chain.forwarding {
            Forwarding::Http(http) if http.protocol == Protocol::Http => &[HTTP_1, H2][..],
            Forwarding::Http(_) => &[H2, HTTP_1],
            Forwarding::Tcp { .. } | Forwarding::Closed { .. } => &[],
        };
        // A gateway names the caller in a header, so only HTTP authorization can admit its calls.
        let accepts_local_gateway = !alpn.is_empty() && chain.authorization.is_some();
        let options =
            TlsOptions { parameters, alpn, port: chain.port.clone(), accepts_local_gateway };
        Some(Self { leaf: leaf.cloned(), clients, options, built: LazyConfig::new() })
    }

    pub(crate) fn local_uri(&self) -> Option<&str> {
        self.leaf.as_ref().map(ServiceIdentity::uri)
    }

    pub(crate) fn config(&self) -> Result<Arc<ServerConfig>, String> {
        self.built.get(|| {
            let leaf = self.leaf.as_ref().ok_or(NO_LEAF)?;
            let bundles = self.clients.inbound_bundles();
            let config =
                leaf.server_config_with(&bundles.iter().collect::<Vec<_>>(), &self.options);
            config.map_err(|error| error.to_string())
        })
    }
}

/// TLS that a cluster originates.
#[derive(Debug, PartialEq)]
pub(crate) struct ClientTls {
    /// The leaf and the server's roots, or the reason that one is missing.
    credentials: Result<(ServiceIdentity, Arc<TrustBundle>), String>,
    sni: Str,
    spiffe_ids: Vec<Str>,
    options: TlsOptions,
    built: LazyConfig<ClientConfig>,
}

impl ClientTls {
    pub(crate) fn new(plan: &Plan, tls: &UpstreamTls, port: Option<Str>, leaves: &Leaves) -> Self {
        let (credentials, sni, spiffe_ids) = match tls {
            UpstreamTls::Mutual { identity, peer, sni, spiffe_ids } => {
                let bundle = plan.trust.upstream_bundle(peer);
                let credentials = match (leaves.get(identity), bundle) {
                    (Some(leaf), Some(bundle)) => Ok((leaf.clone(), Arc::clone(bundle))),
                    (None, _) => Err(NO_LEAF),
                    (_, None) => Err("no trusted roots to verify its instances"),
                };
                (credentials, sni, spiffe_ids.clone())
            }
            UpstreamTls::Files { sni, .. } => (Err(builtin::TLS_FROM_FILES), sni, Vec::new()),
        };
        let credentials = credentials.map_err(str::to_owned);
        let parameters = builtin::tls_parameters(plan.tls.outgoing.as_ref());
        let options = TlsOptions { parameters, port, ..TlsOptions::default() };
        Self { credentials, sni: sni.clone(), spiffe_ids, options, built: LazyConfig::new() }
    }

    /// Returns the reason that no connection can be made.
    pub(crate) fn problem(&self) -> Option<&str> {
        self.credentials.as_ref().err().map(String::as_str)
    }

    /// Returns `false` if the handshake carries no server name, which only a gateway requires.
    pub(crate) fn sends_server_name(&self) -> bool {
        is_dns_name(&self.sni)
    }

    pub(crate) fn server_name(&self) -> ServerName<'static> {
        pki::sni(&self.sni)
    }

    pub(crate) fn config(&self) -> Result<Arc<ClientConfig>, String> {
        self.built.get(|| {
            let (leaf, bundle) = self.credentials.as_ref().map_err(String::clone)?;
            let config = leaf.client_config_with(bundle, &self.spiffe_ids, &self.options);
            config.map_err(|error| error.to_string())
        })
    }
}
