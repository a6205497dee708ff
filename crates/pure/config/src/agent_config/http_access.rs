//! Restrictions on the HTTP API that apply regardless of ACLs, and the permissions of its sockets.

use std::net::IpAddr;

use ipnet::IpNet;

use crate::error::ConfigError;
use crate::read::networks;
use crate::settings::Settings;

/// `http_config.block_endpoints` and `http_config.allow_write_http_from`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HttpAccess {
    blocked_prefixes: Vec<String>,
    write_networks: Vec<IpNet>,
}

/// `unix_sockets`: ownership and permissions of the API's socket files.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnixSockets {
    /// Name or numeric ID of the owner.
    pub user: Option<String>,
    /// Name or numeric ID of the group.
    pub group: Option<String>,
    pub mode: Option<u32>,
}

impl HttpAccess {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let key = "http_config.block_endpoints";
        let prefixes = settings.strings(key).into_iter().map(|prefix| {
            // A prefix without the slash would silently block nothing.
            let valid = prefix.starts_with('/').then(|| prefix.to_owned());
            valid.ok_or_else(|| ConfigError::InvalidChoice {
                key,
                value: prefix.to_owned(),
                choices: "a list of paths such as \"/v1/acl\"",
            })
        });
        let blocked_prefixes = prefixes.collect::<Result<_, _>>()?;
        let write_networks = networks(settings, "http_config.allow_write_http_from")?;
        Ok(Self { blocked_prefixes, write_networks })
    }

    pub fn blocks_endpoints(&self) -> bool {
        !self.blocked_prefixes.is_empty()
    }

    pub fn blocked_prefixes(&self) -> &[String] {
        &self.blocked_prefixes
    }

    /// Returns `true` if the decoded `path` is blocked.
    pub fn blocks(&self, path: &[u8]) -> bool {
        self.blocked_prefixes.iter().any(|prefix| path.starts_with(prefix.as_bytes()))
    }

    pub fn restricts_writes(&self) -> bool {
        !self.write_networks.is_empty()
    }

    /// Returns `true` if `client` may write. A client on a Unix socket has no address and, as in
    /// Consul, is in no network.
    pub fn allows_write_from(&self, client: Option<IpAddr>) -> bool {
        let is_listed = |ip: IpAddr| self.write_networks.iter().any(|it| it.contains(&ip));
        !self.restricts_writes() || client.is_some_and(|ip| is_listed(ip.to_canonical()))
    }
}

impl UnixSockets {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let key = "unix_sockets.mode";
        let parse = |text: &str| {
            let value = text.to_owned();
            let choices = "octal permission bits such as \"0660\"";
            let mode = u32::from_str_radix(text, 8).ok().filter(|mode| *mode <= 0o7777);
            mode.ok_or(ConfigError::InvalidChoice { key, value, choices })
        };
        Ok(Self {
            user: settings.text("unix_sockets.user").map(str::to_owned),
            group: settings.text("unix_sockets.group").map(str::to_owned),
            mode: settings.text(key).map(parse).transpose()?,
        })
    }
}
