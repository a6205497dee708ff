//! Renders diagnostic findings about imported and exported services.

use model::QualifiedName;
use model::peering::{
    Finding, ServiceHealth, UnhealthyInstance, UnhealthyService, UnregisteredService,
};
use state::Reader;
use syntax::shell::quote_arguments;

use super::{
    MAX_NAMES, Report, ReportContext, commands::partition_flag, describe_freshness, join_names,
    pluralize,
};

/// Renders the report for a healthy peering, including the DNS names of the imported services.
pub(super) fn render_healthy(context: &ReportContext<'_>) -> Report {
    let imported = context.imported.len();
    let exported = context.exported.len();
    let counts = match (imported, exported) {
        (0, 0) => "nothing is exported yet".to_owned(),
        (0, _) => format!("{} exported to it", pluralize(exported, "service")),
        (_, 0) => pluralize(imported, "service"),
        _ => format!("{}, {exported} exported to it", pluralize(imported, "service")),
    };
    let summary_parts = [Some(counts), describe_freshness(context)];
    let report = Report::new(summary_parts.into_iter().flatten().collect::<Vec<_>>().join(", "));
    let row = |service: &ServiceHealth| {
        let healthy = format!("{} of {} healthy", service.healthy, service.instances);
        let location = if service.dns.is_empty() { "exported" } else { &*service.dns };
        [service.name.to_string(), healthy, location.to_owned()]
    };
    let rows = context.imported.iter().take(MAX_NAMES).map(row);
    let rows: Vec<_> = rows.chain(context.exported.iter().take(MAX_NAMES).map(row)).collect();
    let mut report = format_table(&rows).into_iter().fold(report, Report::with_detail);
    let omitted = imported.saturating_sub(MAX_NAMES) + exported.saturating_sub(MAX_NAMES);
    if omitted > 0 {
        report = report.with_detail(format!("and {omitted} more"));
    }
    if context.is_dns_denied {
        report = report.with_detail("This agent's DNS token cannot read these DNS names.");
    }
    report
}

