//! The effective CA configuration: explicit settings merged with defaults.

use model::connect::{CaRoots, CaSettings};
use serde_json::Value;

use crate::client::{Client, ClientError};

/// The CA's configuration, with defaults applied, and its active root at one point in time.
#[derive(PartialEq)]
pub(super) struct EffectiveCaConfig {
    /// Response of `/v1/connect/ca/configuration`, with defaults filled into `Config`.
    pub(super) configuration: Value,
    /// ID of the active root certificate; empty if unknown.
    pub(super) root: String,
}

impl EffectiveCaConfig {
    pub(super) async fn read(client: &Client) -> Result<Self, ClientError> {
        let mut configuration =
            client.get("/v1/connect/ca/configuration").send_ok().await?.value()?;
        // Defaults are known only for the built-in CA provider. The configuration of any other
        // provider is shown unchanged.
        let settings = match &configuration["Provider"] {
            Value::String(provider) if provider == "consul" => {
                CaSettings::read("Config", &configuration["Config"]).ok()
            }
            _ => None,
        };
        let roots: Option<CaRoots> = client.get("/v1/connect/ca/roots").fetch().await.ok();
        let active = roots.as_ref().and_then(|roots| roots.roots.iter().find(|root| root.active));
        if let (Some(settings), Some(active)) = (settings, active) {
            let key = (active.private_key_type.as_str(), active.private_key_bits);
            configuration["Config"] = serde_json::json!(settings.effective_config(key));
        }
        let root = active.map(|root| root.id.clone()).unwrap_or_default();
        Ok(Self { configuration, root })
    }

    /// Returns `true` if both configurations have the same provider, settings and active root. Raft
    /// indexes are ignored, because they change on every write.
    pub(super) fn is_equivalent_to(&self, other: &Self) -> bool {
        let fields = ["Provider", "Config"];
        // With Vault, treat any write as a change: the API hides Vault's credentials, so only
        // `ModifyIndex` can show that they have changed.
        let is_written = self.configuration["ModifyIndex"] != other.configuration["ModifyIndex"];
        if is_written && self.uses_vault() {
            return false;
        }
        self.root == other.root
            && fields.iter().all(|name| self.configuration[name] == other.configuration[name])
    }

    fn uses_vault(&self) -> bool {
        self.configuration["Provider"] == "vault"
    }

    /// Returns how long a replaced root remains trusted, in hours.
    pub(super) fn overlap_hours(&self) -> Option<i64> {
        let config = &self.configuration["Config"];
        let settings = CaSettings::read_for_provider("Config", config, self.uses_vault()).ok()?;
        Some(settings.root_overlap().0 / 3_600_000_000_000)
    }
}
