//! Mutual TLS between services, with both ends identified by SPIFFE URI.

use std::{fmt, io, sync::Arc};

use model::{
    Secret, Str,
    config_entry::MeshDirectionalTls,
    connect::{ServiceId, SpiffeId},
    mesh::port::{ALPN_PREFIX, protocol_name},
    peering::TrustBundle,
    tenancy::DEFAULT,
};
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DistinguishedName, Error, OtherError,
    RootCertStore, ServerConfig, SupportedCipherSuite, SupportedProtocolVersion,
    client::{
        Resumption,
        danger::{ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{CryptoProvider, WebPkiSupportedAlgorithms},
    server::{
        NoServerSessionStorage, ParsedCertificate, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
    sign::{CertifiedKey, SingleCertAndKey},
};
use rustls_pki_types::{
    CertificateDer, IpAddr, Ipv4Addr, PrivateKeyDer, ServerName, UnixTime, pem::PemObject,
};
use x509_parser::extensions::GeneralName;

use crate::{
    cert_info,
    handshake_signature::verify_handshake_signatures,
    name_constraints, pem,
    tls::{self, TlsError},
};

/// A service's TLS identity: its certificate chain and private key.
#[derive(Clone)]
pub struct ServiceIdentity {
    certified: Arc<CertifiedKey>,
    uri: Arc<str>,
}

/// Options of a TLS configuration between proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// Versions and cipher suites from the `mesh` config entry. Unsupported ones are left out.
    pub parameters: MeshDirectionalTls,
    /// Application protocols, in order of preference.
    pub alpn: &'static [&'static [u8]],
    /// The named port that a client selects or a server serves, in lowercase. It replaces `alpn`.
    /// A client must call [`require_port`](crate::require_port) after the handshake.
    pub port: Option<Str>,
    /// Makes a server accept the local cluster's mesh gateways as clients. A peer's gateway is
    /// never accepted.
    pub accepts_local_gateway: bool,
}

impl TlsOptions {
    fn restrict(&self, mut provider: CryptoProvider) -> CryptoProvider {
        let MeshDirectionalTls { tls_min_version, tls_max_version, cipher_suites } =
            &self.parameters;
        provider.cipher_suites.retain(|suite| match suite {
            SupportedCipherSuite::Tls13(_) => {
                !matches!(&**tls_max_version, "TLSv1_0" | "TLSv1_1" | "TLSv1_2")
            }
            SupportedCipherSuite::Tls12(_) => {
                let is_listed = |name: &Str| suite.suite().as_str() == Some(name);
                &**tls_min_version != "TLSv1_3"
                    && !matches!(&**tls_max_version, "TLSv1_0" | "TLSv1_1")
                    && (cipher_suites.is_empty() || cipher_suites.iter().any(is_listed))
            }
        });
        provider
    }

    fn alpn_protocols(&self) -> Vec<Vec<u8>> {
        match &self.port {
            Some(port) => vec![protocol_name(port).into_bytes()],
            None => self.alpn.iter().map(|name| name.to_vec()).collect(),
        }
    }
}

/// Returns the TLS versions for which `provider` has a cipher suite.
fn versions(provider: &CryptoProvider) -> Vec<&'static SupportedProtocolVersion> {
    provider.cipher_suites.iter().map(SupportedCipherSuite::version).collect()
}

/// The reason for rejecting a peer's certificate. It is logged locally; the peer sees only a TLS
/// alert.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PeerCertRejection {
    /// The certificate does not have exactly one valid SPIFFE URI.
    #[error("the certificate does not contain exactly one SPIFFE URI")]
    NoIdentity,
    /// No trust bundle covers the certificate's trust domain and partition.
    #[error("{0:?} belongs to a cluster that is not trusted")]
    UntrustedCluster(String),
    /// The upstream server's SPIFFE URI is not an expected identity, or lies outside the trust
    /// domain of the bundle.
    #[error("the server identified as {0:?}, which is not the requested service")]
    UnexpectedIdentity(String),
}

impl ServiceIdentity {
    /// Parses a PEM certificate chain (leaf first) and its private key.
    ///
    /// # Errors
    /// Fails if the chain or key is malformed, if the leaf does not have exactly one URI SAN, or if
    /// the key does not match the leaf.
    pub fn new(chain_pem: &str, private_key: &Secret<String>) -> Result<Self, TlsError> {
        let chain: Vec<CertificateDer<'static>> = pem::parse_blocks(chain_pem)
            .filter(|block| block.label == pem::CERTIFICATE)
            .map(|block| block.contents.into())
            .collect();
        let key = PrivateKeyDer::from_pem_slice(private_key.expose().as_bytes())
            .map_err(|_| TlsError::Key)?;
        let uri = leaf_uri(&chain).ok_or(Error::NoCertificatesPresented)?;
        let certified = CertifiedKey::from_der(chain, key, &provider())?;
        Ok(Self { certified: Arc::new(certified), uri: uri.into() })
    }

