//! Load balancing across the instances of a service.

use syntax::duration::GoDuration;

use crate::{
    Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject},
    },
    shape::is_zero,
    stored_times::nanoseconds,
};

const LEAST_REQUEST: &str = "least_request";
const RING_HASH: &str = "ring_hash";
const MAGLEV: &str = "maglev";
const COOKIE: &str = "cookie";

settings! {
    /// A load balancing policy and its settings.
    pub struct LoadBalancer {
        /// Load balancing policy: `random`, `round_robin`, `least_request`, `ring_hash`, `maglev`,
        /// or empty if unset.
        policy: Str as "Policy" unless "is_zero",
        ring_hash_config: Option<RingHashConfig> as "RingHashConfig" unless "is_zero",
        least_request_config: Option<LeastRequestConfig> as "LeastRequestConfig" unless "is_zero",
        /// Hash inputs for `ring_hash` and `maglev`.
        hash_policies: Vec<HashPolicy> as "HashPolicies" unless "is_zero",
    }

    /// Settings of the `ring_hash` policy.
    pub struct RingHashConfig {
        /// Minimum number of ring entries. Zero selects the default.
        minimum_ring_size: u64 as "MinimumRingSize" unless "is_zero",
        /// Maximum number of ring entries. Zero selects the default.
        maximum_ring_size: u64 as "MaximumRingSize" unless "is_zero",
    }

    /// Settings of the `least_request` policy.
    pub struct LeastRequestConfig {
        /// Number of randomly chosen instances from which the least loaded one is picked. Zero
        /// selects the default.
        choice_count: u32 as "ChoiceCount" unless "is_zero",
    }

    /// A hash input: part of the request, or the source IP address.
    pub struct HashPolicy {
        /// Part of the request to hash: `header`, `cookie` or `query_parameter`. Must be empty if
        /// [`Self::source_ip`] is set.
        field: Str as "Field" unless "is_zero",
        /// The name of the header, cookie or parameter.
        field_value: Str as "FieldValue" unless "is_zero",
        cookie_config: Option<CookieConfig> as "CookieConfig" unless "is_zero",
        /// Hashes the source IP address.
        source_ip: bool as "SourceIP" unless "is_zero",
        /// Skips the remaining policies if this one produces a hash.
        terminal: bool as "Terminal" unless "is_zero",
    }

    /// Settings for the affinity cookie that the proxy generates when a request has none.
    pub struct CookieConfig {
        /// Generates a session cookie, which has no TTL.
        session: bool as "Session" unless "is_zero",
        /// Lifetime of a non-session cookie.
        #[serde(with = "nanoseconds")]
        ttl: GoDuration as "TTL" unless "is_zero",
        /// The cookie's `Path` attribute.
        path: Str as "Path" unless "is_zero",
    }
}

impl LoadBalancer {
    /// Returns `true` for the consistent-hashing policies.
    pub(crate) fn is_hash_based(&self) -> bool {
        matches!(&*self.policy, RING_HASH | MAGLEV)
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
    fn problem(&self) -> Option<String> {
        let field = &*self.field;
        let has_value = !self.field_value.is_empty();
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
