//! Plans log entries that hold only the difference between received services and the store.

use state::{
    Command,
    imports::{PlannedImport, ServicePatch},
};

use super::{ImportWriterOptions, batch::Batch};

/// Plans as many of `services` as fit in one entry, and at least one. A larger difference is staged
/// in parts, which its last entry publishes; if staging is full, each part is published by itself.
/// Commands are numbered when they are written.
pub(super) fn plan(
    services: impl Iterator<Item = PlannedImport>,
    options: &ImportWriterOptions,
    is_staging_full: bool,
) -> Batch {
    let ImportWriterOptions { ref id, epoch, max_entry_bytes, .. } = *options;
    let mut batch = Batch::new(0, []);
    let mut patches = Vec::new();
    let mut bytes = 0;
    let mut staged_parts = 0;
    let publish = |staged_parts, services| Command::PatchImported {
        id: id.clone(),
        epoch,
        sequence: 0,
        staged_parts,
        services,
    };
    for PlannedImport { patch, withheld } in services {
        if patch.is_empty() {
            batch.withheld.push(withheld);
            continue;
        }
        bytes += patch.approximate_bytes();
        if bytes <= max_entry_bytes {
            batch.withheld.push(withheld);
            patches.push(patch);
            continue;
        }
        // The patch does not fit in the entry. Stage it in parts if it is the entry's first
        // service, and otherwise leave it for the next batch.
        if patches.is_empty() {
            batch.withheld.push(withheld);
            if is_staging_full {
                let parts = split_evenly(patch, max_entry_bytes).into_iter();
                batch.commands.extend(parts.map(|part| publish(0, vec![part])));
                break;
            }
            let mut parts = patch.split(max_entry_bytes);
            patches.extend(parts.pop());
            for patch in parts {
                batch.commands.push_back(Command::StageImported {
                    id: id.clone(),
                    epoch,
                    sequence: 0,
                    part: staged_parts,
                    patch,
                });
                staged_parts += 1;
            }
        }
        break;
    }
    if !patches.is_empty() {
        batch.commands.push_back(publish(staged_parts, patches));
    }
    batch
}

/// Splits a patch into parts that each have an equal share of its removals. With all removals
/// first, a deploy would leave the service empty; with all last, it would exceed a quota.
fn split_evenly(mut patch: ServicePatch, max_bytes: usize) -> Vec<ServicePatch> {
    let mut removed = std::mem::take(&mut patch.removed).into_iter();
    // Leave half of each entry for the removals.
    let mut parts = patch.split(max_bytes / 2);
    let share = removed.len().div_ceil(parts.len());
    for part in &mut parts {
        part.removed.extend(removed.by_ref().take(share));
    }
    parts.into_iter().flat_map(|part| part.split(max_bytes)).collect()
}
