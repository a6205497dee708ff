//! Certificates of services: the request that an agent makes beside a new key, and what a root
//! signs for it.

use std::time::Duration;

use aws_lc_rs::{
    encoding::{AsDer, EcPrivateKeyRfc5915Der},
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair},
};
use model::{
    Secret, Timestamp,
    connect::{CaRoot, ServiceId, SpiffeId, trust_domain},
};
use rcgen::{CertificateParams, DistinguishedName, KeyPair, SanType, SubjectPublicKeyInfo};
use x509_parser::{
    certification_request::X509CertificationRequest,
    extensions::{GeneralName, ParsedExtension},
    prelude::FromDer,
};

use crate::{
    cert_info::{self, describe},
    leaf::{self, SignError},
    pem, validity,
};

const REQUEST: &str = "CERTIFICATE REQUEST";

/// What an agent makes for a service: the key stays with it, the request goes to the leader.
#[derive(Clone, Debug)]
pub struct NewServiceKey {
    /// PKCS#10 PEM, newline-terminated.
    pub csr_pem: String,
    /// P-256, SEC 1 PEM as in official answers.
    pub private_key: Secret<String>,
}

/// A request whose signature was checked: whoever made it has the key.
#[derive(Clone, Debug)]
pub struct ServiceRequest {
    service: ServiceId,
    uri: String,
    /// DER of the SubjectPublicKeyInfo.
    key: Vec<u8>,
}

/// A service's certificate. Its key is where the request was made.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceLeaf {
    /// The leaf and any intermediates, PEM, newline-terminated.
    pub chain_pem: String,
    /// Whom it names.
    pub uri: String,
    /// The id of the root that signed it.
    pub root_id: String,
    /// The serial number as hex pairs joined by colons.
    pub serial_hex: String,
    /// Start of validity, one minute before it was issued.
    pub not_before: Timestamp,
    /// End of validity.
    pub not_after: Timestamp,
}

/// Why a request is refused: each is its sender's mistake.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// The text is no request, or its signature is not by its key.
    #[error("the certificate request cannot be read: it must be a signed PKCS#10 PEM")]
    Unreadable,
    /// It names several, or none.
    #[error("the certificate request must name one URI and no email address")]
    Names,
    /// It names somebody else.
    #[error("the certificate request names {0:?}, which is no service")]
    NoService(String),
}

/// Why a service gets no certificate.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// The request is for another cluster.
    #[error("the request is for trust domain {asked:?}, this cluster's is {ours:?}")]
    TrustDomain {
        /// The one of the request.
        asked: String,
        /// The root's.
        ours: String,
    },
    /// The request is for another datacenter.
    #[error("the request is for datacenter {asked:?}, this is {ours:?}")]
    Datacenter {
        /// The one of the request.
        asked: String,
        /// Ours.
        ours: String,
    },
    /// Nobody would accept what it signs.
    #[error("the CA root has expired: set another with `consul connect ca set-config`")]
    RootExpired,
    /// The root cannot sign.
    #[error(transparent)]
    Sign(#[from] SignError),
}

/// Makes a key and a request for the service that `uri` names.
///
/// # Errors
/// When the URI is not ASCII, or the system makes no key.
pub fn request_service(uri: &str) -> Result<NewServiceKey, SignError> {
    let key = KeyPair::generate()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.subject_alt_names = vec![SanType::URI(uri.try_into()?)];
    let csr_pem = params.serialize_request(&key)?.pem()?;
    let sec1 = sec1(&key).ok_or(SignError::Random)?;
    Ok(NewServiceKey { csr_pem, private_key: Secret::new(pem::encode("EC PRIVATE KEY", sec1)) })
}

fn sec1(key: &KeyPair) -> Option<Vec<u8>> {
    let pair =
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &key.serialize_der()).ok()?;
    let der: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der().ok()?;
    Some(der.as_ref().to_vec())
}

