//! Fuzzes peering tokens (`model::peering::PeeringToken`).

use base64::{Engine, engine::general_purpose::STANDARD};
use model::PeeringToken;

use crate::invariant;

/// Tokens that the mutator may insert.
pub const DICTIONARY: &[&str] = &[
    "eyJ",
    "\"CA\":",
    "null",
    "\"ServerAddresses\":[\"a:1\"]",
    "\"ManualServerAddresses\":",
    "\"ServerName\":\"n\"",
    "\"PeerID\":\"p\"",
    "\"EstablishmentSecret\":\"",
    "\"Remote\":{\"Partition\":\"\",\"Datacenter\":\"dc1\"}",
    "peer_id",
    "\"Locality\":null",
    "\n",
    "=",
    ".",
];

/// Checks that a decoded token round-trips and that neither errors nor `Debug` output reveal its
/// secret. The input is tried both as an encoded token and as the JSON payload of a token.
///
/// # Panics
/// Panics if an invariant is violated.
pub fn run(data: &[u8]) {
    if let Some(text) = invariant::as_utf8(data) {
        check_token(text, data);
    }
    check_token(&STANDARD.encode(data), data);
}

fn check_token(text: &str, data: &[u8]) {
    let token = match PeeringToken::decode(text) {
        Ok(token) => token,
        Err(error) => return invariant::assert_one_line(&error.to_string(), data),
    };
    let mut decoded = PeeringToken::decode(&token.encode()).expect("a re-encoded token decodes");
    // Consul 1.13 tokens have no `Remote` field, but Proconsul always encodes that field.
    if token.remote.is_none() {
        assert_eq!(decoded.remote.take(), Some(Default::default()));
    }
    assert_eq!(decoded, token);
    let secret = token.establishment_secret.expose();
    let public = [&token.server_name, &token.peer_id];
    let leaks_secret = |output: &str| {
        let occurs_in_public_field = public.iter().any(|text| text.contains(secret.as_str()))
            || token.dial_addresses().iter().any(|text| text.contains(secret.as_str()));
        secret.len() >= 12 && !occurs_in_public_field && output.contains(secret.as_str())
    };
    if let Err(error) = token.validate() {
        invariant::assert_one_line(&error.to_string(), data);
        assert!(!leaks_secret(&error.to_string()), "an error leaks the secret");
    }
    let ca_contains_secret = token.ca.iter().any(|pem| pem.contains(secret.as_str()));
    assert!(
        ca_contains_secret || !leaks_secret(&format!("{:?}", token.establishment_secret)),
        "Debug leaks the secret"
    );
}
