//! Creation of the cluster's CA roots, either by generating a self-signed root or by importing an
//! operator-provided one.

use std::time::Duration;

use model::{
    Secret,
    connect::{CaRoot, CaSettings},
};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, DnValue, IsCa, KeyIdMethod,
    KeyUsagePurpose, PublicKeyData, SanType, SerialNumber,
};

use rustls::RootCertStore;

use crate::{
    cert_info::{self, CertificateError, describe_certificate},
    cross_sign::cross_sign,
    external_ca::unusable_key,
    fingerprint,
    leaf::SignError,
    name::{trust_domain, trust_domain_uri},
    name_constraints, pem,
    root_key::{RootKey, RootKeyError},
    validity,
};

/// The root's display name, the same as in Consul.
const ROOT_NAME: &str = "Consul CA Primary Cert";

/// A newly created root and its private key.
#[derive(Clone, Debug)]
pub struct NewRoot {
    /// The root in its API representation: active, without intermediates, and with create and
    /// modify indexes of 0.
    pub root: CaRoot,
    /// PEM-encoded private key.
    pub private_key: Secret<String>,
}

/// An error creating or importing a root.
#[derive(Debug, thiserror::Error)]
pub enum RootError {
    /// The cluster ID contains characters that are invalid in a certificate.
    #[error("cluster ID {0:?} is not valid in a certificate: use a UUID")]
    ClusterId(String),
    /// The validity period is not representable.
    #[error(
        "a root created at Unix time {0} would expire after the year 9999: correct this machine's clock, or set a shorter RootCertTTL"
    )]
    Validity(u64),
    #[error("cannot generate a CA root: the system's random number generator failed")]
    Random,
    #[error("cannot sign a CA root: {0}")]
    Sign(#[from] rcgen::Error),
    /// The key could not be parsed or generated.
    #[error(transparent)]
    Key(#[from] RootKeyError),
    #[error("failed to parse the root certificate: {0}")]
    Parse(#[from] CertificateError),
    /// TLS clients would reject the certificate as a trust anchor.
    #[error("the root certificate is unusable: {0}")]
    Unusable(String),
    /// A test signature with the imported root failed, so the root cannot issue valid certificates.
    #[error("the root certificate cannot be used for signing: {0}")]
    CannotSign(#[from] SignError),
    /// The certificate is not a CA, or its key usage does not permit signing certificates.
    #[error(
        "the root certificate is not a CA: it needs the basic constraint CA:TRUE, and keyCertSign if it restricts key usage"
    )]
    NotCa,
    #[error("the private key does not match the root certificate")]
    KeyMismatch,
    /// The certificate is expired or not yet valid.
    #[error(
        "the root certificate is valid from {from} until {until} (Unix time), but the current \
         time is {now}"
    )]
    OutsideValidityPeriod {
        /// Start of the validity period, in Unix seconds.
        from: i64,
        /// End of the validity period, in Unix seconds.
        until: i64,
        now: u64,
    },
}

/// Creates the root described by `settings` for the cluster `cluster_id` (a UUID).
///
/// If `settings` contains a root certificate, that certificate is validated and imported. Otherwise
/// a self-signed root is generated, using the private key from `settings` or a new key. `now` is in
/// seconds since the Unix epoch.
pub fn new_root(cluster_id: &str, settings: &CaSettings, now: u64) -> Result<NewRoot, RootError> {
    let cluster_id = cluster_id.to_ascii_lowercase();
    let key = match &settings.private_key {
        Some(pem) => RootKey::from_pem(pem)?,
        None => RootKey::generate(settings.key_kind)?,
    };
    let certificate = match &settings.root_cert {
        Some(certificate) => import_root(certificate, Some(&key), &trust_domain(&cluster_id), now)?,
        None => {
            let lifetime = settings.root_cert_ttl.to_std().unwrap_or_default();
            root_params(&cluster_id, &key, lifetime, now)?.self_signed(&key.pair)?.pem()
        }
    };
    let root = describe_root(ROOT_NAME, cluster_id, certificate)?;
    if settings.root_cert.is_some() {
        cross_sign(&root, &root, &key.pem, now)?;
    }
    Ok(NewRoot { root, private_key: key.pem })
}

/// Validates a root whose key is in Vault. `chain` holds the root's certificate, followed by those
/// of the CAs above it, if any.
pub fn vault_root(cluster_id: &str, chain: &str, now: u64) -> Result<CaRoot, RootError> {
    let mut certificates = import_root(chain, None, &trust_domain(cluster_id), now)?;
    if let Some(reason) = unusable_key(chain) {
        return Err(RootError::Unusable(reason));
    }
    for block in pem::parse_blocks(chain).skip(1) {
        cert_info::parse(&block.contents)?;
        let certificate = pem::encode(pem::CERTIFICATE, block.contents);
        if !certificates.contains(&certificate) {
            certificates.push_str(&certificate);
        }
    }
    describe_root("Vault CA Primary Cert", cluster_id.to_ascii_lowercase(), certificates)
}

