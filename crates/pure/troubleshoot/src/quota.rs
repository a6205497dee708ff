//! The effect of import quotas on a peering and on the calls that cross it.
//!
//! The same rules apply in both directions: to this cluster's quota for the peer's exports, and to
//! the quota that the peer reports for this cluster's exports.

use model::{
    catalog::SIDECAR_SUFFIX,
    import_quota::{LimitKind, LimitUsage, OverQuota, QuotaStatus},
    intention::Service,
    peering::{self, LiveStatus},
};
use state::{Store, imports::total_usage};

use crate::{
    commands::{Command, PeeringVerb, Scope},
    report::{Code, Finding},
};

/// Returns the findings about both quotas of a peering.
pub(crate) fn peering_findings(store: &Store, live: &LiveStatus) -> Vec<peering::Finding> {
    let totals = total_usage(store).against_total(store.import_quota().total);
    let imports = live.import_quota.iter().flat_map(|quota| evaluate(quota, &totals, false));
    let exports = live.export_quota.iter().flat_map(|quota| evaluate(quota, &[], true));
    imports.chain(exports).collect()
}

fn evaluate(quota: &QuotaStatus, totals: &[LimitUsage], at_peer: bool) -> Vec<peering::Finding> {
    let mut findings = Vec::new();
    let mut limits = quota.limit_usage();
    limits.extend_from_slice(totals);
    if let Some(rejected) = quota.rejected.clone() {
        // Report every limit that the rejected data would exceed, so that one change is enough.
        limits.retain(|it| {
            let missing = rejected.missing.of(it.kind);
            missing > it.limit.saturating_sub(it.used)
        });
        findings.push(peering::Finding::QuotaExceeded { at_peer, rejected, limits });
    } else {
        limits.retain(LimitUsage::is_nearly_full);
        if !limits.is_empty() {
            findings.push(peering::Finding::QuotaNearlyFull { at_peer, limits });
        }
    }
    if let Some(bytes_per_second) = quota.limits.max_bytes_per_second.filter(|_| quota.throttled) {
        findings.push(peering::Finding::QuotaThrottled { at_peer, bytes_per_second });
    }
    findings
}

/// Returns the hop of a call to `service` at `peer`, if this cluster's quota may affect it.
pub fn import_hop(
    live: &LiveStatus,
    peer: &str,
    service: &Service,
    has_instances: bool,
) -> Option<Finding> {
    let subject = format!("the import quota for {peer}");
    let quota = live.import_quota.as_deref()?;
    let mut finding = hop(quota, &subject, service, Some(has_instances))?;
    let scope = Scope::partition(&service.tenancy.partition);
    if let Some(rejected) = quota.rejected.as_ref().filter(|_| finding.is_broken()) {
        // A quota cannot prefer one service, so only room for all that it rejects is sure to help.
        for limit in quota.limit_usage() {
            let needed = limit.used.saturating_add(rejected.missing.of(limit.kind));
            if needed > limit.limit {
                let verb = match limit.kind {
                    LimitKind::Instances => PeeringVerb::MaxInstances(needed),
                    LimitKind::Bytes => PeeringVerb::MaxBytes(needed),
                };
                finding = finding
                    .evidence(format!("Imports from {peer} use {limit}."))
                    .fix("If the servers have the memory, raise the quota.")
                    .command(Command::Peering { verb, scope, name: peer });
            }
        }
    }
    if finding.remedy.commands().is_empty() {
        finding.remedy.push(doctor(service, peer));
    }
    // This finding replaces the peering's own hop, so include any other error of the stream.
    if live.trouble != live.quota_trouble() {
        finding.evidence.extend(live.trouble.iter().map(|error| format!("Last error: {error}")));
    }
    Some(finding)
}

/// Returns the hop of a call from `peer` to the local `service`, if the peer's quota may affect it.
pub fn export_hop(live: &LiveStatus, peer: &str, service: &Service) -> Option<Finding> {
    let quota = live.export_quota.as_deref()?;
    // The peer reports only its total of imported instances, so whether it has any of this service
    // is known only if that total is zero.
    let has_instances = (quota.usage.instances == 0).then_some(false);
    let finding = hop(quota, &format!("the import quota of {peer}"), service, has_instances)?;
    Some(finding.command(doctor(service, peer)))
}

/// Returns the command that shows the limits with their values, and how to raise them.
fn doctor<'a>(service: &'a Service, name: &'a str) -> Command<'a> {
    let scope = Scope::partition(&service.tenancy.partition);
    Command::Peering { verb: PeeringVerb::Doctor, scope, name }
}

