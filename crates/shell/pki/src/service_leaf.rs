//! Service leaf certificates: CSR creation on the agent, and signing by the root.

use std::{net::IpAddr, time::Duration};

use aws_lc_rs::{
    encoding::{AsDer, EcPrivateKeyRfc5915Der},
    signature::{ECDSA_P256_SHA256_ASN1_SIGNING, EcdsaKeyPair},
};
use model::{
    Secret, Timestamp,
    connect::{CaRoot, ServiceId, SpiffeId, trust_domain},
    join::HostId,
};
use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType, SubjectPublicKeyInfo};
use x509_parser::{
    certification_request::X509CertificationRequest,
    extensions::{GeneralName, ParsedExtension},
    prelude::FromDer,
};

use crate::{
    cert_info::{self, describe_certificate},
    leaf::{self, SignError},
    pem, validity,
};

const CSR_LABEL: &str = "CERTIFICATE REQUEST";

/// A new service key and its CSR. The key stays on the agent; the CSR is sent to the leader.
#[derive(Clone, Debug)]
pub struct ServiceKeyAndCsr {
    /// The certificate signing request, in PKCS#10 PEM format with a trailing newline.
    pub csr_pem: String,
    /// The P-256 private key, in SEC 1 PEM format as in Consul's responses.
    pub private_key: Secret<String>,
}

/// A certificate signing request (CSR) whose signature has been verified. The signature proves that
/// the requester holds the private key.
#[derive(Clone, Debug)]
pub struct ServiceCsr {
    service: ServiceId,
    uri: String,
    /// DER of the SubjectPublicKeyInfo.
    public_key_der: Vec<u8>,
    pub(crate) host: Option<HostId>,
}

/// The contents of a validly signed CSR with one URI SAN.
#[derive(Clone, Debug)]
pub(crate) struct VerifiedCsr {
    pub(crate) uri: String,
    pub(crate) dns_names: Vec<String>,
    pub(crate) addresses: Vec<IpAddr>,
    /// DER of the SubjectPublicKeyInfo.
    pub(crate) public_key_der: Vec<u8>,
    /// The certificate's subject. The signer sets it; the CSR's own subject is never read.
    pub(crate) host: Option<HostId>,
}

/// A signed service leaf certificate. It does not include the private key, which never leaves the
/// requester.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServiceLeaf {
    /// The leaf certificate followed by any intermediates, in PEM format with a trailing newline.
    pub chain_pem: String,
    /// SPIFFE URI of the service.
    pub uri: String,
    /// ID of the issuing root.
    pub root_id: String,
    /// The serial number as hex pairs joined by colons.
    pub serial_hex: String,
    /// Start of the validity period, backdated by one minute.
    pub not_before: Timestamp,
    pub not_after: Timestamp,
}

/// An invalid CSR. These errors are always caused by the requester.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CsrError {
    /// The CSR is malformed or its signature is invalid.
    #[error("failed to parse the CSR: expected a signed PKCS#10 request in PEM")]
    Malformed,
    /// The CSR does not have exactly one URI SAN, or has an email SAN.
    #[error("the CSR must contain exactly one URI SAN and no email SAN")]
    InvalidSans,
    /// A name could be read as a second identity.
    #[error(
        "the CSR's name {0:?} could pass for another identity; remove the query and fragment from \
         a URI, and the characters / , ; \" from a DNS name"
    )]
    AmbiguousName(String),
    /// The URI is not a service identity.
    #[error("the CSR's URI {0:?} is not a service identity")]
    NotAService(String),
}

/// An error issuing a service certificate.
#[derive(Debug, thiserror::Error)]
pub enum IssueError {
    /// The request is for another cluster.
    #[error(
        "the CSR is for trust domain {requested:?}, but this cluster's trust domain is \
         {expected:?}"
    )]
    TrustDomain { requested: String, expected: String },
    /// The request is for another datacenter.
    #[error("the CSR is for datacenter {requested:?}, but this datacenter is {expected:?}")]
    Datacenter { requested: String, expected: String },
    #[error("the DNS name {0:?} is reserved for servers; remove it from auto_encrypt.dns_san")]
    ReservedName(String),
    #[error("the CSR has more than {limit} names; shorten auto_encrypt.dns_san and ip_san")]
    TooManyNames { limit: usize },
    #[error(
        "an ingress gateway's certificate holds at most {limit} DNS names, and none that is \
         reserved for servers; shorten Hosts, or use TLS.SDS"
    )]
    IngressNames { limit: usize },
    /// The root has expired, so no verifier would accept the leaf.
    #[error("the CA root has expired: configure a new one with `consul connect ca set-config`")]
    RootExpired,
    /// Signing failed, for example because the root's certificate or key is invalid.
    #[error(transparent)]
    Sign(#[from] SignError),
}

