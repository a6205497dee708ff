//! Writes the entries of several files: finds an order that the servers accept, by previews, and
//! then writes the entries that differ.

use std::collections::BTreeMap;

use model::ServiceName;
use troubleshoot::preview::{Effect, ObjectChange};

use super::files::{EntryFile, failure};
use super::{request, send};
use crate::client::{Client, ClientError};
use crate::commands::config_entry::unexported;
use crate::commands::preview::{self, Effects, PreviewError, Previewed, Previewer, label};
use crate::output::terminal::escape_line;
use crate::report::{Failure, Report};
use crate::subcommand::Invocation;

/// The order in which new entries can be created. Exports are last, so that a service's denials
/// and routes apply from the moment at which a peer can reach it.
const KIND_ORDER: [&str; 17] = [
    "mesh",
    "jwt-provider",
    "sameness-group",
    "file-system-certificate",
    "inline-certificate",
    "proxy-defaults",
    "service-defaults",
    "service-resolver",
    "service-splitter",
    "service-router",
    "service-intentions",
    "terminating-gateway",
    "ingress-gateway",
    "api-gateway",
    "http-route",
    "tcp-route",
    "exported-services",
];

pub(super) async fn write(
    call: &mut Invocation<'_>,
    client: &Client,
    previewer: &Previewer,
    mut files: Vec<EntryFile>,
) -> Result<Report, Failure> {
    files.sort_by_key(|file| KIND_ORDER.iter().position(|kind| *kind == file.entry.kind));
    let previewed = try_all(client, &mut files).await?;
    let changes = &previewed.preview.changes;
    require_distinct(&files, changes)?;
    if previewer.is_dry_run() {
        return Ok(previewer.report(&previewed));
    }
    for (position, (file, change)) in files.iter().zip(changes).enumerate() {
        let entry_id = label(change);
        if change.effect == Effect::Unchanged {
            call.print(&Report::line(format!("Config entry unchanged: {entry_id}")));
            continue;
        }
        match send(request(client, &file.entry), &file.entry, &entry_id).await {
            Ok(report) => call.print(&report),
            Err(failure) => return Err(failure.append(&progress(previewer, changes, position))),
        };
    }
    // Check the exports only now, because they are written after the intentions.
    let mut report = Report::silent();
    for (file, _) in files.iter().zip(changes).filter(|(_, it)| it.effect != Effect::Unchanged) {
        let warnings = unexported::export_warnings(client, &file.entry.body).await;
        report = warnings.into_iter().fold(report, Report::notice);
    }
    let way_back = previewer.way_back.changes(changes);
    Ok(Effects::Known(previewed.preview).add_to(report, &way_back))
}

/// Reorders `files` until their preview succeeds.
///
/// No fixed order suits every change: a router needs its service's HTTP protocol first, but L7
/// intentions must go before that protocol does. So a rejected entry moves behind the others. The
/// search ends when each of the remaining entries has been rejected at the same position.
async fn try_all(client: &Client, files: &mut [EntryFile]) -> Result<Previewed, Failure> {
    let mut accepted = 0;
    let mut rejections: Vec<Failure> = Vec::new();
    loop {
        let writes: Vec<_> = files.iter().map(|it| request(client, &it.entry).planned()).collect();
        let (index, error) = match preview::fetch(client, &writes).await {
            Ok(previewed) => return Ok(previewed),
            Err(PreviewError::Rejected { index, error }) => (index, error),
            Err(PreviewError::Unsupported) => {
                return Err(Failure::new(
                    "Nothing was written: trying several entries needs an agent and servers newer \
                     than Proconsul 0.6; upgrade them, or write one file at a time",
                ));
            }
            Err(PreviewError::Failed(error)) => {
                return Err(Failure::new(format!(
                    "Nothing was written: the entries could not be tried: {error}"
                )));
            }
        };
        let Some(remaining @ [_, ..]) = files.get_mut(index..) else {
            return Err(Failure::new(format!("Nothing was written: {error}")));
        };
        let rejection = failure(&remaining[0].path, &error);
        // Exports stay behind intentions, so that no peer gets a service before those apply. Other
        // entries may need an export to be withdrawn first, such as a redirect to a peer.
        let position = |kind: &str| remaining.iter().position(|file| file.entry.kind == kind);
        let first_exports =
            position("service-intentions").and_then(|_| position("exported-services"));
        let movable = first_exports.filter(|at| *at > 0).unwrap_or(remaining.len());
        let remaining = &mut remaining[..movable];
        // No order grants a permission.
        if matches!(error, ClientError::Status { code: 403, .. }) {
            return Err(rejection);
        }
        if index > accepted {
            accepted = index;
            rejections.clear();
        }
        rejections.push(rejection);
        if rejections.len() >= remaining.len() {
            // Report the first, because the later entries may only lack it.
            return Err(rejections.swap_remove(0));
        }
        remaining.rotate_left(1);
    }
}

/// Rejects two files for one entry. Only the agent knows the tenancy of a file that names none.
fn require_distinct(files: &[EntryFile], changes: &[ObjectChange]) -> Result<(), Failure> {
    let mut paths = BTreeMap::new();
    for (file, change) in files.iter().zip(changes) {
        let ObjectChange { kind, name, partition, namespace, .. } = change;
        let key = (kind, partition, namespace, ServiceName::of(name).key());
        if let Some(first) = paths.insert(key, &file.path) {
            let cause = format!("{first} also defines {}; merge the two files", label(change));
            return Err(failure(&file.path, escape_line(&cause)));
        }
    }
    Ok(())
}

/// Describes the state in which a failure of the write at `position` leaves the set.
fn progress(previewer: &Previewer, changes: &[ObjectChange], position: usize) -> String {
    let written = changes.get(..position).unwrap_or_default();
    let later = changes.get(position + 1..).unwrap_or_default();
    let list = |changes: &[ObjectChange]| {
        let changed = changes.iter().filter(|change| change.effect != Effect::Unchanged);
        let labels: Vec<String> = changed.map(label).collect();
        if labels.is_empty() { "none".to_owned() } else { labels.join(", ") }
    };
    let mut lines = vec![
        format!("Written before the error: {}", list(written)),
        format!("Not attempted: {}", list(later)),
        "To continue, fix the cause and repeat the command.".to_owned(),
    ];
    let way_back = previewer.way_back.changes(written);
    lines.extend((!way_back.is_empty()).then(|| "To undo:".to_owned()));
    lines.extend(way_back.iter().map(|command| format!("  {command}")));
    lines.iter().map(|line| format!("\n{}", escape_line(line))).collect()
}

#[test]
fn every_kind_has_a_position() {
    let mut ordered = KIND_ORDER;
    let mut known = model::config_entry::KINDS;
    ordered.sort_unstable();
    known.sort_unstable();
    assert_eq!(ordered, known);
}
