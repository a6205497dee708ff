//! Client verification against a CA file.
//!
//! Accepts certificates issued by those in the file, and also a client that presents one of them
//! directly, as with a single certificate from `openssl req -x509`.

use std::sync::Arc;

use rustls::{
    DigitallySignedStruct, DistinguishedName, Error, SignatureScheme,
    client::danger::HandshakeSignatureValid,
    pki_types::{CertificateDer, UnixTime},
    server::danger::{ClientCertVerified, ClientCertVerifier},
};

use crate::{cert_info, server_verifier::valid_at};

#[derive(Debug)]
pub(crate) struct TrustedClients {
    pub(crate) signed: Arc<dyn ClientCertVerifier>,
    /// Certificates that a client may present directly. The holder of such a key could issue a
    /// client certificate anyway.
    pub(crate) shown: Vec<CertificateDer<'static>>,
}

impl ClientCertVerifier for TrustedClients {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        self.signed.root_hint_subjects()
    }

    fn verify_client_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        if self.shown.iter().any(|shown| **shown == **end_entity) && is_for_clients(end_entity) {
            return valid_at(end_entity, now).map(|()| ClientCertVerified::assertion());
        }
        self.signed.verify_client_cert(end_entity, intermediates, now)
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.signed.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.signed.supported_verify_schemes()
    }
}

/// Returns `true` if the certificate has no extended key usage, or one that permits client
/// authentication.
fn is_for_clients(certificate: &CertificateDer<'_>) -> bool {
    let Ok(certificate) = cert_info::parse(certificate) else { return false };
    let usage = certificate.extended_key_usage();
    usage.is_ok_and(|usage| usage.is_none_or(|usage| usage.value.any || usage.value.client_auth))
}