/// Generates a key and a CSR for the service or mesh gateway identified by `uri`.
///
/// # Errors
/// Fails if the URI is not ASCII or key generation fails.
pub fn generate_service_csr(uri: &str) -> Result<ServiceKeyAndCsr, SignError> {
    generate_csr(uri, Vec::new())
}

/// Generates a key and a CSR for an ingress gateway: a service identity with DNS names.
///
/// # Errors
/// Fails if the URI or a name is not ASCII, or key generation fails.
pub fn generate_ingress_csr(
    uri: &str,
    dns_names: &[String],
) -> Result<ServiceKeyAndCsr, SignError> {
    generate_csr(uri, alternative_names(dns_names, &[])?)
}

pub(crate) fn alternative_names(
    names: &[String],
    addresses: &[IpAddr],
) -> Result<Vec<SanType>, SignError> {
    let names = names.iter().map(|name| Ok(SanType::DnsName(name.as_str().try_into()?)));
    names.chain(addresses.iter().map(|address| Ok(SanType::IpAddress(*address)))).collect()
}

pub(crate) fn generate_csr(uri: &str, names: Vec<SanType>) -> Result<ServiceKeyAndCsr, SignError> {
    let key = leaf::generate_key()?;
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.subject_alt_names = vec![SanType::URI(uri.try_into()?)];
    params.subject_alt_names.extend(names);
    let csr_pem = params.serialize_request(&key)?.pem()?;
    let sec1 = to_sec1_der(&key).ok_or(SignError::Random)?;
    Ok(ServiceKeyAndCsr { csr_pem, private_key: Secret::new(pem::encode("EC PRIVATE KEY", sec1)) })
}

fn to_sec1_der(key: &KeyPair) -> Option<Vec<u8>> {
    let pair =
        EcdsaKeyPair::from_pkcs8(&ECDSA_P256_SHA256_ASN1_SIGNING, &key.serialize_der()).ok()?;
    let der: EcPrivateKeyRfc5915Der<'_> = pair.private_key().as_der().ok()?;
    Some(der.as_ref().to_vec())
}

impl ServiceCsr {
    /// Parses and verifies a CSR, such as one from [`generate_service_csr`].
    ///
    /// Only the URI and public key are used, so a service cannot obtain other names, such as a
    /// server's.
    ///
    /// # Errors
    /// Fails unless the CSR is validly signed and identifies exactly one service.
    pub fn from_pem(csr_pem: &str) -> Result<Self, CsrError> {
        Self::from_verified(VerifiedCsr::from_pem(csr_pem)?)
    }

    pub(crate) fn from_verified(request: VerifiedCsr) -> Result<Self, CsrError> {
        let VerifiedCsr { uri, public_key_der, host, .. } = request;
        let Some(SpiffeId::Service(service)) = SpiffeId::parse(&uri) else {
            return Err(CsrError::NotAService(uri.chars().take(255).collect()));
        };
        Ok(Self { service, uri, public_key_der, host })
    }

    pub(crate) fn approve(
        &self,
        root: &CaRoot,
        datacenter: &str,
        now: u64,
    ) -> Result<VerifiedCsr, IssueError> {
        check_trust_domain(root, &self.service.host)?;
        check_issuer(root, &self.service.datacenter, datacenter, now)?;
        Ok(VerifiedCsr {
            uri: self.uri.clone(),
            dns_names: Vec::new(),
            addresses: Vec::new(),
            public_key_der: self.public_key_der.clone(),
            host: self.host,
        })
    }

    /// Returns the requested identity. The caller must authorize the sender for this service.
    pub const fn service(&self) -> &ServiceId {
        &self.service
    }
}

