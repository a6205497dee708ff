//! Tests leaf certificates against rustls's WebPKI verifier at specific points in time.

use std::{sync::Arc, time::Duration};

use pki::{NewRoot, ServerLeaf, parse_server_name};
use rustls::{
    CertificateError, Error, RootCertStore,
    client::{WebPkiServerVerifier, danger::ServerCertVerifier},
    crypto::aws_lc_rs,
};
use rustls_pki_types::{CertificateDer, UnixTime, pem::PemObject};

use crate::{leaf, now, root};

/// Verifies `leaf` against `root` for the server name `name`, at the given `time` in seconds since
/// the Unix epoch.
fn verify(root: &NewRoot, leaf: &ServerLeaf, name: &str, time: u64) -> Result<(), Error> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(root.root.root_cert.as_bytes()).unwrap()).unwrap();
    let provider = Arc::new(aws_lc_rs::default_provider());
    let verifier =
        WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
    let time = UnixTime::since_unix_epoch(Duration::from_secs(time));
    verifier
        .verify_server_cert(
            &leaf.chain[0],
            &leaf.chain[1..],
            &parse_server_name(name).unwrap(),
            &[],
            time,
        )
        .map(drop)
}

fn assert_rejected(result: Result<(), Error>, expected: fn(&CertificateError) -> bool) {
    match result {
        Err(Error::InvalidCertificate(cause)) if expected(&cause) => {}
        other => panic!("{other:?}"),
    }
}

#[test]
fn leaf_is_valid_for_its_server_name() {
    let root = root();
    for datacenter in ["dc1", "eu_west-1"] {
        let leaf = leaf(&root, datacenter);
        verify(&root, &leaf, &leaf.server_name, now()).unwrap();
    }
}

#[test]
fn rejects_other_server_name() {
    let root = root();
    let leaf = leaf(&root, "dc1");
    let other = leaf.server_name.replace("dc1", "dc2");
    assert_rejected(verify(&root, &leaf, &other, now()), |cause| {
        matches!(cause, CertificateError::NotValidForNameContext { .. })
    });
}

#[test]
fn rejects_root_of_another_cluster() {
    let leaf = leaf(&root(), "dc1");
    assert_rejected(verify(&root(), &leaf, &leaf.server_name, now()), |cause| {
        matches!(cause, CertificateError::UnknownIssuer | CertificateError::BadSignature)
    });
}

/// Covers `peering/T-45` in `tests/inventory/peering.md`.
#[test]
fn tolerates_30s_clock_skew_but_not_an_hour() {
    let root = root();
    let leaf = leaf(&root, "dc1");
    verify(&root, &leaf, &leaf.server_name, now() - 30).unwrap();
    assert_rejected(verify(&root, &leaf, &leaf.server_name, now() - 3600), |cause| {
        matches!(cause, CertificateError::NotValidYetContext { .. })
    });
}

#[test]
fn leaf_expires_after_ttl() {
    let root = root();
    let leaf = leaf(&root, "dc1");
    verify(&root, &leaf, &leaf.server_name, now() + 71 * 3600).unwrap();
    assert_rejected(verify(&root, &leaf, &leaf.server_name, now() + 73 * 3600), |cause| {
        matches!(cause, CertificateError::ExpiredContext { .. })
    });
}
