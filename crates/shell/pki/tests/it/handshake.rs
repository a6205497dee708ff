//! In-memory TLS handshakes between the peering acceptor and dialer.

use std::{error::Error, sync::Arc};

use model::connect::{CaKeyKind, CaSettings};
use pki::{
    ListenerConfigs, ListenerSettings, ListenerTls, NewRoot, PeeringCertificate, TlsError,
    attach_cross_signed, new_root, parse_server_name, peering_client_config,
};
use rustls::{
    CertificateError, ClientConfig, ClientConnection, ConnectionCommon, Error as RustlsError,
    ServerConfig, ServerConnection, SideData,
};

use crate::{CLUSTER_ID, leaf, now, root};

/// Transfers pending TLS records from `from` to `to`. Returns `true` if there were any.
fn transfer_records<F: SideData, T: SideData>(
    from: &mut ConnectionCommon<F>,
    to: &mut ConnectionCommon<T>,
) -> Result<bool, RustlsError> {
    let mut bytes = Vec::new();
    while from.wants_write() {
        from.write_tls(&mut bytes).unwrap();
    }
    let mut rest = bytes.as_slice();
    while !rest.is_empty() {
        to.read_tls(&mut rest).unwrap();
        to.process_new_packets()?;
    }
    Ok(!bytes.is_empty())
}

/// Completes a handshake and returns both ends, or the first error.
pub(crate) fn run_handshake(
    client: &Arc<ClientConfig>,
    server: &Arc<ServerConfig>,
    name: &str,
) -> Result<(ClientConnection, ServerConnection), RustlsError> {
    let mut client = ClientConnection::new(Arc::clone(client), parse_server_name(name).unwrap())?;
    let mut server = ServerConnection::new(Arc::clone(server))?;
    loop {
        let sent = transfer_records(&mut client, &mut server)?;
        let received = transfer_records(&mut server, &mut client)?;
        if !sent && !received {
            assert!(!client.is_handshaking() && !server.is_handshaking());
            return Ok((client, server));
        }
    }
}

/// Returns the gRPC listener's TLS configuration with default settings.
fn default_grpc_config(certificate: &Arc<PeeringCertificate>) -> Arc<ServerConfig> {
    let settings = ListenerSettings::default();
    let configs = ListenerConfigs::new(&settings, &settings, certificate).unwrap();
    ListenerTls::new(Arc::clone(certificate), configs).grpc(None)
}

fn new_acceptor(root: &NewRoot) -> (Arc<PeeringCertificate>, Arc<ServerConfig>, String) {
    let certificate = Arc::new(PeeringCertificate::new());
    let leaf = leaf(root, "dc1");
    certificate.replace(&leaf).unwrap();
    let config = default_grpc_config(&certificate);
    (certificate, config, leaf.server_name)
}

fn dialer_config(root: &NewRoot) -> Arc<ClientConfig> {
    peering_client_config(std::slice::from_ref(&root.root.root_cert)).unwrap()
}

#[test]
fn prefers_the_hybrid_key_exchange() {
    let root = root();
    let (_, server, name) = new_acceptor(&root);
    let (client, _) = run_handshake(&dialer_config(&root), &server, &name).unwrap();
    let group = client.negotiated_key_exchange_group().unwrap().name();
    assert_eq!(group, rustls::NamedGroup::X25519MLKEM768);
}

/// Covers `peering/T-2` in `tests/inventory/peering.md`.
#[test]
fn negotiates_h2_and_sends_sni() {
    let root = root();
    let (_, server, name) = new_acceptor(&root);
    let (client, server) = run_handshake(&dialer_config(&root), &server, &name).unwrap();
    assert_eq!(client.alpn_protocol(), Some(&b"h2"[..]));
    assert_eq!(server.alpn_protocol(), Some(&b"h2"[..]));
    assert_eq!(server.server_name(), Some(name.as_str()));
    assert!(server.peer_certificates().is_none());
}

#[test]
fn accepts_client_without_alpn() {
    let root = root();
    let (_, server, name) = new_acceptor(&root);
    let mut client = Arc::unwrap_or_clone(dialer_config(&root));
    client.alpn_protocols.clear();
    let (_, server) = run_handshake(&Arc::new(client), &server, &name).unwrap();
    assert_eq!(server.alpn_protocol(), None);
}

/// Covers `peering/T-1` in `tests/inventory/peering.md`.
#[test]
fn accepts_server_without_alpn() {
    let root = root();
    let (_, server, name) = new_acceptor(&root);
    let mut server = Arc::unwrap_or_clone(server);
    server.alpn_protocols.clear();
    let (client, _) = run_handshake(&dialer_config(&root), &Arc::new(server), &name).unwrap();
    assert_eq!(client.alpn_protocol(), None);
}

