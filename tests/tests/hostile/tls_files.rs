//! Generates a self-signed certificate for the HTTPS API.

use product_tests::scratch::Scratch;
use rcgen::{CertificateParams, KeyPair};

/// Writes `server.pem` and `server-key.pem`.
pub(crate) fn write_self_signed_cert(scratch: &Scratch) {
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let names = ["localhost", "127.0.0.1"].map(str::to_owned);
    let certificate = CertificateParams::new(names).unwrap().self_signed(&key).unwrap();
    scratch.write("server.pem", &certificate.pem()).unwrap();
    scratch.write("server-key.pem", &key.serialize_pem()).unwrap();
}
