//! Certificates for `consul tls`: an operator-managed CA, and the certificates that it issues for
//! agents and their clients. The service mesh has a separate CA, managed by the servers.

use std::{net::IpAddr, time::Duration};

use model::Secret;
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose,
    GeneralSubtree, IsCa, KeyIdMethod, KeyUsagePurpose, NameConstraints, PublicKeyData, SanType,
    SerialNumber,
};

use crate::{
    fingerprint,
    leaf::{self, SignError},
    validity,
};

/// A PEM-encoded certificate and its private key.
#[derive(Clone, Debug)]
pub struct CertAndKey {
    pub certificate: String,
    /// The private key, in PKCS#8 PEM format.
    pub private_key: Secret<String>,
}

/// Parameters of a new agent CA.
#[derive(Clone, Debug, Default)]
pub struct AgentCaParams {
    /// Subject common name. If empty, the name `Consul Agent CA <serial number>` is used.
    pub common_name: String,
    /// Validity period.
    pub lifetime: Duration,
    /// DNS domains that the CA may issue certificates for (name constraints). An empty list permits
    /// all domains.
    pub permitted_domains: Vec<String>,
    /// Optional URI SAN that identifies the cluster.
    pub uri: Option<String>,
}

/// Parameters of an agent or client certificate.
#[derive(Clone, Debug, Default)]
pub struct AgentCertParams {
    pub common_name: String,
    pub dns_names: Vec<String>,
    pub addresses: Vec<IpAddr>,
    /// Validity period.
    pub lifetime: Duration,
    /// If `true`, the certificate gets the `serverAuth` and `clientAuth` extended key usages, which
    /// agents need.
    pub for_agents: bool,
}

/// Creates a self-signed CA. `now` is in seconds since the Unix epoch.
///
/// # Errors
/// Fails if a name is not valid in a certificate, or the validity period is not representable.
pub fn new_agent_ca(spec: &AgentCaParams, now: u64) -> Result<CertAndKey, SignError> {
    let key = leaf::generate_key()?;
    let serial = fingerprint::random_serial(64).map_err(|_| SignError::Random)?;
    let common_name = match spec.common_name.as_str() {
        "" => format!("Consul Agent CA {serial}"),
        name => name.to_owned(),
    };
    let mut params = base_params(&key, common_name, serial);
    if let Some(uri) = &spec.uri {
        params.subject_alt_names = vec![SanType::URI(uri.as_str().try_into()?)];
    }
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.key_usages = vec![
        KeyUsagePurpose::DigitalSignature,
        KeyUsagePurpose::KeyCertSign,
        KeyUsagePurpose::CrlSign,
    ];
    if !spec.permitted_domains.is_empty() {
        let domains = spec.permitted_domains.iter().cloned();
        params.name_constraints = Some(NameConstraints {
            permitted_subtrees: domains.map(GeneralSubtree::DnsName).collect(),
            excluded_subtrees: Vec::new(),
        });
    }
    set_validity(&mut params, now, spec.lifetime)?;
    let certificate = params.self_signed(&key)?;
    Ok(CertAndKey { certificate: certificate.pem(), private_key: Secret::new(key.serialize_pem()) })
}

/// Issues a certificate from a PEM-encoded CA certificate and key. `now` is in seconds since the
/// Unix epoch.
///
/// # Errors
/// Fails if the CA cannot sign, or for the same reasons as [`new_agent_ca`].
pub fn issue_agent_certificate(
    ca_pem: &str,
    ca_key: &Secret<String>,
    spec: &AgentCertParams,
    now: u64,
) -> Result<CertAndKey, SignError> {
    let key = leaf::generate_key()?;
    let certificate = sign_agent_key(ca_pem, ca_key, &key, spec, now)?;
    Ok(CertAndKey { certificate, private_key: Secret::new(key.serialize_pem()) })
}

pub(crate) fn sign_agent_key(
    ca_pem: &str,
    ca_key: &Secret<String>,
    key: &impl PublicKeyData,
    spec: &AgentCertParams,
    now: u64,
) -> Result<String, SignError> {
    let issuer = leaf::load_issuer(ca_pem, ca_key)?;
    let serial = fingerprint::random_serial(64).map_err(|_| SignError::Random)?;
    let mut params = base_params(key, spec.common_name.clone(), serial);
    for name in &spec.dns_names {
        params.subject_alt_names.push(SanType::DnsName(name.as_str().try_into()?));
    }
    params.subject_alt_names.extend(spec.addresses.iter().copied().map(SanType::IpAddress));
    params.is_ca = IsCa::ExplicitNoCa;
    params.key_usages = vec![KeyUsagePurpose::DigitalSignature, KeyUsagePurpose::KeyEncipherment];
    if spec.for_agents {
        params.extended_key_usages =
            vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    }
    set_validity(&mut params, now, spec.lifetime)?;
    Ok(params.signed_by(key, &issuer)?.pem())
}

