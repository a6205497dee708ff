//! Failover ordering and locality-aware routing policies.

use crate::{
    Str,
    config_entry::{
        settings::settings,
        validation::{InvalidEntry, reject},
    },
    shape::is_zero,
};

settings! {
    /// Policy that determines the order in which failover targets are tried.
    pub struct FailoverPolicy {
        /// Ordering mode: `sequential`, `order-by-locality`, or empty if unset.
        mode: Str as "Mode" unless "is_zero",
        /// Regions to fail over to, nearest first.
        regions: Vec<Str> as "Regions" unless "is_zero",
    }

    /// Policy for preferring instances in the caller's locality.
    pub struct PrioritizeByLocality {
        /// Prioritization mode. As in Consul Community Edition, validation rejects any non-empty
        /// value.
        mode: Str as "Mode" unless "is_zero",
    }
}

impl FailoverPolicy {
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
    pub(in crate::config_entry) fn validate(&self) -> Result<(), InvalidEntry> {
        if self.mode.is_empty() {
            return Ok(());
        }
        reject("Prioritize-by-locality requires Consul Enterprise ")
    }
}
