//! The heartbeat field that tells an exporter how much of its import quota it uses.

use model::QualifiedName;
use model::import_quota::{ImportLimits, ImportUsage, OverQuota, QuotaStatus};
use wire::peerstream::replication_message::Quota;

use super::event::LocalQuota;

/// Builds the reports for the peer, and decides when one cannot wait for the next heartbeat.
#[derive(Debug, Default)]
pub(super) struct QuotaReporter {
    /// `true` if the peer announced the `Quotas` ability.
    pub(super) is_supported: bool,
    local: Option<LocalQuota>,
    reported: Option<Quota>,
}

impl QuotaReporter {
    pub(super) fn update(&mut self, local: LocalQuota) {
        self.local = Some(local);
        // Treat the first reading as already reported, so that it causes no extra heartbeat. The
        // heartbeat with the stream's first proof carries it.
        self.reported.get_or_insert_with(|| to_wire(&local, None));
    }

    pub(super) fn limits(&self) -> ImportLimits {
        self.local.unwrap_or_default().limits
    }

    /// Returns `true` if the last report is outdated by more than a small change in use.
    pub(super) fn is_due(&self, rejected: Option<&OverQuota>) -> bool {
        self.build(rejected).is_some_and(|now| Some(rounded(now)) != self.reported.map(rounded))
    }

    /// Returns the report for a heartbeat, and marks it as sent.
    pub(super) fn take(&mut self, rejected: Option<&OverQuota>) -> Option<Quota> {
        self.reported = self.build(rejected);
        self.reported
    }

    fn build(&self, rejected: Option<&OverQuota>) -> Option<Quota> {
        self.local.as_ref().filter(|_| self.is_supported).map(|local| to_wire(local, rejected))
    }
}

/// Rounds the usage in a report down to tenths of its limits, so that small changes compare equal.
fn rounded(report: Quota) -> Quota {
    let tenths = |used: u64, limit: Option<u64>| {
        limit.and_then(|limit| used.saturating_mul(10).checked_div(limit)).unwrap_or(0)
    };
    Quota {
        instances: tenths(report.instances, report.max_instances),
        bytes: tenths(report.bytes, report.max_bytes),
        ..report
    }
}

/// Builds the report for the peer. It omits `local.available`, which would reveal how much other
/// peers use.
fn to_wire(local: &LocalQuota, rejected: Option<&OverQuota>) -> Quota {
    let missing = rejected.map(|rejected| rejected.missing).unwrap_or_default();
    Quota {
        instances: local.usage.instances,
        bytes: local.usage.bytes,
        max_instances: local.limits.max_instances,
        max_bytes: local.limits.max_bytes,
        max_bytes_per_second: local.limits.max_bytes_per_second,
        rejected_services: rejected.map_or(0, |rejected| rejected.service_count),
        missing_instances: missing.instances,
        missing_bytes: missing.bytes,
        throttled: local.throttled,
    }
}

/// Converts the peer's report. `rejected` names the local exports that the peer has rejected.
pub(super) fn from_wire(
    report: &Quota,
    rejected: impl Iterator<Item = QualifiedName>,
) -> QuotaStatus {
    QuotaStatus {
        usage: ImportUsage { instances: report.instances, bytes: report.bytes },
        limits: ImportLimits {
            max_instances: report.max_instances,
            max_bytes: report.max_bytes,
            max_bytes_per_second: report.max_bytes_per_second,
        },
        rejected: (report.rejected_services > 0).then(|| OverQuota {
            services: rejected.take(OverQuota::MAX_NAMES).collect(),
            service_count: report.rejected_services,
            missing: ImportUsage {
                instances: report.missing_instances,
                bytes: report.missing_bytes,
            },
        }),
        throttled: report.throttled,
    }
}
