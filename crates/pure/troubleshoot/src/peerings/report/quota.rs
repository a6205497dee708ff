//! Renders findings about import quotas.

use model::{
    byte_size::ByteSize,
    import_quota::{ImportUsage, LimitKind, LimitUsage},
    peering::Finding,
};

use super::{Report, ReportContext};
use crate::commands::{Command, PeeringVerb, Scope};

pub(in crate::peerings) fn render_finding(
    finding: &Finding,
    context: &ReportContext<'_>,
) -> Report {
    let peer = context.peer;
    let subject = |at_peer: bool| {
        if at_peer { format!("the import quota of {peer}") } else { "the import quota".to_owned() }
    };
    match finding {
        Finding::QuotaExceeded { at_peer, rejected, limits } => {
            let ImportUsage { instances, bytes } = rejected.missing;
            let plural = if instances == 1 { "" } else { "s" };
            let mut report =
                Report::new(format!("{} rejects instances of {rejected}", subject(*at_peer)))
                    .with_detail(format!(
                        "Not imported: {instances} instance{plural}, {}.",
                        ByteSize(bytes)
                    ))
                    .with_detail(
                        "Health changes and removals still apply. The rest is imported once the \
                     limit is raised or less is exported.",
                    );
            if limits.is_empty() {
                report = report.with_detail(if *at_peer {
                    "This peering's limits suffice, so the peer has reached its total limit."
                } else {
                    "The limits suffice now, and the import is being retried."
                });
            }
            with_limits(report, limits, rejected.missing, *at_peer, context)
        }
        Finding::QuotaNearlyFull { at_peer, limits } => {
            let report = Report::new(format!("{} is at least 80% used", subject(*at_peer)));
            with_limits(report, limits, ImportUsage::default(), *at_peer, context)
        }
        Finding::QuotaThrottled { at_peer, bytes_per_second } => {
            let rate = ByteSize(*bytes_per_second);
            let report = Report::new(format!("{} slows updates to {rate}/s", subject(*at_peer)));
            if *at_peer {
                return refer_to_peer(report, context);
            }
            let doubled = PeeringVerb::MaxBytesPerSecond(bytes_per_second.saturating_mul(2));
            report.with_step("If this lasts:", context.local_command(doubled), "")
        }
        _ => Report::default(),
    }
}

/// Adds the usage of each limit, and the commands that raise them.
fn with_limits(
    mut report: Report,
    limits: &[LimitUsage],
    missing: ImportUsage,
    at_peer: bool,
    context: &ReportContext<'_>,
) -> Report {
    let peer = context.peer;
    for limit in limits {
        if at_peer {
            report = report.with_detail(format!("Exports to {peer} use {limit}."));
            continue;
        }
        let verb = raise(limit, missing);
        let (source, command) = if limit.is_total {
            ("all peers", Command::Peering { verb, scope: Scope::NONE, name: "" })
        } else {
            (peer, context.local_command(verb))
        };
        report = report.with_detail(format!("Imports from {source} use {limit}.")).with_step(
            "If the servers have the memory:",
            command,
            "",
        );
    }
    if at_peer { refer_to_peer(report, context) } else { report }
}

/// Refers the operator to the doctor on the peer. The command that raises the limit needs the
/// peer's name for this cluster and its total limits, which only the peer knows.
fn refer_to_peer(report: Report, context: &ReportContext<'_>) -> Report {
    let purpose = "For the command that raises the limit:";
    report.with_step(purpose, context.remote_command(PeeringVerb::Doctor, ""), "").at(context.peer)
}

/// Returns the verb that raises `limit` to 1.5 times the needed amount, so that the usage also
/// falls below the warning threshold of 80%.
fn raise(limit: &LimitUsage, missing: ImportUsage) -> PeeringVerb {
    let needed = limit.used.saturating_add(missing.of(limit.kind));
    let raised = needed.saturating_add(needed.div_ceil(2));
    match limit.kind {
        LimitKind::Instances => PeeringVerb::MaxInstances(raised),
        LimitKind::Bytes => PeeringVerb::MaxBytes(raised),
    }
}
