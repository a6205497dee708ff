//! Tests of name-constrained roots, on import and in handshakes.

use std::{sync::Arc, time::Duration};

use model::{Secret, connect::CaSettings, peering::TrustBundle};
use proptest::prelude::*;
use rcgen::{BasicConstraints, CertificateParams, CustomExtension, IsCa, KeyPair};
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

use super::*;
use crate::{
    NewRoot, PeeringCertificate, RootError, ServiceCsr, ServiceIdentity, attach_cross_signed,
    generate_service_csr, issue_server_leaf, issue_service_leaf, new_root, peering_client_config,
    sni,
};

const DNS_NAME_TAG: u8 = 0x82;
const TTL: Duration = Duration::from_secs(3_600);

fn now() -> u64 {
    rustls_pki_types::UnixTime::now().as_secs()
}

fn encode_subtrees(tag: u8, names: &[(u8, &str)]) -> Vec<u8> {
    let subtree =
        |(kind, name): &(u8, &str)| encode_der(SEQUENCE, &encode_der(*kind, name.as_bytes()));
    encode_der(tag, &names.iter().flat_map(subtree).collect::<Vec<u8>>())
}

/// Imports an operator-provided root for `cluster`, with the DER-encoded name constraints in
/// `content`.
fn import_constrained_root(cluster: &str, content: &[u8]) -> Result<NewRoot, RootError> {
    let (key, mut params) = (
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        CertificateParams::default(),
    );
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let mut extension =
        CustomExtension::from_oid_content(&[2, 5, 29, 30], encode_der(SEQUENCE, content));
    extension.set_criticality(true);
    params.custom_extensions = vec![extension];
    let settings = CaSettings {
        root_cert: Some(params.self_signed(&key).unwrap().pem()),
        private_key: Some(Secret::new(key.serialize_pem())),
        ..CaSettings::default()
    };
    new_root(cluster, &settings, now())
}

fn handshake_succeeds(client: Arc<ClientConfig>, server: Arc<ServerConfig>, name: &str) -> bool {
    let mut ends: [rustls::Connection; 2] = [
        ClientConnection::new(client, sni(name)).unwrap().into(),
        ServerConnection::new(server).unwrap().into(),
    ];
    for _ in 0..6 {
        let mut bytes = Vec::new();
        while ends[0].wants_write() {
            ends[0].write_tls(&mut bytes).unwrap();
        }
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            ends[1].read_tls(&mut rest).unwrap();
            if ends[1].process_new_packets().is_err() {
                return false;
            }
        }
        ends.reverse();
    }
    ends.iter().all(|end| !end.is_handshaking())
}

/// Runs two mutual TLS handshakes between a service of `cluster` and a peer. The service's leaf is
/// issued by `signer`, and the peer trusts the root `trusted`.
///
/// Returns the success of each handshake: first with the service as the client, then with the
/// service as the server.
fn try_mutual_handshakes(signer: &NewRoot, trusted: &NewRoot, cluster: &str) -> [bool; 2] {
    let service = |root: &NewRoot, cluster: &str| {
        let uri = format!("spiffe://{cluster}.consul/ns/default/dc/dc1/svc/web");
        let new = generate_service_csr(&uri).unwrap();
        let request = ServiceCsr::from_pem(&new.csr_pem).unwrap();
        let mut signing = root.root.clone();
        signing.external_trust_domain = cluster.to_owned();
        let leaf =
            issue_service_leaf(&signing, &root.private_key, &request, "dc1", now(), TTL).unwrap();
        ServiceIdentity::new(&leaf.chain_pem, &new.private_key).unwrap()
    };
    let bundle = |root: &NewRoot, cluster: &str| TrustBundle {
        trust_domain: format!("{cluster}.consul").into(),
        peer_name: "peer".into(),
        root_pems: vec![root.root.root_cert.clone()],
        ..TrustBundle::default()
    };
    let plain = new_root("plain", &CaSettings::default(), now()).unwrap();
    let remote = (service(signer, cluster), bundle(trusted, cluster));
    let local = (service(&plain, "plain"), bundle(&plain, "plain"));
    [(&remote, &local), (&local, &remote)].map(|(caller, callee)| {
        let client = caller.0.client_config(&callee.1, &[callee.0.uri().into()]).unwrap();
        handshake_succeeds(client, callee.0.server_config(&[&caller.1]).unwrap(), "web")
    })
}