fn describe_root(name: &str, cluster_id: String, certificate: String) -> Result<CaRoot, RootError> {
    let info = describe_certificate(&certificate)?;
    Ok(CaRoot {
        id: info.id,
        name: name.to_owned(),
        serial_number: info.serial_number,
        signing_key_id: info.signing_key_id,
        external_trust_domain: cluster_id,
        not_before: info.not_before,
        not_after: info.not_after,
        root_cert: certificate,
        intermediate_certs: Vec::new(),
        active: true,
        private_key_type: info.private_key_type.to_owned(),
        private_key_bits: info.private_key_bits,
        create_index: 0,
        modify_index: 0,
    })
}

/// Validates an operator-provided root and returns its certificate as PEM. Only the first PEM block
/// of `text` is kept, because the result is published in every peering token and `text` might also
/// contain a private key.
fn import_root(
    text: &str,
    key: Option<&RootKey>,
    trust_domain: &str,
    now: u64,
) -> Result<String, RootError> {
    let der = cert_info::first_certificate(text)?;
    let certificate = cert_info::parse(&der)?;
    let usage = certificate.key_usage().ok().flatten();
    if !certificate.is_ca() || usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err(RootError::NotCa);
    }
    if key.is_some_and(|key| !key.is_key_of(&certificate)) {
        return Err(RootError::KeyMismatch);
    }
    let validity = certificate.validity();
    let from = validity.not_before.timestamp();
    let until = validity.not_after.timestamp();
    if !(from..=until).contains(&i64::try_from(now).unwrap_or(i64::MAX)) {
        return Err(RootError::OutsideValidityPeriod { from, until, now });
    }
    let unusable = |error: rustls::Error| RootError::Unusable(error.to_string());
    let mut store = RootCertStore::empty();
    store.add(der.as_slice().into()).map_err(unusable)?;
    let constraint_error = |anchor| name_constraints::unusable_reason(anchor, trust_domain);
    if let Some(reason) = store.roots.iter().find_map(constraint_error) {
        return Err(RootError::Unusable(reason));
    }
    Ok(pem::encode(pem::CERTIFICATE, der))
}

/// Builds the certificate parameters of a root, with the same subject format, extensions and key
/// identifiers as Consul.
///
/// Unlike in Consul, the root is backdated by a minute, so that a peer with a slow clock can dial
/// immediately (`peering/T-45` in `tests/inventory/peering.md`).
fn root_params(
    cluster_id: &str,
    key: &RootKey,
    lifetime: Duration,
    now: u64,
) -> Result<CertificateParams, RootError> {
    let bad_id = |_| RootError::ClusterId(cluster_id.to_owned());
    let random = |_| RootError::Random;
    let uri = trust_domain_uri(&trust_domain(cluster_id)).try_into().map_err(bad_id)?;

    let mut params = CertificateParams::default();
    params.distinguished_name = generate_subject(cluster_id)?;
    params.subject_alt_names = vec![SanType::URI(uri)];
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
    ];
    params.key_identifier_method =
        KeyIdMethod::PreSpecified(fingerprint::key_identifier(&key.pair.subject_public_key_info()));
    params.use_authority_key_identifier_extension = true;
    // The API reports the serial as a JSON number. Limit it to 53 bits, so that JSON parsers that
    // use doubles read it exactly.
    let serial = fingerprint::random_serial(53).map_err(random)?;
    params.serial_number = Some(SerialNumber::from(serial));
    validity::set_period(&mut params, now, lifetime).ok_or(RootError::Validity(now))?;
    Ok(params)
}

/// Builds the subject `CN=pri-<8 random characters>.consul.ca.<first 8 characters of the cluster
/// ID>.consul`. The random part distinguishes the successive roots of one cluster.
fn generate_subject(cluster_id: &str) -> Result<DistinguishedName, RootError> {
    let label = fingerprint::random_label(8).map_err(|_| RootError::Random)?;
    let cluster: String = cluster_id.chars().take(8).collect();
    let common_name = format!("pri-{label}.consul.ca.{cluster}.consul")
        .try_into()
        .map_err(|_| RootError::ClusterId(cluster_id.to_owned()))?;
    let mut subject = DistinguishedName::new();
    subject.push(DnType::CommonName, DnValue::PrintableString(common_name));
    Ok(subject)
}

#[cfg(test)]
mod tests;
