//! TLS between services: both ends show a certificate, and each is known by its SPIFFE URI.

use std::{fmt, io, sync::Arc};

use model::{
    Secret, Str,
    connect::{ServiceId, SpiffeId},
    peering::TrustBundle,
    tenancy::DEFAULT,
};
use rustls::{
    CertificateError, CipherSuite, ClientConfig, DigitallySignedStruct, DistinguishedName, Error,
    OtherError, RootCertStore, ServerConfig, SignatureScheme,
    client::{
        Resumption,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor,
    },
    crypto::{
        CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
    },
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
    cert_info, name_constraints, pem,
    tls::{self, TlsError},
};

/// A service's certificate with its key, ready for handshakes.
#[derive(Clone)]
pub struct ServiceIdentity {
    certified: Arc<CertifiedKey>,
    uri: Arc<str>,
}

/// Why a certificate at the other end is refused. Logs show it; the other end sees an alert only.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Refused {
    /// Nobody, or several at once.
    #[error("the certificate does not name exactly one SPIFFE URI")]
    NoIdentity,
    /// There are no roots for its cluster.
    #[error("{0:?} is of a cluster that is not trusted")]
    UnknownCluster(String),
    /// Somebody else answers.
    #[error("{0:?} answered, who was not called")]
    NotCalled(String),
}

impl ServiceIdentity {
    /// Reads the chain, leaf first, and the key.
    ///
    /// # Errors
    /// When one cannot be read, or they do not belong together.
    pub fn new(chain_pem: &str, private_key: &Secret<String>) -> Result<Self, TlsError> {
        let chain: Vec<CertificateDer<'static>> = pem::blocks(chain_pem)
            .filter(|block| block.label == pem::CERTIFICATE)
            .map(|block| block.contents.into())
            .collect();
        let key = PrivateKeyDer::from_pem_slice(private_key.expose().as_bytes())
            .map_err(|_| TlsError::Key)?;
        let uri = service_uri_of(&chain).ok_or(Error::NoCertificatesPresented)?;
        let certified = CertifiedKey::from_der(chain, key, &provider())?;
        Ok(Self { certified: Arc::new(certified), uri: uri.into() })
    }

    /// Whom it names.
    pub fn uri(&self) -> &str {
        &self.uri
    }

    /// For those who call this service. Each must show a certificate of one of `bundles`, which
    /// speaks for its own trust domain and partition only; the one without a peer's name, ours, for
    /// all partitions. Roots that cannot be read are left out. Whether the caller may call is not
    /// decided here: see [`service_uri_of`].
    ///
    /// # Errors
    /// When rustls refuses the provider's ciphers.
    pub fn server_config(&self, bundles: &[&TrustBundle]) -> Result<Arc<ServerConfig>, TlsError> {
        let provider = Arc::new(provider());
        let clusters = bundles.iter().filter_map(|bundle| Cluster::new(bundle, &provider));
        let verifier = Callers {
            clusters: clusters.collect(),
            algorithms: provider.signature_verification_algorithms,
        };
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .with_client_cert_verifier(Arc::new(verifier))
            .with_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(&self.certified))));
        // Each connection has its certificate verified by the roots of the day.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
        Ok(Arc::new(config))
    }

    /// For calling a service that answers as one of `ids`. Only the roots of `bundle` count, and
    /// only for its own trust domain. Dial with [`sni`].
    ///
    /// # Errors
    /// When the bundle has no root that can be read.
    pub fn client_config(
        &self,
        bundle: &TrustBundle,
        ids: &[Str],
    ) -> Result<Arc<ClientConfig>, TlsError> {
        let provider = Arc::new(provider());
        let verifier = Called {
            roots: roots(bundle).ok_or(TlsError::NoRoots)?,
            trust_domain: bundle.trust_domain.clone(),
            ids: ids.to_vec(),
            algorithms: provider.signature_verification_algorithms,
        };
        let mut config = ClientConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier))
            .with_client_cert_resolver(Arc::new(SingleCertAndKey::from(Arc::clone(
                &self.certified,
            ))));
        config.resumption = Resumption::disabled();
        Ok(Arc::new(config))
    }
}

/// By certificate: each has a key of its own.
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

/// The only URI in the first certificate of a verified chain.
pub fn service_uri_of(chain: &[CertificateDer<'_>]) -> Option<String> {
    let certificate = cert_info::parse(chain.first()?).ok()?;
    let names = certificate.subject_alternative_name().ok()??;
    let mut uris = names.value.general_names.iter().filter_map(|name| match name {
        GeneralName::URI(uri) => Some(*uri),
        _ => None,
    });
    let uri = uris.next()?;
    uris.next().is_none().then(|| uri.to_owned())
}

/// The name that a callee is asked for. Names of services that no DNS name can hold are not sent:
/// sidecars do without.
pub fn sni(name: &str) -> ServerName<'static> {
    let nameless = ServerName::IpAddress(IpAddr::V4(Ipv4Addr::from([127, 0, 0, 1])));
    ServerName::try_from(name.to_ascii_lowercase()).unwrap_or(nameless)
}

