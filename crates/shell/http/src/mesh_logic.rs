//! The parts of the CA and intention endpoints that do not depend on HTTP. Servers also use them to
//! answer the same requests from Consul's client agents.

use agent::Agent;
use model::{
    Caller, Str,
    connect::{CaSettings, WrittenConfig},
};
use serde_json::Value;
use server::{ClusterClient, SetCa, SetVaultCa};
use syntax::decoder::Fields;

use crate::{
    error::HttpError,
    shape::ca_configuration::{BUILT_IN, VAULT},
};
pub use crate::{
    request::decode::intention::read as read_intention,
    shape::{ca_configuration::ca_configuration, intention::Intention as IntentionRow},
};

/// Fails unless `connect.enabled` is set.
pub fn require_connect(agent: &Agent) -> Result<(), HttpError> {
    if agent.startup_config().connect.enabled {
        return Ok(());
    }
    Err(HttpError::internal("Connect must be enabled in order to use this endpoint"))
}

/// The request body of `PUT /v1/connect/ca/configuration`.
#[expect(missing_debug_implementations, reason = "the configuration may hold keys and tokens")]
pub struct CaConfigurationBody {
    provider: Str,
    config: Value,
    state: Value,
    without_cross_signing: bool,
    /// The check-and-set index; 0 writes unconditionally.
    modify_index: u64,
}

impl CaConfigurationBody {
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        fields.ignore(&["CreateIndex"]);
        let value = |taken: Option<(String, &Value)>| taken.map(|(_, value)| value.clone());
        Self {
            provider: fields.text("Provider"),
            config: value(fields.take("Config")).unwrap_or_default(),
            state: value(fields.take("State")).unwrap_or_default(),
            without_cross_signing: fields.flag("ForceWithoutCrossSigning").unwrap_or_default(),
            modify_index: fields.number("ModifyIndex"),
        }
    }

    /// Validates the configuration and applies it on the leader.
    pub async fn apply(self, cluster: &ClusterClient, caller: &Caller) -> Result<(), HttpError> {
        let uses_vault = &*self.provider == VAULT;
        if !uses_vault && &*self.provider != BUILT_IN {
            let text = format!(
                "could not initialize provider: unknown CA provider {:?}; use \"{BUILT_IN}\" or \"{VAULT}\"",
                self.provider
            );
            return Err(HttpError::internal(text));
        }
        if self.state.as_object().is_some_and(|state| !state.is_empty()) {
            let text =
                "Provider State is read-only. It must be omitted or identical to the current value";
            return Err(HttpError::bad_request(text));
        }
        let settings = CaSettings::read_for_provider("Config", &self.config, uses_vault)
            .map_err(|error| HttpError::internal(format!("error configuring provider: {error}")))?;
        let request = SetCa {
            settings,
            written: WrittenConfig::new(&self.config),
            without_cross_signing: self.without_cross_signing,
            index: (self.modify_index != 0).then_some(self.modify_index),
        };
        if uses_vault {
            cluster.operate(caller, SetVaultCa(request)).await?;
        } else {
            cluster.operate(caller, request).await?;
        }
        Ok(())
    }
}