    /// Returns the service's SPIFFE URI.
    pub fn uri(&self) -> &str {
        &self.uri
    }

    /// Builds the TLS server configuration for inbound connections.
    ///
    /// Clients must present a certificate that chains to one of `bundles`. A peer's bundle is
    /// accepted only for that peer's trust domain and exported partition. The local bundle, which
    /// has no peer name, is accepted for all partitions. Roots that cannot be parsed are skipped.
    ///
    /// The handshake only authenticates the client. The caller must authorize the identity that
    /// [`leaf_uri`] returns.
    ///
    /// # Errors
    /// Fails if rustls rejects the provider's cipher suites.
    pub fn server_config(&self, bundles: &[&TrustBundle]) -> Result<Arc<ServerConfig>, TlsError> {
        self.server_config_with(bundles, &TlsOptions::default())
    }

    /// Like [`Self::server_config`], with options.
    ///
    /// # Errors
    /// Fails if the options leave no TLS version with a cipher suite.
    pub fn server_config_with(
        &self,
        bundles: &[&TrustBundle],
        options: &TlsOptions,
    ) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = Arc::new(options.restrict(provider()));
        let clusters = bundles.iter().filter_map(|bundle| ClusterVerifier::new(bundle, &provider));
        let verifier = DownstreamVerifier {
            clusters: clusters.collect(),
            accepts_local_gateway: options.accepts_local_gateway,
            algorithms: provider.signature_verification_algorithms,
        };
        self.server_config_from(provider, Arc::new(verifier), options)
    }

    /// Builds a TLS server configuration that accepts only clients with one of the SPIFFE URIs in
    /// `ids`. It checks them exactly as [`Self::client_config`] checks a server.
    ///
    /// # Errors
    /// Fails if the bundle has no usable root, or the options leave no cipher suite.
    pub fn server_config_for(
        &self,
        bundle: &TrustBundle,
        ids: &[Str],
        options: &TlsOptions,
    ) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = Arc::new(options.restrict(provider()));
        let verifier = ExactVerifier::new(bundle, ids, &provider)?;
        self.server_config_from(provider, Arc::new(verifier), options)
    }

    fn server_config_from(
        &self,
        provider: Arc<CryptoProvider>,
        verifier: Arc<dyn ClientCertVerifier>,
        options: &TlsOptions,
    ) -> Result<Arc<ServerConfig>, TlsError> {
        let versions = versions(&provider);
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&versions)?
            .with_client_cert_verifier(verifier)
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&self.certified))));
        // Disable resumption, so that every connection is verified against the current roots.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        config.alpn_protocols = options.alpn_protocols();
        Ok(Arc::new(config))
    }

    /// Builds the TLS client configuration for an upstream that must present one of the SPIFFE URIs
    /// in `ids`.
    ///
    /// Only the roots of `bundle` are trusted, and only for the bundle's trust domain. Use [`sni`]
    /// to build the server name for the connection.
    ///
    /// # Errors
    /// Fails if the bundle has no usable root.
    pub fn client_config(
        &self,
        bundle: &TrustBundle,
        ids: &[Str],
    ) -> Result<Arc<ClientConfig>, TlsError> {
        self.client_config_with(bundle, ids, &TlsOptions::default())
    }

    /// Like [`Self::client_config`], with options.
    ///
    /// # Errors
    /// Also fails if the options leave no TLS version with a cipher suite.
    pub fn client_config_with(
        &self,
        bundle: &TrustBundle,
        ids: &[Str],
        options: &TlsOptions,
    ) -> Result<Arc<ClientConfig>, TlsError> {
        let provider = Arc::new(options.restrict(provider()));
        let verifier = ExactVerifier::new(bundle, ids, &provider)?;
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&provider))
            .with_protocol_versions(&versions(&provider))?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(
                &self.certified,
            ))));
        config.resumption = Resumption::disabled();
        config.alpn_protocols = options.alpn_protocols();
        if options.port.is_some() {
            config.alpn_protocols.push(ALPN_PREFIX.as_bytes().to_vec());
        }
        Ok(Arc::new(config))
    }
}

