//! Public keys for verifying JWT signatures, and JSON Web Key Sets (JWKS).

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::Value;

use super::{Jwt, SUPPORTED_ALGORITHMS};

/// Maximum number of keys read from one set.
const MAX_KEYS: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SigningKey {
    /// An RSA key. The modulus and exponent are big-endian integers without leading zeros.
    Rsa {
        modulus: Vec<u8>,
        exponent: Vec<u8>,
    },
    /// An ECDSA key, as an uncompressed point on a NIST curve. The length of the point identifies
    /// the curve.
    Ecdsa(Vec<u8>),
    Ed25519(Vec<u8>),
}

impl SigningKey {
    /// Parses a JSON Web Key. Returns `None` unless it is a public key for signatures.
    pub fn from_jwk(key: &Value) -> Option<Self> {
        if key["use"].as_str().is_some_and(|purpose| purpose != "sig") {
            return None;
        }
        let number = |name: &str| {
            let bytes = URL_SAFE_NO_PAD.decode(key[name].as_str()?.trim_end_matches('=')).ok()?;
            Some(bytes).filter(|bytes| !bytes.is_empty())
        };
        match key["kty"].as_str()? {
            "RSA" => {
                let strip_leading_zeros = |bytes: Vec<u8>| -> Vec<u8> {
                    bytes.into_iter().skip_while(|byte| *byte == 0).collect()
                };
                Some(Self::Rsa {
                    modulus: strip_leading_zeros(number("n")?),
                    exponent: strip_leading_zeros(number("e")?),
                })
            }
            "EC" => {
                let length = match key["crv"].as_str()? {
                    "P-256" => 32,
                    "P-384" => 48,
                    "P-521" => 66,
                    _ => return None,
                };
                let x = number("x")?;
                let y = number("y")?;
                let is_point = x.len() == length && y.len() == length;
                is_point.then(|| Self::Ecdsa([vec![4], x, y].concat()))
            }
            "OKP" if key["crv"] == "Ed25519" => Some(Self::Ed25519(number("x")?)),
            _ => None,
        }
    }
}

/// A JWKS, as served at a provider's `jwks_uri`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeySet {
    keys: Vec<(Option<String>, SigningKey)>,
    /// Signature algorithms that the provider advertises and Proconsul supports.
    pub algorithms: Vec<String>,
}

impl KeySet {
    /// Parses a JWKS, skipping keys that are malformed, of an unknown type or not intended for
    /// signatures.
    pub fn from_jwks(jwks: &Value) -> Self {
        let keys = jwks["keys"].as_array().into_iter().flatten().take(MAX_KEYS);
        let keys = keys.filter_map(|key| {
            Some((key["kid"].as_str().map(str::to_owned), SigningKey::from_jwk(key)?))
        });
        Self { keys: keys.collect(), algorithms: Vec::new() }
    }

    /// Adds the algorithms from the provider's discovery document.
    #[must_use]
    pub fn with_discovery_algorithms(self, discovery: &Value) -> Self {
        let announced = discovery["id_token_signing_alg_values_supported"].as_array();
        let is_announced = |name: &&str| announced.into_iter().flatten().any(|alg| alg == name);
        let algorithms = SUPPORTED_ALGORITHMS.into_iter().filter(is_announced);
        Self { algorithms: algorithms.map(str::to_owned).collect(), ..self }
    }

    /// Returns the keys that may have signed `jwt`, based on its key ID.
    pub fn candidates<'k>(&'k self, jwt: &'k Jwt) -> impl Iterator<Item = &'k SigningKey> {
        let matches_key_id = |name: &Option<String>| match (name, &jwt.key_id) {
            (Some(name), Some(key_id)) => name == key_id,
            _ => true,
        };
        self.keys.iter().filter(move |(name, _)| matches_key_id(name)).map(|(_, key)| key)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn key_set_keeps_only_valid_signature_keys() {
        let set = KeySet::from_jwks(&json!({"keys": [
            {"kty": "RSA", "kid": "k1", "use": "sig", "n": "AAEC", "e": "AQAB"},
            {"kty": "RSA", "kid": "k2", "use": "enc", "n": "AQ", "e": "AQAB"},
            {"kty": "oct", "k": "AQ"},
            {"kty": "EC", "crv": "P-256", "x": "AQ", "y": "AQ"},
            {"kty": "OKP", "crv": "Ed25519", "x": "AQ"},
            7,
        ]}));
        assert_eq!(set.keys.len(), 2);
        let rsa = SigningKey::Rsa { modulus: vec![1, 2], exponent: vec![1, 0, 1] };
        assert_eq!(set.keys[0], (Some("k1".to_owned()), rsa));
        assert_eq!(KeySet::from_jwks(&json!([])), KeySet::default());
    }
}
