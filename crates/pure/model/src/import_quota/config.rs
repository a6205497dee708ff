//! The configured import limits: a default for each peering, overrides, and a total.

use std::{collections::BTreeSet, fmt};

use serde::{Deserialize, Serialize};
use syntax::decoder::Fields;

use crate::{
    PeerName, Str,
    label::is_dns_label,
    sanitize_name,
    tenancy::{DEFAULT, default_name},
};

/// Size of the data that one peering may import unless a limit is configured, in bytes.
pub const DEFAULT_PEER_BYTES: u64 = 512 * 1024 * 1024;

/// Minimum rate limit. At a lower rate, one full log entry would delay health changes by more than
/// eight seconds.
const MIN_BYTES_PER_SECOND: u64 = 64 * 1024;

/// Maximum number of overrides, so that the configuration fits in one log entry.
const MAX_OVERRIDES: usize = 2_000;

/// The limits of one peering. An absent limit is inherited, and a limit of zero admits nothing.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportLimits {
    pub max_instances: Option<u64>,
    pub max_bytes: Option<u64>,
    /// Rate at which the peering's imports may grow the Raft log. Never zero.
    pub max_bytes_per_second: Option<u64>,
}

/// The limits of all peerings together. An absent limit does not apply.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct TotalLimits {
    pub max_instances: Option<u64>,
    pub max_bytes: Option<u64>,
}

/// Limits for the peering with a given name. They can be set before the peering exists.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct PeerOverride {
    pub partition: Str,
    pub peer: PeerName,
    pub limits: ImportLimits,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportQuotaConfig {
    pub default: ImportLimits,
    pub total: TotalLimits,
    pub overrides: Vec<PeerOverride>,
    pub create_index: u64,
    pub modify_index: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidImportQuota {
    #[error(
        "a rate of {0} bytes per second would stall health changes; use at least {MIN_BYTES_PER_SECOND} (64KiB), or leave the rate unset"
    )]
    RateTooLow(u64),
    #[error(
        "{0} overrides exceed the maximum of {MAX_OVERRIDES}; set common limits as the default"
    )]
    TooManyOverrides(usize),
    #[error("{0} has several overrides; merge them")]
    Duplicate(String),
    #[error("an override has no Peer; name the peering that it applies to")]
    MissingPeer,
    #[error("{} is not a valid peer name; use lowercase letters, digits and '-'", sanitize_name(.0))]
    Peer(String),
    #[error("{} is not a valid partition name; use lowercase letters, digits and '-'", sanitize_name(.0))]
    Partition(String),
}

impl ImportLimits {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            max_instances: fields.optional_number("MaxInstances"),
            max_bytes: fields.optional_number("MaxBytes"),
            max_bytes_per_second: fields.optional_number("MaxBytesPerSecond"),
        }
    }

    const fn validate(&self) -> Result<(), InvalidImportQuota> {
        match self.max_bytes_per_second {
            Some(rate) if rate < MIN_BYTES_PER_SECOND => Err(InvalidImportQuota::RateTooLow(rate)),
            _ => Ok(()),
        }
    }
}

impl PeerOverride {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        let partition = fields.text("Partition");
        Self {
            partition: if partition.is_empty() { default_name() } else { partition },
            peer: fields.text("Peer").into(),
            limits: fields.nested("Limits", ImportLimits::read).unwrap_or_default(),
        }
    }

    pub fn applies_to(&self, partition: &str, peer: &str) -> bool {
        &*self.partition == partition && self.peer.matches(peer)
    }

    fn validate(&self) -> Result<(), InvalidImportQuota> {
        if self.peer.is_empty() {
            return Err(InvalidImportQuota::MissingPeer);
        }
        if !is_dns_label(&self.peer) {
            return Err(InvalidImportQuota::Peer(self.peer.to_string()));
        }
        if !is_dns_label(&self.partition) {
            return Err(InvalidImportQuota::Partition(self.partition.to_string()));
        }
        self.limits.validate()
    }
}

impl fmt::Display for PeerOverride {
    /// Formats as `east`, or as `team/east` outside the default partition.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if &*self.partition != DEFAULT {
            write!(f, "{}/", self.partition)?;
        }
        f.write_str(&self.peer)
    }
}

