//! TLS for an endpoint with its own CA or a client certificate.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::{CertificateDer, pem::PemObject};

use crate::request::system_roots;

/// Builds the TLS configuration. `identity` is a certificate chain with its key, in PEM.
pub(crate) fn tls_config(
    ca: Option<String>,
    identity: Option<(String, String)>,
    skip_verify: bool,
) -> Result<Arc<ClientConfig>, String> {
    let builder = ClientConfig::builder_with_provider(Arc::new(pki::crypto_provider()))
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let builder = if skip_verify {
        pki::insecure::accept_any_server(builder)
    } else {
        let parse =
            |pem: String| CertificateDer::pem_slice_iter(pem.as_bytes()).flatten().collect();
        pki::trust_certificates(builder, ca.map_or_else(system_roots, parse))
            .map_err(|_| "the certificate authority is not a PEM certificate")?
    };
    let Some((chain, key)) = identity else { return Ok(Arc::new(builder.with_no_client_auth())) };
    let identity = pki::OperatorChain::from_pem(chain.as_bytes())
        .and_then(|chain| chain.with_key(key.as_bytes()))
        .map_err(|error| format!("client certificate: {error}"))?;
    Ok(Arc::new(builder.with_client_cert_resolver(identity.resolver())))
}
