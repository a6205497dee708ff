//! The verification of handshake signatures, which proves that the other end has the key of its
//! certificate.

/// Implements the three signature methods of a `ServerCertVerifier` or a `ClientCertVerifier`.
///
/// With `algorithms: FIELD`, signatures are verified with the `WebPkiSupportedAlgorithms` in that
/// field. With `verifier: FIELD`, the verifier in that field does so.
macro_rules! verify_handshake_signatures {
    (algorithms: $field:ident) => {
        verify_handshake_signatures!(@verify algorithms $field verify_tls12_signature);
        verify_handshake_signatures!(@verify algorithms $field verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<::rustls::SignatureScheme> {
            self.$field.supported_schemes()
        }
    };
    (verifier: $field:ident) => {
        verify_handshake_signatures!(@verify verifier $field verify_tls12_signature);
        verify_handshake_signatures!(@verify verifier $field verify_tls13_signature);

        fn supported_verify_schemes(&self) -> Vec<::rustls::SignatureScheme> {
            self.$field.supported_verify_schemes()
        }
    };
    (@verify algorithms $field:ident $method:ident) => {
        fn $method(
            &self,
            message: &[u8],
            certificate: &::rustls::pki_types::CertificateDer<'_>,
            signature: &::rustls::DigitallySignedStruct,
        ) -> Result<::rustls::client::danger::HandshakeSignatureValid, ::rustls::Error> {
            ::rustls::crypto::$method(message, certificate, signature, &self.$field)
        }
    };
    (@verify verifier $field:ident $method:ident) => {
        fn $method(
            &self,
            message: &[u8],
            certificate: &::rustls::pki_types::CertificateDer<'_>,
            signature: &::rustls::DigitallySignedStruct,
        ) -> Result<::rustls::client::danger::HandshakeSignatureValid, ::rustls::Error> {
            self.$field.$method(message, certificate, signature)
        }
    };
}

pub(crate) use verify_handshake_signatures;
