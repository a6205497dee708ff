//! Tests of TLS handshakes with listeners that use operator-provided certificates.

use std::sync::Arc;

use pki::{
    ClientCaBundle, ListenerConfigs, ListenerSettings, ListenerTls, OperatorChain,
    OperatorIdentity, PeeringCertificate,
};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair,
};
use rustls::{
    AlertDescription, CipherSuite, ClientConfig, ClientConnection, Error, RootCertStore,
    ServerConnection, SupportedProtocolVersion,
    sign::{CertifiedKey, SingleCertAndKey},
    version::{TLS12, TLS13},
};
use rustls_pki_types::{PrivateKeyDer, pem::PemObject};

use crate::{handshake::run_handshake, leaf, root};

const SERVER_NAME: &str = "consul.example";

/// A CA that simulates an operator-provided CA in tests.
struct TestCa(CertifiedIssuer<'static, KeyPair>);

impl TestCa {
    fn new() -> Self {
        Self::with_params(|_| {})
    }

    fn with_params(customize: fn(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::default();
        customize(&mut params);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "operator");
        Self(
            CertifiedIssuer::self_signed(
                params,
                KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
            )
            .unwrap(),
        )
    }

    /// Issues a leaf for `SERVER_NAME` and returns its certificate and key as PEM.
    fn issue(&self) -> (String, String) {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let mut params = CertificateParams::new(vec![SERVER_NAME.to_owned()]).unwrap();
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        (params.signed_by(&key, &self.0).unwrap().pem(), key.serialize_pem())
    }

    fn identity(&self) -> Option<OperatorIdentity> {
        let (certificate, key) = self.issue();
        let chain = OperatorChain::from_pem(certificate.as_bytes()).unwrap();
        Some(chain.with_key(key.as_bytes()).unwrap())
    }

    fn client_ca(&self) -> Option<ClientCaBundle> {
        let mut authority = ClientCaBundle::new();
        authority.add_pem(self.0.pem().as_bytes()).unwrap();
        Some(authority)
    }

    fn roots(&self) -> RootCertStore {
        roots(&self.0.pem())
    }
}

fn roots(pem: &str) -> RootCertStore {
    let mut roots = RootCertStore::empty();
    roots.add(PemObject::from_pem_slice(pem.as_bytes()).unwrap()).unwrap();
    roots
}

/// Builds a TLS client configuration that trusts `roots` and optionally presents a client
/// certificate.
fn client(
    roots: RootCertStore,
    version: &'static SupportedProtocolVersion,
    presented: Option<(String, String)>,
) -> Arc<ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots);
    Arc::new(match presented {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => {
            let chain = vec![PemObject::from_pem_slice(certificate.as_bytes()).unwrap()];
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            // The key is deliberately not checked against the certificate, so that tests can
            // present a mismatched pair.
            let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
            let presented = SingleCertAndKey::from(CertifiedKey::new(chain, key));
            builder.with_client_cert_resolver(Arc::new(presented))
        }
    })
}

/// Creates a cluster root and server leaf. Returns the listeners' TLS configurations, the peering
/// server name and the root certificate as PEM.
fn new_cluster_listeners(
    https: &ListenerSettings,
    grpc: &ListenerSettings,
) -> (ListenerTls, String, String) {
    let root = root();
    let leaf = leaf(&root, "dc1");
    let certificate = Arc::new(PeeringCertificate::new());
    certificate.replace(&leaf).unwrap();
    let configs = ListenerConfigs::new(https, grpc, &certificate).unwrap();
    (ListenerTls::new(certificate, configs), leaf.server_name, root.root.root_cert)
}

fn https_listener(settings: &ListenerSettings) -> ListenerTls {
    new_cluster_listeners(settings, &ListenerSettings::default()).0
}

type Connections = (ClientConnection, ServerConnection);

fn connect(tls: &ListenerTls, client: &Arc<ClientConfig>) -> Result<Connections, Error> {
    run_handshake(client, &tls.https(), SERVER_NAME)
}

