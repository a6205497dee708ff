//! TLS client configuration for health checks.

use std::sync::{Arc, OnceLock};

use model::Str;
use rustls::{ClientConfig, client::Resumption, crypto::aws_lc_rs};

/// TLS settings from a check definition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct TlsOptions {
    /// Disables verification of the server's certificate.
    pub(super) skip_verify: bool,
    /// Overrides the host name for SNI and verification.
    pub(super) server_name: Option<Str>,
}

/// Returns a TLS configuration that trusts the system CAs or, with `skip_verify`, any certificate.
///
/// # Errors
/// Fails if the system CAs cannot be loaded.
pub(super) fn client_config(skip_verify: bool) -> Result<ClientConfig, String> {
    // The verifying configuration is cached, because loading the system CAs takes milliseconds.
    static VERIFYING_CONFIG: OnceLock<ClientConfig> = OnceLock::new();
    if let Some(config) = VERIFYING_CONFIG.get().filter(|_| !skip_verify) {
        return Ok(config.clone());
    }
    let provider = Arc::new(aws_lc_rs::default_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    if skip_verify {
        return Ok(pki::insecure::accept_any_server(builder).with_no_client_auth());
    }
    // This verifier also accepts a server certificate that is itself in the trust store.
    let native = rustls_native_certs::load_native_certs();
    let builder = pki::trust_certificates(builder, native.certs)
        .map_err(|error| format!("cannot load the system certificate authorities: {error}"))?;
    let mut config = builder.with_no_client_auth();
    // A resumed TLS session skips certificate verification, so a check would keep passing after the
    // certificate has expired.
    config.resumption = Resumption::disabled();
    Ok(VERIFYING_CONFIG.get_or_init(|| config).clone())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_no_cbc_cipher_suites() {
        let config = client_config(true).unwrap();
        let suites = &config.crypto_provider().cipher_suites;
        let names: Vec<String> =
            suites.iter().map(|suite| format!("{:?}", suite.suite())).collect();
        assert!(!names.is_empty() && names.iter().all(|name| !name.contains("CBC")), "{names:?}");
    }
}
