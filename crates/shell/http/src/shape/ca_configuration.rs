//! The response of `/v1/connect/ca/configuration`.

use model::connect::{CaConfiguration, PROVIDER_STATE_KEY};
use serde_json::{Value, json};

/// The name of the built-in CA, which is the only supported provider.
pub(crate) const PROVIDER: &str = "consul";

pub(crate) fn ca_configuration(stored: CaConfiguration) -> Value {
    json!({
        "Provider": PROVIDER,
        "Config": stored.config,
        "State": stored.config.get(PROVIDER_STATE_KEY),
        "ForceWithoutCrossSigning": false,
        "CreateIndex": stored.create_index,
        "ModifyIndex": stored.modify_index,
    })
}
