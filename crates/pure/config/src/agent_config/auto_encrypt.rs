//! `auto_encrypt`: certificates for client agents, issued by the Connect CA.

use std::net::IpAddr;

use crate::error::{ConfigError, TlsSettingError};
use crate::read::is_enabled;
use crate::settings::Settings;

/// The `auto_encrypt` section.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AutoEncrypt {
    /// Requests a certificate from the servers. Never set on a server.
    pub tls: bool,
    /// Issues certificates to client agents. Never set on a client agent.
    pub allow_tls: bool,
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
        let ip_san = settings.strings("auto_encrypt.ip_san");
        let dns_san = settings.strings("auto_encrypt.dns_san");
        Ok(Self {
            tls,
            allow_tls,
            dns_san: dns_san.into_iter().map(str::to_owned).collect(),
            ip_san: ip_san.into_iter().filter_map(|text| text.parse().ok()).collect(),
        })
    }
}
