//! The subject that ties a certificate to a joined host: `CN=h-HEX`, and nothing else.

use model::join::HostId;
use x509_parser::certificate::X509Certificate;

use crate::cert_info;

/// Returns the host to which a DER-encoded certificate was issued. The certificate is not verified.
pub fn certificate_host(der: &[u8]) -> Option<HostId> {
    host_of(&cert_info::parse(der).ok()?)
}

/// Acts like [`certificate_host`] on the first certificate in `pem`.
pub fn pem_host(pem: &str) -> Option<HostId> {
    certificate_host(&cert_info::first_certificate(pem).ok()?)
}

/// Requires the common name to be the only attribute, because Envoy compares the whole subject.
pub(crate) fn host_of(certificate: &X509Certificate<'_>) -> Option<HostId> {
    let subject = certificate.subject();
    let name = subject.iter_common_name().next()?.as_str().ok()?;
    HostId::from_common_name(name).filter(|_| subject.iter_attributes().count() == 1)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use model::connect::CaSettings;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};

    use super::*;
    use crate::{LeafCsr, agent_ca, new_root};

    const NOW: u64 = 1_800_000_000;
    const HOUR: Duration = Duration::from_secs(3_600);
    const OWN: HostId = HostId(0xa1);

    /// Returns a CSR that claims to be from another host.
    fn forged_csr(uri: &str, dns_name: Option<&str>) -> String {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, HostId(0xb2).common_name());
        params.subject_alt_names = vec![SanType::URI(uri.try_into().unwrap())];
        params
            .subject_alt_names
            .extend(dns_name.map(|it| SanType::DnsName(it.try_into().unwrap())));
        params
            .serialize_request(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .pem()
            .unwrap()
    }

    #[test]
    fn only_the_signer_chooses_the_host() {
        let ca = new_root("c1", &CaSettings::default(), NOW).unwrap();
        let agent_ca = agent_ca::create("server.dc1.consul", NOW).unwrap();
        for (uri, dns_name) in [
            ("spiffe://c1.consul/ns/default/dc/dc1/svc/web", None),
            ("spiffe://c1.consul/ns/default/dc/dc1/svc/edge", Some("shop.example")),
            ("spiffe://c1.consul/gateway/mesh/dc/dc1", None),
            ("spiffe://c1.consul/agent/client/dc/dc1/id/n", Some("localhost")),
        ] {
            let csr = forged_csr(uri, dns_name);
            for host in [Some(OWN), None] {
                let request = LeafCsr::from_pem(&csr).unwrap().for_host(host);
                let leaf = request.issue(&ca.root, &ca.private_key, "dc1", NOW, HOUR).unwrap();
                assert_eq!(pem_host(&leaf.chain_pem), host, "{uri}");
                let server = agent_ca::sign_server_csr(&agent_ca, &csr, host, NOW).unwrap();
                assert_eq!(pem_host(&server), host);
            }
        }
        assert_eq!(certificate_host(b"junk"), None);
    }
}
