//! The parts of a client's certificate chain that a proxy passes on to the application.

use aws_lc_rs::digest;
use rustls_pki_types::CertificateDer;
use x509_parser::extensions::GeneralName;

use crate::{cert_info, fingerprint::to_colon_hex, pem};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClientChain {
    /// Digest of the DER-encoded leaf certificate, in lowercase hex.
    pub sha256: String,
    pub leaf_pem: String,
    /// The leaf certificate and its intermediates.
    pub chain_pem: String,
    pub subject: String,
    pub dns_names: Vec<String>,
}

/// Describes a verified chain. Returns `None` if it is empty or malformed.
pub fn describe_client_chain(chain: &[CertificateDer<'_>]) -> Option<ClientChain> {
    let der = chain.first()?;
    let leaf = cert_info::parse(der).ok()?;
    let encode = |der: &CertificateDer<'_>| pem::encode(pem::CERTIFICATE, der.to_vec());
    let names = leaf.subject_alternative_name().ok()?;
    let names = names.iter().flat_map(|names| &names.value.general_names);
    let dns_names = names.filter_map(|name| match name {
        GeneralName::DNSName(name) => Some((*name).to_owned()),
        _ => None,
    });
    Some(ClientChain {
        sha256: to_colon_hex(digest::digest(&digest::SHA256, der).as_ref()).replace(':', ""),
        leaf_pem: encode(der),
        chain_pem: chain.iter().map(encode).collect(),
        subject: leaf.subject().to_string(),
        dns_names: dns_names.collect(),
    })
}