/// Why a handshake failed, in words: [`Refused`] as it was said, anything else as rustls says it.
pub fn why_refused(error: &io::Error) -> String {
    let inner = error.get_ref().and_then(|inner| inner.downcast_ref::<Error>());
    match inner {
        Some(Error::InvalidCertificate(CertificateError::Other(OtherError(why)))) => {
            why.to_string()
        }
        _ => error.to_string(),
    }
}

/// One cluster's roots, as a verifier of its services.
#[derive(Debug)]
struct Cluster {
    trust_domain: Str,
    /// `None`: all.
    partition: Option<Str>,
    verifier: Arc<dyn ClientCertVerifier>,
}

/// Verifies who calls.
#[derive(Debug)]
struct Callers {
    clusters: Vec<Cluster>,
    algorithms: WebPkiSupportedAlgorithms,
}

/// Verifies who answers.
#[derive(Debug)]
struct Called {
    roots: RootCertStore,
    trust_domain: Str,
    ids: Vec<Str>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Cluster {
    fn new(bundle: &TrustBundle, provider: &Arc<CryptoProvider>) -> Option<Self> {
        let roots = Arc::new(roots(bundle)?);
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

    fn has(&self, service: &ServiceId) -> bool {
        self.trust_domain.eq_ignore_ascii_case(&service.host)
            && self
                .partition
                .as_ref()
                .is_none_or(|own| own.eq_ignore_ascii_case(&service.partition))
    }
}

impl ClientCertVerifier for Callers {
    /// None: the list would tell strangers whom we know.
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let uri = service_uri_of(std::slice::from_ref(leaf))
            .ok_or_else(|| refuse(Refused::NoIdentity))?;
        let cluster = match SpiffeId::parse(&uri) {
            Some(SpiffeId::Service(service)) => self.clusters.iter().find(|one| one.has(&service)),
            _ => return Err(refuse(Refused::NoIdentity)),
        };
        let cluster = cluster.ok_or_else(|| refuse(Refused::UnknownCluster(uri)))?;
        cluster.verifier.verify_client_cert(leaf, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Called {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let uri = service_uri_of(std::slice::from_ref(leaf))
            .ok_or_else(|| refuse(Refused::NoIdentity))?;
        verify_server_cert_signed_by_trust_anchor(
            &ParsedCertificate::try_from(leaf)?,
            &self.roots,
            intermediates,
            now,
            self.algorithms.all,
        )?;
        // A peer says itself by which names its services answer: one of ours would be a lie.
        let (host, path) = host_and_path(&uri).ok_or_else(|| refuse(Refused::NoIdentity))?;
        let is_called = |id: &Str| {
            host_and_path(id).is_some_and(|(h, p)| h.eq_ignore_ascii_case(host) && p == path)
        };
        match host.eq_ignore_ascii_case(&self.trust_domain) && self.ids.iter().any(is_called) {
            true => Ok(ServerCertVerified::assertion()),
            false => Err(refuse(Refused::NotCalled(uri))),
        }
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, leaf, signed, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        leaf: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls13_signature(message, leaf, signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// Trust domains are equal without regard to case, paths are not.
fn host_and_path(uri: &str) -> Option<(&str, &str)> {
    let rest = uri.strip_prefix("spiffe://")?;
    Some(rest.split_at(rest.find('/').unwrap_or(rest.len())))
}

fn refuse(why: Refused) -> Error {
    Error::InvalidCertificate(CertificateError::Other(OtherError(Arc::new(why))))
}

/// Those that can be read: one that is damaged must not cut off all services of its cluster.
fn roots(bundle: &TrustBundle) -> Option<RootCertStore> {
    let mut roots = RootCertStore::empty();
    let blocks = bundle.root_pems.iter().flat_map(|text| pem::blocks(text));
    roots.add_parsable_certificates(
        blocks.filter(|block| block.label == pem::CERTIFICATE).map(|block| block.contents.into()),
    );
    // Both verifiers accept only URIs of the bundle's trust domain.
    name_constraints::apply(&mut roots, &bundle.trust_domain);
    (!roots.is_empty()).then_some(roots)
}

/// AES-128 first: half of a proxy's work is encryption, and the longer key costs a quarter more.
fn provider() -> CryptoProvider {
    let mut provider = tls::provider();
    let is_fast = |suite: &rustls::SupportedCipherSuite| {
        suite.suite() == CipherSuite::TLS13_AES_128_GCM_SHA256
    };
    provider.cipher_suites.sort_by_key(|suite| !is_fast(suite));
    provider
}