#[test]
fn supports_tls_1_2_and_1_3() {
    let root = root();
    let (_, server, name) = new_acceptor(&root);
    for version in [&rustls::version::TLS12, &rustls::version::TLS13] {
        let mut roots = rustls::RootCertStore::empty();
        let anchor =
            rustls_pki_types::pem::PemObject::from_pem_slice(root.root.root_cert.as_bytes());
        roots.add(anchor.unwrap()).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let client = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots)
            .with_no_client_auth();
        let (client, _) = run_handshake(&Arc::new(client), &server, &name).unwrap();
        assert_eq!(client.protocol_version(), Some(version.version));
    }
}

#[test]
fn old_root_verifies_cross_signed_leaves_of_any_key_type() {
    let kinds =
        [CaKeyKind::P256, CaKeyKind::P384, CaKeyKind::P521, CaKeyKind::Rsa2048, CaKeyKind::Rsa4096];
    let first = root();
    let mut old = first.clone();
    for key_kind in kinds {
        let settings = CaSettings { key_kind, ..CaSettings::default() };
        let mut new = new_root(CLUSTER_ID, &settings, now()).unwrap();
        let (_, without_cross_sign, name) = new_acceptor(&new);
        run_handshake(&dialer_config(&old), &without_cross_sign, &name).unwrap_err();
        attach_cross_signed(&old.root, &old.private_key, &mut new.root, now()).unwrap();
        let (_, server, name) = new_acceptor(&new);
        for trusted in [&first, &old, &new] {
            run_handshake(&dialer_config(trusted), &server, &name).unwrap();
        }
        old = new;
    }
}

#[test]
fn rejects_untrusted_ca() {
    let (_, server, name) = new_acceptor(&root());
    let error = run_handshake(&dialer_config(&root()), &server, &name).unwrap_err();
    assert!(
        matches!(
            error,
            RustlsError::InvalidCertificate(
                CertificateError::UnknownIssuer | CertificateError::BadSignature
            )
        ),
        "{error:?}"
    );
}

#[test]
fn one_of_several_cas_suffices() {
    let (old, new) = (root(), root());
    let (_, server, name) = new_acceptor(&new);
    let separate = [old.root.root_cert.clone(), new.root.root_cert.clone()];
    run_handshake(&peering_client_config(&separate).unwrap(), &server, &name).unwrap();
    let joined = [format!("{}{}", old.root.root_cert, new.root.root_cert)];
    run_handshake(&peering_client_config(&joined).unwrap(), &server, &name).unwrap();
}

/// Covers `peering/T-44` in `tests/inventory/peering.md`.
#[test]
fn other_sni_gets_same_leaf_which_dialer_rejects() {
    let root = root();
    let (_, server, name) = new_acceptor(&root);
    for other in [name.replace("dc1", "dc2").as_str(), "localhost", "127.0.0.1"] {
        let error = run_handshake(&dialer_config(&root), &server, other).unwrap_err();
        assert!(
            matches!(
                &error,
                RustlsError::InvalidCertificate(CertificateError::NotValidForNameContext { presented, .. })
                    if presented.iter().any(|san| san.contains(&name))
            ),
            "{other}: {error:?}"
        );
    }
}

#[test]
fn replaced_leaf_applies_to_next_handshake() {
    let root = root();
    let (certificate, server, name) = new_acceptor(&root);
    let client = dialer_config(&root);
    let (first, _) = run_handshake(&client, &server, &name).unwrap();
    let rotated = leaf(&root, "dc1");
    certificate.replace(&rotated).unwrap();
    let (second, _) = run_handshake(&client, &server, &name).unwrap();
    assert_ne!(first.peer_certificates(), second.peer_certificates());
    assert_eq!(second.peer_certificates().unwrap(), rotated.chain);
}

#[test]
fn without_a_certificate_handshakes_fail() {
    let root = root();
    let certificate = Arc::new(PeeringCertificate::new());
    assert!(!certificate.is_ready());
    let server = default_grpc_config(&certificate);
    let leaf = leaf(&root, "dc1");
    run_handshake(&dialer_config(&root), &server, &leaf.server_name).unwrap_err();
    certificate.replace(&leaf).unwrap();
    run_handshake(&dialer_config(&root), &server, &leaf.server_name).unwrap();
}

#[test]
fn mismatched_leaf_is_rejected_and_old_one_kept() {
    let root = root();
    let (certificate, server, name) = new_acceptor(&root);
    let mut mismatched = leaf(&root, "dc1");
    mismatched.private_key = leaf(&root, "dc1").private_key;
    assert!(matches!(certificate.replace(&mismatched), Err(TlsError::Rustls(_))));
    run_handshake(&dialer_config(&root), &server, &name).unwrap();
}

#[test]
fn client_config_requires_usable_ca() {
    assert!(matches!(peering_client_config(&[]), Err(TlsError::NoRoots)));
    let error = peering_client_config(&["nothing".to_owned()]).unwrap_err();
    assert_eq!(error.to_string(), "peering token invalid CA: no PEM-encoded data found");
    assert!(error.source().is_none());
}
