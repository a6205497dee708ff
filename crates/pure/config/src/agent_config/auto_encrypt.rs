//! `auto_encrypt`: certificates for client agents, issued by the Connect CA.

use std::net::IpAddr;

use crate::error::{ConfigError, TlsSettingError};
use crate::read::is_enabled;
use crate::settings::Settings;

/// The `auto_encrypt` section.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AutoEncrypt {
    /// `auto_encrypt.tls` or `auto_config.enabled`: the agent requests its certificate from the
    /// servers. Never set on a server.
    pub tls: bool,
    /// Issues certificates to client agents. Never set on a client agent.
    pub allow_tls: bool,
    /// `allow_tls` or `auto_config.authorization.enabled`: agents may connect without a
    /// certificate to request one, and the Connect CA is trusted for client agents.
    pub issues_certificates: bool,
    /// DNS names to request in addition to `localhost`.
    pub dns_san: Vec<String>,
    /// IP addresses to request in addition to the loopback addresses.
    pub ip_san: Vec<IpAddr>,
}

impl AutoEncrypt {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let tls = is_enabled(settings, "auto_encrypt.tls");
        let allow_tls = is_enabled(settings, "auto_encrypt.allow_tls");
        match is_enabled(settings, "server") {
            true if tls => return Err(TlsSettingError::AutoEncryptOnServer.into()),
            false if allow_tls => return Err(TlsSettingError::AllowTlsOnClient.into()),
            _ => {}
        }
        let uses_auto_config = is_enabled(settings, "auto_config.enabled");
        let keys = if uses_auto_config {
            ["auto_config.ip_sans", "auto_config.dns_sans"]
        } else {
            ["auto_encrypt.ip_san", "auto_encrypt.dns_san"]
        };
        let [ip_san, dns_san] = keys.map(|key| settings.strings(key));
        Ok(Self {
            tls: tls || uses_auto_config,
            issues_certificates: allow_tls
                || is_enabled(settings, "auto_config.authorization.enabled"),
            allow_tls,
            dns_san: dns_san.into_iter().map(str::to_owned).collect(),
            ip_san: ip_san.into_iter().filter_map(|text| text.parse().ok()).collect(),
        })
    }
}
