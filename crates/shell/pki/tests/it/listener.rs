//! Handshakes with listeners that use operator-provided certificates.

use std::sync::Arc;

use pki::{
    ClientAuthority, ListenerConfigs, ListenerRules, ListenerTls, OperatorChain, OperatorIdentity,
    PeeringCertificate,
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

use crate::{handshake::shake_hands, leaf, root};

const NAME: &str = "consul.example";

/// An operator's CA.
struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    fn new() -> Self {
        Self::with(|_| {})
    }

    fn with(change: fn(&mut CertificateParams)) -> Self {
        let mut params = CertificateParams::default();
        change(&mut params);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "operator");
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    /// Issues a PEM certificate and key.
    fn issue(&self) -> (String, String) {
        let key = KeyPair::generate().unwrap();
        let mut params = CertificateParams::new(vec![NAME.to_owned()]).unwrap();
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
        (params.signed_by(&key, &self.0).unwrap().pem(), key.serialize_pem())
    }

    fn identity(&self) -> Option<OperatorIdentity> {
        let (certificate, key) = self.issue();
        let chain = OperatorChain::from_pem(certificate.as_bytes()).unwrap();
        Some(chain.with_key(key.as_bytes()).unwrap())
    }

    fn clients(&self) -> Option<ClientAuthority> {
        let mut authority = ClientAuthority::new();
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

/// Builds a client that trusts `roots` and optionally presents a certificate.
fn client(
    roots: RootCertStore,
    version: &'static SupportedProtocolVersion,
    shown: Option<(String, String)>,
) -> Arc<ClientConfig> {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_protocol_versions(&[version])
        .unwrap()
        .with_root_certificates(roots);
    Arc::new(match shown {
        None => builder.with_no_client_auth(),
        Some((certificate, key)) => {
            let chain = vec![PemObject::from_pem_slice(certificate.as_bytes()).unwrap()];
            let key = PrivateKeyDer::from_pem_slice(key.as_bytes()).unwrap();
            // The key is deliberately not checked against the certificate, so that tests can
            // present a mismatched pair.
            let key = rustls::crypto::aws_lc_rs::sign::any_supported_type(&key).unwrap();
            let shown = SingleCertAndKey::from(CertifiedKey::new(chain, key));
            builder.with_client_cert_resolver(Arc::new(shown))
        }
    })
}

/// Returns a cluster's listeners, its peering server name and its root certificate.
fn cluster(https: &ListenerRules, grpc: &ListenerRules) -> (ListenerTls, String, String) {
    let root = root();
    let leaf = leaf(&root, "dc1");
    let certificate = Arc::new(PeeringCertificate::new());
    certificate.replace(&leaf).unwrap();
    let configs = ListenerConfigs::new(https, grpc, &certificate).unwrap();
    (ListenerTls::new(certificate, configs), leaf.server_name, root.root.root_cert)
}

fn https_of(rules: &ListenerRules) -> ListenerTls {
    cluster(rules, &ListenerRules::default()).0
}

type Connections = (ClientConnection, ServerConnection);

fn call(tls: &ListenerTls, client: &Arc<ClientConfig>) -> Result<Connections, Error> {
    shake_hands(client, &tls.https(), NAME)
}

#[test]
fn presents_operator_certificate() {
    let (operator, other) = (Authority::new(), Authority::new());
    let tls = https_of(&ListenerRules { identity: operator.identity(), ..Default::default() });
    for version in [&TLS12, &TLS13] {
        call(&tls, &client(operator.roots(), version, None)).unwrap();
        let error = call(&tls, &client(other.roots(), version, None)).unwrap_err();
        assert!(matches!(error, Error::InvalidCertificate(_)), "{error}");
    }
}

#[test]
fn client_ca_admits_only_its_clients() {
    let (operator, other) = (Authority::new(), Authority::new());
    let (identity, clients) = (operator.identity(), operator.clients());
    let tls = https_of(&ListenerRules { identity, clients, ..Default::default() });
    for version in [&TLS12, &TLS13] {
        let client = |shown| client(operator.roots(), version, shown);
        let (_, server) = call(&tls, &client(Some(operator.issue()))).unwrap();
        assert_eq!(server.peer_certificates().map(<[_]>::len), Some(1));
        for shown in [None, Some(other.issue())] {
            assert!(call(&tls, &client(shown)).is_err());
        }
    }
}

#[test]
fn client_may_present_ca_certificate_with_its_key() {
    let (operator, other) = (Authority::new(), Authority::new());
    let (identity, clients) = (operator.identity(), operator.clients());
    let tls = https_of(&ListenerRules { identity, clients, ..Default::default() });
    for version in [&TLS12, &TLS13] {
        let shows = |certificate: &Authority, key: &Authority| {
            let shown = (certificate.0.pem(), key.0.key().serialize_pem());
            call(&tls, &client(operator.roots(), version, Some(shown)))
        };
        shows(&operator, &operator).unwrap();
        assert!(shows(&operator, &other).is_err());
        assert!(shows(&other, &other).is_err());
    }
}

#[test]
fn rejects_expired_or_server_only_ca_as_client() {
    let operator = Authority::new();
    let expired = Authority::with(|params| params.not_after = rcgen::date_time_ymd(2001, 1, 1));
    let of_servers = Authority::with(|params| {
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth]
    });
    for own in [expired, of_servers] {
        let (identity, clients) = (operator.identity(), own.clients());
        let tls = https_of(&ListenerRules { identity, clients, ..Default::default() });
        let shown = Some((own.0.pem(), own.0.key().serialize_pem()));
        assert!(call(&tls, &client(operator.roots(), &TLS13, shown)).is_err());
    }
}

#[test]
fn rejects_v1_client_certificate() {
    let (operator, pair) = (Authority::new(), include_str!("../data/version-1.pem"));
    let (identity, clients) = (operator.identity(), operator.clients());
    let tls = https_of(&ListenerRules { identity, clients, ..Default::default() });
    let shown = Some((pair.to_owned(), pair.to_owned()));
    let error = call(&tls, &client(operator.roots(), &TLS13, shown)).unwrap_err();
    assert!(error.to_string().contains("UnsupportedCertVersion"), "{error}");
}

#[test]
fn unverified_client_accepts_v1_server_certificate() {
    let pair = include_bytes!("../data/version-1.pem");
    let identity = Some(OperatorChain::from_pem(pair).unwrap().with_key(pair).unwrap());
    let tls = https_of(&ListenerRules { identity, ..Default::default() });
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let builder =
        ClientConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let client = pki::insecure::accept_any_server(builder.unwrap()).with_no_client_auth();
    call(&tls, &Arc::new(client)).unwrap();
}

#[test]
fn renews_at_half_life_or_after_clock_rollback() {
    const DAY: u64 = 24 * 3_600;
    let (root, certificate, now) = (root(), PeeringCertificate::new(), crate::now());
    certificate.replace(&leaf(&root, "dc1")).unwrap();
    let at = |time| (certificate.is_due(&root.root, time), certificate.begins_later(time));
    assert_eq!(at(now + DAY), (false, false));
    assert_eq!(at(now + 2 * DAY), (true, false));
    assert_eq!(at(now - 2 * DAY), (true, true));
}

#[test]
fn http_2_and_http_1_are_offered() {
    let operator = Authority::new();
    let tls = https_of(&ListenerRules { identity: operator.identity(), ..Default::default() });
    for protocol in [&b"h2"[..], b"http/1.1"] {
        let mut client = Arc::unwrap_or_clone(client(operator.roots(), &TLS13, None));
        client.alpn_protocols = vec![protocol.to_vec()];
        let (client, _) = call(&tls, &Arc::new(client)).unwrap();
        assert_eq!(client.alpn_protocol(), Some(protocol));
    }
}

#[test]
fn falls_back_to_cluster_certificate() {
    let rules = ListenerRules::default();
    let (tls, name, root) = cluster(&rules, &rules);
    let client = client(roots(&root), &TLS13, None);
    shake_hands(&client, &tls.https(), &name).unwrap();
    shake_hands(&client, &tls.grpc(Some("anything")), &name).unwrap();
}

#[test]
fn enforces_min_version_and_cipher_suites() {
    let operator = Authority::new();
    let rules = ListenerRules { identity: operator.identity(), ..Default::default() };
    let old = client(operator.roots(), &TLS12, None);
    let tls = https_of(&ListenerRules { only_tls13: true, ..rules.clone() });
    let error = call(&tls, &old).unwrap_err();
    assert!(matches!(error, Error::PeerIncompatible(_) | Error::AlertReceived(_)), "{error}");
    let name = "TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256";
    let tls = https_of(&ListenerRules { cipher_suites: vec![name], ..rules });
    let (connection, _) = call(&tls, &old).unwrap();
    let suite = connection.negotiated_cipher_suite().unwrap().suite();
    assert_eq!(suite, CipherSuite::TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256);
    call(&tls, &client(operator.roots(), &TLS13, None)).unwrap();
}

/// peering/T-15
#[test]
fn peers_get_cluster_certificate_without_client_auth() {
    let operator = Authority::new();
    let (identity, clients) = (operator.identity(), operator.clients());
    let grpc = ListenerRules { identity, clients, ..Default::default() };
    let (tls, name, root) = cluster(&ListenerRules::default(), &grpc);
    let peer = client(roots(&root), &TLS13, None);
    shake_hands(&peer, &tls.grpc(Some(&name)), &name).unwrap();
    shake_hands(&peer, &tls.grpc(Some(&name.to_uppercase())), &name).unwrap();
    for other in [None, Some(NAME)] {
        let server = tls.grpc(other);
        let with = client(operator.roots(), &TLS13, Some(operator.issue()));
        shake_hands(&with, &server, NAME).unwrap();
        let error = shake_hands(&client(operator.roots(), &TLS13, None), &server, NAME);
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
    let (before, after) = (Authority::new(), Authority::new());
    let rules = |authority: &Authority| ListenerRules {
        identity: authority.identity(),
        ..Default::default()
    };
    let certificate = Arc::new(PeeringCertificate::new());
    let configs = |authority: &Authority| {
        let none = ListenerRules::default();
        ListenerConfigs::new(&rules(authority), &none, &certificate).unwrap()
    };
    let tls = ListenerTls::new(Arc::clone(&certificate), configs(&before));
    let under_way = tls.https();
    tls.replace(configs(&after));
    call(&tls, &client(after.roots(), &TLS13, None)).unwrap();
    assert!(call(&tls, &client(before.roots(), &TLS13, None)).is_err());
    shake_hands(&client(before.roots(), &TLS13, None), &under_way, NAME).unwrap();
}
