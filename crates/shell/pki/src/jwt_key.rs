//! JWT signature verification and signing.

use auth::{Jwt, SigningKey};
use aws_lc_rs::{
    hmac,
    rand::SystemRandom,
    signature::{self, RsaKeyPair, RsaParameters, RsaPublicKeyComponents, UnparsedPublicKey},
};
use x509_parser::{
    oid_registry::asn1_rs::FromDer, public_key::PublicKey, x509::SubjectPublicKeyInfo,
};

use crate::{cert_info, pem};

/// The object identifier of Ed25519 keys.
const ED25519_OID: &str = "1.3.101.112";

/// Parses a PEM public key or certificate. Returns `None` if it has no supported verification key.
pub fn parse_signing_key(text: &str) -> Option<SigningKey> {
    let block = pem::parse_blocks(text).next()?;
    if block.label == pem::CERTIFICATE {
        return to_signing_key(cert_info::parse(&block.contents).ok()?.public_key());
    }
    let (_, key) = SubjectPublicKeyInfo::from_der(&block.contents).ok()?;
    to_signing_key(&key)
}

fn to_signing_key(key: &SubjectPublicKeyInfo<'_>) -> Option<SigningKey> {
    let strip_leading_zeros =
        |bytes: &[u8]| bytes.iter().copied().skip_while(|byte| *byte == 0).collect();
    match key.parsed().ok()? {
        PublicKey::RSA(rsa) => Some(SigningKey::Rsa {
            modulus: strip_leading_zeros(rsa.modulus),
            exponent: strip_leading_zeros(rsa.exponent),
        }),
        PublicKey::EC(point) => Some(SigningKey::Ecdsa(point.data().to_vec())),
        _ if key.algorithm.algorithm.to_id_string() == ED25519_OID => {
            Some(SigningKey::Ed25519(key.subject_public_key.data.to_vec()))
        }
        _ => None,
    }
}

/// Verifies a JWT's signature. The key type restricts the accepted algorithms, regardless of the
/// token's header.
pub fn is_signed_by(jwt: &Jwt, key: &SigningKey) -> bool {
    let message = jwt.signing_input.as_bytes();
    let signature = &*jwt.signature;
    match key {
        SigningKey::Rsa { modulus, exponent } => {
            let Some(algorithm) = rsa_parameters(&jwt.algorithm) else { return false };
            let key = RsaPublicKeyComponents { n: modulus, e: exponent };
            key.verify(algorithm, message, signature).is_ok()
        }
        SigningKey::Ecdsa(point) => {
            let algorithm = match &*jwt.algorithm {
                "ES256" => &signature::ECDSA_P256_SHA256_FIXED,
                "ES384" => &signature::ECDSA_P384_SHA384_FIXED,
                "ES512" => &signature::ECDSA_P521_SHA512_FIXED,
                _ => return false,
            };
            UnparsedPublicKey::new(algorithm, point).verify(message, signature).is_ok()
        }
        SigningKey::Ed25519(key) => {
            jwt.algorithm == "EdDSA"
                && UnparsedPublicKey::new(&signature::ED25519, key)
                    .verify(message, signature)
                    .is_ok()
        }
    }
}

/// Verifies a JWT's HMAC. `secret` must be a shared secret, never a public key.
pub fn has_valid_hmac(jwt: &Jwt, secret: &[u8]) -> bool {
    let algorithm = match &*jwt.algorithm {
        "HS256" => hmac::HMAC_SHA256,
        "HS384" => hmac::HMAC_SHA384,
        "HS512" => hmac::HMAC_SHA512,
        _ => return false,
    };
    let key = hmac::Key::new(algorithm, secret);
    hmac::verify(&key, jwt.signing_input.as_bytes(), &jwt.signature).is_ok()
}

/// Signs `message` with a PEM-encoded RSA private key (PKCS #8 or PKCS #1). Returns `None` if
/// `key_pem` is not an unencrypted RSA key of 2048 to 8192 bits.
pub fn sign_rs256(key_pem: &str, message: &[u8]) -> Option<Vec<u8>> {
    let der =
        pem::parse_blocks(key_pem).find(|block| block.label.ends_with("PRIVATE KEY"))?.contents;
    let key = RsaKeyPair::from_pkcs8(&der).or_else(|_| RsaKeyPair::from_der(&der)).ok()?;
    let mut signature_bytes = vec![0; key.public_modulus_len()];
    key.sign(&signature::RSA_PKCS1_SHA256, &SystemRandom::new(), message, &mut signature_bytes)
        .ok()?;
    Some(signature_bytes)
}

fn rsa_parameters(algorithm: &str) -> Option<&'static RsaParameters> {
    Some(match algorithm {
        "RS256" => &signature::RSA_PKCS1_2048_8192_SHA256,
        "RS384" => &signature::RSA_PKCS1_2048_8192_SHA384,
        "RS512" => &signature::RSA_PKCS1_2048_8192_SHA512,
        "PS256" => &signature::RSA_PSS_2048_8192_SHA256,
        "PS384" => &signature::RSA_PSS_2048_8192_SHA384,
        "PS512" => &signature::RSA_PSS_2048_8192_SHA512,
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use aws_lc_rs::signature::{ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair};
    use serde_json::Value;

    use super::*;

    /// Generates a P-256 key and returns a JWT signed with it, together with the public key. The
    /// JWT's header names `algorithm`, even if that does not match the key.
    fn signed_jwt(algorithm: &str) -> (Jwt, SigningKey) {
        let pair = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let key = parse_signing_key(&pair.public_key_pem()).unwrap();
        let pair =
            EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_FIXED_SIGNING, &pair.serialize_der());
        let signature = pair.unwrap().sign(&SystemRandom::new(), b"header.claims").unwrap();
        let jwt = Jwt {
            algorithm: algorithm.to_owned(),
            key_id: None,
            claims: Value::Null,
            signing_input: "header.claims".to_owned(),
            signature: signature.as_ref().to_vec(),
        };
        (jwt, key)
    }

    #[test]
    fn signature_verifies_only_with_its_key_and_message() {
        let (jwt, key) = signed_jwt("ES256");
        assert!(is_signed_by(&jwt, &key));
        assert!(!is_signed_by(&jwt, &signed_jwt("ES256").1));
        let changed = Jwt { signing_input: "header.others".to_owned(), ..jwt };
        assert!(!is_signed_by(&changed, &key));
    }

    /// Covers `acl/A-55` in `tests/inventory/acl.md`.
    #[test]
    fn key_type_restricts_algorithm() {
        for algorithm in ["HS256", "none", "RS256", "EdDSA", "ES384"] {
            let (jwt, key) = signed_jwt(algorithm);
            assert!(!is_signed_by(&jwt, &key), "{algorithm}");
        }
    }

    #[test]
    fn reads_key_from_certificate() {
        let root = include_str!("../tests/data/official_root.pem");
        assert!(matches!(parse_signing_key(root), Some(SigningKey::Ecdsa(_))));
        assert_eq!(parse_signing_key("nope"), None);
    }
}