/// Compares only the certificates, because a certificate determines its key.
impl PartialEq for ServiceIdentity {
    fn eq(&self, other: &Self) -> bool {
        self.certified.cert == other.certified.cert
    }
}

impl Eq for ServiceIdentity {}

impl fmt::Debug for ServiceIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ServiceIdentity").field("uri", &self.uri).finish_non_exhaustive()
    }
}

/// Returns the URI SAN of a verified chain's leaf, if it has exactly one.
pub fn leaf_uri(chain: &[CertificateDer<'_>]) -> Option<String> {
    let certificate = cert_info::parse(chain.first()?).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    let mut uris = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let uri = uris.next()?;
    uris.next().is_none().then(|| uri.to_owned())
}

/// Repeats the check of [`ServiceIdentity::client_config`] on the `chain` of an open connection, as
/// of the time `at`.
///
/// # Errors
/// Fails if a handshake with `bundle` and `ids` would have rejected the chain.
pub fn verify_chain(
    chain: &[CertificateDer<'_>],
    bundle: &TrustBundle,
    ids: &[Str],
    at: UnixTime,
) -> Result<(), TlsError> {
    let (leaf, intermediates) = chain.split_first().ok_or(Error::NoCertificatesPresented)?;
    Ok(ExactVerifier::new(bundle, ids, &provider())?.verify(leaf, intermediates, at)?)
}

/// Returns the time at which a chain's leaf expires, in Unix seconds.
pub fn leaf_expiry(chain: &[CertificateDer<'_>]) -> Option<u64> {
    cert_info::parse(chain.first()?).ok()?.validity().not_after.timestamp().try_into().ok()
}

/// Converts an upstream's SNI string to a rustls server name.
///
/// If `name` is not a valid DNS name, returns a placeholder IP address, so that the handshake
/// carries no SNI. Sidecar proxies do not require SNI.
pub fn sni(name: &str) -> ServerName<'static> {
    let no_sni = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([127, 0, 0, 1])));
    ServerName::try_from(name.to_ascii_lowercase()).unwrap_or(no_sni)
}

/// Returns a message for a failed handshake. If a verifier rejected the certificate with a
/// [`PeerCertRejection`], that reason is returned. Otherwise the text of `error` is returned.
pub fn describe_handshake_error(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner {
        Some(Error::InvalidCertificate(CertificateError::Other(OtherError(reason)))) => {
            reason.to_string()
        }
        _ => error.to_string(),
    }
}

/// A client certificate verifier for the services of a single cluster.
#[derive(Debug)]
struct ClusterVerifier {
    trust_domain: Str,
    /// The partition whose services are accepted; `None` accepts all partitions.
    partition: Option<Str>,
    verifier: Arc<dyn ClientCertVerifier>,
}

/// Verifies the certificates of downstream clients.
#[derive(Debug)]
struct DownstreamVerifier {
    clusters: Vec<ClusterVerifier>,
    accepts_local_gateway: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Verifies a certificate whose identity is known in advance: that of an upstream server, or of the
/// gateway at the other end of a tunnel.
#[derive(Debug)]
struct ExactVerifier {
    roots: RootCertStore,
    trust_domain: Str,
    ids: Vec<Str>,
    /// Local service names are compared without regard to ASCII case, as in the catalog.
    is_local: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ClusterVerifier {
    fn new(bundle: &TrustBundle, provider: &Arc<CryptoProvider>) -> Option<Self> {
        let roots = Arc::new(build_bundle_root_store(bundle)?);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, Arc::clone(provider))
            .build()
            .ok()?;
        let partition = match &*bundle.exported_partition {
            _ if bundle.peer_name.is_empty() => None,
            "" => Some(DEFAULT.into()),
            _ => Some(bundle.exported_partition.clone()),
        };
        Some(Self { trust_domain: bundle.trust_domain.clone(), partition, verifier })
    }

