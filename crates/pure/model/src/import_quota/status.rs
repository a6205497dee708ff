//! The usage of import quotas, and the instances that exceed them.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::config::{ImportLimits, ImportQuotaConfig, TotalLimits};
use crate::{QualifiedName, byte_size::ByteSize};

/// Share of a limit from which an operator is warned.
const WARNING_PERCENT: u128 = 80;

/// An amount of imported data. Sidecars and mesh gateways count as instances.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct ImportUsage {
    pub instances: u64,
    pub bytes: u64,
}

/// The exported data that is missing at the importer because it exceeds a quota.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct OverQuota {
    /// The first [`Self::MAX_NAMES`] services that lack instances. A sidecar is listed under its
    /// own service name.
    pub services: Vec<QualifiedName>,
    /// Number of incomplete services, including those that are not named.
    pub service_count: u64,
    /// The additional quota that a complete import needs.
    pub missing: ImportUsage,
}

/// The effect of the importer's quota on one direction of a peering.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct QuotaStatus {
    pub usage: ImportUsage,
    pub limits: ImportLimits,
    pub rejected: Option<OverQuota>,
    /// `true` while the rate limit delays updates.
    pub throttled: bool,
}

/// The cluster's import quotas, as the operator API returns them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct QuotaOverview {
    #[serde(flatten)]
    pub config: ImportQuotaConfig,
    pub total_usage: ImportUsage,
    /// The overrides that name no peering, as `PEER` or `PARTITION/PEER`.
    pub unmatched_overrides: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LimitKind {
    Instances,
    Bytes,
}

/// One limit of an import quota, with the amount that is used of it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub struct LimitUsage {
    pub kind: LimitKind,
    /// `true` if the limit is that of all peerings together.
    pub is_total: bool,
    pub used: u64,
    pub limit: u64,
}

impl ImportUsage {
    pub const fn of(self, kind: LimitKind) -> u64 {
        match kind {
            LimitKind::Instances => self.instances,
            LimitKind::Bytes => self.bytes,
        }
    }

    /// Pairs the usage of all peerings with each total limit that is set.
    pub fn against_total(self, limits: TotalLimits) -> Vec<LimitUsage> {
        self.against(limits.max_instances, limits.max_bytes, true)
    }

    fn against(
        self,
        instances: Option<u64>,
        bytes: Option<u64>,
        is_total: bool,
    ) -> Vec<LimitUsage> {
        [(LimitKind::Instances, instances), (LimitKind::Bytes, bytes)]
            .into_iter()
            .filter_map(|(kind, limit)| {
                Some(LimitUsage { kind, is_total, used: self.of(kind), limit: limit? })
            })
            .collect()
    }
}

impl OverQuota {
    /// Maximum number of named services. It is small because every read of imported data copies the
    /// status.
    pub const MAX_NAMES: usize = 32;

    /// Returns `true` if some incomplete services are not named.
    pub const fn is_truncated(&self) -> bool {
        self.service_count > self.services.len() as u64
    }
}

impl fmt::Display for OverQuota {
    /// Formats as `api, db, web and 4 more`. The names come from a peer, so they are escaped.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let escape = |name: &QualifiedName| name.to_string().escape_debug().take(128).collect();
        let names: Vec<String> = self.services.iter().take(3).map(escape).collect();
        f.write_str(&names.join(", "))?;
        match self.service_count.saturating_sub(names.len() as u64) {
            _ if names.is_empty() => f.write_str("some services"),
            0 => Ok(()),
            more => write!(f, " and {more} more"),
        }
    }
}

impl QuotaStatus {
    /// Pairs the usage with each of the peering's limits that is set.
    pub fn limit_usage(&self) -> Vec<LimitUsage> {
        self.usage.against(self.limits.max_instances, self.limits.max_bytes, false)
    }
}

impl fmt::Display for QuotaStatus {
    /// Formats as `8 of 10 instances, 4KiB of 512MiB, at most 1MiB/s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ImportUsage { instances, bytes } = self.usage;
        match self.limits.max_instances {
            Some(limit) => write!(f, "{instances} of {limit} instances")?,
            None if instances == 1 => f.write_str("1 instance")?,
            None => write!(f, "{instances} instances")?,
        }
        write!(f, ", {}", ByteSize(bytes))?;
        if let Some(limit) = self.limits.max_bytes {
            write!(f, " of {}", ByteSize(limit))?;
        }
        if let Some(rate) = self.limits.max_bytes_per_second {
            write!(f, ", at most {}/s", ByteSize(rate))?;
        }
        Ok(())
    }
}

impl QuotaOverview {
    /// Returns a warning about the overrides that name no peering, if there are any.
    pub fn warning(&self) -> Option<String> {
        let (first, others) = self.unmatched_overrides.split_first()?;
        let others =
            if others.is_empty() { String::new() } else { format!(" (and {} more)", others.len()) };
        Some(format!(
            "the override for {first}{others} names no peering, and has no effect until one has \
             that name; see `consul peering list`"
        ))
    }
}

impl LimitUsage {
    /// Returns `true` if at least 80% of the limit is used. An unused limit of zero does not count,
    /// because it is the intended setting for a one-way peering.
    pub fn is_nearly_full(&self) -> bool {
        self.used > 0 && u128::from(self.used) * 100 >= u128::from(self.limit) * WARNING_PERCENT
    }
}

impl fmt::Display for LimitUsage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            LimitKind::Instances => write!(f, "{} of {} instances", self.used, self.limit),
            LimitKind::Bytes => write!(f, "{} of {}", ByteSize(self.used), ByteSize(self.limit)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn warns_from_80_percent() {
        let warns = |(used, limit)| {
            LimitUsage { kind: LimitKind::Bytes, is_total: false, used, limit }.is_nearly_full()
        };
        assert_eq!([(79, 100), (0, 0), (1, u64::MAX)].map(warns), [false; 3]);
        assert_eq!([(80, 100), (1, 0), (u64::MAX, u64::MAX)].map(warns), [true; 3]);
    }

    #[test]
    fn escapes_and_counts_rejected_services() {
        let services = ["a\n", "b", "c", "d"].map(QualifiedName::in_default_namespace).to_vec();
        let rejected = OverQuota { services, service_count: 40, ..OverQuota::default() };
        assert_eq!(rejected.to_string(), r"a\n, b, c and 37 more");
    }
}
