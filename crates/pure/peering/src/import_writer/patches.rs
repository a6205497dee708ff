//! Plans log entries that hold only the difference between received services and the store.

use state::{Command, imports::PlannedImport};

use super::{ImportWriterOptions, batch::Batch};

/// Plans as many of `services` as fit in one entry, and at least one. A larger difference is staged
/// in parts, which its last entry publishes. Commands are numbered when they are written.
pub(super) fn plan(
    services: impl Iterator<Item = PlannedImport>,
    options: &ImportWriterOptions,
) -> Batch {
    let ImportWriterOptions { ref id, epoch, max_entry_bytes, .. } = *options;
    let mut batch = Batch::new(0, []);
    let mut patches = Vec::new();
    let mut bytes = 0;
    let mut staged_parts = 0;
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
        batch.commands.push_back(Command::PatchImported {
            id: id.clone(),
            epoch,
            sequence: 0,
            staged_parts,
            services: patches,
        });
    }
    batch
}
