//! Server certificate verification against a CA file.
//!
//! The verifier accepts a certificate issued by a CA in the file. Like OpenSSL and Go, it also
//! accepts a certificate that is itself in the file. That supports self-signed server certificates,
//! such as those from `openssl req -x509`.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, Error, RootCertStore, WantsVerifier,
    client::{
        WantsClientCert, WebPkiServerVerifier,
        danger::{ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use crate::{ca_flag, cert_info, handshake_signature::verify_handshake_signatures};

/// Configures a TLS client to trust `certificates`.
///
/// # Errors
///
/// Fails if none of the certificates is usable.
pub fn trust_certificates(
    builder: ConfigBuilder<ClientConfig, WantsVerifier>,
    certificates: Vec<CertificateDer<'static>>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    trust_certificates_with_alias(builder, certificates, None)
}

/// Configures a client like [`trust_certificates`], but accepts `alias` besides the dialed name.
pub fn trust_certificates_with_alias(
    builder: ConfigBuilder<ClientConfig, WantsVerifier>,
    certificates: Vec<CertificateDer<'static>>,
    alias: Option<ServerName<'static>>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.iter().cloned());
    let provider = ca_flag::verifier_provider();
    let chain_verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .map_err(|_| Error::InvalidCertificate(CertificateError::BadEncoding))?;
    let verifier =
        Arc::new(CaFileServerVerifier { inner: chain_verifier, pinned: certificates, alias });
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier))
}

/// Returns a message for a server certificate verification error, or `None` for any other handshake
/// failure. The message uses Go's wording where an equivalent exists, and adds a hint on how to fix
/// the error.
pub fn describe_verification_error(error: &Error) -> Option<String> {
    let Error::InvalidCertificate(cause) = error else { return None };
    let text = match cause {
        // The platform's verifier reports `Other` when the server presents a CA certificate as its
        // leaf, such as a certificate from `openssl req -x509`.
        CertificateError::UnknownIssuer
        | CertificateError::BadSignature
        | CertificateError::Other(_) => {
            "certificate signed by unknown authority; specify the certificate or its CA with \
             -ca-file"
                .to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "certificate has expired, or the system clock is wrong".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "certificate is not yet valid, or the system clock is wrong".to_owned()
        }
        CertificateError::NotValidForName => {
            "certificate is not valid for this name; set the expected name with \
             -tls-server-name"
                .to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let presented = match presented.as_slice() {
                [] => "no name".to_owned(),
                names => names.join(", "),
            };
            format!(
                "certificate is valid for {presented}, not {}; set the expected name with -tls-server-name",
                expected.to_str()
            )
        }
        other => format!("certificate cannot be used: {other}"),
    };
    Some(format!("failed to verify certificate: x509: {text}"))
}

/// Checks that `now` is within the certificate's validity period.
pub(crate) fn check_validity(end_entity: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let invalid = Error::InvalidCertificate;
    let certificate =
        cert_info::parse(end_entity).map_err(|_| invalid(CertificateError::BadEncoding))?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(invalid(CertificateError::NotValidYet));
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(invalid(CertificateError::Expired));
    }
    Ok(())
}

#[derive(Debug)]
struct CaFileServerVerifier {
    inner: Arc<WebPkiServerVerifier>,
    /// The certificates of the CA file. A server may present one of them as its own certificate.
    pinned: Vec<CertificateDer<'static>>,
    alias: Option<ServerName<'static>>,
}

impl ServerCertVerifier for CaFileServerVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let alias = self.alias.as_ref().filter(|alias| {
            ParsedCertificate::try_from(end_entity)
                .is_ok_and(|it| verify_server_name(&it, alias).is_ok())
        });
        let server_name = alias.unwrap_or(server_name);
        let result = self.inner.verify_server_cert(
            &ca_flag::without_ca_flag(end_entity),
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        if result.is_ok() || !self.pinned.iter().any(|pinned| **pinned == **end_entity) {
            return result;
        }
        check_validity(end_entity, now)?;
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        Ok(ServerCertVerified::assertion())
    }

    verify_handshake_signatures!(verifier: inner);
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::*;

    /// Creates a self-signed CA with a DNS SAN, like `openssl req -x509 -addext
    /// subjectAltName=DNS:a.example`.
    fn self_signed_ca(name: &str) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params
            .self_signed(&KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap())
            .unwrap()
            .der()
            .clone()
    }

    fn verify(
        trusted: &CertificateDer<'static>,
        presented: &CertificateDer<'static>,
        name: &str,
        year: u64,
    ) -> Result<(), String> {
        let provider = ca_flag::verifier_provider();
        let mut roots = RootCertStore::empty();
        roots.add(trusted.clone()).unwrap();
        let chain_verifier =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
        let verifier = CaFileServerVerifier {
            inner: chain_verifier,
            pinned: vec![trusted.clone()],
            alias: None,
        };
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 31_557_600));
        let result = verifier.verify_server_cert(presented, &[], &name, &[], now);
        result.map(|_| ()).map_err(|error| describe_verification_error(&error).unwrap())
    }

    #[test]
    fn pinned_certificate_is_checked_for_name_and_validity() {
        let (self_signed_ca, other) = (self_signed_ca("a.example"), self_signed_ca("a.example"));
        assert_eq!(verify(&self_signed_ca, &self_signed_ca, "a.example", 2026), Ok(()));
        let error_for =
            |presented, name, year| verify(&self_signed_ca, presented, name, year).unwrap_err();
        assert!(error_for(&self_signed_ca, "b.example", 2026).contains("valid for"), "name");
        assert!(error_for(&self_signed_ca, "a.example", 5000).contains("has expired"), "late");
        assert!(error_for(&self_signed_ca, "a.example", 1971).contains("not yet valid"), "early");
        let text = error_for(&other, "a.example", 2026);
        let expected =
            "failed to verify certificate: x509: certificate signed by unknown authority; ";
        assert!(text.starts_with(expected), "{text}");
    }
}
