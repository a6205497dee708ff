//! Failover ordering and locality-aware routing policies.

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::{
    Str,
    config_entry::validation::{InvalidEntry, reject},
};

/// Policy that determines the order in which failover targets are tried.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct FailoverPolicy {
    /// Ordering mode: `sequential`, `order-by-locality`, or empty if unset.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub mode: Str,
    /// Regions to fail over to, nearest first.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub regions: Vec<Str>,
}

/// Policy for preferring instances in the caller's locality.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct PrioritizeByLocality {
    /// Prioritization mode. As in Consul Community Edition, validation rejects any non-empty value.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub mode: Str,
}

impl FailoverPolicy {
    pub(in crate::config_entry) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self { mode: fields.text("Mode"), regions: fields.strings("Regions") }
    }

    pub(in crate::config_entry) fn validate(&self) -> Result<(), InvalidEntry> {
        match &*self.mode {
            "" | "sequential" | "order-by-locality" => Ok(()),
            _ => reject(
                "Failover-policy mode must be one of '', 'sequential', or 'order-by-locality'",
            ),
        }
    }
}

impl PrioritizeByLocality {
    pub(in crate::config_entry) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self { mode: fields.text("Mode") }
    }

    pub(in crate::config_entry) fn validate(&self) -> Result<(), InvalidEntry> {
        if self.mode.is_empty() {
            return Ok(());
        }
        reject("Prioritize-by-locality requires Consul Enterprise ")
    }
}
