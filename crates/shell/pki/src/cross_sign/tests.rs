//! Tests of cross-signed root certificates.

use model::connect::{CaKeyKind, CaSettings};

use super::*;
use crate::{NewRoot, new_root, pem};

const CLUSTER_ID: &str = "5090d317-eb97-c17c-debe-b4d8243f97f6";
const NOW: u64 = 1_795_381_634;

fn generate_root(key_kind: CaKeyKind) -> NewRoot {
    new_root(CLUSTER_ID, &CaSettings { key_kind, ..CaSettings::default() }, NOW).unwrap()
}

#[test]
fn copy_differs_only_in_issuer_serial_and_validity() {
    let (old, new) = (generate_root(CaKeyKind::P256), generate_root(CaKeyKind::P384));
    let copy = cross_sign(&new.root, &old.root, &old.private_key, NOW).unwrap();
    let ders: Vec<Vec<u8>> = [&copy, &new.root.root_cert, &old.root.root_cert]
        .map(|text| pem::parse_blocks(text).next().unwrap().contents)
        .into();
    let [copy, new, old] = [0, 1, 2].map(|i| cert_info::parse(&ders[i]).unwrap());
    copy.verify_signature(Some(old.public_key())).unwrap();
    assert_eq!(copy.issuer().as_raw(), old.subject().as_raw());
    assert_eq!(copy.subject().as_raw(), new.subject().as_raw());
    assert_eq!(copy.public_key().raw, new.public_key().raw);
    assert_ne!(copy.raw_serial(), new.raw_serial());
    let lifetime = copy.validity().not_after.timestamp() - copy.validity().not_before.timestamp();
    assert_eq!(lifetime, 7 * 86_400);
    let copied_extensions = |certificate: &x509_parser::certificate::X509Certificate<'_>| {
        let all =
            certificate.iter_extensions().filter(|extension| copy_extension(extension).is_some());
        let mut all: Vec<_> = all
            .map(|extension| {
                (extension.oid.to_string(), extension.critical, extension.value.to_vec())
            })
            .collect();
        all.sort();
        all
    };
    assert_eq!(copied_extensions(&copy), copied_extensions(&new));
    assert_eq!(copied_extensions(&copy).len(), 4);
}

#[test]
fn rejects_key_that_does_not_match_old_root() {
    let (old, new) = (generate_root(CaKeyKind::P256), generate_root(CaKeyKind::P256));
    let result = cross_sign(&new.root, &old.root, &new.private_key, NOW);
    assert!(matches!(result, Err(SignError::KeyMismatch)), "{result:?}");
}
