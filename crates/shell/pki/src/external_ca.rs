//! Certificates that an external CA signs with an intermediate of the cluster's root.
//!
//! Such a CA copies every name of a CSR, and a CSR cannot be edited without its key. The signed
//! certificate is therefore compared with the approved names before the requester receives it.
//!
//! A root's `intermediate_certs` hold the signing intermediate, which `signing_key_id` identifies,
//! and the cross-signed certificates that lead to earlier roots.

use model::{Secret, connect::CaRoot, join::HostId};
use x509_parser::{
    certificate::X509Certificate,
    extensions::{GeneralName, ParsedExtension},
};

use crate::{
    agent_leaf::is_request_for,
    cert_info::{self, CertificateError, CertificateInfo, describe_certificate},
    cross_sign::attach_chain,
    host_subject::host_of,
    leaf::ServerLeaf,
    name::{peering_server_name, server_uri, trust_domain},
    pem,
    service_leaf::{
        ServiceKeyAndCsr, ServiceLeaf, VerifiedCsr, generate_ingress_csr, generate_service_csr,
        to_address,
    },
};

/// The key of a CSR, and the names that its certificate may have.
#[derive(Clone, Debug)]
pub struct ApprovedCsr(pub(crate) VerifiedCsr);

/// A reason to discard a certificate from the external CA.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ExternalCaError {
    #[error("the signed certificate is unreadable: {0}")]
    Parse(#[from] CertificateError),
    #[error("the signed certificate does not descend from the cluster's active root")]
    OtherRoot,
    #[error(
        "the signed certificate differs from the approved identity; remove the common name and any additional names from the CSR, and any subject fields from Vault's role"
    )]
    NotApproved,
}

impl ApprovedCsr {
    /// Returns the common name that the CA must be told to certify.
    pub fn common_name(&self) -> Option<String> {
        self.0.host.map(HostId::common_name)
    }

    /// Checks the certificate `leaf`, which `issuer` has signed, and completes its chain.
    pub fn accept(
        &self,
        leaf: &str,
        issuer: &str,
        root: &CaRoot,
        now: u64,
    ) -> Result<ServiceLeaf, ExternalCaError> {
        let der = cert_info::first_certificate(leaf)?;
        let uri =
            self.certified_uri(&cert_info::parse(&der)?).ok_or(ExternalCaError::NotApproved)?;
        if !is_issued_by(leaf, issuer) || !is_issued_by(issuer, &root.root_cert) {
            return Err(ExternalCaError::OtherRoot);
        }
        let info = describe_certificate(leaf)?;
        let chain = [first_pem(leaf)?, first_pem(issuer)?, cross_signed(root, now).concat()];
        Ok(ServiceLeaf {
            chain_pem: chain.concat(),
            uri,
            root_id: root.id.clone(),
            serial_hex: info.serial_hex,
            not_before: info.not_before,
            not_after: info.not_after,
        })
    }

    /// Returns the certificate's only URI, or `None` if it has anything that was not approved.
    fn certified_uri(&self, leaf: &X509Certificate<'_>) -> Option<String> {
        let VerifiedCsr { uri, dns_names, addresses, public_key_der, host } = &self.0;
        let mut uris = Vec::new();
        for name in alternative_names(leaf) {
            let is_approved = match name {
                GeneralName::URI(found) => {
                    uris.push((*found).to_owned());
                    *found == uri.as_str() || is_request_for(found, uri)
                }
                GeneralName::DNSName(name) => {
                    dns_names.iter().any(|it| it.eq_ignore_ascii_case(name))
                }
                GeneralName::IPAddress(bytes) => {
                    to_address(bytes).is_some_and(|it| addresses.contains(&it))
                }
                _ => false,
            };
            if !is_approved {
                return None;
            }
        }
        // Vault prefers the CSR's common name to the requested one, so a host could otherwise
        // replace its ID.
        let has_subject = match host {
            Some(_) => host_of(leaf) == *host,
            None => leaf.subject().iter_common_name().next().is_none(),
        };
        let is_plain = !leaf.is_ca() && has_subject;
        let has_key = leaf.public_key().raw == public_key_der.as_slice();
        if is_plain && has_key && uris.len() == 1 { uris.pop() } else { None }
    }
}

fn alternative_names<'c>(certificate: &'c X509Certificate<'c>) -> &'c [GeneralName<'c>] {
    match certificate.subject_alternative_name() {
        Ok(Some(names)) => &names.value.general_names,
        _ => &[],
    }
}

/// Generates a key and a CSR for the certificate that the servers present to peers.
pub fn server_csr(
    root: &CaRoot,
    datacenter: &str,
) -> Result<(ServiceKeyAndCsr, ApprovedCsr), String> {
    let domain = trust_domain(&root.external_trust_domain);
    let names = [peering_server_name(datacenter, &domain)];
    let key = generate_ingress_csr(&server_uri(datacenter, &domain), &names);
    let key = key.map_err(|error| error.to_string())?;
    let request = VerifiedCsr::from_pem(&key.csr_pem).map_err(|error| error.to_string())?;
    Ok((key, ApprovedCsr(request)))
}