#[test]
fn presents_operator_certificate() {
    let (operator, other) = (TestCa::new(), TestCa::new());
    let tls =
        https_listener(&ListenerSettings { identity: operator.identity(), ..Default::default() });
    for version in [&TLS12, &TLS13] {
        connect(&tls, &client(operator.roots(), version, None)).unwrap();
        let error = connect(&tls, &client(other.roots(), version, None)).unwrap_err();
        assert!(matches!(error, Error::InvalidCertificate(_)), "{error}");
    }
}

#[test]
fn client_ca_admits_only_its_clients() {
    let (operator, other) = (TestCa::new(), TestCa::new());
    let (identity, client_ca) = (operator.identity(), operator.client_ca());
    let tls = https_listener(&ListenerSettings { identity, client_ca, ..Default::default() });
    for version in [&TLS12, &TLS13] {
        let client = |presented| client(operator.roots(), version, presented);
        let (_, server) = connect(&tls, &client(Some(operator.issue()))).unwrap();
        assert_eq!(server.peer_certificates().map(<[_]>::len), Some(1));
        for presented in [None, Some(other.issue())] {
            assert!(connect(&tls, &client(presented)).is_err());
        }
    }
}

#[test]
fn client_may_present_ca_certificate_with_its_key() {
    let (operator, other) = (TestCa::new(), TestCa::new());
    let (identity, client_ca) = (operator.identity(), operator.client_ca());
    let tls = https_listener(&ListenerSettings { identity, client_ca, ..Default::default() });
    for version in [&TLS12, &TLS13] {
        let present = |certificate: &TestCa, key: &TestCa| {
            let presented = (certificate.0.pem(), key.0.key().serialize_pem());
            connect(&tls, &client(operator.roots(), version, Some(presented)))
        };
        present(&operator, &operator).unwrap();
        assert!(present(&operator, &other).is_err());
        assert!(present(&other, &other).is_err());
    }
}

#[test]
fn rejects_expired_or_server_only_ca_as_client() {
    let operator = TestCa::new();
    let expired = TestCa::with_params(|params| params.not_after = rcgen::date_time_ymd(2001, 1, 1));
    let server_only = TestCa::with_params(|params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]
    });
    for ca in [expired, server_only] {
        let (identity, client_ca) = (operator.identity(), ca.client_ca());
        let tls = https_listener(&ListenerSettings { identity, client_ca, ..Default::default() });
        let presented = Some((ca.0.pem(), ca.0.key().serialize_pem()));
        assert!(connect(&tls, &client(operator.roots(), &TLS13, presented)).is_err());
    }
}

#[test]
fn rejects_v1_client_certificate() {
    let (operator, pair) = (TestCa::new(), include_str!("../data/version-1.pem"));
    let (identity, client_ca) = (operator.identity(), operator.client_ca());
    let tls = https_listener(&ListenerSettings { identity, client_ca, ..Default::default() });
    let presented = Some((pair.to_owned(), pair.to_owned()));
    let error = connect(&tls, &client(operator.roots(), &TLS13, presented)).unwrap_err();
    assert!(error.to_string().contains("UnsupportedCertVersion"), "{error}");
}

#[test]
fn unverified_client_accepts_v1_server_certificate() {
    let pair = include_bytes!("../data/version-1.pem");
    let identity = Some(OperatorChain::from_pem(pair).unwrap().with_key(pair).unwrap());
    let tls = https_listener(&ListenerSettings { identity, ..Default::default() });
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let client = pki::insecure::accept_any_server(builder.unwrap()).with_no_client_auth();
    connect(&tls, &Arc::new(client)).unwrap();
}

#[test]
fn renews_at_half_life_or_after_clock_rollback() {
    const DAY: u64 = 24 * 3_600;
    let (root, certificate, now) = (root(), PeeringCertificate::new(), crate::now());
    certificate.replace(&leaf(&root, "dc1")).unwrap();
    let status_at =
        |time| (certificate.needs_renewal(&root.root, time), certificate.is_not_yet_valid(time));
    assert_eq!(status_at(now + DAY), (false, false));
    assert_eq!(status_at(now + 2 * DAY), (true, false));
    assert_eq!(status_at(now - 2 * DAY), (true, true));
}

