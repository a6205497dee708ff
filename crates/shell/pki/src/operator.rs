//! Operator-provided certificates: listener identities and client CAs.

use std::sync::Arc;

use model::Timestamp;
use rustls::{
    Error, InconsistentKeys, RootCertStore,
    crypto::aws_lc_rs,
    sign::{CertifiedKey, SigningKey, SingleCertAndKey},
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

use crate::cert_info;

/// An error in an operator-provided PEM file. The caller adds the file name.
#[derive(Debug, thiserror::Error)]
pub enum OperatorError {
    /// The file has no well-formed certificate block.
    #[error("no certificate found: expected PEM with a CERTIFICATE block")]
    NoCertificate,
    /// The first certificate is malformed.
    #[error("{0}")]
    Certificate(String),
    #[error("no private key found: expected unencrypted PKCS#8, SEC 1 or PKCS#1 PEM")]
    NoKey,
    /// The key type is not supported for TLS.
    #[error("unsupported private key: expected ECDSA, Ed25519, or RSA of at least 2048 bits")]
    UnsupportedKey,
    #[error("the private key does not match the certificate")]
    KeyMismatch,
    /// No certificate is usable as a trust anchor.
    #[error("no certificate in the file is usable as a CA")]
    NoTrustAnchor,
}

/// An operator-provided certificate chain: a leaf certificate and its intermediates.
#[derive(Clone, Debug)]
pub struct OperatorChain {
    chain: Vec<CertificateDer<'static>>,
    /// Number of malformed PEM blocks that were skipped.
    pub malformed_blocks: usize,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
}

/// A certificate chain with its matching private key.
#[derive(Clone, Debug)]
pub struct OperatorIdentity {
    pub(crate) certified: Arc<CertifiedKey>,
}

/// The CAs trusted for client authentication.
#[derive(Clone, Debug)]
pub struct ClientCaBundle {
    pub(crate) roots: RootCertStore,
    /// The DER encodings of the CA certificates that were added to `roots`.
    pub(crate) certificates: Vec<CertificateDer<'static>>,
}

impl OperatorChain {
    /// Parses a PEM certificate chain, leaf first. Other block types are ignored, so the key may be
    /// in the same file. Expiry is not checked.
    ///
    /// # Errors
    /// Fails if there is no certificate or the first certificate is malformed.
    pub fn from_pem(pem: &[u8]) -> Result<Self, OperatorError> {
        let (chain, malformed_blocks) = parse_certificates(pem);
        let first = chain.first().ok_or(OperatorError::NoCertificate)?;
        let parsed = cert_info::parse(first)
            .map_err(|error| OperatorError::Certificate(error.to_string()))?;
        let validity = parsed.validity();
        let not_before = validity.not_before.timestamp();
        let not_after = validity.not_after.timestamp();
        Ok(Self {
            not_before: cert_info::to_timestamp(not_before),
            not_after: cert_info::to_timestamp(not_after),
            malformed_blocks,
            chain,
        })
    }

    /// Pairs the chain with the first private key in `pem`.
    ///
    /// # Errors
    /// Fails if there is no usable key or it does not match the certificate.
    pub fn with_key(self, pem: &[u8]) -> Result<OperatorIdentity, OperatorError> {
        let key = PrivateKeyDer::from_pem_slice(pem).map_err(|_| OperatorError::NoKey)?;
        // Like Go, take the format from the content, because some tools write the wrong PEM label.
        let detected = PrivateKeyDer::try_from(key.secret_der());
        let key: Arc<dyn SigningKey> =
            aws_lc_rs::sign::any_supported_type(detected.as_ref().unwrap_or(&key))
                .map_err(|_| OperatorError::UnsupportedKey)?;
        let certified = CertifiedKey::new(self.chain, key);
        match certified.keys_match() {
            Ok(()) | Err(Error::InconsistentKeys(InconsistentKeys::Unknown)) => {
                Ok(OperatorIdentity { certified: Arc::new(certified) })
            }
            Err(Error::InconsistentKeys(_)) => Err(OperatorError::KeyMismatch),
            Err(error) => match keys_match(&certified) {
                Some(true) => Ok(OperatorIdentity { certified: Arc::new(certified) }),
                Some(false) => Err(OperatorError::KeyMismatch),
                None => Err(OperatorError::Certificate(error.to_string())),
            },
        }
    }
}

/// Checks whether the key matches the certificate, for certificates that rustls cannot parse.
/// Returns `None` if the public keys cannot be extracted.
///
/// rustls cannot parse X.509 version 1 certificates, which `openssl x509 -req` produces when no
/// extensions are given.
fn keys_match(pair: &CertifiedKey) -> Option<bool> {
    let (_, certificate) = x509_parser::parse_x509_certificate(pair.cert.first()?).ok()?;
    Some(certificate.public_key().raw == &*pair.key.public_key()?)
}

impl OperatorIdentity {
    /// Returns `true` if the certificate predates X.509 version 3, so that no agent can verify it.
    pub fn has_obsolete_version(&self) -> bool {
        let certificate = self.certified.cert.first().and_then(|der| cert_info::parse(der).ok());
        certificate.is_some_and(|it| it.version() != x509_parser::x509::X509Version::V3)
    }

    /// Returns a resolver that presents this identity, as a server or a client.
    pub fn resolver(&self) -> Arc<SingleCertAndKey> {
        Arc::new(Arc::clone(&self.certified).into())
    }
}

impl ClientCaBundle {
    pub fn new() -> Self {
        Self { roots: RootCertStore::empty(), certificates: Vec::new() }
    }

    pub fn to_pems(&self) -> Vec<String> {
        let config = pem::EncodeConfig::new().set_line_ending(pem::LineEnding::LF);
        let blocks = self.certificates.iter().map(|der| pem::Pem::new("CERTIFICATE", der.to_vec()));
        blocks.map(|block| pem::encode_config(&block, config)).collect()
    }

    /// Adds the certificates in `pem` and returns the number of unusable blocks skipped.
    ///
    /// # Errors
    /// Fails if `pem` has no usable certificate.
    pub fn add_pem(&mut self, pem: &[u8]) -> Result<usize, OperatorError> {
        let (certificates, malformed_blocks) = parse_certificates(pem);
        if certificates.is_empty() {
            return Err(OperatorError::NoCertificate);
        }
        self.certificates.extend_from_slice(&certificates);
        let (added, ignored) = self.roots.add_parsable_certificates(certificates);
        if added == 0 { Err(OperatorError::NoTrustAnchor) } else { Ok(ignored + malformed_blocks) }
    }

    pub fn certificates(&self) -> &[CertificateDer<'static>] {
        &self.certificates
    }

    pub fn is_empty(&self) -> bool {
        self.roots.is_empty()
    }

    /// Returns the start and the end of the validity of the CA that `identity` depends on, or else
    /// of any CA. Of several candidates the last to expire counts, because a bundle may hold
    /// obsolete CAs.
    pub fn validity(&self, identity: Option<&OperatorIdentity>) -> Option<(Timestamp, Timestamp)> {
        let chain = identity.map_or(&[][..], |identity| &identity.certified.cert);
        let chain: Vec<_> = chain.iter().filter_map(|der| cert_info::parse(der).ok()).collect();
        let authorities = self.certificates.iter().filter_map(|der| cert_info::parse(der).ok());
        let authority = authorities.max_by_key(|authority| {
            let is_issuer = chain.iter().any(|it| it.issuer() == authority.subject());
            (is_issuer, authority.validity().not_after.timestamp())
        })?;
        let validity = authority.validity();
        let [start, end] = [validity.not_before, validity.not_after]
            .map(|time| cert_info::to_timestamp(time.timestamp()));
        Some((start, end))
    }
}

impl Default for ClientCaBundle {
    fn default() -> Self {
        Self::new()
    }
}

/// Returns the well-formed certificate blocks in order, and the number of blocks of any type that
/// are truncated or not valid base64.
fn parse_certificates(pem: &[u8]) -> (Vec<CertificateDer<'static>>, usize) {
    let mut malformed_blocks = 0;
    let well_formed = CertificateDer::pem_slice_iter(pem).filter_map(|block| {
        malformed_blocks += usize::from(block.is_err());
        block.ok()
    });
    (well_formed.collect(), malformed_blocks)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use rcgen::{CertifiedKey as GeneratedCert, generate_simple_self_signed};

    use super::*;

    fn self_signed_pair() -> (String, String) {
        let GeneratedCert { cert, signing_key } =
            generate_simple_self_signed(vec!["a.example".to_owned()]).unwrap();
        (cert.pem(), signing_key.serialize_pem())
    }

    fn error_message(certificate: &str, key: &str) -> String {
        let chain = match OperatorChain::from_pem(certificate.as_bytes()) {
            Ok(chain) => chain,
            Err(error) => return error.to_string(),
        };
        chain.with_key(key.as_bytes()).unwrap_err().to_string()
    }

    #[test]
    fn loads_pair_from_separate_or_combined_files() {
        let (certificate, key) = self_signed_pair();
        let chain = OperatorChain::from_pem(certificate.as_bytes()).unwrap();
        assert!(chain.not_before.0 < chain.not_after.0);
        chain.with_key(key.as_bytes()).unwrap();
        let both = format!("{key}{certificate}");
        OperatorChain::from_pem(both.as_bytes()).unwrap().with_key(both.as_bytes()).unwrap();
    }

    #[test]
    fn key_format_does_not_depend_on_the_pem_label() {
        let (certificate, key) = self_signed_pair();
        let chain = OperatorChain::from_pem(certificate.as_bytes()).unwrap();
        chain.with_key(key.replace("PRIVATE KEY", "RSA PRIVATE KEY").as_bytes()).unwrap();
    }

    #[test]
    fn v1_certificate_requires_matching_key() {
        let pair = include_str!("../tests/data/version-1.pem");
        OperatorChain::from_pem(pair.as_bytes()).unwrap().with_key(pair.as_bytes()).unwrap();
        let mismatch = "the private key does not match the certificate";
        assert_eq!(error_message(pair, &self_signed_pair().1), mismatch);
    }

    #[test]
    fn malformed_blocks_are_counted() {
        let ((one, _), (two, _)) = (self_signed_pair(), self_signed_pair());
        let truncated = format!("{one}{}", &two[..two.len() / 2]);
        assert_eq!(OperatorChain::from_pem(truncated.as_bytes()).unwrap().malformed_blocks, 1);
        assert_eq!(
            OperatorChain::from_pem(format!("{one}{two}").as_bytes()).unwrap().malformed_blocks,
            0
        );
        assert_eq!(ClientCaBundle::new().add_pem(truncated.as_bytes()).unwrap(), 1);
    }

    #[test]
    fn rejects_invalid_pairs_with_reason() {
        let ((certificate, key), (_, other)) = (self_signed_pair(), self_signed_pair());
        assert_eq!(
            error_message(&certificate, &other),
            "the private key does not match the certificate"
        );
        assert!(error_message(&key, &key).starts_with("no certificate found"));
        assert!(error_message(&certificate, &certificate).starts_with("no private key found"));
        let junk = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert!(error_message(junk, &key).starts_with("not an X.509 certificate"));
        let junk = "-----BEGIN PRIVATE KEY-----\nAAAA\n-----END PRIVATE KEY-----\n";
        assert!(error_message(&certificate, junk).starts_with("unsupported private key"));
    }

    #[test]
    fn add_pem_counts_unusable_certificates() {
        let ((one, key), (two, _)) = (self_signed_pair(), self_signed_pair());
        let mut authority = ClientCaBundle::new();
        assert!(authority.is_empty());
        assert_eq!(authority.add_pem(format!("{one}{two}").as_bytes()).unwrap(), 0);
        let junk = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
        assert_eq!(authority.add_pem(format!("{junk}{one}").as_bytes()).unwrap(), 1);
        assert!(matches!(authority.add_pem(junk.as_bytes()), Err(OperatorError::NoTrustAnchor)));
        assert!(matches!(authority.add_pem(key.as_bytes()), Err(OperatorError::NoCertificate)));
        assert_eq!(authority.roots.len(), 3);
    }

    #[test]
    fn validity_is_that_of_the_issuer_or_else_of_the_last_ca_to_expire() {
        let authority = |name: &str, year| {
            let mut params = rcgen::CertificateParams::default();
            params.distinguished_name.push(rcgen::DnType::CommonName, name);
            params.not_after = rcgen::date_time_ymd(year, 1, 1);
            let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            let pem = params.self_signed(&key).unwrap().pem();
            let chain = OperatorChain::from_pem(pem.as_bytes()).unwrap();
            (pem, chain.not_after, chain.with_key(key.serialize_pem().as_bytes()).unwrap())
        };
        let [old, new, renewed, absent] =
            [("a", 2030), ("b", 2050), ("a", 2040), ("c", 2035)].map(|it| authority(it.0, it.1));
        let mut bundle = ClientCaBundle::new();
        assert_eq!(bundle.validity(None), None);
        bundle.add_pem(format!("{}{}", new.0, old.0).as_bytes()).unwrap();
        let end = |bundle: &ClientCaBundle, identity| bundle.validity(identity).unwrap().1;
        assert_eq!(end(&bundle, None), new.1);
        assert_eq!(end(&bundle, Some(&absent.2)), new.1);
        assert_eq!(end(&bundle, Some(&old.2)), old.1);
        bundle.add_pem(renewed.0.as_bytes()).unwrap();
        assert_eq!(end(&bundle, Some(&old.2)), renewed.1);
    }

    proptest! {
        #[test]
        fn arbitrary_bytes_never_panic(bytes: Vec<u8>) {
            let _ = OperatorChain::from_pem(&bytes);
            let _ = ClientCaBundle::new().add_pem(&bytes);
            let (certificate, _) = self_signed_pair();
            let chain = OperatorChain::from_pem(certificate.as_bytes()).unwrap();
            prop_assert!(chain.with_key(&bytes).is_err());
        }
    }
}
