//! TLS between peered clusters: what our servers present and what our dialers demand
//! (docs/internals/peering-protocol.md, "Connections").

use std::{fmt, sync::Arc};

use arc_swap::ArcSwapOption;
use model::{Timestamp, connect::CaRoot};
use rustls::{
    ClientConfig,
    client::Resumption,
    crypto::{CryptoProvider, aws_lc_rs},
    server::{ClientHello, ResolvesServerCert},
    sign::CertifiedKey,
};
use rustls_pki_types::{PrivateKeyDer, pem::PemObject};

use crate::{
    check::{self, CaError},
    leaf::ServerLeaf,
    name_constraints,
};

/// gRPC's protocol in ALPN.
pub(crate) const H2: &[u8] = b"h2";

/// Why a TLS configuration cannot be made.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The CA list is empty; a peer without CA is dialed in plaintext, not with this configuration.
    #[error(
        "no CA to verify the peer with: generate a new token on the peer, or dial in plaintext"
    )]
    NoRoots,
    /// The CA list has an entry that cannot serve.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The leaf's key is not the PEM of a private key.
    #[error(
        "the server certificate's private key cannot be read: it must be a PKCS#8, SEC 1 or PKCS#1 PEM"
    )]
    Key,
    /// rustls refused the leaf (key and certificate are no pair, for example) or the provider's
    /// ciphers.
    #[error("cannot set up TLS for peering: {0}")]
    Rustls(#[from] rustls::Error),
}

/// The certificate that our servers present to peers, replaceable while connections go on.
///
/// Empty at first: handshakes fail until [`PeeringCertificate::replace`] has been called, since a
/// certificate of another CA must never appear on this port (trap `peering/T-15`).
#[derive(Default)]
pub struct PeeringCertificate {
    current: ArcSwapOption<Presented>,
}

struct Presented {
    leaf: ServerLeaf,
    certified: Arc<CertifiedKey>,
}

impl PeeringCertificate {
    /// A cell without certificate.
    pub fn new() -> Self {
        Self::default()
    }

    /// Presents `leaf` from the next handshake on; connections that stand are not touched. When it
    /// is refused, the previous certificate stays.
    pub fn replace(&self, leaf: &ServerLeaf) -> Result<(), TlsError> {
        let key = PrivateKeyDer::from_pem_slice(leaf.private_key.expose().as_bytes())
            .map_err(|_| TlsError::Key)?;
        let certified = CertifiedKey::from_der(leaf.chain.clone(), key, &provider())?;
        let presented = Presented { leaf: leaf.clone(), certified: Arc::new(certified) };
        self.current.store(Some(Arc::new(presented)));
        Ok(())
    }

    /// Whether there is a certificate to present.
    pub fn is_ready(&self) -> bool {
        self.current.load().is_some()
    }

    /// Whether another certificate should be made, `now` (seconds since the Unix epoch) and by
    /// `root`: there is none, it is of another root, or less than half of its life is left, or the
    /// clock was set back behind its beginning.
    pub fn is_due(&self, root: &CaRoot, now: u64) -> bool {
        let now = Timestamp::from_millis(now.saturating_mul(1_000));
        let current = self.current.load();
        current.as_ref().is_none_or(|presented| {
            let leaf = &presented.leaf;
            let middle = leaf.not_before.0 / 2 + leaf.not_after.0 / 2;
            leaf.root_id != root.id || now < leaf.not_before || now.0 > middle
        })
    }

    /// Whether the certificate begins later than `now` (seconds since the Unix epoch): the clock
    /// was set back since it was made, and peers whose clock is right refuse it.
    pub fn begins_later(&self, now: u64) -> bool {
        let now = Timestamp::from_millis(now.saturating_mul(1_000));
        self.current.load().as_ref().is_some_and(|presented| now < presented.leaf.not_before)
    }

    /// Whether a client that asks for `server_name` means the peering server.
    pub(crate) fn is_for(&self, server_name: &str) -> bool {
        match self.current.load().as_ref() {
            Some(presented) => presented.leaf.server_name.eq_ignore_ascii_case(server_name),
            // Until there is a certificate, the form of the name has to do.
            None => server_name.starts_with("server.") && server_name.contains(".peering."),
        }
    }
}

impl fmt::Debug for PeeringCertificate {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PeeringCertificate").field("ready", &self.is_ready()).finish()
    }
}

impl ResolvesServerCert for PeeringCertificate {
    /// Every name, and none, gets the automatic leaf. Where the operator has a certificate for
    /// other names, [`crate::ListenerTls`] looks at the name first.
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current.load().as_ref().map(|leaf| Arc::clone(&leaf.certified))
    }
}

/// The dialer's side: trusts the certificates in `ca_pems` and no others, presents none, offers
/// `h2`.
///
/// A server that selects no protocol is accepted, as official servers do not (trap `peering/T-1`):
/// the caller speaks HTTP/2 whatever `alpn_protocol()` says. Dial with [`crate::server_name`] of
/// the token's `ServerName`, also when the address is an IP (trap `peering/T-3`). Sessions are not
/// resumed: each connection verifies the certificate against these roots.
pub fn peering_client_config(ca_pems: &[String]) -> Result<Arc<ClientConfig>, TlsError> {
    let mut roots = check::trust_roots(ca_pems)?;
    name_constraints::ignore(&mut roots);
    if roots.is_empty() {
        return Err(TlsError::NoRoots);
    }
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![H2.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Given explicitly everywhere, so that no default of the process is needed.
pub(crate) fn provider() -> CryptoProvider {
    aws_lc_rs::default_provider()
}
