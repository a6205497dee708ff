//! Types of the Connect certificate authority: roots, stored state, settings and SPIFFE IDs.

mod ca_settings;
mod server_name;
mod spiffe_id;
mod vault;
mod written_config;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use ca_settings::{CaKeyKind, CaSettings, CaSettingsError, PROVIDER_STATE_KEY, SigningLimit};
pub use server_name::{is_reserved_for_servers, peered_sni, service_sni};
pub use spiffe_id::{MeshGatewayId, ServiceId, SpiffeId};
pub use vault::{KEY_PLACEHOLDER, VaultSettings, VaultState, VaultStatus};
pub use written_config::WrittenConfig;

use crate::{Secret, Str, Timestamp, shape};

/// One CA root certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CaRoot {
    /// SHA-1 fingerprint of the DER-encoded certificate, as lowercase hex pairs joined by colons.
    #[serde(rename = "ID")]
    pub id: String,
    pub name: String,
    pub serial_number: u64,
    /// Subject key identifier of the certificate that signs leaves, which is the root or one of its
    /// intermediates, as hex pairs joined by colons.
    #[serde(rename = "SigningKeyID")]
    pub signing_key_id: String,
    /// The cluster's trust domain without `.consul`.
    pub external_trust_domain: String,
    pub not_before: Timestamp,
    pub not_after: Timestamp,
    /// The root certificate in PEM format, with a trailing newline.
    pub root_cert: String,
    /// PEM intermediates that must accompany a leaf certificate. Serialized as `null` when empty.
    #[serde(default, with = "shape::null_when_empty_list")]
    pub intermediate_certs: Vec<String>,
    /// `true` for the root that signs new leaf certificates.
    pub active: bool,
    /// Key algorithm: `ec` or `rsa`.
    pub private_key_type: String,
    /// Key size in bits.
    pub private_key_bits: u32,
    /// Raft index at creation.
    #[serde(default)]
    pub create_index: u64,
    /// Raft index of the last modification.
    #[serde(default)]
    pub modify_index: u64,
}

/// Response of `/v1/connect/ca/roots`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CaRoots {
    /// [`CaRoot::id`] of the signing root.
    #[serde(rename = "ActiveRootID")]
    pub active_root_id: String,
    /// Trust domain of the cluster, in the form `<cluster id>.consul`.
    pub trust_domain: String,
    /// All roots, active and inactive, in the order of their creation.
    pub roots: Vec<CaRoot>,
}

/// Replicated state of the CA: the public roots, the active root's key and the settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaState {
    /// The cluster's UUID, the first label of the trust domain.
    pub cluster_id: String,
    pub roots: Vec<CaRoot>,
    /// PEM of the active root's private key; empty if Vault holds it.
    pub private_key: Secret<String>,
    /// The stored [`CaSettings::config`].
    #[serde(default = "ca_settings::default_config")]
    pub config: BTreeMap<Str, Value>,
    /// Time at which each inactive root stopped signing, keyed by [`CaRoot::id`].
    #[serde(default)]
    pub retired: BTreeMap<String, Timestamp>,
    /// Raft index at which the CA was initialized.
    #[serde(default)]
    pub create_index: u64,
    /// `None` for the built-in provider.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vault: Option<Box<VaultState>>,
    /// The last update through the API.
    #[serde(default, skip_serializing_if = "WrittenConfig::is_empty")]
    pub written: WrittenConfig,
}

/// The CA configuration as returned by the API.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaConfiguration {
    #[serde(default)]
    pub uses_vault: bool,
    pub config: BTreeMap<Str, Value>,
    /// Raft index at which the CA was initialized.
    pub create_index: u64,
    /// Raft index of the last modification.
    pub modify_index: u64,
}

impl CaState {
    /// Returns `<cluster id>.consul`, in lowercase.
    pub fn trust_domain(&self) -> String {
        trust_domain(&self.cluster_id)
    }

    /// Returns the signing root.
    pub fn active_root(&self) -> Option<&CaRoot> {
        self.roots.iter().find(|root| root.active)
    }

    /// Parses the stored configuration.
    pub fn settings(&self) -> CaSettings {
        let (common, _) = CaSettings::read_stored(&self.config);
        let vault = self.vault.as_ref().map(|vault| Box::new(vault.settings.clone()));
        CaSettings { vault, ..common }
    }

    /// Returns the configuration as the API reports it, without secrets.
    pub fn public_config(&self) -> BTreeMap<Str, Value> {
        if !self.written.is_empty() {
            return self.written.0.clone();
        }
        // A configuration from Consul's snapshot may hold a private key, and keys without effect.
        let mut config = self.settings().config;
        config.extend(self.vault.iter().flat_map(|vault| vault.settings.redacted()));
        config
    }

    /// Returns the public roots, as served by the API.
    pub fn public_roots(&self) -> CaRoots {
        CaRoots {
            active_root_id: self.active_root().map(|root| root.id.clone()).unwrap_or_default(),
            trust_domain: self.trust_domain(),
            roots: self.roots.clone(),
        }
    }
}

/// Returns the trust domain for a cluster ID. It is lowercased because SNI names and certificate
/// URIs contain it.
pub fn trust_domain(cluster_id: &str) -> String {
    format!("{}.consul", cluster_id.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Decodes a `CaState` in the format that was stored before the CA became configurable.
    #[test]
    fn state_without_config_uses_default_settings() {
        #[derive(Serialize)]
        struct LegacyCaState {
            cluster_id: &'static str,
            roots: [CaRoot; 0],
            private_key: &'static str,
        }
        let legacy = LegacyCaState { cluster_id: "x", roots: [], private_key: "k" };
        let bytes = rmp_serde::to_vec_named(&legacy).unwrap();
        let ca: CaState = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(ca.settings(), CaSettings::default());
    }
}
