//! The response of `/v1/connect/ca/configuration`.

use model::connect::{CaConfiguration, PROVIDER_STATE_KEY};
use serde_json::{Value, json};

/// The name of the built-in provider.
pub(crate) const BUILT_IN: &str = "consul";
pub(crate) const VAULT: &str = "vault";

pub fn ca_configuration(stored: CaConfiguration) -> Value {
    json!({
        "Provider": if stored.uses_vault { VAULT } else { BUILT_IN },
        "Config": stored.config,
        "State": stored.config.get(PROVIDER_STATE_KEY),
        "ForceWithoutCrossSigning": false,
        "CreateIndex": stored.create_index,
        "ModifyIndex": stored.modify_index,
    })
}
