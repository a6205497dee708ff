//! Tests of service leaf contents and CSR validation.

use model::connect::CaSettings;
use x509_parser::parse_x509_certificate;

use super::*;
use crate::root::{NewRoot, new_root};

const URI: &str = "spiffe://5090d317-eb97-c17c-debe-b4d8243f97f6.consul/ns/default/dc/dc1/svc/web";
const NOW: u64 = 1_795_381_634;
const TTL: Duration = Duration::from_secs(72 * 3600);

fn root() -> NewRoot {
    new_root("5090D317-eb97-c17c-debe-b4d8243f97f6", &CaSettings::default(), NOW).unwrap()
}

fn issue_leaf(root: &NewRoot, uri: &str, now: u64) -> Result<ServiceLeaf, IssueError> {
    let csr = ServiceCsr::from_pem(&generate_service_csr(uri).unwrap().csr_pem).unwrap();
    issue_service_leaf(&root.root, &root.private_key, &csr, "dc1", now, TTL)
}

/// Creates and parses a CSR with the given SANs.
fn csr_with_sans(names: Vec<SanType>) -> Result<ServiceCsr, CsrError> {
    let mut params = CertificateParams::default();
    params.subject_alt_names = names;
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    ServiceCsr::from_pem(&params.serialize_request(&key).unwrap().pem().unwrap())
}

fn uri_san(uri: &str) -> SanType {
    SanType::URI(uri.try_into().unwrap())
}

#[test]
fn contents_match_consul_leaf() {
    let leaf = issue_leaf(&root(), URI, NOW).unwrap();
    let der = cert_info::first_certificate(&leaf.chain_pem).unwrap();
    let (_, certificate) = parse_x509_certificate(&der).unwrap();
    assert_eq!(certificate.subject().iter().count(), 0);
    assert!(!certificate.is_ca());
    let names = certificate.subject_alternative_name().unwrap().unwrap();
    assert!(names.critical, "the SAN extension must be critical if the subject is empty");
    assert_eq!(names.value.general_names, [GeneralName::URI(URI)]);
    let usage = certificate.extended_key_usage().unwrap().unwrap();
    assert!(!usage.critical && usage.value.client_auth && usage.value.server_auth);
    let usage = certificate.key_usage().unwrap().unwrap();
    assert!(usage.critical);
    assert_eq!(usage.value.flags, 0b0001_1101);
    assert_eq!(leaf.not_before.0, (NOW as i64 - 60) * 1_000_000_000);
    assert_eq!(leaf.not_after.0 - leaf.not_before.0, 72 * 3600 * 1_000_000_000);
}

#[test]
fn key_is_sec1_pem_and_hidden_from_debug() {
    let new = generate_service_csr(URI).unwrap();
    assert!(new.private_key.expose().starts_with("-----BEGIN EC PRIVATE KEY-----\n"));
    assert!(!format!("{new:?}").contains("PRIVATE"));
}

#[test]
fn rejects_foreign_services_and_expired_root() {
    let issue_at = |uri: &str, now| issue_leaf(&root(), uri, now);
    let other = URI.replace("5090", "6090");
    assert!(matches!(issue_at(&other, NOW), Err(IssueError::TrustDomain { .. })));
    assert!(matches!(
        issue_at(&URI.replace("dc1", "dc2"), NOW),
        Err(IssueError::Datacenter { .. })
    ));
    assert!(matches!(issue_at(URI, NOW + 4_000 * 86_400), Err(IssueError::RootExpired)));
}

#[test]
fn leaf_contains_only_the_service_uri() {
    assert!(csr_with_sans(vec![uri_san(URI)]).is_ok());
    assert_eq!(csr_with_sans(vec![]).unwrap_err(), CsrError::InvalidSans);
    assert_eq!(csr_with_sans(vec![uri_san(URI), uri_san(URI)]).unwrap_err(), CsrError::InvalidSans);
    let email = SanType::Rfc822Name("a@b.c".try_into().unwrap());
    assert_eq!(csr_with_sans(vec![uri_san(URI), email]).unwrap_err(), CsrError::InvalidSans);
    let server = uri_san("spiffe://x.consul/agent/server/dc/dc1");
    assert!(matches!(csr_with_sans(vec![server]), Err(CsrError::NotAService(_))));

    let dns = SanType::DnsName("server.dc1.peering.x.consul".try_into().unwrap());
    let csr = csr_with_sans(vec![dns, uri_san(URI)]).unwrap();
    let root = root();
    let leaf = issue_service_leaf(&root.root, &root.private_key, &csr, "dc1", NOW, TTL).unwrap();
    let der = cert_info::first_certificate(&leaf.chain_pem).unwrap();
    let certificate = cert_info::parse(&der).unwrap();
    let names = certificate.subject_alternative_name().unwrap().unwrap();
    assert_eq!(names.value.general_names, [GeneralName::URI(URI)]);
}

#[test]
fn rejects_tampered_csr() {
    let good = generate_service_csr(URI).unwrap().csr_pem;
    let mut der = pem::parse_blocks(&good).next().unwrap().contents;
    let offset = der.windows(3).position(|window| window == b"web").unwrap();
    der[offset] = b'W';
    for bad in [pem::encode(CSR_LABEL, der), String::new(), good[..100].to_owned()] {
        assert_eq!(ServiceCsr::from_pem(&bad).unwrap_err(), CsrError::Malformed);
    }
}

proptest::proptest! {
    #[test]
    fn corrupted_csr_never_panics(index: proptest::sample::Index, byte: u8) {
        static GOOD: std::sync::OnceLock<Vec<u8>> = std::sync::OnceLock::new();
        let good = GOOD.get_or_init(|| {
            pem::parse_blocks(&generate_service_csr(URI).unwrap().csr_pem).next().unwrap().contents
        });
        let mut der = good.clone();
        let index = index.index(der.len());
        der[index] = byte;
        let _ = ServiceCsr::from_pem(&pem::encode(CSR_LABEL, der));
    }
}