/// Creates a self-signed certificate for one HTTPS server. It is no CA, so a client that trusts it
/// trusts only the `names` and `addresses`. `now` is in seconds since the Unix epoch.
///
/// # Errors
/// Fails for the same reasons as [`new_agent_ca`].
pub fn new_https_certificate(
    names: &[&str],
    addresses: &[IpAddr],
    lifetime: Duration,
    now: u64,
) -> Result<CertAndKey, SignError> {
    let key = leaf::generate_key()?;
    let serial = fingerprint::random_serial(64).map_err(|_| SignError::Random)?;
    // Clients find a trusted certificate by its subject, so each needs its own.
    let mut params = base_params(&key, format!("Consul HTTPS {serial}"), serial);
    for name in names {
        params.subject_alt_names.push(SanType::DnsName((*name).try_into()?));
    }
    params.subject_alt_names.extend(addresses.iter().copied().map(SanType::IpAddress));
    params.is_ca = IsCa::ExplicitNoCa;
    params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
    set_validity(&mut params, now, lifetime)?;
    let certificate = params.self_signed(&key)?;
    Ok(CertAndKey { certificate: certificate.pem(), private_key: Secret::new(key.serialize_pem()) })
}

fn base_params(key: &impl PublicKeyData, common_name: String, serial: u64) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    params.key_identifier_method =
        KeyIdMethod::PreSpecified(fingerprint::key_identifier(&key.subject_public_key_info()));
    params.use_authority_key_identifier_extension = true;
    params.serial_number = Some(SerialNumber::from(serial));
    params
}

fn set_validity(
    params: &mut CertificateParams,
    now: u64,
    lifetime: Duration,
) -> Result<(), SignError> {
    let seconds = lifetime.as_secs();
    validity::set_period(params, now, lifetime).ok_or(SignError::Validity { now, seconds })
}

#[cfg(test)]
mod tests {
    use rustls::{
        RootCertStore,
        client::{WebPkiServerVerifier, danger::ServerCertVerifier},
        pki_types::{CertificateDer, ServerName, UnixTime, pem::PemObject},
    };

    use super::*;

    const NOW: u64 = 1_800_000_000;
    const YEAR: Duration = Duration::from_secs(365 * 86_400);

    fn is_valid_for(ca: &CertAndKey, leaf: &CertAndKey, name: &str) -> bool {
        let der = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(der(&ca.certificate)).unwrap();
        let provider = crate::tls::provider().into();
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), provider);
        let now = UnixTime::since_unix_epoch(Duration::from_secs(NOW));
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let verifier = verifier.build().unwrap();
        verifier.verify_server_cert(&der(&leaf.certificate), &[], &name, &[], now).is_ok()
    }

    fn cert_params(names: &[&str]) -> AgentCertParams {
        AgentCertParams {
            common_name: "server.dc1.consul".into(),
            dns_names: names.iter().map(|name| (*name).to_owned()).collect(),
            addresses: vec![[127, 0, 0, 1].into()],
            lifetime: YEAR,
            for_agents: true,
        }
    }

    #[test]
    fn certificate_is_valid_for_its_names_and_addresses() {
        let spec = AgentCaParams { lifetime: YEAR, ..AgentCaParams::default() };
        let authority = new_agent_ca(&spec, NOW).unwrap();
        let spec = cert_params(&["server.dc1.consul", "localhost"]);
        let issue = |authority: &CertAndKey, key: &CertAndKey| {
            issue_agent_certificate(&authority.certificate, &key.private_key, &spec, NOW)
        };
        let signed = issue(&authority, &authority).unwrap();
        for name in ["server.dc1.consul", "localhost", "127.0.0.1"] {
            assert!(is_valid_for(&authority, &signed, name), "{name}");
        }
        assert!(!is_valid_for(&authority, &signed, "client.dc1.consul"));
        assert!(matches!(issue(&authority, &signed), Err(SignError::KeyMismatch)));
    }

    #[test]
    fn https_certificate_is_trusted_by_itself_for_its_own_names() {
        let create =
            || new_https_certificate(&["s1"], &[[192, 0, 2, 1].into()], YEAR, NOW).unwrap();
        let own = create();
        assert!(is_valid_for(&own, &own, "s1") && is_valid_for(&own, &own, "192.0.2.1"));
        assert!(!is_valid_for(&own, &own, "s2") && !is_valid_for(&own, &create(), "s1"));
    }

    #[test]
    fn name_constrained_ca_cannot_certify_other_domains() {
        let spec = AgentCaParams {
            lifetime: YEAR,
            permitted_domains: vec!["consul".into(), "localhost".into()],
            uri: Some("spiffe://11111111-2222-3333-4444-555555555555.consul".into()),
            ..AgentCaParams::default()
        };
        let authority = new_agent_ca(&spec, NOW).unwrap();
        let signed = |names: &[&str]| {
            let pem = &authority.certificate;
            let key = &authority.private_key;
            issue_agent_certificate(pem, key, &cert_params(names), NOW).unwrap()
        };
        let name = "server.dc1.consul";
        assert!(is_valid_for(&authority, &signed(&[name, "localhost"]), name));
        assert!(!is_valid_for(&authority, &signed(&[name, "bank.example"]), name));
    }
}
