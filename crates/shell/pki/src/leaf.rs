//! Issuance of the certificates that servers present to peers.

use std::time::Duration;

use model::{Secret, Timestamp, connect::CaRoot};
use rcgen::{
    Certificate, CertificateParams, DistinguishedName, ExtendedKeyUsagePurpose, IsCa, Issuer,
    KeyIdMethod, KeyPair, KeyUsagePurpose, PublicKeyData, SanType, SerialNumber,
};
use rustls_pki_types::CertificateDer;

use crate::{
    cert_info::{self, CertificateError, describe_certificate},
    fingerprint,
    name::{ServerNameError, parse_server_name, peering_server_name, server_uri},
    pem,
    root_key::RootKey,
    validity,
};

/// A server's leaf certificate and its private key.
#[derive(Clone, Debug)]
pub struct ServerLeaf {
    /// The leaf certificate followed by any intermediates, in PEM format with a trailing newline.
    pub chain_pem: String,
    /// The chain in DER, leaf first.
    pub chain: Vec<CertificateDer<'static>>,
    /// The private key, in PKCS#8 PEM format.
    pub private_key: Secret<String>,
    /// The only DNS name for which the certificate is valid.
    pub server_name: String,
    /// ID of the issuing root.
    pub root_id: String,
    /// The serial number as hex pairs joined by colons.
    pub serial_hex: String,
    /// Start of the validity period, backdated by one minute.
    pub not_before: Timestamp,
    pub not_after: Timestamp,
}

/// A certificate signing error. Never contains key material.
#[derive(Debug, thiserror::Error)]
pub enum SignError {
    /// The root certificate cannot be parsed.
    #[error("failed to parse the CA root: {0}")]
    Root(#[from] CertificateError),
    /// The root's key cannot be parsed.
    #[error("failed to parse the CA private key: expected PKCS#8, SEC 1 or PKCS#1 PEM")]
    RootKey,
    /// The key does not match the root certificate.
    #[error(
        "the CA private key does not match the root certificate: restore both from the same snapshot"
    )]
    KeyMismatch,
    /// The datacenter and trust domain do not form a valid DNS name.
    #[error("cannot issue a server certificate for this datacenter and trust domain: {0}")]
    Name(#[from] ServerNameError),
    /// The validity period is not representable.
    #[error(
        "a certificate issued at Unix time {now} for {seconds} s would expire after the year 9999: correct the system clock, or set a shorter LeafCertTTL"
    )]
    Validity { now: u64, seconds: u64 },
    /// A root's subject cannot be copied onto other certificates.
    #[error("unsupported subject: each attribute type, such as OU or DC, may appear only once")]
    Subject,
    /// The system's random number generator failed.
    #[error("cannot generate a certificate: the system's random number generator failed")]
    Random,
    /// Key generation or signing failed.
    #[error("cannot sign a certificate: {0}")]
    Sign(#[from] rcgen::Error),
}

/// Generates a P-256 key, as Consul does. Older versions of Envoy support no other curve.
pub(crate) fn generate_key() -> Result<KeyPair, SignError> {
    Ok(KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?)
}

/// Issues the certificate that the servers of `datacenter` present to peers.
///
/// The certificate has a P-256 key, an empty subject, one DNS SAN and one URI SAN, and permits both
/// server and client authentication. The type of `root_key` determines the signature algorithm. The
/// validity period starts one minute before `now` (Unix seconds) and lasts for `ttl` (72 hours by
/// default in Consul).
pub fn issue_server_leaf(
    root: &CaRoot,
    root_key: &Secret<String>,
    datacenter: &str,
    trust_domain: &str,
    now: u64,
    ttl: Duration,
) -> Result<ServerLeaf, SignError> {
    let issuer = load_issuer(&root.root_cert, root_key)?;
    let dns_name = peering_server_name(datacenter, trust_domain);
    // Validate now; otherwise an invalid name would surface only at the first handshake.
    parse_server_name(&dns_name)?;

    let key = generate_key()?;
    let mut params = base_params(&key)?;
    params.subject_alt_names = vec![
        SanType::DnsName(dns_name.as_str().try_into()?),
        SanType::URI(server_uri(datacenter, trust_domain).try_into()?),
    ];
    validity::set_period(&mut params, now, ttl)
        .ok_or(SignError::Validity { now, seconds: ttl.as_secs() })?;

    let chain_pem = chain_pem(&params.signed_by(&key, &issuer)?, root, now);
    let info = describe_certificate(&chain_pem)?;
    let chain = pem::parse_blocks(&chain_pem).map(|block| block.contents.into()).collect();
    Ok(ServerLeaf {
        chain_pem,
        chain,
        private_key: Secret::new(key.serialize_pem()),
        server_name: dns_name,
        root_id: root.id.clone(),
        serial_hex: info.serial_hex,
        not_before: info.not_before,
        not_after: info.not_after,
    })
}

/// Returns the PEM of `leaf`, followed by the root's intermediates that have not expired at `now`.
pub(crate) fn chain_pem(leaf: &Certificate, root: &CaRoot, now: u64) -> String {
    let unexpired = root.intermediate_certs.iter().filter(|pem| !cert_info::is_expired(pem, now));
    leaf.pem() + &unexpired.map(String::as_str).collect::<String>()
}

/// Builds an issuer from a root certificate and its key. Fails if the key does not match the
/// certificate, because peers would reject every leaf signed with that key.
pub(crate) fn load_issuer(
    root_pem: &str,
    root_key: &Secret<String>,
) -> Result<Issuer<'static, KeyPair>, SignError> {
    let der = cert_info::first_certificate(root_pem)?;
    let key = RootKey::from_pem(root_key).map_err(|_| SignError::RootKey)?;
    if !key.is_key_of(&cert_info::parse(&der)?) {
        return Err(SignError::KeyMismatch);
    }
    Ok(Issuer::from_ca_cert_der(&CertificateDer::from(der.as_slice()), key.pair)?)
}

/// Returns `true` if `key` is the private key of `root`.
pub fn is_key_of(key: &Secret<String>, root: &CaRoot) -> bool {
    load_issuer(&root.root_cert, key).is_ok()
}

/// Returns the parameters common to all leaves. The subject is empty, which makes the SAN extension
/// critical.
pub(crate) fn base_params(key: &impl PublicKeyData) -> Result<CertificateParams, SignError> {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyEncipherment,
        KeyUsagePurpose::DataEncipherment,
        KeyUsagePurpose::KeyAgreement,
    ];
    params.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ClientAuth, ExtendedKeyUsagePurpose::ServerAuth];
    params.key_identifier_method =
        KeyIdMethod::PreSpecified(fingerprint::key_identifier(&key.subject_public_key_info()));
    params.use_authority_key_identifier_extension = true;
    let serial = fingerprint::random_serial(64).map_err(|_| SignError::Random)?;
    params.serial_number = Some(SerialNumber::from(serial));
    Ok(params)
}

#[cfg(test)]
mod tests;