    fn covers(&self, service: &ServiceId) -> bool {
        self.trust_domain.eq_ignore_ascii_case(&service.host)
            && self
                .partition
                .as_ref()
                .is_none_or(|partition| partition.eq_ignore_ascii_case(&service.partition))
    }
}

impl ClientCertVerifier for DownstreamVerifier {
    /// Returns no CA name hints, because the hints would reveal the trusted clusters to
    /// unauthenticated clients.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let uri = leaf_uri(std::slice::from_ref(leaf))
            .ok_or_else(|| rejection_error(PeerCertRejection::NoIdentity))?;
        let cluster = match SpiffeId::parse(&uri) {
            Some(SpiffeId::Service(service)) => {
                self.clusters.iter().find(|cluster| cluster.covers(&service))
            }
            Some(SpiffeId::MeshGateway(gateway)) if self.accepts_local_gateway => {
                self.clusters.iter().find(|cluster| {
                    cluster.partition.is_none()
                        && cluster.trust_domain.eq_ignore_ascii_case(&gateway.host)
                })
            }
            _ => return Err(rejection_error(PeerCertRejection::NoIdentity)),
        };
        let cluster =
            cluster.ok_or_else(|| rejection_error(PeerCertRejection::UntrustedCluster(uri)))?;
        cluster.verifier.verify_client_cert(leaf, intermediates, now)
    }

    verify_handshake_signatures!(algorithms: algorithms);
}

impl ExactVerifier {
    fn new(bundle: &TrustBundle, ids: &[Str], provider: &CryptoProvider) -> Result<Self, TlsError> {
        Ok(Self {
            roots: build_bundle_root_store(bundle).ok_or(TlsError::NoRoots)?,
            trust_domain: bundle.trust_domain.clone(),
            ids: ids.to_vec(),
            is_local: bundle.peer_name.is_empty(),
            algorithms: provider.signature_verification_algorithms,
        })
    }

    /// Requires the key usage of a server also from a client. A gateway's certificate has both.
    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Error> {
        let uri = leaf_uri(std::slice::from_ref(leaf))
            .ok_or_else(|| rejection_error(PeerCertRejection::NoIdentity))?;
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(leaf)?,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        // The expected IDs of imported services come from the peer, so also check the trust domain.
        // Otherwise the peer could claim an identity in the local trust domain.
        let (host, path) =
            split_spiffe_uri(&uri).ok_or_else(|| rejection_error(PeerCertRejection::NoIdentity))?;
        let is_same = |p: &str| p == path || (self.is_local && p.eq_ignore_ascii_case(path));
        let is_expected = |id: &Str| {
            split_spiffe_uri(id).is_some_and(|(h, p)| h.eq_ignore_ascii_case(host) && is_same(p))
        };
        if host.eq_ignore_ascii_case(&self.trust_domain) && self.ids.iter().any(is_expected) {
            Ok(())
        } else {
            Err(rejection_error(PeerCertRejection::UnexpectedIdentity(uri)))
        }
    }
}

impl ServerCertVerifier for ExactVerifier {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(leaf, intermediates, now).map(|()| ServerCertVerified::assertion())
    }

    verify_handshake_signatures!(algorithms: algorithms);
}

impl ClientCertVerifier for ExactVerifier {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(leaf, intermediates, now).map(|()| ClientCertVerified::assertion())
    }

    verify_handshake_signatures!(algorithms: algorithms);
}

/// Splits a SPIFFE URI into its trust domain and its path. Callers must compare the trust domain
/// case-insensitively.
fn split_spiffe_uri(uri: &str) -> Option<(&str, &str)> {
    let rest = uri.strip_prefix("spiffe://")?;
    Some(rest.split_at(rest.find('/').unwrap_or(rest.len())))
}

fn rejection_error(reason: PeerCertRejection) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(reason))))
}

/// Builds a root store from a trust bundle, or returns `None` if the bundle has no usable root.
/// Roots that cannot be parsed are skipped, so that one corrupt root does not block all traffic
/// with that cluster.
fn build_bundle_root_store(bundle: &TrustBundle) -> Option<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let blocks = bundle.root_pems.iter().flat_map(|text| pem::parse_blocks(text));
    roots.add_parsable_certificates(
        blocks.filter(|block| block.label == pem::CERTIFICATE).map(|block| block.contents.into()),
    );
    // Removing the URI constraints is safe, because the upstream and downstream verifiers both
    // accept only URIs in the bundle's trust domain.
    name_constraints::strip_satisfied_uri_constraints(&mut roots, &bundle.trust_domain);
    (!roots.is_empty()).then_some(roots)
}

/// Returns a crypto provider that prefers AES-128. Encryption accounts for half of a proxy's CPU
/// time, and AES-256 costs 25 % more than AES-128.
fn provider() -> CryptoProvider {
    let mut provider = tls::provider();
    let is_fast =
        |suite: &SupportedCipherSuite| suite.suite() == CipherSuite::TLS13_AES_128_GCM_SHA256;
    provider.cipher_suites.sort_by_key(|suite| !is_fast(suite));
    provider
}
