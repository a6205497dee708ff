//! A CA that signs any certificate, as the CA of a compromised peer would.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, IsCa, Issuer, KeyPair,
    KeyUsagePurpose, SanType,
};

use crate::tls_client::TlsClient;

pub(crate) struct TestCa {
    pub(crate) root_pem: String,
    issuer: Issuer<'static, KeyPair>,
}

pub(crate) fn service_uri(trust_domain: &str, service: &str) -> String {
    format!("spiffe://{trust_domain}/ns/default/dc/dc1/svc/{service}")
}

impl TestCa {
    pub(crate) fn new(name: &str) -> Self {
        let (mut params, key) = (
            CertificateParams::default(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        params.distinguished_name.push(DnType::CommonName, name);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::DigitalSignature];
        let root_pem = params.self_signed(&key).unwrap().pem();
        Self { root_pem, issuer: Issuer::new(params, key) }
    }

    /// Returns a certificate and its key as PEM. A name is a URI, or starts with `DNS=` or `CN=`.
    pub(crate) fn issue(&self, names: &[&str]) -> (String, String) {
        let (mut params, key) = (
            CertificateParams::default(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        params.distinguished_name = DistinguishedName::new();
        // Envoy's SPIFFE validator takes a certificate without key usages for a CA's.
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        for &name in names {
            let alternative = &mut params.subject_alt_names;
            match name.split_once('=') {
                Some(("CN", name)) => params.distinguished_name.push(DnType::CommonName, name),
                Some(("DNS", name)) => alternative.push(SanType::DnsName(name.try_into().unwrap())),
                _ => alternative.push(SanType::URI(name.try_into().unwrap())),
            }
        }
        (params.signed_by(&key, &self.issuer).unwrap().pem(), key.serialize_pem())
    }

    pub(crate) fn client(&self, names: &[&str]) -> TlsClient {
        let (certificate, key) = self.issue(names);
        TlsClient::with_certificate(&certificate, &key)
    }
}
