//! TLS client configuration for health checks.

use std::{
    fmt,
    sync::{Arc, OnceLock},
};

use model::Str;
use pki::{ClientCaBundle, OperatorIdentity};
use rustls::{
    ClientConfig,
    client::Resumption,
    pki_types::{CertificateDer, ServerName},
};

/// TLS settings of a check.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TlsOptions {
    /// Disables verification of the server's certificate.
    pub(crate) skip_verify: bool,
    /// Overrides the host name for SNI and verification.
    pub(crate) server_name: Option<Str>,
    /// Set by `enable_agent_tls_for_checks`.
    pub(crate) agent: Option<AgentTls>,
}

type Credentials = (Option<ClientCaBundle>, Option<OperatorIdentity>);

/// The source of the agent's CAs and certificate. Each run reads it, because a reload and
/// `auto_encrypt` replace them.
#[derive(Clone)]
pub struct AgentTls {
    read: Arc<dyn Fn() -> Credentials + Send + Sync>,
    /// The agent's `server_name`. Consul 1.14 verifies it instead of the host name, and 1.22
    /// ignores it, so either name is accepted.
    alias: Option<ServerName<'static>>,
}

impl AgentTls {
    pub fn new(
        server_name: Option<String>,
        read: impl Fn() -> Credentials + Send + Sync + 'static,
    ) -> Self {
        Self { read: Arc::new(read), alias: server_name.and_then(|name| name.try_into().ok()) }
    }
}

impl fmt::Debug for AgentTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("AgentTls")
    }
}

impl PartialEq for AgentTls {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.read, &other.read)
    }
}

impl Eq for AgentTls {}

/// Returns a TLS configuration that trusts the system's and the agent's CAs or, with
/// `skip_verify`, any certificate.
///
/// # Errors
/// Fails if there is no usable CA.
pub(crate) fn client_config(options: &TlsOptions) -> Result<ClientConfig, String> {
    static DEFAULT_CONFIG: OnceLock<ClientConfig> = OnceLock::new();
    let is_default = !options.skip_verify && options.agent.is_none();
    if let Some(config) = DEFAULT_CONFIG.get().filter(|_| is_default) {
        return Ok(config.clone());
    }
    let (authority, identity) = options.agent.as_ref().map(|it| (it.read)()).unwrap_or_default();
    let provider = Arc::new(pki::crypto_provider());
    let builder = ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .map_err(|error| error.to_string())?;
    let builder = if options.skip_verify {
        pki::insecure::accept_any_server(builder)
    } else {
        let mut trusted = system_authorities();
        trusted.extend(authority.iter().flat_map(ClientCaBundle::certificates).cloned());
        let agent = options.agent.as_ref().filter(|_| options.server_name.is_none());
        // This verifier also accepts a server certificate that is itself in the trust store.
        pki::trust_certificates_with_alias(builder, trusted, agent.and_then(|it| it.alias.clone()))
            .map_err(|error| format!("cannot load the system certificate authorities: {error}"))?
    };
    let mut config = match identity {
        Some(identity) => builder.with_client_cert_resolver(identity.resolver()),
        None => builder.with_no_client_auth(),
    };
    // A resumed TLS session skips certificate verification, so a check would keep passing after the
    // certificate has expired.
    config.resumption = Resumption::disabled();
    Ok(if is_default { DEFAULT_CONFIG.get_or_init(|| config).clone() } else { config })
}

/// Returns the system's CAs. They are cached once found, because loading them takes milliseconds.
fn system_authorities() -> Vec<CertificateDer<'static>> {
    static CACHED: OnceLock<Vec<CertificateDer<'static>>> = OnceLock::new();
    if CACHED.get().is_none() {
        let loaded = connector::system_roots();
        if !loaded.is_empty() {
            CACHED.get_or_init(|| loaded);
        }
    }
    let borrow = |der: &'static CertificateDer<'static>| CertificateDer::from_slice(der);
    CACHED.get().into_iter().flatten().map(borrow).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn offers_no_cbc_cipher_suites() {
        let config =
            client_config(&TlsOptions { skip_verify: true, ..TlsOptions::default() }).unwrap();
        let suites = &config.crypto_provider().cipher_suites;
        let names: Vec<String> =
            suites.iter().map(|suite| format!("{:?}", suite.suite())).collect();
        assert!(!names.is_empty() && names.iter().all(|name| !name.contains("CBC")), "{names:?}");
    }
}
