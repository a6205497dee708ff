//! `auto_config`: client agents exchange a JWT for their settings, token and certificate.

use std::path::PathBuf;

use auth::IntroTokenRules;
use model::Secret;
use serde_json::Value;

use super::{join::JoinTarget, tls::TlsConfig};
use crate::error::ConfigError;
use crate::read::is_enabled;
use crate::settings::Settings;
use crate::warning::Warning;

const RULES_PREFIX: &str = "auto_config.authorization.static.";

/// The keys under `authorization.static`, each with the corresponding field of a `jwt` auth method.
const JWT_FIELDS: [(&str, &str); 13] = [
    ("bound_audiences", "BoundAudiences"),
    ("bound_issuer", "BoundIssuer"),
    ("claim_mappings", "ClaimMappings"),
    ("clock_skew_leeway", "ClockSkewLeeway"),
    ("expiration_leeway", "ExpirationLeeway"),
    ("jwks_ca_cert", "JWKSCACert"),
    ("jwks_url", "JWKSURL"),
    ("jwt_supported_algs", "JWTSupportedAlgs"),
    ("jwt_validation_pub_keys", "JWTValidationPubKeys"),
    ("list_claim_mappings", "ListClaimMappings"),
    ("not_before_leeway", "NotBeforeLeeway"),
    ("oidc_discovery_ca_cert", "OIDCDiscoveryCACert"),
    ("oidc_discovery_url", "OIDCDiscoveryURL"),
];

/// The `auto_config` section, except for `dns_sans` and `ip_sans`, which are read into
/// [`super::AutoEncrypt`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AutoConfig {
    /// Set on a client agent with `auto_config.enabled`.
    pub client: Option<AutoConfigClient>,
    /// Set on a server with `auto_config.authorization.enabled`.
    pub rules: Option<IntroTokenRules>,
}

/// A client agent's settings. The intro token and its file may both be absent, because the token
/// can also come from the environment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AutoConfigClient {
    pub intro_token: Option<Secret<String>>,
    pub intro_token_file: Option<PathBuf>,
    pub servers: Vec<JoinTarget>,
    /// The file in the data directory that holds the servers' response.
    pub response_file: PathBuf,
}

impl AutoConfig {
    /// Reads the section. The caller must already have resolved the address templates in
    /// `settings`.
    pub(super) fn build(settings: &Settings, tls: &TlsConfig) -> Result<Self, ConfigError> {
        let client =
            is_enabled(settings, "auto_config.enabled").then(|| read_client(settings, tls));
        let rules = is_enabled(settings, "auto_config.authorization.enabled")
            .then(|| read_rules(settings, tls));
        Ok(Self {
            client: client.transpose().map_err(ConfigError::AutoConfig)?,
            rules: rules.transpose().map_err(ConfigError::AutoConfig)?,
        })
    }
}

/// Warns if no claim assertion mentions `${node}`, because an intro token then obtains the
/// credentials of any node.
pub(super) fn unbound_token_warning(settings: &Settings) -> Option<Warning> {
    let assertions = settings.strings(&format!("{RULES_PREFIX}claim_assertions"));
    let is_bound = assertions.iter().any(|it| it.replace(' ', "").contains("${node}"));
    let is_served = is_enabled(settings, "auto_config.authorization.enabled");
    (is_served && !is_bound).then_some(Warning::UnboundIntroToken)
}

fn require(condition: bool, message: &str) -> Result<(), String> {
    if condition { Ok(()) } else { Err(message.to_owned()) }
}

fn read_client(settings: &Settings, tls: &TlsConfig) -> Result<AutoConfigClient, String> {
    require(
        !is_enabled(settings, "server"),
        "enabled is only for client agents; set auto_config.authorization.enabled instead",
    )?;
    require(
        !is_enabled(settings, "auto_encrypt.tls"),
        "enabled already obtains a certificate; remove auto_encrypt.tls",
    )?;
    require(
        tls.internal_rpc.authority.is_some(),
        "enabled would send the intro token to an unverified server; set tls.internal_rpc.ca_file",
    )?;
    let data_dir = settings.text("data_dir").ok_or("enabled requires data_dir")?;
    let mut servers = Vec::new();
    for value in settings.strings("auto_config.server_addresses") {
        let targets = JoinTarget::parse(value);
        servers.extend(targets.map_err(|cause| format!("server_addresses: {cause}"))?);
    }
    require(!servers.is_empty(), "server_addresses is empty; list the servers' RPC addresses")?;
    Ok(AutoConfigClient {
        intro_token: settings.text("auto_config.intro_token").map(|it| Secret::new(it.to_owned())),
        intro_token_file: settings.text("auto_config.intro_token_file").map(PathBuf::from),
        servers,
        response_file: PathBuf::from(data_dir).join("auto-config.json"),
    })
}

fn read_rules(settings: &Settings, tls: &TlsConfig) -> Result<IntroTokenRules, String> {
    require(
        is_enabled(settings, "server"),
        "authorization.enabled is only for servers; set auto_config.enabled instead",
    )?;
    require(
        tls.internal_rpc.identity.is_some(),
        "authorization.enabled requires TLS; set tls.internal_rpc.cert_file and key_file",
    )?;
    // Reject unknown keys under `authorization.static`. Ignoring a misspelled rule would admit more
    // intro tokens than the operator intends.
    let mut unknown = settings.iter().filter(|it| it.key.path.ends_with('*'));
    if let Some(name) = unknown.find_map(|it| it.path.strip_prefix(RULES_PREFIX)) {
        return Err(format!("authorization.static.{name} is not a setting; check its spelling"));
    }
    for key in ["jwks_ca_cert", "oidc_discovery_ca_cert"] {
        let text = settings.text(&format!("{RULES_PREFIX}{key}")).unwrap_or_default();
        require(
            text.is_empty() || text.contains("-----BEGIN CERTIFICATE-----"),
            &format!("authorization.static.{key} is not PEM; set the certificate, not its path"),
        )?;
    }
    let fields = JWT_FIELDS.into_iter().filter_map(|(key, field)| {
        Some((field.to_owned(), settings.get(&format!("{RULES_PREFIX}{key}"))?.value.clone()))
    });
    let assertions = settings.strings(&format!("{RULES_PREFIX}claim_assertions"));
    let assertions = assertions.into_iter().map(str::to_owned).collect();
    IntroTokenRules::new(&Value::Object(fields.collect()), assertions).map_err(|cause| {
        // Replace the field names in the error with configuration keys. Go in reverse order, so
        // that `ListClaimMappings` is replaced before its substring `ClaimMappings`.
        let keys = JWT_FIELDS.iter().rev();
        let cause = keys.fold(cause, |text, (key, field)| text.replace(field, key));
        format!("authorization.static: {cause}")
    })
}