/// Generates a CSR like that of a sidecar on a joined host. Its key is discarded, so that the
/// certificate grants nothing.
pub fn host_test_csr(root: &CaRoot, datacenter: &str) -> Result<(String, ApprovedCsr), String> {
    let domain = trust_domain(&root.external_trust_domain);
    let uri = format!("spiffe://{domain}/ns/default/dc/{datacenter}/svc/consul-ca-test");
    let csr_pem = generate_service_csr(&uri).map_err(|error| error.to_string())?.csr_pem;
    let request = VerifiedCsr::from_pem(&csr_pem).map_err(|error| error.to_string())?;
    Ok((csr_pem, ApprovedCsr(VerifiedCsr { host: Some(HostId(0)), ..request })))
}

/// Parses the stored certificate for a [`server_csr`]. Returns `None` if there is none.
pub fn server_leaf(chain: &str, key: &Secret<String>, root: &CaRoot) -> Option<ServerLeaf> {
    let info = describe_certificate(chain).ok()?;
    let der = cert_info::first_certificate(chain).ok()?;
    let certificate = cert_info::parse(&der).ok()?;
    let server_name = alternative_names(&certificate).iter().find_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    })?;
    Some(ServerLeaf {
        chain_pem: chain.to_owned(),
        chain: pem::parse_blocks(chain).map(|block| block.contents.into()).collect(),
        private_key: key.clone(),
        server_name,
        root_id: root.id.clone(),
        serial_hex: info.serial_hex,
        not_before: info.not_before,
        not_after: info.not_after,
    })
}

/// Returns the intermediate that signs leaf certificates, or `None` if the root does so itself.
pub fn signing_intermediate(root: &CaRoot) -> Option<CertificateInfo> {
    let own = root.intermediate_certs.iter().filter(|pem| is_issued_by(pem, &root.root_cert));
    let own = own.filter_map(|pem| describe_certificate(pem).ok());
    let root_key = describe_certificate(&root.root_cert).ok()?.signing_key_id;
    own.filter(|it| it.signing_key_id != root_key)
        .find(|it| it.signing_key_id == root.signing_key_id)
}

/// Returns the reason why TLS peers cannot verify the signatures of a CA certificate, if any.
pub fn unusable_key(certificate: &str) -> Option<String> {
    let info = describe_certificate(certificate).ok()?;
    let bits = info.private_key_bits;
    match (info.private_key_type, bits) {
        ("ec", 256 | 384 | 521) | ("rsa", 2048..) | ("", _) => None,
        (kind, _) => Some(format!(
            "proxies cannot verify its {kind} key of {bits} bits, and need P-256, P-384, P-521 or \
             RSA with at least 2048 bits"
        )),
    }
}

/// Records `intermediate` as the signer of leaf certificates. Its predecessor is dropped, because
/// each leaf certificate is sent with its own issuer.
pub fn set_signing_intermediate(
    root: &mut CaRoot,
    intermediate: &str,
    now: u64,
) -> Result<(), ExternalCaError> {
    let info = describe_certificate(intermediate)?;
    if info.id == root.id || !is_issued_by(intermediate, &root.root_cert) {
        return Err(ExternalCaError::OtherRoot);
    }
    if signing_intermediate(root).is_none_or(|current| current.id != info.id) {
        root.intermediate_certs =
            [vec![first_pem(intermediate)?], cross_signed(root, now)].concat();
        root.signing_key_id = info.signing_key_id;
    }
    Ok(())
}

/// Acts like [`crate::attach_cross_signed`], with a `copy` of `new` that the external CA signed.
pub fn attach_copy(
    old: &CaRoot,
    copy: &str,
    new: &mut CaRoot,
    now: u64,
) -> Result<(), ExternalCaError> {
    if !is_issued_by(copy, &old.root_cert) {
        return Err(ExternalCaError::OtherRoot);
    }
    attach_chain(first_pem(copy)?, &cross_signed(old, now), new, now);
    Ok(())
}

/// Returns the unexpired intermediates that lead to earlier roots.
fn cross_signed(root: &CaRoot, now: u64) -> Vec<String> {
    let unexpired = root.intermediate_certs.iter().filter(|pem| !cert_info::is_expired(pem, now));
    let foreign = unexpired.filter(|pem| !is_issued_by(pem, &root.root_cert));
    foreign.filter_map(|pem| first_pem(pem).ok()).collect()
}

/// Returns the first certificate of `text` in the standard PEM encoding.
pub fn first_pem(text: &str) -> Result<String, CertificateError> {
    Ok(pem::encode(pem::CERTIFICATE, cert_info::first_certificate(text)?))
}

/// Returns `true` if `child` names `parent` as its issuer, by subject and key identifier. That
/// detects a replaced external CA. The signature is not checked here, because TLS handshakes do so.
fn is_issued_by(child: &str, parent: &str) -> bool {
    let [Ok(child), Ok(parent)] = [child, parent].map(cert_info::first_certificate) else {
        return false;
    };
    let Ok(child) = cert_info::parse(&child) else { return false };
    let Ok(parent) = cert_info::parse(&parent) else { return false };
    let authority = child.iter_extensions().find_map(|it| match it.parsed_extension() {
        ParsedExtension::AuthorityKeyIdentifier(authority) => authority.key_identifier.as_ref(),
        _ => None,
    });
    let key = cert_info::subject_key_identifier(&parent);
    child.issuer().as_raw() == parent.subject().as_raw()
        && authority.is_none_or(|authority| key.is_empty() || authority.0 == key)
}

#[cfg(test)]
mod tests;