impl VerifiedCsr {
    pub(crate) fn from_pem(csr_pem: &str) -> Result<Self, CsrError> {
        let block = pem::parse_blocks(csr_pem).next().filter(|block| block.label == CSR_LABEL);
        let block = block.ok_or(CsrError::Malformed)?;
        let (rest, request) =
            X509CertificationRequest::from_der(&block.contents).map_err(|_| CsrError::Malformed)?;
        if !rest.is_empty() || request.verify_signature().is_err() {
            return Err(CsrError::Malformed);
        }
        let mut uris = Vec::new();
        let mut dns_names = Vec::new();
        let mut addresses = Vec::new();
        for extension in request.requested_extensions().into_iter().flatten() {
            let ParsedExtension::SubjectAlternativeName(names) = extension else { continue };
            for name in &names.general_names {
                match name {
                    GeneralName::URI(uri) => uris.push(*uri),
                    GeneralName::DNSName(name) => dns_names.push((*name).to_owned()),
                    GeneralName::IPAddress(bytes) => addresses.extend(to_address(bytes)),
                    GeneralName::RFC822Name(_) => return Err(CsrError::InvalidSans),
                    _ => {}
                }
            }
        }
        let [uri] = uris[..] else { return Err(CsrError::InvalidSans) };
        // Envoy matches intentions against DNS names too, and writes all names without quotes into
        // `x-forwarded-client-cert`. The proxies of a Consul peer rely on the CA to prevent both.
        let ambiguous = dns_names.iter().find(|name| name.contains(['/', ',', ';', '"']));
        let ambiguous =
            ambiguous.map(String::as_str).or_else(|| uri.contains(['?', '#']).then_some(uri));
        if let Some(name) = ambiguous {
            return Err(CsrError::AmbiguousName(name.chars().take(255).collect()));
        }
        let public_key_der = request.certification_request_info.subject_pki.raw.to_vec();
        Ok(Self { uri: uri.to_owned(), dns_names, addresses, public_key_der, host: None })
    }
}

pub(crate) fn to_address(bytes: &[u8]) -> Option<IpAddr> {
    let v4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    v4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Signs a CSR for a service in `datacenter`.
///
/// The validity period starts one minute before `now` (Unix seconds) and lasts for `ttl`. `ttl` is
/// the `LeafCertTTL` setting, which defaults to 72 hours.
///
/// # Errors
/// Fails if the service belongs to another trust domain or datacenter, if the root has expired, or
/// if signing fails.
pub fn issue_service_leaf(
    root: &CaRoot,
    root_key: &Secret<String>,
    request: &ServiceCsr,
    datacenter: &str,
    now: u64,
    ttl: Duration,
) -> Result<ServiceLeaf, IssueError> {
    Ok(sign(root, root_key, &request.approve(root, datacenter, now)?, now, ttl)?)
}

pub(crate) fn check_trust_domain(root: &CaRoot, host: &str) -> Result<(), IssueError> {
    let expected = trust_domain(&root.external_trust_domain);
    if host.eq_ignore_ascii_case(&expected) {
        Ok(())
    } else {
        Err(IssueError::TrustDomain { requested: host.to_owned(), expected })
    }
}

/// Checks that `root`, in `datacenter`, can certify an identity in the `requested` datacenter.
pub(crate) fn check_issuer(
    root: &CaRoot,
    requested: &str,
    datacenter: &str,
    now: u64,
) -> Result<(), IssueError> {
    if !requested.eq_ignore_ascii_case(datacenter) {
        let requested = requested.to_string();
        let expected = datacenter.to_owned();
        return Err(IssueError::Datacenter { requested, expected });
    }
    if cert_info::is_expired(&root.root_cert, now) {
        return Err(IssueError::RootExpired);
    }
    Ok(())
}

pub(crate) fn sign(
    root: &CaRoot,
    root_key: &Secret<String>,
    approved: &VerifiedCsr,
    now: u64,
    ttl: Duration,
) -> Result<ServiceLeaf, SignError> {
    let issuer = leaf::load_issuer(&root.root_cert, root_key)?;
    let uri = approved.uri.as_str();
    let names = alternative_names(&approved.dns_names, &approved.addresses)?;
    let key = SubjectPublicKeyInfo::from_der(&approved.public_key_der)?;
    let mut params = leaf::base_params(&key)?;
    if let Some(host) = approved.host {
        params.distinguished_name.push(DnType::CommonName, host.common_name());
    }
    params.subject_alt_names = vec![SanType::URI(uri.try_into()?)];
    params.subject_alt_names.extend(names);
    validity::set_period(&mut params, now, ttl)
        .ok_or(SignError::Validity { now, seconds: ttl.as_secs() })?;
    let chain_pem = leaf::chain_pem(&params.signed_by(&key, &issuer)?, root, now);
    let info = describe_certificate(&chain_pem)?;
    Ok(ServiceLeaf {
        chain_pem,
        uri: uri.to_owned(),
        root_id: root.id.clone(),
        serial_hex: info.serial_hex,
        not_before: info.not_before,
        not_after: info.not_after,
    })
}

#[cfg(test)]
mod tests;