pub(super) fn render_finding(finding: &Finding, context: &ReportContext<'_>) -> Report {
    let peer = context.peer;
    match finding {
        Finding::ResourceRejected { reason } => Report::new("an update was rejected".to_owned())
            .with_detail(format!("{}.", reason.trim_end_matches('.')))
            .with_detail("The importing cluster keeps its previous data for the rejected update."),
        Finding::ExportedToUnknownPeer { exported, suggestion } => {
            render_unknown_peer(context, exported, suggestion.as_deref())
        }
        Finding::ExportsUnregistered { total, services } => {
            render_unregistered_exports(context, *total, services)
        }
        Finding::ExportsCritical { total, services } => {
            let report =
                Report::new(format_ratio(services.len(), *total, "export", "healthy instance"));
            with_truncated_details(
                services.iter().flat_map(format_failing_instances).collect(),
                report,
            )
        }
        Finding::ImportsCritical { total, services } => {
            let report =
                Report::new(format_ratio(services.len(), *total, "service", "healthy instance"));
            let rows = services.iter().map(|service| {
                let instances = service.instances.iter();
                let locations: Vec<String> = instances
                    .map(|instance| format!("{} ({})", instance.node, instance.address))
                    .collect();
                let text = format!(
                    "{}, critical: {}. DNS answers NXDOMAIN until one is healthy.",
                    pluralize(locations.len(), "instance"),
                    locations.join(", ")
                );
                [service.name.to_string(), text]
            });
            let purpose = format!("To see the cause, run this on {peer}:");
            with_truncated_details(format_table(&rows.collect::<Vec<_>>()), report).with_step(
                &purpose,
                context.remote_health_command(),
                "",
            )
        }
        Finding::ProxiesCritical { proxies } => {
            let lines: Vec<String> = proxies.iter().flat_map(format_failing_instances).collect();
            let summary = match lines.len() {
                1 => "a sidecar or gateway of the exports is unhealthy",
                _ => "sidecars or gateways of the exports are unhealthy",
            };
            with_truncated_details(lines, Report::new(summary.to_owned()))
        }
        Finding::NoAllowingIntention { services } => {
            let names = join_names(services.iter().map(|name| &**name));
            Report::new(format!("no intention allows calls from {peer}")).with_detail(format!(
                "No intention allows a service of {peer} to call these through the mesh: {names}."
            ))
        }
        Finding::ExportsUncallable { services, reason } => {
            let count = pluralize(services.len(), "export");
            with_reason(format!("{peer} cannot call {count} through the mesh"), services, reason)
        }
        Finding::CallsDegraded { services, reason } => {
            let count = pluralize(services.len(), "service");
            with_reason(format!("some endpoints of {count} get no calls"), services, reason)
        }
        Finding::CallsUnchecked { services, reason } => {
            let count = pluralize(services.len(), "export");
            with_reason(format!("calls to {count} may fail"), services, reason)
                .with_detail("For the cause and the fix, run `consul troubleshoot call`.")
        }
        Finding::CallsFailed { source, destination, reason, advice, is_broken } => {
            let outcome = if *is_broken { "fail" } else { "have had failures" };
            let report = Report::new(format!("recent calls {outcome}"))
                .with_detail(format!("{source} to {destination}: {reason}."));
            let flag = partition_flag(context.store, context.partition);
            let names = quote_arguments(&[source, destination]);
            let command = format!("consul troubleshoot call{flag} {names}");
            advice.iter().map(|line| format!("  {line}")).fold(report, Report::with_detail).with_step("To trace them:", command, "")
        }
        Finding::CallsRestricted { services, reason } => {
            let names = join_names(services.iter().map(|name| &**name));
            with_reason(format!("{peer} may reject calls to {names}"), services, reason)
        }
        Finding::ImportsUncallable { services } => {
            let names = join_names(services.iter().map(|name| &**name));
            let count = pluralize(services.len(), "service");
            let purpose = format!("To see the cause, run this on {peer}:");
            Report::new(format!("{count} cannot be called through the mesh"))
                .with_detail(format!("{names}: the mesh gateways or sidecars are critical."))
                .with_step(&purpose, context.remote_health_command(), "")
        }
        Finding::ImportsOutsideMesh { services } => {
            let names = join_names(services.iter().map(|name| &**name));
            let count = pluralize(services.len(), "upstream");
            // Consul exports mesh endpoints only through a mesh gateway.
            let gateway = if context.is_peer_consul { " and a mesh gateway" } else { "" };
            Report::new(format!("{peer} exports no sidecar for {count}")).with_detail(format!(
                "{names}: imported without a sidecar, so calls through the upstream fail. \
                 Run a sidecar{gateway} in {peer}, or remove the upstream here."
            ))
        }
        Finding::UpstreamsNotImported { services } => {
            let names = join_names(services.iter().map(|name| &**name));
            let count = pluralize(services.len(), "upstream");
            Report::new(format!("nothing is imported for {count}")).with_detail(format!(
                "{names}: not imported, so calls through the upstream fail. Register and export \
                 it in {peer}, or correct the upstream here."
            ))
        }
        Finding::ChainsBypassed { services } => Report::default().with_detail(format!(
            "Without a mesh gateway, calls from {peer} bypass the routers, splitters and resolvers of: {}.",
            join_names(services.iter().map(|name| &**name))
        )),
        _ => Report::default(),
    }
}

fn with_reason(summary: String, services: &[model::Str], reason: &str) -> Report {
    let names = join_names(services.iter().map(|name| &**name));
    Report::new(summary).with_detail(format!("{names}: {reason}."))
}

fn render_unknown_peer(
    context: &ReportContext<'_>,
    exported: &[model::Str],
    suggestion: Option<&str>,
) -> Report {
    let names = join_names(exported.iter().map(|name| &**name));
    let hint =
        suggestion.map(|suggestion| format!("; did you mean {suggestion}?")).unwrap_or_default();
    let report = Report::new(match exported.len() {
        0 => format!("there is no such peering{hint}"),
        1 => format!("{names} is exported to it, but there is no such peering{hint}"),
        _ => format!("{names} are exported to it, but there is no such peering{hint}"),
    });
    match suggestion {
        Some(suggestion) => {
            with_export_steps(report, exported_names(context).into_iter(), suggestion, context)
        }
        None => {
            report.with_step("To create the peering:", context.local_command("generate-token"), "")
        }
    }
}

