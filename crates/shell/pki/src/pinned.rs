//! Verification of a server by the pin in a join token, on a host that has no CA file yet.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use model::Timestamp;
use rustls::{
    CertificateError, Error, RootCertStore,
    client::{
        danger::{ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::WebPkiSupportedAlgorithms,
    pki_types::{CertificateDer, ServerName, UnixTime},
    server::ParsedCertificate,
};

use crate::{
    agent_ca::{Pin, pin_of_der},
    handshake_signature::verify_handshake_signatures,
    tls::provider,
};

/// The reason why a server was rejected, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PinError {
    #[error(
        "the server has another CA than the join token names, so the token was not sent; check \
         that the address belongs to the cluster, or create a new token on one of its servers"
    )]
    AnotherCa,
    #[error(
        "this host's clock reads {now}, but the server's certificate is not valid {} {limit}; \
         correct the clock of this host or of the server, for example with NTP",
        if now < limit { "before" } else { "after" }
    )]
    ClockSkew { now: Timestamp, limit: Timestamp },
    #[error("the server's certificate is not valid for {0}; create a new token on that server")]
    WrongName(String),
}

/// A verifier that trusts the one presented CA whose key has the pin.
#[derive(Debug)]
pub struct PinVerifier {
    pin: Pin,
    algorithms: WebPkiSupportedAlgorithms,
    failure: ArcSwapOption<PinError>,
}

impl PinVerifier {
    pub fn new(pin: Pin) -> Arc<Self> {
        let algorithms = provider().signature_verification_algorithms;
        Arc::new(Self { pin, algorithms, failure: ArcSwapOption::empty() })
    }

    /// Returns and forgets the reason why the latest certificate was rejected.
    pub fn take_failure(&self) -> Option<PinError> {
        self.failure.swap(None).map(Arc::unwrap_or_clone)
    }

    fn verify(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), Error> {
        // Use the pinned certificate only as the trust anchor. It is public, so presenting it
        // proves nothing.
        let anchor = chain.iter().find(|der| pin_of_der(der) == Ok(self.pin));
        let mut roots = RootCertStore::empty();
        roots.add(anchor.ok_or(CertificateError::UnknownIssuer)?.clone())?;
        let leaf = ParsedCertificate::try_from(leaf)?;
        verify_server_cert_signed_by_trust_anchor(&leaf, &roots, chain, now, self.algorithms.all)?;
        verify_server_name(&leaf, name)
    }
}

fn classify(error: &Error) -> PinError {
    let timestamp = |time: &UnixTime| Timestamp::from_millis(time.as_secs().saturating_mul(1_000));
    match error {
        Error::InvalidCertificate(
            CertificateError::ExpiredContext { time, not_after: limit }
            | CertificateError::NotValidYetContext { time, not_before: limit },
        ) => PinError::ClockSkew { now: timestamp(time), limit: timestamp(limit) },
        Error::InvalidCertificate(CertificateError::NotValidForNameContext {
            expected, ..
        }) => PinError::WrongName(expected.to_str().into_owned()),
        _ => PinError::AnotherCa,
    }
}

impl ServerCertVerifier for PinVerifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let result = self.verify(end_entity, intermediates, server_name, now);
        self.failure.store(result.as_ref().err().map(|error| Arc::new(classify(error))));
        result.map(|()| ServerCertVerified::assertion())
    }

    verify_handshake_signatures!(algorithms: algorithms);
}
