//! TLS configuration for the HTTPS and gRPC listeners, optionally with operator-provided
//! certificates.

use std::{fmt, sync::Arc};

use arc_swap::ArcSwap;
use aws_lc_rs::digest::{SHA256, digest};
use rustls::{
    ServerConfig, SupportedCipherSuite,
    crypto::CryptoProvider,
    server::{NoServerSessionStorage, ResolvesServerCert},
    version,
};

use crate::{
    client_verifier::CaFileClientVerifier,
    operator::{ClientCaBundle, OperatorIdentity},
    tls::{self, PeeringCertificate, TlsError},
};

/// The operator's TLS settings for one listener.
#[derive(Clone, Debug, Default)]
pub struct ListenerSettings {
    /// The certificate to present. If `None`, the listener presents the server certificate issued
    /// by the cluster's CA.
    pub identity: Option<OperatorIdentity>,
    /// CAs that client certificates must chain to. `None` disables client authentication.
    pub client_ca: Option<ClientCaBundle>,
    /// Disables TLS 1.2.
    pub tls13_only: bool,
    /// IANA names of the TLS 1.2 cipher suites to enable. An empty list enables all supported
    /// suites.
    pub cipher_suites: Vec<&'static str>,
}

/// TLS server configurations for the HTTPS and gRPC listeners, built but not yet installed.
#[derive(Clone)]
pub struct ListenerConfigs {
    https: Arc<ServerConfig>,
    grpc: Arc<GrpcConfigs>,
}

struct GrpcConfigs {
    /// Configuration for the peering server name. It presents the cluster's certificate and
    /// requests no client certificate.
    peering: Arc<ServerConfig>,
    /// Configuration for all other server names.
    non_peering: Arc<ServerConfig>,
    /// SHA-256 hash of the operator's certificate, if there is one.
    fingerprint: Option<[u8; 32]>,
}

/// The active TLS configurations of the HTTPS and gRPC listeners. They can be replaced at runtime.
pub struct ListenerTls {
    certificate: Arc<PeeringCertificate>,
    current: ArcSwap<ListenerConfigs>,
}

impl ListenerConfigs {
    /// Builds the configurations of the HTTPS and gRPC listeners. `certificate` is the server
    /// certificate issued by the cluster's CA.
    ///
    /// # Errors
    /// Fails if no usable cipher suite is enabled, or if a listener's set of client CAs is empty.
    pub fn new(
        https: &ListenerSettings,
        grpc: &ListenerSettings,
        certificate: &Arc<PeeringCertificate>,
    ) -> Result<Self, TlsError> {
        let peering_settings = ListenerSettings { identity: None, client_ca: None, ..grpc.clone() };
        Ok(Self {
            https: server_config(https, certificate, &[tls::ALPN_H2, b"http/1.1"])?,
            grpc: Arc::new(GrpcConfigs {
                peering: server_config(&peering_settings, certificate, &[tls::ALPN_H2])?,
                non_peering: server_config(grpc, certificate, &[tls::ALPN_H2])?,
                fingerprint: grpc.identity.as_ref().and_then(fingerprint),
            }),
        })
    }
}

impl ListenerTls {
    /// Installs `configs`, which must have been built with the same `certificate`.
    pub fn new(certificate: Arc<PeeringCertificate>, configs: ListenerConfigs) -> Self {
        Self { certificate, current: ArcSwap::from_pointee(configs) }
    }

    /// Replaces the configurations for future handshakes. Established connections are unaffected.
    pub fn replace(&self, configs: ListenerConfigs) {
        self.current.store(Arc::new(configs));
    }

    /// Returns the current HTTPS configuration, which offers `h2` and `http/1.1`.
    pub fn https(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.current.load().https)
    }

    /// Returns the gRPC configuration for the SNI `server_name`.
    ///
    /// The peering server name always gets the cluster's certificate and no client authentication,
    /// because peers cannot be given a client certificate.
    pub fn grpc(&self, server_name: Option<&str>) -> Arc<ServerConfig> {
        let current = self.current.load();
        let is_peer = server_name.is_some_and(|name| self.certificate.matches_server_name(name));
        Arc::clone(if is_peer { &current.grpc.peering } else { &current.grpc.non_peering })
    }

    /// Returns the SHA-256 hash of the operator's certificate for gRPC.
    pub fn grpc_fingerprint(&self) -> Option<[u8; 32]> {
        self.current.load().grpc.fingerprint
    }

    /// Returns `true` if [`Self::grpc`] presents the cluster's certificate for `server_name`.
    pub fn uses_peering_certificate(&self, server_name: Option<&str>) -> bool {
        self.grpc_fingerprint().is_none()
            || server_name.is_some_and(|name| self.certificate.matches_server_name(name))
    }
}

fn fingerprint(identity: &OperatorIdentity) -> Option<[u8; 32]> {
    digest(&SHA256, identity.certified.cert.first()?).as_ref().try_into().ok()
}

fn server_config(
    settings: &ListenerSettings,
    certificate: &Arc<PeeringCertificate>,
    protocols: &[&[u8]],
) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = Arc::new(provider_with_suites(&settings.cipher_suites));
    let versions: &[_] =
        if settings.tls13_only { &[&version::TLS13] } else { &[&version::TLS13, &version::TLS12] };
    let builder = ServerConfig::builder_with_provider(provider).with_protocol_versions(versions)?;
    let builder = match &settings.client_ca {
        None => builder.with_no_client_auth(),
        Some(authority) => {
            let verifier =
                CaFileClientVerifier::new(authority, false).map_err(|_| TlsError::NoRoots)?;
            builder.with_client_cert_verifier(Arc::new(verifier))
        }
    };
    let resolver: Arc<dyn ResolvesServerCert> = match &settings.identity {
        Some(identity) => identity.resolver(),
        None => Arc::<PeeringCertificate>::clone(certificate),
    };
    let mut config = builder.with_cert_resolver(resolver);
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    // Disable resumption, so that every client receives the current certificate and every client
    // certificate is verified.
    config.session_storage = Arc::new(NoServerSessionStorage {});
    config.send_tls13_tickets = 0;
    Ok(Arc::new(config))
}

/// Returns a crypto provider with all TLS 1.3 cipher suites and the TLS 1.2 suites listed in
/// `names`. If `names` is empty, all TLS 1.2 suites are enabled.
pub(crate) fn provider_with_suites(names: &[&str]) -> CryptoProvider {
    let mut provider = tls::provider();
    let is_enabled = |suite: &SupportedCipherSuite| {
        let name = suite.suite().as_str();
        suite.tls13().is_some() || name.is_some_and(|name| names.contains(&name))
    };
    if !names.is_empty() {
        provider.cipher_suites.retain(is_enabled);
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
