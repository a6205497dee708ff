//! Compares generated roots with one from Consul.

use x509_parser::{certificate::X509Certificate, parse_x509_certificate, pem::parse_x509_pem};

use super::*;

const CLUSTER_ID: &str = "5090d317-eb97-c17c-debe-b4d8243f97f6";
const CONSUL_ROOT: &str = include_str!("../../tests/data/official_root.pem");
const NOW: u64 = 1_795_381_634;

fn with_certificate<T>(pem: &str, read: impl FnOnce(&X509Certificate<'_>) -> T) -> T {
    let (_, block) = parse_x509_pem(pem.as_bytes()).unwrap();
    let (_, certificate) = parse_x509_certificate(&block.contents).unwrap();
    read(&certificate)
}

/// Returns each extension's OID, criticality and value, with key-dependent values zeroed.
fn extensions(certificate: &X509Certificate<'_>) -> Vec<(String, bool, Vec<u8>)> {
    let mut all: Vec<_> = certificate
        .iter_extensions()
        .map(|extension| {
            let depends_on_key =
                ["2.5.29.14", "2.5.29.35"].contains(&extension.oid.to_string().as_str());
            let value = if depends_on_key {
                vec![0; extension.value.len()]
            } else {
                extension.value.to_vec()
            };
            (extension.oid.to_string(), extension.critical, value)
        })
        .collect();
    all.sort();
    all
}

#[test]
fn extensions_match_consul_root() {
    let generated = new_root(CLUSTER_ID, &CaSettings::default(), NOW).unwrap();
    let generated = with_certificate(&generated.root.root_cert, extensions);
    assert_eq!(generated, with_certificate(CONSUL_ROOT, extensions));
    assert_eq!(generated.len(), 5);
}

#[test]
fn key_identifier_matches_consul_method() {
    let consul_key_id = with_certificate(CONSUL_ROOT, |certificate| {
        fingerprint::colon_hex(&fingerprint::key_identifier(certificate.public_key().raw))
    });
    assert_eq!(consul_key_id, describe_certificate(CONSUL_ROOT).unwrap().signing_key_id);

    let generated = new_root(CLUSTER_ID, &CaSettings::default(), NOW).unwrap().root;
    let expected = with_certificate(&generated.root_cert, |certificate| {
        fingerprint::colon_hex(&fingerprint::key_identifier(certificate.public_key().raw))
    });
    assert_eq!(generated.signing_key_id, expected);
}

#[test]
fn subject_follows_consul_pattern_and_is_self_signed() {
    let generated = new_root(CLUSTER_ID, &CaSettings::default(), NOW).unwrap();
    with_certificate(&generated.root.root_cert, |certificate| {
        let subject = certificate.subject().to_string();
        let label = subject
            .strip_prefix("CN=pri-")
            .and_then(|rest| rest.strip_suffix(".consul.ca.5090d317.consul"))
            .unwrap();
        assert_eq!(label.len(), 8);
        assert!(label.bytes().all(|byte| byte.is_ascii_lowercase() || byte.is_ascii_digit()));
        assert_eq!(certificate.subject().as_raw(), certificate.issuer().as_raw());
        certificate.verify_signature(None).unwrap();
    });
}

#[test]
fn fields_match_roots_endpoint() {
    let NewRoot { root, .. } =
        new_root(&CLUSTER_ID.to_ascii_uppercase(), &CaSettings::default(), NOW).unwrap();
    let info = describe_certificate(&root.root_cert).unwrap();
    assert_eq!(root.id, info.id);
    assert_eq!(root.name, "Consul CA Primary Cert");
    assert_eq!(root.external_trust_domain, CLUSTER_ID);
    assert!((1..1 << 53).contains(&root.serial_number));
    assert_eq!(root.not_before.0, (NOW as i64 - 60) * 1_000_000_000);
    assert_eq!(root.not_after.0 - root.not_before.0, 3650 * 86_400 * 1_000_000_000);
    assert_eq!((root.private_key_type.as_str(), root.private_key_bits), ("ec", 256));
    assert!(root.active && root.root_cert.ends_with("-----END CERTIFICATE-----\n"));
}

#[test]
fn two_roots_differ_in_serial_and_key() {
    let (first, second) = (
        new_root(CLUSTER_ID, &CaSettings::default(), NOW).unwrap(),
        new_root(CLUSTER_ID, &CaSettings::default(), NOW).unwrap(),
    );
    assert_ne!(first.root.serial_number, second.root.serial_number);
    assert_ne!(first.root.signing_key_id, second.root.signing_key_id);
    assert_ne!(first.private_key, second.private_key);
}

#[test]
fn debug_does_not_print_the_key() {
    let root = new_root(CLUSTER_ID, &CaSettings::default(), NOW).unwrap();
    assert!(root.private_key.expose().starts_with("-----BEGIN PRIVATE KEY-----\n"));
    assert!(!format!("{root:?}").contains("PRIVATE KEY"));
}

#[test]
fn rejects_invalid_cluster_id_or_time() {
    assert!(matches!(new_root("ünf", &CaSettings::default(), NOW), Err(RootError::ClusterId(_))));
    assert!(matches!(new_root("a@b", &CaSettings::default(), NOW), Err(RootError::ClusterId(_))));
    assert!(matches!(
        new_root(CLUSTER_ID, &CaSettings::default(), u64::MAX),
        Err(RootError::Validity(_))
    ));
}
