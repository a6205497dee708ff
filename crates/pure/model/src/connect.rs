//! The service mesh's certificate authority as others see it: roots and the trust domain.

mod ca_settings;
mod server_name;
mod spiffe_id;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use ca_settings::{CA_STATE, CaKeyKind, CaSettings, CaSettingsError, KEPT_KEY, SigningLimit};
pub use server_name::{peered_sni, service_sni};
pub use spiffe_id::{ServiceId, SpiffeId};

use crate::{Secret, Str, Timestamp, shape};

/// One CA root certificate.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CaRoot {
    /// SHA-1 of the DER, lower-case hex pairs joined by colons.
    #[serde(rename = "ID")]
    pub id: String,
    /// A label for people.
    pub name: String,
    /// The certificate's serial number.
    pub serial_number: u64,
    /// The subject key identifier, hex pairs joined by colons.
    #[serde(rename = "SigningKeyID")]
    pub signing_key_id: String,
    /// The cluster's trust domain without `.consul`.
    pub external_trust_domain: String,
    /// Start of validity.
    pub not_before: Timestamp,
    /// End of validity.
    pub not_after: Timestamp,
    /// PEM, newline-terminated.
    pub root_cert: String,
    /// PEMs that must accompany a leaf; `null` when there are none.
    #[serde(default, with = "shape::null_when_empty_list")]
    pub intermediate_certs: Vec<String>,
    /// Whether new leaves are signed by this root.
    pub active: bool,
    /// `ec` or `rsa`.
    pub private_key_type: String,
    /// Key size in bits.
    pub private_key_bits: u32,
    /// Index of the root's creation.
    #[serde(default)]
    pub create_index: u64,
    /// Index of its last change.
    #[serde(default)]
    pub modify_index: u64,
}

/// The answer of `/v1/connect/ca/roots`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct CaRoots {
    /// [`CaRoot::id`] of the signing root.
    #[serde(rename = "ActiveRootID")]
    pub active_root_id: String,
    /// `<cluster id>.consul`.
    pub trust_domain: String,
    /// All roots, active and inactive, in the order of their creation.
    pub roots: Vec<CaRoot>,
}

/// What the log keeps of the built-in CA: the public roots, the active root's key and the settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaState {
    /// The cluster's UUID, the first label of the trust domain.
    pub cluster_id: String,
    /// Public part.
    pub roots: Vec<CaRoot>,
    /// PEM of the active root's private key.
    pub private_key: Secret<String>,
    /// [`CaSettings::config`]
    #[serde(default = "ca_settings::default_config")]
    pub config: BTreeMap<Str, Value>,
    /// When the inactive roots stopped signing, by [`CaRoot::id`].
    #[serde(default)]
    pub retired: BTreeMap<String, Timestamp>,
    /// Index of its initialisation.
    #[serde(default)]
    pub create_index: u64,
}

/// The CA's settings as they are shown.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CaConfiguration {
    /// [`CaState::config`]
    pub config: BTreeMap<Str, Value>,
    /// Index of the CA's initialisation.
    pub create_index: u64,
    /// Index of its last change.
    pub modify_index: u64,
}

impl CaState {
    /// `<cluster id>.consul`, lower-case.
    pub fn trust_domain(&self) -> String {
        trust_domain(&self.cluster_id)
    }

    /// The root that signs.
    pub fn active(&self) -> Option<&CaRoot> {
        self.roots.iter().find(|root| root.active)
    }

    /// What the operator set.
    pub fn settings(&self) -> CaSettings {
        let config = self.config.iter().map(|(name, value)| (name.to_string(), value.clone()));
        // Only what could be read was stored; a newer release may have stored more.
        CaSettings::read("", &Value::Object(config.collect())).unwrap_or_default()
    }

    /// What the API shows.
    pub fn public(&self) -> CaRoots {
        CaRoots {
            active_root_id: self.active().map(|root| root.id.clone()).unwrap_or_default(),
            trust_domain: self.trust_domain(),
            roots: self.roots.clone(),
        }
    }
}

/// The trust domain of a cluster id. Names of servers and URIs in certificates are made of it, so
/// it is in lower case.
pub fn trust_domain(cluster_id: &str) -> String {
    format!("{}.consul", cluster_id.to_ascii_lowercase())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// As it was stored before its settings could be changed.
    #[test]
    fn a_ca_without_settings_has_the_official_ones() {
        #[derive(Serialize)]
        struct Earlier {
            cluster_id: &'static str,
            roots: [CaRoot; 0],
            private_key: &'static str,
        }
        let earlier = Earlier { cluster_id: "x", roots: [], private_key: "k" };
        let bytes = rmp_serde::to_vec_named(&earlier).unwrap();
        let ca: CaState = rmp_serde::from_slice(&bytes).unwrap();
        assert_eq!(ca.settings(), CaSettings::default());
    }
}
