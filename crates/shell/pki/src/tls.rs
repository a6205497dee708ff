//! TLS between peered clusters: the server certificate and the dialer's configuration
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
    operator::OperatorIdentity,
};

/// ALPN identifier of HTTP/2, as used by gRPC.
pub(crate) const ALPN_H2: &[u8] = b"h2";

/// An error building a TLS configuration.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The CA list is empty. A peer without a CA is dialed in plaintext and needs no TLS
    /// configuration.
    #[error(
        "no CA to verify the peer with: generate a new token on the peer, or dial in plaintext"
    )]
    NoRoots,
    /// The CA list has an invalid entry.
    #[error(transparent)]
    Ca(#[from] CaError),
    /// The leaf's key is not a PEM private key.
    #[error(
        "failed to parse the server certificate's private key: expected PKCS#8, SEC 1 or PKCS#1 PEM"
    )]
    Key,
    /// rustls rejected the leaf (for example, a mismatched key) or the provider's cipher suites.
    #[error("cannot set up TLS for peering: {0}")]
    Rustls(#[from] rustls::Error),
}

/// The certificate that servers present to peers. It can be replaced at runtime.
///
/// No certificate is installed initially, and handshakes fail until [`PeeringCertificate::replace`]
/// is called. There is no fallback, because peers must never be shown a certificate from a CA other
/// than the cluster's (`peering/T-15` in `tests/inventory/peering.md`).
#[derive(Default)]
pub struct PeeringCertificate {
    current: ArcSwapOption<InstalledLeaf>,
    /// The `auto_encrypt` certificate of a client agent, which never has a server leaf.
    agent: ArcSwapOption<CertifiedKey>,
}

struct InstalledLeaf {
    leaf: ServerLeaf,
    certified: Arc<CertifiedKey>,
}

impl PeeringCertificate {
    pub fn new() -> Self {
        Self::default()
    }

    /// Installs `leaf` as the certificate for future handshakes. Established connections are
    /// unaffected. On error, the previous certificate stays in use.
    pub fn replace(&self, leaf: &ServerLeaf) -> Result<(), TlsError> {
        let key = PrivateKeyDer::from_pem_slice(leaf.private_key.expose().as_bytes())
            .map_err(|_| TlsError::Key)?;
        let certified = CertifiedKey::from_der(leaf.chain.clone(), key, &provider())?;
        let installed = InstalledLeaf { leaf: leaf.clone(), certified: Arc::new(certified) };
        self.current.store(Some(Arc::new(installed)));
        Ok(())
    }

    /// Installs the certificate that the listeners of a client agent present.
    pub fn replace_with_agent_identity(&self, identity: &OperatorIdentity) {
        self.agent.store(Some(Arc::clone(&identity.certified)));
    }

    /// Returns `true` once a certificate is installed.
    pub fn is_ready(&self) -> bool {
        self.current.load().is_some()
    }

    /// Returns `true` if the certificate is missing, was not issued by `root`, is past half of its
    /// lifetime, or is not yet valid at `now` (Unix seconds).
    pub fn needs_renewal(&self, root: &CaRoot, now: u64) -> bool {
        let now = Timestamp::from_millis(now.saturating_mul(1_000));
        let current = self.current.load();
        current.as_ref().is_none_or(|installed| {
            let leaf = &installed.leaf;
            let validity_midpoint = leaf.not_before.0 / 2 + leaf.not_after.0 / 2;
            leaf.root_id != root.id || now < leaf.not_before || now.0 > validity_midpoint
        })
    }

    /// Returns `true` if the certificate is not yet valid at `now` (Unix seconds). This happens if
    /// the clock was set back after issuance; peers with a correct clock then reject the
    /// certificate.
    pub fn is_not_yet_valid(&self, now: u64) -> bool {
        let now = Timestamp::from_millis(now.saturating_mul(1_000));
        self.current.load().as_ref().is_some_and(|installed| now < installed.leaf.not_before)
    }

    /// Returns `true` if `server_name` is the peering server name.
    pub(crate) fn matches_server_name(&self, server_name: &str) -> bool {
        match self.current.load().as_ref() {
            Some(installed) => installed.leaf.server_name.eq_ignore_ascii_case(server_name),
            // No certificate is installed yet, so the exact name is unknown. Check for the form
            // `server.<dc>.peering.<trust domain>` instead.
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
    /// Returns the leaf issued by the cluster's CA, regardless of SNI. [`crate::ListenerTls`]
    /// chooses between this resolver and an operator-provided certificate before this method is
    /// called.
    fn resolve(&self, _hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let leaf = self.current.load().as_ref().map(|leaf| Arc::clone(&leaf.certified));
        leaf.or_else(|| self.agent.load_full())
    }
}

/// Builds the dialer's TLS configuration. It trusts only `ca_pems`, presents no client certificate
/// and offers `h2` through ALPN. Session resumption is disabled, so every connection is verified
/// against these roots.
///
/// A server that negotiates no ALPN protocol is accepted, because Consul servers negotiate none
/// (`peering/T-1`). The caller must therefore use HTTP/2 regardless of `alpn_protocol()`.
///
/// The caller must use the token's `ServerName`, parsed with [`crate::parse_server_name`], as the
/// TLS server name, even when it dials an IP address (`peering/T-3` in
/// `tests/inventory/peering.md`).
pub fn peering_client_config(ca_pems: &[String]) -> Result<Arc<ClientConfig>, TlsError> {
    let mut roots = check::build_root_store(ca_pems)?;
    name_constraints::strip_uri_constraints(&mut roots);
    if roots.is_empty() {
        return Err(TlsError::NoRoots);
    }
    let mut config = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?
        .with_root_certificates(roots)
        .with_no_client_auth();
    config.alpn_protocols = vec![ALPN_H2.to_vec()];
    config.resumption = Resumption::disabled();
    Ok(Arc::new(config))
}

/// Returns the crypto provider. It is always passed explicitly, so no process-wide default is
/// needed.
pub fn provider() -> CryptoProvider {
    use aws_lc_rs::kx_group::{SECP256R1, SECP384R1, X25519, X25519MLKEM768};
    // rustls prefers P-384 to X25519. That key is slower to generate, and a server without it, such
    // as Envoy, needs another round trip.
    let kx_groups = vec![X25519MLKEM768, X25519, SECP256R1, SECP384R1];
    CryptoProvider { kx_groups, ..aws_lc_rs::default_provider() }
}
