//! Load balancing across the instances of a service.

use serde::{Deserialize, Serialize};
use syntax::{decoder::Fields, duration::GoDuration};

use crate::{
    Str,
    config_entry::{
        reading::read_bool,
        validation::{InvalidEntry, reject},
    },
    shape,
    stored_times::nanoseconds,
};

const LEAST_REQUEST: &str = "least_request";
const RING_HASH: &str = "ring_hash";
const MAGLEV: &str = "maglev";
const COOKIE: &str = "cookie";

/// A load balancing policy and its settings.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LoadBalancer {
    /// Load balancing policy: `random`, `round_robin`, `least_request`, `ring_hash`, `maglev`, or
    /// empty if unset.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub policy: Str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ring_hash_config: Option<RingHashConfig>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub least_request_config: Option<LeastRequestConfig>,
    /// Hash inputs for `ring_hash` and `maglev`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub hash_policies: Vec<HashPolicy>,
}

/// Settings of the `ring_hash` policy.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct RingHashConfig {
    /// Minimum number of ring entries. Zero selects the default.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub minimum_ring_size: u64,
    /// Maximum number of ring entries. Zero selects the default.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub maximum_ring_size: u64,
}

/// Settings of the `least_request` policy.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct LeastRequestConfig {
    /// Number of randomly chosen instances from which the least loaded one is picked. Zero selects
    /// the default.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub choice_count: u32,
}

/// A hash input: part of the request, or the source IP address.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct HashPolicy {
    /// Part of the request to hash: `header`, `cookie` or `query_parameter`. Must be empty if
    /// [`Self::source_ip`] is set.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub field: Str,
    /// The name of the header, cookie or parameter.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub field_value: Str,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cookie_config: Option<CookieConfig>,
    /// Hashes the source IP address.
    #[serde(rename = "SourceIP", skip_serializing_if = "shape::is_zero")]
    pub source_ip: bool,
    /// Skips the remaining policies if this one produces a hash.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub terminal: bool,
}

/// Settings for the affinity cookie that the proxy generates when a request has none.
#[derive(Clone, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct CookieConfig {
    /// Generates a session cookie, which has no TTL.
    #[serde(skip_serializing_if = "shape::is_zero")]
    pub session: bool,
    /// Lifetime of a non-session cookie.
    #[serde(rename = "TTL", with = "nanoseconds", skip_serializing_if = "shape::is_zero")]
    pub ttl: GoDuration,
    /// The cookie's `Path` attribute.
    #[serde(skip_serializing_if = "str::is_empty")]
    pub path: Str,
}

impl LoadBalancer {
    /// Returns `true` for the consistent-hashing policies.
    pub(crate) fn is_hash_based(&self) -> bool {
        matches!(&*self.policy, RING_HASH | MAGLEV)
    }

    pub(super) fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            policy: fields.text("Policy"),
            ring_hash_config: fields.nested("RingHashConfig", |fields| RingHashConfig {
                minimum_ring_size: fields.number("MinimumRingSize"),
                maximum_ring_size: fields.number("MaximumRingSize"),
            }),
            least_request_config: fields.nested("LeastRequestConfig", |fields| {
                LeastRequestConfig { choice_count: fields.number("ChoiceCount") }
            }),
            hash_policies: fields.objects("HashPolicies", HashPolicy::read),
        }
    }

    pub(super) fn validate(&self) -> Result<(), InvalidEntry> {
        let policy = &*self.policy;
        if !matches!(policy, "" | "random" | "round_robin" | LEAST_REQUEST | RING_HASH | MAGLEV) {
            return reject(format!("Bad LoadBalancer policy: {policy:?} is not supported"));
        }
        let misplaced = if policy != RING_HASH && self.ring_hash_config.is_some() {
            Some("RingHashConfig")
        } else if policy != LEAST_REQUEST && self.least_request_config.is_some() {
            Some("LeastRequestConfig")
        } else {
            None
        };
        if let Some(name) = misplaced {
            return reject(format!(
                "Bad LoadBalancer configuration. {name} specified for incompatible load balancing policy {policy:?}"
            ));
        }
        if !matches!(policy, RING_HASH | MAGLEV) && !self.hash_policies.is_empty() {
            return reject(format!(
                "Bad LoadBalancer configuration: HashPolicies specified for non-hash-based Policy: {policy:?}"
            ));
        }
        for (i, policy) in self.hash_policies.iter().enumerate() {
            if let Some(problem) = policy.problem() {
                return reject(format!("Bad LoadBalancer HashPolicy[{i}]: {problem}"));
            }
        }
        Ok(())
    }
}

impl HashPolicy {
    fn read(fields: &mut Fields<'_, '_>) -> Self {
        Self {
            field: fields.text("Field"),
            field_value: fields.text("FieldValue"),
            cookie_config: fields.nested("CookieConfig", |fields| CookieConfig {
                session: read_bool(fields, "Session"),
                ttl: fields.duration("TTL").unwrap_or_default(),
                path: fields.text("Path"),
            }),
            source_ip: read_bool(fields, "SourceIP"),
            terminal: read_bool(fields, "Terminal"),
        }
    }

    fn problem(&self) -> Option<String> {
        let (field, has_value) = (&*self.field, !self.field_value.is_empty());
        let text = if !matches!(field, "" | "header" | COOKIE | "query_parameter") {
            format!("{field:?} is not a supported field")
        } else if self.source_ip && !field.is_empty() {
            format!("A single hash policy cannot hash both a source address and a {field:?}")
        } else if self.source_ip && has_value {
            "A FieldValue cannot be specified when hashing SourceIP".to_owned()
        } else if !field.is_empty() && !has_value {
            format!("Field {field:?} was specified without a FieldValue")
        } else if field.is_empty() && has_value {
            "FieldValue requires a Field to apply to".to_owned()
        } else {
            let cookie = self.cookie_config.as_ref()?;
            if field != COOKIE {
                format!("cookie_config provided for {field:?}")
            } else if cookie.session && cookie.ttl != GoDuration::ZERO {
                "a session cookie cannot have an associated TTL".to_owned()
            } else {
                return None;
            }
        };
        Some(text)
    }
}
