//! Client certificate verification against a CA file.
//!
//! Accepts a certificate issued by a CA in the file. Also accepts a certificate that is itself in
//! the file, which supports setups with a single self-signed certificate from `openssl req -x509`.

use std::sync::Arc;

use rustls::{
    DistinguishedName, Error,
    pki_types::{CertificateDer, UnixTime},
    server::{
        VerifierBuilderError, WebPkiClientVerifier,
        danger::{ClientCertVerified, ClientCertVerifier},
    },
};

use crate::{
    ca_flag, cert_info, handshake_signature::verify_handshake_signatures, operator::ClientCaBundle,
    server_verifier::check_validity,
};

#[derive(Debug)]
pub(crate) struct CaFileClientVerifier {
    inner: Arc<dyn ClientCertVerifier>,
    /// The certificates of the CA file. A client may present one of them as its own certificate.
    /// This is safe because the holder of a CA key could issue a client certificate anyway.
    pinned: Vec<CertificateDer<'static>>,
}

impl CaFileClientVerifier {
    /// With `is_optional`, a client may present no certificate. Fails if `authority` is empty.
    pub(crate) fn new(
        authority: &ClientCaBundle,
        is_optional: bool,
    ) -> Result<Self, VerifierBuilderError> {
        let roots = Arc::new(authority.roots.clone());
        let builder =
            WebPkiClientVerifier::builder_with_provider(roots, ca_flag::verifier_provider());
        let builder = if is_optional { builder.allow_unauthenticated() } else { builder };
        Ok(Self { inner: builder.build()?, pinned: authority.certificates.clone() })
    }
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
        self.inner.verify_client_cert(&ca_flag::without_ca_flag(end_entity), intermediates, now)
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
