//! Server verification against a CA file.
//!
//! Accepts certificates issued by those in the file, and also a server that presents one of them
//! directly. The latter is how `openssl req -x509` certificates are used, and OpenSSL and Go accept
//! it.

use std::sync::Arc;

use rustls::{
    CertificateError, ClientConfig, ConfigBuilder, DigitallySignedStruct, Error, RootCertStore,
    SignatureScheme, WantsVerifier,
    client::{
        WantsClientCert, WebPkiServerVerifier,
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_name,
    },
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use crate::cert_info;

/// Configures a client to trust `certificates`.
///
/// # Errors
/// Fails if none of them is usable.
pub fn trust_certificates(
    builder: ConfigBuilder<ClientConfig, WantsVerifier>,
    certificates: Vec<CertificateDer<'static>>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, Error> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(certificates.iter().cloned());
    let provider = Arc::clone(builder.crypto_provider());
    let signed = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider)
        .build()
        .map_err(|_| Error::InvalidCertificate(CertificateError::BadEncoding))?;
    let verifier = Arc::new(Trusted { signed, shown: certificates });
    Ok(builder.dangerous().with_custom_certificate_verifier(verifier))
}

/// Describes a server certificate error, in Go's wording where it has one, with a hint. Returns
/// `None` for other handshake failures.
pub fn refusal(error: &Error) -> Option<String> {
    let Error::InvalidCertificate(cause) = error else { return None };
    let text = match cause {
        // A CA certificate presented as the leaf, as from `openssl req -x509`, is reported as
        // `Other`.
        CertificateError::UnknownIssuer
        | CertificateError::BadSignature
        | CertificateError::Other(_) => {
            "certificate signed by unknown authority; name it or its CA with -ca-file".to_owned()
        }
        CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
            "certificate has expired, or the clock of this machine is wrong".to_owned()
        }
        CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
            "certificate is not yet valid, or the clock of this machine is wrong".to_owned()
        }
        CertificateError::NotValidForName => {
            "certificate is for another name; say which with -tls-server-name".to_owned()
        }
        CertificateError::NotValidForNameContext { expected, presented } => {
            let presented = match presented.as_slice() {
                [] => "no name".to_owned(),
                names => names.join(", "),
            };
            format!(
                "certificate is valid for {presented}, not {}; say which is meant with -tls-server-name",
                expected.to_str()
            )
        }
        other => format!("certificate cannot be used: {other}"),
    };
    Some(format!("failed to verify certificate: x509: {text}"))
}

/// Checks that `now` is within the certificate's validity period.
pub(crate) fn valid_at(end_entity: &CertificateDer<'_>, now: UnixTime) -> Result<(), Error> {
    let wrong = Error::InvalidCertificate;
    let certificate =
        cert_info::parse(end_entity).map_err(|_| wrong(CertificateError::BadEncoding))?;
    let now = i64::try_from(now.as_secs()).unwrap_or(i64::MAX);
    if now < certificate.validity().not_before.timestamp() {
        return Err(wrong(CertificateError::NotValidYet));
    }
    if now > certificate.validity().not_after.timestamp() {
        return Err(wrong(CertificateError::Expired));
    }
    Ok(())
}

#[derive(Debug)]
struct Trusted {
    signed: Arc<WebPkiServerVerifier>,
    /// Certificates that a server may present directly.
    shown: Vec<CertificateDer<'static>>,
}

impl ServerCertVerifier for Trusted {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let signed = self.signed.verify_server_cert(
            end_entity,
            intermediates,
            server_name,
            ocsp_response,
            now,
        );
        if signed.is_ok() || !self.shown.iter().any(|shown| **shown == **end_entity) {
            return signed;
        }
        valid_at(end_entity, now)?;
        verify_server_name(&ParsedCertificate::try_from(end_entity)?, server_name)?;
        Ok(ServerCertVerified::assertion())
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

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};

    use super::*;

    /// Creates a self-signed CA with a DNS SAN, like `openssl req -x509 -addext
    /// subjectAltName=DNS:a.example`.
    fn own(name: &str) -> CertificateDer<'static> {
        let mut params = CertificateParams::new(vec![name.to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.self_signed(&KeyPair::generate().unwrap()).unwrap().der().clone()
    }

    fn verdict(
        trusted: &CertificateDer<'static>,
        shown: &CertificateDer<'static>,
        name: &str,
        year: u64,
    ) -> Result<(), String> {
        let provider = Arc::new(crate::tls::provider());
        let mut roots = RootCertStore::empty();
        roots.add(trusted.clone()).unwrap();
        let signed =
            WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build().unwrap();
        let verifier = Trusted { signed, shown: vec![trusted.clone()] };
        let name = ServerName::try_from(name.to_owned()).unwrap();
        let now = UnixTime::since_unix_epoch(Duration::from_secs((year - 1970) * 31_557_600));
        let verdict = verifier.verify_server_cert(shown, &[], &name, &[], now);
        verdict.map(|_| ()).map_err(|error| refusal(&error).unwrap())
    }

    #[test]
    fn pinned_certificate_is_checked_for_name_and_validity() {
        let (own, other) = (own("a.example"), own("a.example"));
        assert_eq!(verdict(&own, &own, "a.example", 2026), Ok(()));
        let refused = |shown, name, year| verdict(&own, shown, name, year).unwrap_err();
        assert!(refused(&own, "b.example", 2026).contains("valid for"), "name");
        assert!(refused(&own, "a.example", 5000).contains("has expired"), "late");
        assert!(refused(&own, "a.example", 1971).contains("not yet valid"), "early");
        let text = refused(&other, "a.example", 2026);
        let expected =
            "failed to verify certificate: x509: certificate signed by unknown authority; ";
        assert!(text.starts_with(expected), "{text}");
    }
}
