//! Client certificate verification against a CA file.
//!
//! Accepts a certificate issued by a CA in the file. Also accepts a certificate that is itself in
//! the file, which supports setups with a single self-signed certificate from `openssl req -x509`.

use std::sync::Arc;

use rustls::{
    DistinguishedName, Error,
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use crate::{
    cert_info, handshake_signature::verify_handshake_signatures, server_verifier::check_validity,
};

#[derive(Debug)]
pub(crate) struct CaFileClientVerifier {
    pub(crate) inner: Arc<dyn ClientCertVerifier>,
    /// The certificates of the CA file. A client may present one of them as its own certificate.
    /// This is safe because the holder of a CA key could issue a client certificate anyway.
    pub(crate) pinned: Vec<CertificateDer<'static>>,
}

impl ClientCertVerifier for CaFileClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.inner.client_auth_mandatory()
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.inner.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.pinned.iter().any(|pinned| **pinned == **end_entity)
            && allows_client_auth(end_entity)
        {
            return check_validity(end_entity, now).map(|()| ClientCertVerified::assertion());
        }
        self.inner.verify_client_cert(end_entity, intermediates, now)
    }

    verify_handshake_signatures!(verifier: inner);
}

/// Returns `true` if the certificate has no extended key usage, or one that permits client
/// authentication.
fn allows_client_auth(certificate: &CertificateDer<'_>) -> bool {
    let Ok(certificate) = cert_info::parse(certificate) else { return false };
    let usage = certificate.extended_key_usage();
    usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.any || usage.value.client_auth))
}