fn hop(
    quota: &QuotaStatus,
    subject: &str,
    service: &Service,
    has_instances: Option<bool>,
) -> Option<Finding> {
    let name = &service.name;
    match &quota.rejected {
        Some(rejected) if is_named(rejected, service) => {
            let summary = format!("{subject} rejects instances of {name}");
            Some(match has_instances {
                Some(true) => Finding::new(Code::PeeringQuotaPartial, summary)
                    .effect("Calls reach only the instances that were imported."),
                Some(false) => Finding::new(Code::PeeringQuotaExceeded, summary),
                None => Finding::new(Code::PeeringQuotaUnknown, summary)
                    .effect("Calls fail unless the peer has imported other instances of it."),
            })
        }
        Some(rejected) if rejected.is_truncated() => {
            let summary = format!("{subject} rejects instances, possibly of {name}");
            Some(Finding::new(Code::PeeringQuotaUnknown, summary))
        }
        _ => quota.throttled.then(|| {
            let summary = format!("{subject} delays updates, so {name} may be out of date");
            Finding::new(Code::PeeringThrottled, summary)
        }),
    }
}

/// Returns `true` if the service or its mesh endpoints are among the rejected services.
fn is_named(rejected: &OverQuota, service: &Service) -> bool {
    let sidecar = format!("{}{SIDECAR_SUFFIX}", service.name);
    rejected.services.iter().any(|it| {
        it.namespace == service.tenancy.namespace
            && (it.name.matches(&service.name) || it.name.matches(&sidecar))
    })
}

#[cfg(test)]
mod tests {
    use model::{
        QualifiedName, Tenancy,
        import_quota::{ImportLimits, ImportUsage, TotalLimits},
    };

    use super::*;
    use crate::report::Status;

    fn using(instances: u64) -> QuotaStatus {
        QuotaStatus {
            usage: ImportUsage { instances, bytes: 100 },
            limits: ImportLimits {
                max_instances: Some(10),
                max_bytes: Some(1_000),
                max_bytes_per_second: None,
            },
            ..QuotaStatus::default()
        }
    }

    fn rejecting(name: &str, service_count: u64) -> QuotaStatus {
        let services = vec![QualifiedName::in_default_namespace(name)];
        let missing = ImportUsage { instances: 5, bytes: 50 };
        QuotaStatus { rejected: Some(OverQuota { services, service_count, missing }), ..using(10) }
    }

    #[test]
    fn warns_before_instances_are_rejected() {
        assert!(evaluate(&using(7), &[], false).is_empty());
        let found = evaluate(&using(8), &[], true);
        assert!(matches!(found[..], [peering::Finding::QuotaNearlyFull { at_peer: true, .. }]));
    }

    #[test]
    fn reports_every_limit_that_a_complete_import_would_exceed() {
        let total = TotalLimits { max_instances: Some(25), max_bytes: Some(249) };
        let totals = ImportUsage { instances: 20, bytes: 200 }.against_total(total);
        let found = evaluate(&rejecting("web", 1), &totals, false);
        let [peering::Finding::QuotaExceeded { limits, .. }] = &found[..] else { panic!() };
        assert_eq!(limits.iter().map(|it| it.limit).collect::<Vec<_>>(), [10, 249]);
    }

    #[test]
    fn only_a_failing_call_raises_the_exceeded_limit_and_no_further_than_needed() {
        let web = Service { name: "web".into(), tenancy: Tenancy::default() };
        let import_quota = Some(Box::new(rejecting("web", 1)));
        let live = LiveStatus { import_quota, ..LiveStatus::default() };
        for (has_instances, command) in [
            (false, "consul peering quota set -partition default -name east -max-instances 15"),
            (true, "consul peering doctor -partition default -name east"),
        ] {
            let hop = import_hop(&live, "east", &web, has_instances).unwrap();
            assert_eq!(hop.remedy.commands(), [command]);
        }
    }

    #[test]
    fn exporter_cannot_tell_whether_a_rejected_service_is_callable() {
        let web = Service { name: "web".into(), tenancy: Tenancy::default() };
        let export_quota = Some(Box::new(rejecting("web", 1)));
        let live = LiveStatus { export_quota, ..LiveStatus::default() };
        assert_eq!(export_hop(&live, "east", &web).unwrap().status, Status::Unknown);
    }

    #[test]
    fn call_is_unaffected_only_if_its_service_is_known_to_be_complete() {
        let web = Service { name: "web".into(), tenancy: Tenancy::default() };
        for (quota, has_instances, expected) in [
            (rejecting("web", 1), false, Some(Status::Broken)),
            (rejecting("Web-sidecar-proxy", 1), true, Some(Status::Warning)),
            (rejecting("db", 40), true, Some(Status::Unknown)),
            (rejecting("db", 1), false, None),
            (QuotaStatus { throttled: true, ..using(1) }, true, Some(Status::Warning)),
        ] {
            let status = hop(&quota, "the quota", &web, Some(has_instances)).map(|it| it.status);
            assert_eq!(status, expected, "{quota:?}");
        }
    }
}
