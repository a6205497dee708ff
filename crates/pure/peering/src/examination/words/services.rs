//! Text for findings about imported and exported services.

use model::QualifiedName;
use model::peering::{Finding, Misnamed, ServiceHealth, SickInstance, SickService};
use state::Reader;

use super::{Known, MAX_NAMES, Told, commands::partition_flag, count, fresh, listed};

/// Renders a healthy peering. This is the most common output, so it lists the DNS names of the
/// imported services.
pub(super) fn all_is_well(known: &Known<'_>) -> Told {
    let (imported, exported) = (known.imported.len(), known.exported.len());
    let crossing = match (imported, exported) {
        (0, 0) => "nothing is exported yet".to_owned(),
        (0, _) => format!("{} exported to it", count(exported, "service")),
        (_, 0) => count(imported, "service"),
        _ => format!("{}, {exported} exported to it", count(imported, "service")),
    };
    let all = [Some(crossing), fresh(known)];
    let told = Told::new(all.into_iter().flatten().collect::<Vec<_>>().join(", "));
    let row = |service: &ServiceHealth| {
        let healthy = format!("{} of {} healthy", service.healthy, service.instances);
        let where_to = if service.dns.is_empty() { "exported" } else { &*service.dns };
        [service.name.to_string(), healthy, where_to.to_owned()]
    };
    let rows = known.imported.iter().take(MAX_NAMES).map(row);
    let rows: Vec<_> = rows.chain(known.exported.iter().take(MAX_NAMES).map(row)).collect();
    let mut told = table(&rows).into_iter().fold(told, Told::detail);
    let left_out = imported.saturating_sub(MAX_NAMES) + exported.saturating_sub(MAX_NAMES);
    if left_out > 0 {
        told = told.detail(format!("and {left_out} more"));
    }
    told
}

pub(super) fn words(finding: &Finding, known: &Known<'_>) -> Told {
    let peer = known.peer;
    match finding {
        Finding::Rejected { reason } => Told::new("an update was rejected".to_owned())
            .detail(format!("{}.", reason.trim_end_matches('.')))
            .detail("The importing cluster keeps its previous data for the rejected update."),
        Finding::NoPeering { exported, meant } => no_peering(known, exported, meant.as_deref()),
        Finding::ExportsNothing { of, services } => exports_nothing(known, *of, services),
        Finding::ExportsCritical { of, services } => {
            let told = Told::new(share(services.len(), *of, "export", "healthy instance"));
            named(services.iter().flat_map(reasons).collect(), told)
        }
        Finding::ImportsCritical { of, services } => {
            let told = Told::new(share(services.len(), *of, "service", "healthy instance"));
            let rows = services.iter().map(|service| {
                let instances = service.instances.iter();
                let places: Vec<String> =
                    instances.map(|one| format!("{} ({})", one.node, one.address)).collect();
                let text = format!(
                    "{}, critical: {}. DNS answers NXDOMAIN until one is healthy.",
                    count(places.len(), "instance"),
                    places.join(", ")
                );
                [service.name.to_string(), text]
            });
            let purpose = format!("To see the cause, run this on {peer}:");
            named(table(&rows.collect::<Vec<_>>()), told).step(&purpose, known.there("doctor"), "")
        }
        Finding::NobodyMayCall { services } => Told::default().detail(format!(
            "No intention allows a service of {peer} to call these through the mesh: {}.",
            listed(services.iter().map(|name| &**name))
        )),
        _ => Told::default(),
    }
}

fn no_peering(known: &Known<'_>, exported: &[model::Str], meant: Option<&str>) -> Told {
    let names = listed(exported.iter().map(|name| &**name));
    let hint = meant.map(|meant| format!("; did you mean {meant}?")).unwrap_or_default();
    let told = Told::new(match exported.len() {
        0 => format!("there is no such peering{hint}"),
        1 => format!("{names} is exported to it, but there is no such peering{hint}"),
        _ => format!("{names} are exported to it, but there is no such peering{hint}"),
    });
    match meant {
        Some(meant) => export_instead(told, exports(known).into_iter(), meant, known),
        None => told.step("To create the peering:", known.here("generate-token"), ""),
    }
}

fn exports_nothing(known: &Known<'_>, of: usize, services: &[Misnamed]) -> Told {
    let told = Told::new(share(services.len(), of, "export", "service"));
    let rows = services.iter().map(|service| {
        let hint = service.meant.as_ref().map(|meant| format!(" Did you mean: {meant}?"));
        let hint = hint.unwrap_or_default();
        let text = format!("is exported, but not registered.{hint}");
        [service.name.to_string(), text]
    });
    let told = named(table(&rows.collect::<Vec<_>>()), told);
    let exports = exports(known);
    let meant = |service: &Misnamed| {
        let name = service.meant.clone()?;
        let typed = exports.iter().find(|export| export.to_string() == *service.name)?;
        Some(QualifiedName { namespace: typed.namespace.clone(), name })
    };
    let new = services.iter().filter_map(meant).filter(|meant| !exports.contains(meant));
    export_instead(told, new, known.peer, known)
}

/// Returns the services exported to the peer. Findings hold only display names, which are
/// ambiguous: `team/web` may itself be a service name.
fn exports(known: &Known<'_>) -> Vec<QualifiedName> {
    Reader::new(known.store).exports_to(known.partition, known.peer)
}

/// Appends steps that export `services` and remove the wrong export. Removal needs a config edit,
/// because `services export` only adds.
fn export_instead(
    told: Told,
    services: impl Iterator<Item = QualifiedName>,
    peer: &str,
    known: &Known<'_>,
) -> Told {
    let export = |told: Told, service| told.step("", known.export(&service, peer), "");
    let told = services.take(MAX_NAMES).fold(told, export);
    let (partition, place) = (known.partition, partition_flag(known.store, known.partition));
    let read = format!(
        "consul config read{place} -kind exported-services -name {partition} > exports.json"
    );
    told.step("To remove a wrong name:", read, "then delete it from that file").step(
        "",
        format!("consul config write{place} exports.json"),
        "",
    )
}

/// Formats a summary such as `1 of 3 exports has no service`.
fn share(sick: usize, of: usize, noun: &str, lacks: &str) -> String {
    let has = if sick == 1 { "has" } else { "have" };
    format!("{sick} of {of} {noun}s {has} no {lacks}")
}

/// Returns one line per critical instance, with its failing checks.
fn reasons(service: &SickService) -> Vec<String> {
    let reason = |instance: &SickInstance| {
        let place = format!("{} on {}", service.name, instance.node);
        let checks: Vec<String> = instance
            .checks
            .iter()
            .map(|check| match check.output.as_str() {
                "" => format!("check \"{}\" fails", check.name),
                output => format!("check \"{}\" fails: {output}", check.name),
            })
            .collect();
        format!("{place}: {}", checks.join("; "))
    };
    service.instances.iter().map(reason).collect()
}

/// Appends up to [`MAX_NAMES`] lines as details, followed by a count of the rest.
fn named(mut lines: Vec<String>, told: Told) -> Told {
    let more = lines.len().saturating_sub(MAX_NAMES);
    lines.truncate(MAX_NAMES);
    let told = lines.into_iter().fold(told, Told::detail);
    if more == 0 { told } else { told.detail(format!("and {more} more")) }
}

/// Aligns rows in columns three spaces apart. The last column is not padded.
fn table<const N: usize>(rows: &[[String; N]]) -> Vec<String> {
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