impl ServiceRequest {
    /// Reads what [`request_service`] made, or another agent. Only the URI and the key are taken
    /// over: a service may not choose further names, of a server for example.
    ///
    /// # Errors
    /// When it is not exactly one service that asks, with the key in hand.
    pub fn read(csr_pem: &str) -> Result<Self, RequestError> {
        let block = pem::blocks(csr_pem).next().filter(|block| block.label == REQUEST);
        let block = block.ok_or(RequestError::Unreadable)?;
        let (rest, request) = X509CertificationRequest::from_der(&block.contents)
            .map_err(|_| RequestError::Unreadable)?;
        if !rest.is_empty() || request.verify_signature().is_err() {
            return Err(RequestError::Unreadable);
        }
        let mut uris = Vec::new();
        for extension in request.requested_extensions().into_iter().flatten() {
            let ParsedExtension::SubjectAlternativeName(names) = extension else { continue };
            for name in &names.general_names {
                match name {
                    GeneralName::URI(uri) => uris.push(*uri),
                    GeneralName::RFC822Name(_) => return Err(RequestError::Names),
                    _ => {}
                }
            }
        }
        let [uri] = uris[..] else { return Err(RequestError::Names) };
        let Some(SpiffeId::Service(service)) = SpiffeId::parse(uri) else {
            return Err(RequestError::NoService(uri.chars().take(255).collect()));
        };
        let key = request.certification_request_info.subject_pki.raw.to_vec();
        Ok(Self { service, uri: uri.to_owned(), key })
    }

    /// Who asks: whoever sends the request must be allowed to speak for this service.
    pub const fn service(&self) -> &ServiceId {
        &self.service
    }
}

/// Signs a request for a service of `datacenter`. `root_key` is the key of `root`; `now` is in
/// seconds since the Unix epoch; the certificate holds from a minute before `now` for `ttl`
/// (`LeafCertTTL`, officially 72 h).
///
/// # Errors
/// When the service is one of another cluster, or the root cannot sign.
pub fn issue_service(
    root: &CaRoot,
    root_key: &Secret<String>,
    request: &ServiceRequest,
    datacenter: &str,
    now: u64,
    ttl: Duration,
) -> Result<ServiceLeaf, IssueError> {
    let ServiceId { host, datacenter: asked, .. } = &request.service;
    let ours = trust_domain(&root.external_trust_domain);
    if !host.eq_ignore_ascii_case(&ours) {
        return Err(IssueError::TrustDomain { asked: host.to_string(), ours });
    }
    if !asked.eq_ignore_ascii_case(datacenter) {
        let (asked, ours) = (asked.to_string(), datacenter.to_owned());
        return Err(IssueError::Datacenter { asked, ours });
    }
    if cert_info::has_ended(&root.root_cert, now) {
        return Err(IssueError::RootExpired);
    }
    Ok(sign(root, root_key, request, now, ttl)?)
}

fn sign(
    root: &CaRoot,
    root_key: &Secret<String>,
    request: &ServiceRequest,
    now: u64,
    ttl: Duration,
) -> Result<ServiceLeaf, SignError> {
    let issuer = leaf::issuer(&root.root_cert, root_key)?;
    let key = SubjectPublicKeyInfo::from_der(&request.key)?;
    let mut params = leaf::params(&key)?;
    params.subject_alt_names = vec![SanType::URI(request.uri.as_str().try_into()?)];
    validity::limit(&mut params, now, ttl)
        .ok_or(SignError::Validity { now, seconds: ttl.as_secs() })?;
    let chain_pem = leaf::chain_pem(&params.signed_by(&key, &issuer)?, root, now);
    let facts = describe(&chain_pem)?;
    Ok(ServiceLeaf {
        chain_pem,
        uri: request.uri.clone(),
        root_id: root.id.clone(),
        serial_hex: facts.serial_hex,
        not_before: facts.not_before,
        not_after: facts.not_after,
    })
}

#[cfg(test)]
mod tests;
