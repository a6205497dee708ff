//! TLS of the listeners whose certificates the operator may choose: the HTTPS API and gRPC.

use std::{fmt, sync::Arc};

use arc_swap::ArcSwap;
use rustls::{
    ServerConfig, SupportedCipherSuite,
    crypto::CryptoProvider,
    server::{NoServerSessionStorage, ResolvesServerCert, WebPkiClientVerifier},
    version,
};

use crate::{
    client_verifier::TrustedClients,
    operator::{ClientAuthority, OperatorIdentity},
    tls::{self, PeeringCertificate, TlsError},
};

/// What the operator says of one listener.
#[derive(Clone, Debug, Default)]
pub struct ListenerRules {
    /// The certificate to show; the cluster's own when there is none.
    pub identity: Option<OperatorIdentity>,
    /// Clients must show a certificate of one of these authorities. `None` lets all in.
    pub clients: Option<ClientAuthority>,
    /// TLS 1.3 only, instead of 1.2 as well.
    pub only_tls13: bool,
    /// IANA names of the suites of TLS 1.2 to offer; empty for all.
    pub cipher_suites: Vec<&'static str>,
}

/// The TLS of both listeners, made but not in force yet.
#[derive(Clone)]
pub struct ListenerConfigs {
    https: Arc<ServerConfig>,
    grpc: Arc<GrpcConfigs>,
}

struct GrpcConfigs {
    /// For the peering server name: the cluster's certificate, and none asked for.
    peering: Arc<ServerConfig>,
    /// For every other name.
    others: Arc<ServerConfig>,
}

/// The TLS of both listeners, replaceable while connections go on.
pub struct ListenerTls {
    certificate: Arc<PeeringCertificate>,
    current: ArcSwap<ListenerConfigs>,
}

impl ListenerConfigs {
    /// Sets up both listeners; `certificate` is the cluster's own.
    ///
    /// # Errors
    /// When the cipher suites leave nothing to talk with, or the authorities are none.
    pub fn new(
        https: &ListenerRules,
        grpc: &ListenerRules,
        certificate: &Arc<PeeringCertificate>,
    ) -> Result<Self, TlsError> {
        let peers = ListenerRules { identity: None, clients: None, ..grpc.clone() };
        Ok(Self {
            https: server_config(https, certificate, &[tls::H2, b"http/1.1"])?,
            grpc: Arc::new(GrpcConfigs {
                peering: server_config(&peers, certificate, &[tls::H2])?,
                others: server_config(grpc, certificate, &[tls::H2])?,
            }),
        })
    }
}

impl ListenerTls {
    /// Puts `configs` in force, which were made with the same `certificate`.
    pub fn new(certificate: Arc<PeeringCertificate>, configs: ListenerConfigs) -> Self {
        Self { certificate, current: ArcSwap::from_pointee(configs) }
    }

    /// Puts others in force, from the next handshake on; connections that stand are not touched.
    pub fn replace(&self, configs: ListenerConfigs) {
        self.current.store(Arc::new(configs));
    }

    /// For the next handshake of the HTTPS API; `h2` and `http/1.1` are offered.
    pub fn https(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().https)
    }

    /// For a gRPC handshake in which the client asks for `server_name`. Whoever asks for the
    /// peering server name sees the cluster's certificate and shows none: there is no way to give a
    /// peer one.
    pub fn grpc(&self, server_name: Option<&str>) -> Arc<ServerConfig> {
        let current = self.current.load();
        let is_peer = server_name.is_some_and(|name| self.certificate.is_for(name));
        Arc::clone(if is_peer { &current.grpc.peering } else { &current.grpc.others })
    }
}

fn server_config(
    rules: &ListenerRules,
    certificate: &Arc<PeeringCertificate>,
    protocols: &[&[u8]],
) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = Arc::new(provider(&rules.cipher_suites));
    let versions: &[_] =
        if rules.only_tls13 { &[&version::TLS13] } else { &[&version::TLS13, &version::TLS12] };
    let builder = ServerConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(versions)?;
    let builder = match &rules.clients {
        None => builder.with_no_client_auth(),
        Some(authority) => {
            let roots = Arc::new(authority.roots.clone());
            let verifier = WebPkiClientVerifier::builder_with_provider(roots, provider).build();
            builder.with_client_cert_verifier(Arc::new(TrustedClients {
                signed: verifier.map_err(|_| TlsError::NoRoots)?,
                shown: authority.certificates.clone(),
            }))
        }
    };
    let shown: Arc<dyn ResolvesServerCert> = match &rules.identity {
        Some(identity) => identity.resolver(),
        None => Arc::<PeeringCertificate>::clone(certificate),
    };
    let mut config = builder.with_cert_resolver(shown);
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    // Every connection sees the current certificate, and has its own verified.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// All suites of TLS 1.3, and of TLS 1.2 those that are named; all when none is.
fn provider(names: &[&str]) -> CryptoProvider {
    let mut provider = tls::provider();
    let named = |suite: &SupportedCipherSuite| {
        let name = suite.suite().as_str();
        suite.tls13().is_some() || name.is_some_and(|name| names.contains(&name))
    };
    if !names.is_empty() {
        provider.cipher_suites.retain(named);
    }
    provider
}

impl fmt::Debug for ListenerConfigs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerConfigs").finish_non_exhaustive()
    }
}

impl fmt::Debug for ListenerTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ListenerTls").finish_non_exhaustive()
    }
}