/// Returns `true` if a dialer that trusts the root `trusted` accepts a server certificate that
/// `signer` issued for the cluster `home`.
fn dialer_accepts(signer: &NewRoot, trusted: &NewRoot) -> bool {
    let leaf =
        issue_server_leaf(&signer.root, &signer.private_key, "dc1", "home.consul", now(), TTL);
    let (leaf, certificate) = (leaf.unwrap(), Arc::new(PeeringCertificate::new()));
    certificate.replace(&leaf).unwrap();
    let server = ServerConfig::builder_with_provider(Arc::new(crate::tls::provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_cert_resolver(certificate);
    let client = peering_client_config(std::slice::from_ref(&trusted.root.root_cert)).unwrap();
    handshake_succeeds(client, Arc::new(server), &leaf.server_name)
}

#[test]
fn uri_constrained_root_works_only_in_its_trust_domain() {
    let root = import_constrained_root(
        "home",
        &encode_subtrees(PERMITTED_SUBTREES_TAG, &[(URI, "home.consul")]),
    )
    .unwrap();
    assert_eq!(try_mutual_handshakes(&root, &root, "home"), [true, true]);
    assert_eq!(try_mutual_handshakes(&root, &root, "east"), [false, false]);
    assert!(dialer_accepts(&root, &root));

    let lists = [
        encode_subtrees(PERMITTED_SUBTREES_TAG, &[(URI, ".consul")]),
        encode_subtrees(EXCLUDED_SUBTREES_TAG, &[(URI, "east.consul")]),
    ];
    let root = import_constrained_root("home", &lists.concat()).unwrap();
    assert_eq!(try_mutual_handshakes(&root, &root, "home"), [true, true]);
    assert_eq!(try_mutual_handshakes(&root, &root, "east"), [false, false]);
}

#[test]
fn constraints_of_other_kinds_are_still_enforced() {
    for (dns, is_permitted) in [("consul", true), ("example.com", false)] {
        let root = import_constrained_root(
            "home",
            &encode_subtrees(PERMITTED_SUBTREES_TAG, &[(URI, ".consul"), (DNS_NAME_TAG, dns)]),
        )
        .unwrap();
        assert_eq!(dialer_accepts(&root, &root), is_permitted, "{dns}");
    }
}

#[test]
fn old_root_verifies_after_rotation_to_constrained_root() {
    let old = new_root("home", &CaSettings::default(), now()).unwrap();
    let mut new = import_constrained_root(
        "home",
        &encode_subtrees(PERMITTED_SUBTREES_TAG, &[(URI, ".consul")]),
    )
    .unwrap();
    attach_cross_signed(&old.root, &old.private_key, &mut new.root, now()).unwrap();
    assert_eq!(try_mutual_handshakes(&new, &old, "home"), [true, true]);
    assert!(dialer_accepts(&new, &old));
}

#[test]
fn rejects_root_that_cannot_certify_services() {
    for (content, reason) in [
        (
            encode_subtrees(PERMITTED_SUBTREES_TAG, &[(URI, "example.com")]),
            "reissue it with permitted;URI:home.consul",
        ),
        (
            encode_subtrees(EXCLUDED_SUBTREES_TAG, &[(URI, ".consul")]),
            "do not permit the trust domain",
        ),
        (
            encode_subtrees(PERMITTED_SUBTREES_TAG, &[(DIRECTORY_NAME_TAG, "0\0")]),
            "directory name constraints",
        ),
    ] {
        let error = import_constrained_root("home", &content).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn constraints_match_whole_labels() {
    for (constraint, is_covered) in [
        ("", true),
        ("HOME.consul", true),
        ("consul", true),
        (".consul", true),
        (".home.consul", false),
        ("me.consul", false),
        ("x.home.consul", false),
    ] {
        assert_eq!(covers(constraint, "home.Consul"), is_covered, "{constraint}");
    }
}

proptest! {
    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..60)) {
        for wrapped in [encode_der(PERMITTED_SUBTREES_TAG, &encode_der(SEQUENCE, &bytes)), encode_der(EXCLUDED_SUBTREES_TAG, &bytes)] {
            let _ = without_uri_subtrees(&encode_der(SEQUENCE, &wrapped));
        }
        let _ = without_uri_subtrees(&bytes);
    }

    #[test]
    fn only_uri_subtrees_are_removed(dns in "[a-z.]{0,300}", uri in "[a-z.]{0,300}") {
        let both = encode_der(SEQUENCE, &encode_subtrees(PERMITTED_SUBTREES_TAG, &[(URI, &uri), (DNS_NAME_TAG, &dns)]));
        prop_assert_eq!(without_uri_subtrees(&both), Some(encode_der(SEQUENCE, &encode_subtrees(PERMITTED_SUBTREES_TAG, &[(DNS_NAME_TAG, &dns)]))));
    }
}
