//! The cluster's certificate authority: self-signed roots, made here or brought by the operator.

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
    cert_info::{self, CertificateError, describe},
    cross_sign::cross_sign,
    fingerprint,
    leaf::SignError,
    name::{trust_domain, trust_domain_uri},
    name_constraints, pem,
    root_key::{RootKey, RootKeyError},
    validity,
};

/// The label that official builds give their root.
const NAME: &str = "Consul CA Primary Cert";

/// A root that was just made, and its key.
#[derive(Clone, Debug)]
pub struct NewRoot {
    /// The public part as the API shows it: active, no intermediates, both indexes 0.
    pub root: CaRoot,
    /// PEM.
    pub private_key: Secret<String>,
}

/// Why no root could be made.
#[derive(Debug, thiserror::Error)]
pub enum RootError {
    /// The cluster id does not fit into a certificate.
    #[error("cluster id {0:?} cannot stand in a certificate: use a UUID")]
    ClusterId(String),
    /// Clock or lifetime are nonsense.
    #[error(
        "a root made at Unix time {0} would end after the year 9999: set this machine's clock, or a shorter RootCertTTL"
    )]
    Validity(u64),
    /// The source of random numbers failed.
    #[error("no random numbers for a CA root: the system's source of randomness failed")]
    Random,
    /// Signing failed.
    #[error("cannot sign a CA root: {0}")]
    Sign(#[from] rcgen::Error),
    /// The key is none, or none could be made.
    #[error(transparent)]
    Key(#[from] RootKeyError),
    /// The certificate cannot be read.
    #[error("the root certificate cannot be read: {0}")]
    Describe(#[from] CertificateError),
    /// Clients would refuse it.
    #[error("the root certificate cannot serve: {0}")]
    Unfit(String),
    /// What it signs would not lead back to it.
    #[error("the root certificate cannot sign: {0}")]
    CannotSign(#[from] SignError),
    /// A certificate that may not sign others.
    #[error(
        "the root certificate is no CA: it needs the basic constraint CA:TRUE, and keyCertSign if it limits the key's usage"
    )]
    NoCa,
    /// Certificate and key are not a pair.
    #[error("the private key does not belong to the root certificate")]
    KeyMismatch,
    /// What it signs would be refused.
    #[error("the root certificate held from {from} until {until} (Unix time), and it is {now}")]
    Expired {
        /// First second.
        from: i64,
        /// Last second.
        until: i64,
        /// Now.
        now: u64,
    },
}

/// The root that `settings` ask for, for the cluster `cluster_id` (a UUID) at `now`, in seconds
/// since the Unix epoch: the operator's own, or one that is made here, for the operator's key or
/// for a new one.
pub fn new_root(cluster_id: &str, settings: &CaSettings, now: u64) -> Result<NewRoot, RootError> {
    let cluster_id = cluster_id.to_ascii_lowercase();
    let key = match &settings.private_key {
        Some(pem) => RootKey::read(pem)?,
        None => RootKey::generate(settings.key_kind)?,
    };
    let certificate = match &settings.root_cert {
        Some(certificate) => adopt(certificate, &key, &trust_domain(&cluster_id), now)?,
        None => {
            let lifetime = settings.root_cert_ttl.to_std().unwrap_or_default();
            params(&cluster_id, &key, lifetime, now)?.self_signed(&key.pair)?.pem()
        }
    };
    let facts = describe(&certificate)?;
    let root = CaRoot {
        id: facts.id,
        name: NAME.to_owned(),
        serial_number: facts.serial_number,
        signing_key_id: facts.signing_key_id,
        external_trust_domain: cluster_id,
        not_before: facts.not_before,
        not_after: facts.not_after,
        root_cert: certificate,
        intermediate_certs: Vec::new(),
        active: true,
        private_key_type: facts.private_key_type.to_owned(),
        private_key_bits: facts.private_key_bits,
        create_index: 0,
        modify_index: 0,
    };
    if settings.root_cert.is_some() {
        cross_sign(&root, &root, &key.pem, now)?;
    }
    Ok(NewRoot { root, private_key: key.pem })
}

/// The first certificate of the operator's text, and nothing else of it: it goes out with every
/// token.
fn adopt(text: &str, key: &RootKey, trust_domain: &str, now: u64) -> Result<String, RootError> {
    let der = cert_info::first_certificate(text)?;
    let certificate = cert_info::parse(&der)?;
    let usage = certificate.key_usage().ok().flatten();
    if !certificate.is_ca() || usage.is_some_and(|usage| !usage.value.key_cert_sign()) {
        return Err(RootError::NoCa);
    }
    if !key.is_key_of(&certificate) {
        return Err(RootError::KeyMismatch);
    }
    let validity = certificate.validity();
    let (from, until) = (validity.not_before.timestamp(), validity.not_after.timestamp());
    if !(from..=until).contains(&i64::try_from(now).unwrap_or(i64::MAX)) {
        return Err(RootError::Expired { from, until, now });
    }
    let unfit = |error: rustls::Error| RootError::Unfit(error.to_string());
    let mut store = RootCertStore::empty();
    store.add(der.as_slice().into()).map_err(unfit)?;
    let obstacle = |anchor| name_constraints::obstacle(anchor, trust_domain);
    if let Some(reason) = store.roots.iter().find_map(obstacle) {
        return Err(RootError::Unfit(reason));
    }
    Ok(pem::encode(pem::CERTIFICATE, der))
}

/// Subject, extensions and key identifiers are those of official roots. Unlike those it is
/// backdated by a minute, so that a peer whose clock is behind can dial at once (trap
/// `peering/T-45`).
fn params(
    cluster_id: &str,
    key: &RootKey,
    lifetime: Duration,
    now: u64,
) -> Result<CertificateParams, RootError> {
    let bad_id = |_| RootError::ClusterId(cluster_id.to_owned());
    let random = |_| RootError::Random;
    let uri = trust_domain_uri(&trust_domain(cluster_id)).try_into().map_err(bad_id)?;

    let mut params = CertificateParams::default();
    params.distinguished_name = subject(cluster_id)?;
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
    // The API prints a root's serial as a JSON number: 53 bits survive every reader of JSON.
    let serial = fingerprint::random_serial(53).map_err(random)?;
    params.serial_number = Some(SerialNumber::from(serial));
    validity::limit(&mut params, now, lifetime).ok_or(RootError::Validity(now))?;
    Ok(params)
}

/// `CN=pri-<8 random characters>.consul.ca.<first 8 of the cluster id>.consul`. The random part
/// tells apart the roots that a cluster has had.
fn subject(cluster_id: &str) -> Result<DistinguishedName, RootError> {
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
