//! TLS client configuration for external identity providers.

use std::sync::Arc;

use rustls::{ClientConfig, Error, pki_types::CertificateDer};

use crate::{pem, tls::provider, trust_certificates};

/// Builds a client configuration that trusts the certificates in `ca_pem`. If `ca_pem` is empty,
/// the system roots are trusted instead.
///
/// # Errors
/// Fails if none of the certificates is usable.
pub fn https_client_config(
    ca_pem: &str,
    system_roots: impl FnOnce() -> Vec<CertificateDer<'static>>,
) -> Result<Arc<ClientConfig>, Error> {
    let certificates = if ca_pem.is_empty() {
        system_roots()
    } else {
        pem::parse_blocks(ca_pem).map(|block| block.contents.into()).collect()
    };
    let builder = ClientConfig::builder_with_provider(Arc::new(provider()))
        .with_safe_default_protocol_versions()?;
    Ok(Arc::new(trust_certificates(builder, certificates)?.with_no_client_auth()))
}
