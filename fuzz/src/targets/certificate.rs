//! Fuzzes certificate parsing (`pki`) for the CA roots in peering tokens, peer trust bundles and
//! operator-provided files.

use base64::{Engine, engine::general_purpose::STANDARD};
use pki::{
    ClientCaBundle, OperatorChain, check_ca_pems, describe_certificate, peering_client_config,
};

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "-----BEGIN CERTIFICATE-----\n",
    "-----END CERTIFICATE-----\n",
    "-----BEGIN EC PRIVATE KEY-----\n",
    "\n-----END",
    "\x02\x01",
    "\x06\x03\x55\x1d",
    "\x17\x0d",
    "230101000000Z",
    "\x04\x14",
];

/// Checks that an accepted root yields a client TLS configuration and that errors are one line. The
/// input is tried both as PEM and as DER wrapped in PEM.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    if let Some(text) = invariant::as_utf8(data) {
        check_pem(text);
    }
    check_pem(&format!(
        "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
        STANDARD.encode(data)
    ));
}

fn check_pem(pem: &str) {
    let entries = [pem.to_owned()];
    match check_ca_pems(&entries) {
        Ok(()) => {
            assert!(
                peering_client_config(&entries).is_ok(),
                "an accepted root is unusable for dialing"
            )
        }
        Err(error) => invariant::assert_one_line(&error.to_string(), pem.as_bytes()),
    }
    match describe_certificate(pem) {
        Ok(info) => {
            let is_hex = |text: &str| text.chars().all(|c| c.is_ascii_hexdigit() || c == ':');
            assert_eq!(info.id.len(), 59, "{}", info.id);
            assert!(
                [&info.id, &info.serial_hex, &info.signing_key_id]
                    .into_iter()
                    .all(|text| is_hex(text))
            );
        }
        Err(error) => invariant::assert_one_line(&error.to_string(), pem.as_bytes()),
    }
    if let Err(error) = OperatorChain::from_pem(pem.as_bytes()) {
        invariant::assert_one_line(&error.to_string(), pem.as_bytes());
    }
    if let Err(error) = ClientCaBundle::new().add_pem(pem.as_bytes()) {
        invariant::assert_one_line(&error.to_string(), pem.as_bytes());
    }
}