#[test]
fn http_2_and_http_1_are_offered() {
    let operator = TestCa::new();
    let tls =
        https_listener(&ListenerSettings { identity: operator.identity(), ..Default::default() });
    for protocol in [&b"h2"[..], b"http/1.1"] {
        let mut client = Arc::unwrap_or_clone(client(operator.roots(), &TLS13, None));
        client.alpn_protocols = vec![protocol.to_vec()];
        let (client, _) = connect(&tls, &Arc::new(client)).unwrap();
        assert_eq!(client.alpn_protocol(), Some(protocol));
    }
}

#[test]
fn falls_back_to_cluster_certificate() {
    let settings = ListenerSettings::default();
    let (tls, name, root) = new_cluster_listeners(&settings, &settings);
    let client = client(roots(&root), &TLS13, None);
    run_handshake(&client, &tls.https(), &name).unwrap();
    run_handshake(&client, &tls.grpc(Some("anything")), &name).unwrap();
}

#[test]
fn enforces_min_version_and_cipher_suites() {
    let operator = TestCa::new();
    let settings = ListenerSettings { identity: operator.identity(), ..Default::default() };
    let old = client(operator.roots(), &TLS12, None);
    let tls = https_listener(&ListenerSettings { tls13_only: true, ..settings.clone() });
    let error = connect(&tls, &old).unwrap_err();
    assert!(matches!(error, Error::PeerIncompatible(_) | Error::AlertReceived(_)), "{error}");
    let name = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    let tls = https_listener(&ListenerSettings { cipher_suites: vec![name], ..settings });
    let (connection, _) = connect(&tls, &old).unwrap();
    let suite = connection.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256);
    connect(&tls, &client(operator.roots(), &TLS13, None)).unwrap();
}

/// Covers `peering/T-15` in `tests/inventory/peering.md`.
#[test]
fn peers_get_cluster_certificate_without_client_auth() {
    let operator = TestCa::new();
    let (identity, client_ca) = (operator.identity(), operator.client_ca());
    let grpc = ListenerSettings { identity, client_ca, ..Default::default() };
    let (tls, name, root) = new_cluster_listeners(&ListenerSettings::default(), &grpc);
    let peer = client(roots(&root), &TLS13, None);
    run_handshake(&peer, &tls.grpc(Some(&name)), &name).unwrap();
    run_handshake(&peer, &tls.grpc(Some(&name.to_uppercase())), &name).unwrap();
    for other in [None, Some(SERVER_NAME)] {
        let server = tls.grpc(other);
        let authenticated = client(operator.roots(), &TLS13, Some(operator.issue()));
        run_handshake(&authenticated, &server, SERVER_NAME).unwrap();
        let error = run_handshake(&client(operator.roots(), &TLS13, None), &server, SERVER_NAME);
        let error = error.unwrap_err();
        assert!(
            matches!(
                error,
                Error::NoCertificatesPresented
                    | Error::AlertReceived(AlertDescription::CertificateRequired)
            ),
            "{error}"
        );
    }
}

#[test]
fn replaced_config_applies_to_next_handshake() {
    let (before, after) = (TestCa::new(), TestCa::new());
    let settings = |authority: &TestCa| ListenerSettings {
        identity: authority.identity(),
        ..Default::default()
    };
    let certificate = Arc::new(PeeringCertificate::new());
    let configs = |authority: &TestCa| {
        let none = ListenerSettings::default();
        ListenerConfigs::new(&settings(authority), &none, &certificate).unwrap()
    };
    let tls = ListenerTls::new(Arc::clone(&certificate), configs(&before));
    let in_flight = tls.https();
    tls.replace(configs(&after));
    connect(&tls, &client(after.roots(), &TLS13, None)).unwrap();
    assert!(connect(&tls, &client(before.roots(), &TLS13, None)).is_err());
    run_handshake(&client(before.roots(), &TLS13, None), &in_flight, SERVER_NAME).unwrap();
}
