//! The private key of a CA root.

use model::{Secret, connect::CaKeyKind};
use rcgen::{
    KeyPair, PKCS_ECDSA_P256_SHA256, PKCS_ECDSA_P384_SHA384, PKCS_ECDSA_P521_SHA512, PKCS_ED25519,
    PKCS_RSA_SHA256, RsaKeySize, SignatureAlgorithm,
};
use x509_parser::certificate::X509Certificate;

use crate::pem;

/// The algorithms of the keys that a root may have. rcgen also reads ML-DSA keys, whose signatures
/// Envoy, Consul and earlier releases cannot verify.
static ALGORITHMS: [&SignatureAlgorithm; 5] = [
    &PKCS_ECDSA_P256_SHA256,
    &PKCS_ECDSA_P384_SHA384,
    &PKCS_ECDSA_P521_SHA512,
    &PKCS_ED25519,
    &PKCS_RSA_SHA256,
];

#[derive(Debug)]
pub(crate) struct RootKey {
    pub(crate) pair: KeyPair,
    /// The PEM encoding of `pair`.
    pub(crate) pem: Secret<String>,
}

/// An error parsing or generating a root key. Never contains key material.
#[derive(Debug, thiserror::Error)]
pub enum RootKeyError {
    /// The input is not a private key of a supported type.
    #[error(
        "failed to parse the CA private key: expected an ECDSA or RSA key in PKCS#8, SEC 1 or PKCS#1 PEM"
    )]
    Malformed,
    #[error("cannot generate a private key: {0}")]
    Generate(rcgen::Error),
}

impl RootKey {
    pub(crate) fn generate(kind: CaKeyKind) -> Result<Self, RootKeyError> {
        let rsa = |size| KeyPair::generate_rsa_for(&PKCS_RSA_SHA256, size);
        let pair = match kind {
            CaKeyKind::P256 => KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256),
            CaKeyKind::P384 => KeyPair::generate_for(&PKCS_ECDSA_P384_SHA384),
            CaKeyKind::P521 => KeyPair::generate_for(&PKCS_ECDSA_P521_SHA512),
            CaKeyKind::Rsa2048 => rsa(RsaKeySize::_2048),
            CaKeyKind::Rsa4096 => rsa(RsaKeySize::_4096),
        };
        let pair = pair.map_err(RootKeyError::Generate)?;
        Ok(Self { pem: Secret::new(pair.serialize_pem()), pair })
    }

    /// Parses the first private key in a PEM document, ignoring other blocks such as EC parameters.
    pub(crate) fn from_pem(text: &Secret<String>) -> Result<Self, RootKeyError> {
        let key =
            pem::parse_blocks(text.expose()).find(|block| block.label.ends_with("PRIVATE KEY"));
        let key = key.ok_or(RootKeyError::Malformed)?;
        let pair =
            KeyPair::try_from(key.contents.as_slice()).map_err(|_| RootKeyError::Malformed)?;
        if !ALGORITHMS.contains(&pair.algorithm()) {
            return Err(RootKeyError::Malformed);
        }
        Ok(Self { pair, pem: Secret::new(pem::encode(&key.label, key.contents)) })
    }

    /// Returns `true` if this key matches `certificate`.
    pub(crate) fn is_key_of(&self, certificate: &X509Certificate<'_>) -> bool {
        *certificate.public_key().subject_public_key.data == *self.pair.public_key_raw()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rejects_a_key_whose_signatures_peers_cannot_verify() {
        let parse = |algorithm| {
            RootKey::from_pem(&Secret::new(
                KeyPair::generate_for(algorithm).unwrap().serialize_pem(),
            ))
        };
        assert!(ALGORITHMS.into_iter().all(|algorithm| parse(algorithm).is_ok()));
        assert!(matches!(parse(&rcgen::PKCS_ML_DSA_44), Err(RootKeyError::Malformed)));
    }
}
