//! Tells the certificates of one agent CA from those of its predecessors, which may be trusted too.

use rustls::pki_types::CertificateDer;

use crate::cert_info;

/// Returns `true` if the first CA in `ca_pem` has signed the first certificate of `chain`, directly
/// or through the CAs that follow in `chain`. Checks only signatures, because a handshake has
/// verified the rest.
pub fn descends_from(chain: &[CertificateDer<'_>], ca_pem: &str) -> bool {
    let Ok(der) = cert_info::first_certificate(ca_pem) else { return false };
    let Ok(ca) = cert_info::parse(&der) else { return false };
    let mut certificates = chain.iter().map_while(|it| cert_info::parse(it).ok());
    let Some(mut subject) = certificates.next() else { return false };
    while subject.verify_signature(Some(ca.public_key())).is_err() {
        let Some(issuer) = certificates.next() else { return false };
        if !issuer.is_ca() || subject.verify_signature(Some(issuer.public_key())).is_err() {
            return false;
        }
        subject = issuer;
    }
    true
}