fn render_unregistered_exports(
    context: &ReportContext<'_>,
    total: usize,
    services: &[UnregisteredService],
) -> Report {
    let report = Report::new(format_ratio(services.len(), total, "export", "service"));
    let rows = services.iter().map(|service| {
        let hint =
            service.suggestion.as_ref().map(|suggestion| format!(" Did you mean: {suggestion}?"));
        let hint = hint.unwrap_or_default();
        let text = format!("is exported, but not registered.{hint}");
        [service.name.to_string(), text]
    });
    let report = with_truncated_details(format_table(&rows.collect::<Vec<_>>()), report);
    let exported_names = exported_names(context);
    let suggestion = |service: &UnregisteredService| {
        let name = service.suggestion.clone()?;
        let misspelled =
            exported_names.iter().find(|export| export.to_string() == *service.name)?;
        Some(QualifiedName { namespace: misspelled.namespace.clone(), name: name.into() })
    };
    let corrected_names = services
        .iter()
        .filter_map(suggestion)
        .filter(|suggestion| !exported_names.contains(suggestion));
    with_export_steps(report, corrected_names, context.peer, context)
}

/// Returns the qualified names of the services exported to the peer. The display names in findings
/// cannot be used instead, because they are ambiguous: `team/web` may be a namespace and a service,
/// or just a service name.
fn exported_names(context: &ReportContext<'_>) -> Vec<QualifiedName> {
    Reader::new(context.store).exports(context.partition).to_peer(context.peer)
}

/// Appends steps that export `services` and remove the misspelled export. The removal edits the
/// config entry, which also covers a name that is exported to a sameness group.
fn with_export_steps(
    report: Report,
    services: impl Iterator<Item = QualifiedName>,
    peer: &str,
    context: &ReportContext<'_>,
) -> Report {
    let export =
        |report: Report, service| report.with_step("", context.export_command(&service, peer), "");
    let report = services.take(MAX_NAMES).fold(report, export);
    let partition = context.partition;
    let flag = partition_flag(context.store, context.partition);
    let read = format!(
        "consul config read{flag} -kind exported-services -name {partition} > exports.json"
    );
    report
        .with_step("To remove a wrong name:", read, "then delete the name from that file")
        .with_step("", format!("consul config write{flag} exports.json"), "")
}

/// Formats a summary such as `1 of 3 exports has no service`.
fn format_ratio(affected: usize, total: usize, unit: &str, missing: &str) -> String {
    let verb = if affected == 1 { "has" } else { "have" };
    format!("{affected} of {total} {unit}s {verb} no {missing}")
}

/// Returns one line per critical instance, with its failing checks.
fn format_failing_instances(service: &UnhealthyService) -> Vec<String> {
    let reason = |instance: &UnhealthyInstance| {
        let location = format!("{} on {}", service.name, instance.node);
        let checks: Vec<String> = instance
            .checks
            .iter()
            .map(|check| match check.output.as_str() {
                "" => format!("check \"{}\" fails", check.name),
                output => format!("check \"{}\" fails: {output}", check.name),
            })
            .collect();
        format!("{location}: {}", checks.join("; "))
    };
    service.instances.iter().map(reason).collect()
}

/// Appends up to [`MAX_NAMES`] lines as details, followed by the number of omitted lines.
fn with_truncated_details(mut lines: Vec<String>, report: Report) -> Report {
    let omitted = lines.len().saturating_sub(MAX_NAMES);
    lines.truncate(MAX_NAMES);
    let report = lines.into_iter().fold(report, Report::with_detail);
    if omitted == 0 { report } else { report.with_detail(format!("and {omitted} more")) }
}

/// Aligns rows in columns three spaces apart. The last column is not padded.
fn format_table<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
    let width = |column: usize| {
        rows.iter().filter_map(|row| row.get(column)).map(|cell| cell.chars().count()).max()
    };
    let widths: Vec<usize> = (0..N).map(|column| width(column).unwrap_or_default()).collect();
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:<width$}"));
        cells.collect::<Vec<_>>().join("   ").trim_end().to_owned()
    };
    rows.iter().map(line).collect()
}
