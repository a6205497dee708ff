//! The managed agent CA: its creation and rotation, and the certificates of servers.
//!
//! `now` is in seconds since the Unix epoch.

use std::time::Duration;

use aws_lc_rs::digest;
use model::{
    Secret, Timestamp,
    agent_ca::{AgentCa, DEFAULT_CA_TTL, DEFAULT_CERT_TTL},
    join::HostId,
};
use rcgen::{PublicKeyData, SubjectPublicKeyInfo};

use crate::{
    agent_tls::{AgentCaParams, AgentCertParams, new_agent_ca, sign_agent_key},
    cert_info::{self, CertificateError, describe_certificate},
    cross_sign::{MAX_CROSS_SIGNED_CERTS, cross_sign_pem},
    leaf::{self, SignError},
    name::parse_server_name,
    service_leaf::{self, CsrError, ServiceKeyAndCsr, VerifiedCsr},
    validity::BACKDATE_SECONDS,
};

/// Time by which a verifier's clock may be behind the issuer's.
const CLOCK_SKEW: Duration = Duration::from_secs(300);

/// The SHA-256 digest of a CA's DER-encoded public key, which cross-signing preserves.
pub type Pin = [u8; 32];

#[derive(Debug, thiserror::Error)]
pub enum ServerCsrError {
    #[error(transparent)]
    Invalid(#[from] CsrError),
    #[error(transparent)]
    Sign(#[from] SignError),
}

/// Returns the time of issue and the lifetime that make a certificate valid from `now - CLOCK_SKEW`
/// to `now + ttl`. The signer subtracts another `BACKDATE_SECONDS` from the time of issue.
fn period(now: u64, ttl: Duration) -> (u64, Duration) {
    (now.saturating_sub(CLOCK_SKEW.as_secs() - BACKDATE_SECONDS), ttl.saturating_add(CLOCK_SKEW))
}

/// Creates the first CA of the cluster whose servers are `server.<datacenter>.<domain>`.
pub fn create(server_name: &str, now: u64) -> Result<AgentCa, SignError> {
    generate(server_name, DEFAULT_CA_TTL, now)
}

fn generate(server_name: &str, ttl: Duration, now: u64) -> Result<AgentCa, SignError> {
    let (issued, lifetime) = period(now, ttl);
    let pair = new_agent_ca(&AgentCaParams { lifetime, ..AgentCaParams::default() }, issued)?;
    import(server_name, &pair.certificate, pair.private_key)
}

/// Makes a first CA from the first certificate in `pem` and its key.
pub fn import(server_name: &str, pem: &str, key: Secret<String>) -> Result<AgentCa, SignError> {
    parse_server_name(server_name)?;
    let certificate =
        crate::pem::encode(crate::pem::CERTIFICATE, cert_info::first_certificate(pem)?);
    leaf::load_issuer(&certificate, &key)?;
    let info = describe_certificate(&certificate)?;
    Ok(AgentCa {
        generation: 1,
        server_name: server_name.to_owned(),
        chain: vec![certificate.clone()],
        certificate,
        private_key: key,
        created_at: info.not_before,
        not_after: info.not_after,
        ..AgentCa::default()
    })
}

/// Creates the successor of `old`, which agents that trust only `old` can verify too.
pub fn rotate(old: &AgentCa, ttl: Duration, now: u64) -> Result<AgentCa, SignError> {
    let new = generate(&old.server_name, ttl, now)?;
    let (issued, lifetime) = period(now, ttl);
    let link =
        cross_sign_pem(&new.certificate, &old.certificate, &old.private_key, issued, lifetime)?;
    let chain = std::iter::once(link).chain(old.chain.iter().cloned());
    Ok(AgentCa {
        generation: old.generation.saturating_add(1),
        created_at: Timestamp::from_millis(now.saturating_mul(1_000)),
        chain: chain.take(MAX_CROSS_SIGNED_CERTS).collect(),
        previous: Some(old.certificate.clone()),
        servers: old.servers.clone(),
        ..new
    })
}

/// Returns the pin of the first certificate in `pem`.
pub fn pin(pem: &str) -> Result<Pin, CertificateError> {
    pin_of_der(&cert_info::first_certificate(pem)?)
}

pub(crate) fn pin_of_der(der: &[u8]) -> Result<Pin, CertificateError> {
    let hash = digest::digest(&digest::SHA256, cert_info::parse(der)?.public_key().raw);
    let mut pin = Pin::default();
    pin.copy_from_slice(hash.as_ref());
    Ok(pin)
}

/// Generates a key and its certificate, and returns the contents of the server's file.
pub fn issue_server_file(
    ca: &AgentCa,
    host: Option<HostId>,
    ttl: Duration,
    now: u64,
) -> Result<Secret<String>, SignError> {
    let key = leaf::generate_key()?;
    Ok(server_file(&sign(ca, &key, host, ttl, now)?, &Secret::new(key.serialize_pem())))
}

/// Returns the contents of [`model::agent_ca::SERVER_FILE`].
pub fn server_file(chain_pem: &str, key: &Secret<String>) -> Secret<String> {
    Secret::new(format!("{chain_pem}{}", key.expose()))
}

/// Generates the key and the CSR of a server that joins.
pub fn generate_server_csr() -> Result<ServiceKeyAndCsr, SignError> {
    // The parser of CSRs requires one URI, although the signer ignores it.
    service_leaf::generate_csr("spiffe://consul/agent/server", Vec::new())
}

/// Certifies the CSR's key as a server's, whatever names it requests. Returns the PEM chain.
pub fn sign_server_csr(
    ca: &AgentCa,
    csr_pem: &str,
    host: Option<HostId>,
    now: u64,
) -> Result<String, ServerCsrError> {
    let request = VerifiedCsr::from_pem(csr_pem)?;
    let key =
        SubjectPublicKeyInfo::from_der(&request.public_key_der).map_err(|_| CsrError::Malformed)?;
    Ok(sign(ca, &key, host, DEFAULT_CERT_TTL, now)?)
}

fn sign(
    ca: &AgentCa,
    key: &impl PublicKeyData,
    host: Option<HostId>,
    ttl: Duration,
    now: u64,
) -> Result<String, SignError> {
    let (issued, lifetime) = period(now, ttl);
    let spec = AgentCertParams {
        common_name: host.map_or_else(|| ca.server_name.clone(), HostId::common_name),
        dns_names: vec![ca.server_name.clone()],
        addresses: Vec::new(),
        lifetime,
        for_agents: true,
    };
    Ok(sign_agent_key(&ca.certificate, &ca.private_key, key, &spec, issued)? + &ca.chain.concat())
}

/// Returns `true` if `ca` itself signed the first certificate in `pem`.
pub fn has_issued(ca: &AgentCa, pem: &str) -> bool {
    let verify = || -> Result<bool, CertificateError> {
        let leaf = cert_info::first_certificate(pem)?;
        let issuer = cert_info::first_certificate(&ca.certificate)?;
        let issuer = cert_info::parse(&issuer)?;
        Ok(cert_info::parse(&leaf)?.verify_signature(Some(issuer.public_key())).is_ok())
    };
    verify().unwrap_or(false)
}
