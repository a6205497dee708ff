//! Tests of server leaf contents and of root and key validation.

use model::connect::CaSettings;
use x509_parser::{extensions::GeneralName, parse_x509_certificate};

use super::*;
use crate::root::{NewRoot, new_root};

const CLUSTER_ID: &str = "5090d317-eb97-c17c-debe-b4d8243f97f6";
const TRUST_DOMAIN: &str = "5090d317-eb97-c17c-debe-b4d8243f97f6.consul";
const NOW: u64 = 1_795_381_634;
const TTL: Duration = Duration::from_secs(72 * 3600);

fn root() -> NewRoot {
    new_root(CLUSTER_ID, &CaSettings::default(), NOW).unwrap()
}

fn issue_leaf(root: &NewRoot, datacenter: &str) -> Result<ServerLeaf, SignError> {
    issue_server_leaf(&root.root, &root.private_key, datacenter, TRUST_DOMAIN, NOW, TTL)
}

#[test]
fn contents_match_consul_leaf() {
    let root = root();
    let leaf = issue_leaf(&root, "dc1").unwrap();
    let (_, certificate) = parse_x509_certificate(&leaf.chain[0]).unwrap();

    assert_eq!(certificate.subject().iter().count(), 0);
    assert!(!certificate.is_ca());
    let names = certificate.subject_alternative_name().unwrap().unwrap();
    assert!(names.critical, "the SAN extension must be critical if the subject is empty");
    assert_eq!(
        names.value.general_names,
        [
            GeneralName::DNSName(&format!("server.dc1.peering.{TRUST_DOMAIN}")),
            GeneralName::URI(&format!("spiffe://{TRUST_DOMAIN}/agent/server/dc/dc1")),
        ]
    );
    let usage = certificate.extended_key_usage().unwrap().unwrap();
    assert!(!usage.critical && usage.value.client_auth && usage.value.server_auth);
    let usage = certificate.key_usage().unwrap().unwrap();
    // The expected key usage flags are digitalSignature, keyEncipherment, dataEncipherment and
    // keyAgreement.
    assert!(usage.critical);
    assert_eq!(usage.value.flags, 0b0001_1101);
}

#[test]
fn authority_key_id_matches_root() {
    let root = root();
    let leaf = issue_leaf(&root, "dc1").unwrap();
    let (_, certificate) = parse_x509_certificate(&leaf.chain[0]).unwrap();
    let authority = certificate
        .iter_extensions()
        .find_map(|extension| match extension.parsed_extension() {
            x509_parser::extensions::ParsedExtension::AuthorityKeyIdentifier(identifier) => {
                identifier.key_identifier.as_ref().map(|identifier| identifier.0)
            }
            _ => None,
        })
        .unwrap();
    assert_eq!(fingerprint::to_colon_hex(authority), root.root.signing_key_id);
    let subject_key_id = fingerprint::key_identifier(certificate.public_key().raw);
    assert_eq!(
        describe_certificate(&leaf.chain_pem).unwrap().signing_key_id,
        fingerprint::to_colon_hex(&subject_key_id)
    );
}

/// Covers mesh/M-17.
#[test]
fn validity_is_backdated_and_lasts_for_ttl() {
    let leaf = issue_leaf(&root(), "dc1").unwrap();
    assert_eq!(leaf.not_before.0, (NOW as i64 - 60) * 1_000_000_000);
    assert_eq!(leaf.not_after.0 - leaf.not_before.0, 72 * 3600 * 1_000_000_000);
}

#[test]
fn two_leaves_differ_in_serial_and_key() {
    let root = root();
    let (first, second) = (issue_leaf(&root, "dc1").unwrap(), issue_leaf(&root, "dc1").unwrap());
    assert_ne!(first.serial_hex, second.serial_hex);
    assert_ne!(first.private_key, second.private_key);
}

#[test]
fn rejects_key_of_another_root() {
    let (first, other) = (root(), root());
    let mismatched = NewRoot { root: first.root, private_key: other.private_key };
    assert!(matches!(issue_leaf(&mismatched, "dc1"), Err(SignError::KeyMismatch)));
}

#[test]
fn rejects_unreadable_root_or_key_without_leaking_it() {
    let mut broken = root();
    broken.private_key = Secret::new("-----BEGIN hunter2-----".to_owned());
    let error = issue_leaf(&broken, "dc1").unwrap_err();
    assert!(matches!(error, SignError::RootKey));
    assert!(!format!("{error} {error:?}").contains("hunter2"));

    let mut broken = root();
    broken.root.root_cert = "nothing".to_owned();
    assert!(matches!(issue_leaf(&broken, "dc1"), Err(SignError::Root(CertificateError::NoPem))));
}

#[test]
fn rejects_datacenter_that_is_invalid_in_dns() {
    for bad in ["", "a b", "dc/1", "ü"] {
        assert!(matches!(issue_leaf(&root(), bad), Err(SignError::Name(_))), "{bad:?}");
    }
}

#[test]
fn debug_does_not_print_the_key() {
    let leaf = issue_leaf(&root(), "dc1").unwrap();
    assert!(leaf.private_key.expose().contains("PRIVATE KEY"));
    assert!(!format!("{leaf:?}").contains("PRIVATE KEY"));
}
