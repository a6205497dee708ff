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
        /// `failover`, `none`, or empty, which means `none`.
        mode: Str as "Mode" unless "is_zero",
    }
}

impl FailoverPolicy {
    pub fn orders_by_locality(&self) -> bool {
        &*self.mode == "order-by-locality"
    }

    /// Returns the sort key of a target in `region` under `order-by-locality`: the caller's region
    /// unless it is listed, then the listed regions, then all others.
    pub fn rank(&self, caller: Option<&str>, region: Option<&str>) -> usize {
        let Some(region) = region else { return usize::MAX };
        match self.regions.iter().position(|listed| &**listed == region) {
            Some(position) => position + 1,
            None if caller == Some(region) => 0,
            None => usize::MAX,
        }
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
    pub fn is_enabled(&self) -> bool {
        &*self.mode == "failover"
    }

    pub(in crate::config_entry) fn validate(&self) -> Result<(), InvalidEntry> {
        match &*self.mode {
            "" | "none" | "failover" => Ok(()),
            _ => reject("PrioritizeByLocality.Mode must be one of '', 'none', or 'failover'"),
        }
    }
}
