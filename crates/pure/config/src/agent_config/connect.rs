//! Service mesh and peering settings.

use std::net::IpAddr;

use ipnet::IpNet;
use model::{
    connect::CaSettings,
    peering::{DatacenterAliases, PeeringEnabled},
};
use serde_json::{Map, Value};

use crate::error::ConfigError;
use crate::read::{is_enabled, networks};
use crate::settings::Settings;
use crate::warning::Warning;

/// The keys of `connect.ca_config` that only the Vault provider reads.
pub(super) const VAULT_KEYS: [&str; 14] = [
    "address",
    "token",
    "auth_method",
    "namespace",
    "root_pki_path",
    "root_pki_namespace",
    "intermediate_pki_path",
    "intermediate_pki_namespace",
    "ca_file",
    "ca_path",
    "cert_file",
    "key_file",
    "tls_server_name",
    "tls_skip_verify",
];

/// The decision for connections that match no intention, set by `default_intention_policy`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IntentionPolicy {
    /// Allows connections that match no intention.
    Allow,
    /// Denies connections that match no intention.
    Deny,
}

/// Service mesh settings from the `connect` section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConnectConfig {
    /// `connect.enabled`: enables the service mesh; `true` by default.
    pub enabled: bool,
    /// `connect.ca_config.cluster_id`: UUID of the trust domain. If unset, a random UUID is
    /// generated.
    pub cluster_id: Option<String>,
    /// `connect.ca_config`: initial CA configuration of a new cluster.
    pub ca: CaSettings,
    /// `peering.use_https_proxy`.
    pub dials_peers_through_proxy: bool,
    /// `xds.allowed_cidrs`.
    xds_networks: Vec<IpNet>,
}

/// Reads `peering.enabled`.
pub(super) fn read_peering_enabled(settings: &Settings) -> PeeringEnabled {
    match settings.bool("peering.enabled") {
        None => PeeringEnabled::Unset,
        Some(true) => PeeringEnabled::On,
        Some(false) => PeeringEnabled::Off,
    }
}

pub(super) fn read_datacenter_aliases(
    settings: &Settings,
) -> Result<DatacenterAliases, ConfigError> {
    let local = settings.text("datacenter").unwrap_or_default();
    DatacenterAliases::new(settings.map("peering.datacenter_aliases"), local)
        .map_err(ConfigError::DatacenterAlias)
}

impl IntentionPolicy {
    /// Returns `true` if connections that match no intention are allowed.
    pub const fn is_allow(self) -> bool {
        matches!(self, Self::Allow)
    }

    pub(super) fn build(settings: &Settings) -> Result<Option<Self>, ConfigError> {
        const KEY: &str = "default_intention_policy";
        match settings.text(KEY) {
            None => Ok(None),
            Some("allow") => Ok(Some(Self::Allow)),
            Some("deny") => Ok(Some(Self::Deny)),
            Some(other) => Err(ConfigError::InvalidChoice {
                key: KEY,
                value: other.to_owned(),
                choices: "\"allow\" or \"deny\"",
            }),
        }
    }
}

impl ConnectConfig {
    pub(super) fn build(settings: &Settings) -> Result<Self, ConfigError> {
        let uses_vault = match settings.text("connect.ca_provider") {
            None | Some("consul") => false,
            Some("vault") => true,
            Some(provider @ "aws-pca") => {
                return Err(ConfigError::UnsupportedCaProvider(provider.to_owned()));
            }
            Some(other) => return Err(ConfigError::CaProvider(other.to_owned())),
        };
        let ca_config = collect_ca_config(settings, uses_vault);
        Ok(Self {
            dials_peers_through_proxy: is_enabled(settings, "peering.use_https_proxy"),
            xds_networks: networks(settings, "xds.allowed_cidrs")?,
            // Auto-encrypt needs the CA, so it enables the service mesh, as in Consul.
            enabled: settings.bool("connect.enabled").unwrap_or(true)
                || settings.bool("auto_encrypt.allow_tls").unwrap_or(false),
            cluster_id: settings.text("connect.ca_config.cluster_id").map(str::to_owned),
            ca: CaSettings::read_for_provider("connect.ca_config", &ca_config, uses_vault)
                .map_err(ConfigError::CaConfig)?,
        })
    }

    pub fn has_xds_networks(&self) -> bool {
        !self.xds_networks.is_empty()
    }

    /// Returns `true` if `client` gets xDS without a credential.
    pub fn allows_xds_from(&self, client: IpAddr) -> bool {
        self.xds_networks.iter().any(|network| network.contains(&client.to_canonical()))
    }
}

/// Warns about settings for Vault that the selected provider does not read.
pub(super) fn unused_vault_settings(settings: &Settings) -> Option<Warning> {
    if settings.text("connect.ca_provider") == Some("vault") {
        return None;
    }
    let setting =
        VAULT_KEYS.iter().find_map(|name| settings.get(&format!("connect.ca_config.{name}")))?;
    let reason = "the built-in CA applies unless connect.ca_provider is \"vault\"".to_owned();
    Some(Warning::ValueIgnored { key: setting.key.path, reason, origin: setting.origin.clone() })
}

/// Collects the [`CaSettings`] keys that are set or have a default.
fn collect_ca_config(settings: &Settings, uses_vault: bool) -> Value {
    const NAMES: [&str; 7] = [
        "intermediate_cert_ttl",
        "leaf_cert_ttl",
        "private_key",
        "private_key_bits",
        "private_key_type",
        "root_cert",
        "root_cert_ttl",
    ];
    let value = |name| Some(settings.get(&format!("connect.ca_config.{name}"))?.value.clone());
    let names = NAMES.into_iter().chain(VAULT_KEYS.into_iter().filter(|_| uses_vault));
    // Include the signing rate limits only if the operator set them, because Consul does not show
    // their defaults in the CA configuration.
    let limits = ["csr_max_per_second", "csr_max_concurrent"].into_iter();
    let names = names
        .chain(limits.filter(|name| settings.is_explicit(&format!("connect.ca_config.{name}"))));
    let entries = names.filter_map(|name| Some((name.to_owned(), value(name)?)));
    Value::Object(entries.collect::<Map<_, _>>())
}
