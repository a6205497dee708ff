//! Verification of a server's or client's certificate that has `CA:TRUE`.
//!
//! Go and OpenSSL accept such a certificate, and `openssl req -x509 -CA` issues one by default.
//! rustls-webpki rejects it and has no option for that. A verifier therefore passes it a copy
//! [`without_ca_flag`], together with [`algorithms`] that check the issuer's signature against the
//! original. All other checks of the chain are unchanged.

use std::sync::{Arc, LazyLock};

use rustls::crypto::CryptoProvider;
use rustls_pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, SignatureVerificationAlgorithm,
};
use x509_parser::{asn1_rs::FromDer, certificate::TbsCertificate, extensions::ParsedExtension};

use crate::{cert_info, tls};

/// DER tag of a boolean.
const BOOLEAN: u8 = 0x01;
const TRUE: u8 = 0xff;
const FALSE: u8 = 0x00;

/// Returns the certificate with `CA:FALSE` in place of `CA:TRUE`.
pub(crate) fn without_ca_flag<'c>(der: &'c CertificateDer<'_>) -> CertificateDer<'c> {
    let certificate = cert_info::parse(der).ok();
    let cleared = certificate.and_then(|it| replace_flag(der, &it.tbs_certificate, TRUE, FALSE));
    cleared.map_or_else(|| CertificateDer::from_slice(der), CertificateDer::from)
}

/// Returns the signature algorithms with which to verify the result of [`without_ca_flag`].
pub(crate) fn algorithms() -> &'static [&'static dyn SignatureVerificationAlgorithm] {
    static WRAPPED: LazyLock<Vec<RestoringAlgorithm>> = LazyLock::new(|| {
        let plain = tls::provider().signature_verification_algorithms.all;
        plain.iter().copied().map(RestoringAlgorithm).collect()
    });
    static ALL: LazyLock<Vec<&'static dyn SignatureVerificationAlgorithm>> = LazyLock::new(|| {
        WRAPPED.iter().map(|it| it as &'static dyn SignatureVerificationAlgorithm).collect()
    });
    ALL.as_slice()
}

/// Returns a provider for rustls's verifiers that verifies chains with [`algorithms`].
pub(crate) fn verifier_provider() -> Arc<CryptoProvider> {
    let mut provider = tls::provider();
    provider.signature_verification_algorithms.all = algorithms();
    Arc::new(provider)
}

/// Returns a copy of `der` in which the flag is `new`, or `None` unless it is encoded as `old`.
/// `parsed` must borrow from `der`.
fn replace_flag(der: &[u8], parsed: &TbsCertificate<'_>, old: u8, new: u8) -> Option<Vec<u8>> {
    let mut extensions = parsed.extensions().iter();
    let extension = extensions
        .find(|it| matches!(it.parsed_extension(), ParsedExtension::BasicConstraints(_)))?;
    // The flag is the first element of a short sequence.
    let [_, _, BOOLEAN, 1, flag, ..] = extension.value else { return None };
    if *flag != old {
        return None;
    }
    let offset = std::ptr::from_ref(flag).addr().checked_sub(der.as_ptr().addr())?;
    let mut copy = der.to_vec();
    *copy.get_mut(offset)? = new;
    Some(copy)
}

/// An algorithm that accepts a signature of `CA:TRUE` for the same certificate with `CA:FALSE`. It
/// never does the reverse, so no certificate can gain the right to issue others.
#[derive(Debug)]
struct RestoringAlgorithm(&'static dyn SignatureVerificationAlgorithm);

impl SignatureVerificationAlgorithm for RestoringAlgorithm {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        if self.0.verify_signature(public_key, message, signature).is_ok() {
            return Ok(());
        }
        let (_, parsed) = TbsCertificate::from_der(message).map_err(|_| InvalidSignature)?;
        let original = replace_flag(message, &parsed, FALSE, TRUE).ok_or(InvalidSignature)?;
        self.0.verify_signature(public_key, &original, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.0.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.0.signature_alg_id()
    }
}