impl ImportQuotaConfig {
    /// Reads a configuration that a user wrote. The read-only fields of a response are ignored, so
    /// that it can be edited and sent back.
    pub fn read(fields: &mut Fields<'_, '_>) -> Self {
        fields.ignore(&["CreateIndex", "ModifyIndex", "TotalUsage", "UnmatchedOverrides"]);
        let total = fields.nested("Total", |fields| TotalLimits {
            max_instances: fields.optional_number("MaxInstances"),
            max_bytes: fields.optional_number("MaxBytes"),
        });
        Self {
            default: fields.nested("Default", ImportLimits::read).unwrap_or_default(),
            total: total.unwrap_or_default(),
            overrides: fields.objects("Overrides", PeerOverride::read),
            create_index: 0,
            modify_index: 0,
        }
    }

    /// Returns the limits in effect for a peering. `max_bytes` is always set, and another limit is
    /// absent only if it does not apply.
    pub fn limits_for(&self, partition: &str, peer: &str) -> ImportLimits {
        let own = self.overrides.iter().find(|own| own.applies_to(partition, peer));
        let own = own.map(|own| own.limits).unwrap_or_default();
        let default = self.default_limits();
        ImportLimits {
            max_instances: own.max_instances.or(default.max_instances),
            max_bytes: own.max_bytes.or(default.max_bytes),
            max_bytes_per_second: own.max_bytes_per_second.or(default.max_bytes_per_second),
        }
    }

    /// Returns the limits in effect for a peering without an override.
    pub fn default_limits(&self) -> ImportLimits {
        let max_bytes = Some(self.default.max_bytes.unwrap_or(DEFAULT_PEER_BYTES));
        ImportLimits { max_bytes, ..self.default }
    }

    pub fn validate(&self) -> Result<(), InvalidImportQuota> {
        if self.overrides.len() > MAX_OVERRIDES {
            return Err(InvalidImportQuota::TooManyOverrides(self.overrides.len()));
        }
        let mut seen = BTreeSet::new();
        for own in &self.overrides {
            own.validate()?;
            if !seen.insert((&own.partition, &own.peer)) {
                return Err(InvalidImportQuota::Duplicate(own.to_string()));
            }
        }
        self.default.validate()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use syntax::decoder::decode;

    use super::*;

    fn read(value: &Value) -> ImportQuotaConfig {
        decode(value, ImportQuotaConfig::read).unwrap()
    }

    #[test]
    fn absent_limit_is_inherited_and_zero_is_not() {
        let config = read(&json!({
            "Default": {"MaxInstances": 10, "MaxBytesPerSecond": 70_000},
            "Overrides": [{"Peer": "east", "Limits": {"MaxInstances": 0, "MaxBytes": null}}],
        }));
        let east = ImportLimits {
            max_instances: Some(0),
            max_bytes: Some(DEFAULT_PEER_BYTES),
            max_bytes_per_second: Some(70_000),
        };
        assert_eq!(config.limits_for("default", "east"), east);
        assert_eq!(config.limits_for("team", "east").max_instances, Some(10));
        assert_eq!(config.validate(), Ok(()));
        assert_eq!(read(&serde_json::to_value(&config).unwrap()), config);
    }

    #[test]
    fn rejects_malformed_limits() {
        for total in [json!({"MaxBytes": -1}), json!({"MaxBytes": ""}), json!({"MaxByte": 1})] {
            assert!(decode(&json!({"Total": total}), ImportQuotaConfig::read).is_err(), "{total}");
        }
    }

    #[test]
    fn rejects_invalid_overrides() {
        for (overrides, cause) in [
            (json!([{}]), "has no Peer"),
            (json!([{"Peer": "*"}]), "not a valid peer name"),
            (json!([{"Peer": "a", "Partition": "*"}]), "not a valid partition name"),
            (json!([{"Peer": "a"}, {"Peer": "a", "Partition": "default"}]), "several overrides"),
            (json!([{"Peer": "a", "Limits": {"MaxBytesPerSecond": 0}}]), "at least 65536"),
            (Value::Array(vec![json!({}); MAX_OVERRIDES + 1]), "maximum of 2000"),
        ] {
            let error = read(&json!({"Overrides": overrides})).validate().unwrap_err();
            assert!(error.to_string().contains(cause), "{error}");
        }
    }
}
