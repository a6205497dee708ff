//! Check statuses at the first start after Consul, which saves only those of TTL checks.
//!
//! The other checks would begin critical and take working instances away from their callers. They
//! run at once instead, and have the catalog's status until their first result.

use std::{fs, path::Path};

use checks::Outcome;
use model::agent::ScopedId;

use crate::{Catalog, Local, registry::CheckEntry};

/// Returns `true` at the first start after Consul has used the data directory. Later starts must
/// not repeat the adoption, or an agent that restarts in a loop would keep an instance passing.
pub(crate) fn take_over(data_dir: &Path) -> bool {
    let modified = |path: &Path| fs::metadata(path).and_then(|file| file.modified()).ok();
    let marker = data_dir.join("serf/local.snapshot.seen");
    let unseen = modified(&data_dir.join("serf/local.snapshot"))
        .filter(|time| modified(&marker) != Some(*time));
    unseen.is_some_and(|time| {
        fs::File::create(&marker).and_then(|file| file.set_modified(time)).is_ok()
    })
}

/// Returns `true` if a check has had no result since this agent took it over from Consul. An
/// ordinary restart does not match, because a status from `restart_state` is never critical.
fn lacks_status(entry: &CheckEntry) -> bool {
    entry.unconfirmed_since.is_some()
        && entry.ttl.is_none()
        && entry.row.status == model::CheckStatus::Critical
}

/// Copies the catalog's status to the checks that have had no result since Consul ran them.
pub(crate) async fn adopt(local: &Local, catalog: &impl Catalog) -> Result<(), String> {
    let shared = &local.shared;
    if !shared.with_registry(|state| state.checks.values().any(lacks_status)) {
        return Ok(());
    }
    let rows = catalog.node_rows(&shared.node.node).await?;
    let change_time = shared.change_time();
    shared.with_registry(|state| {
        for row in &rows.checks {
            let id = ScopedId::from_check(row);
            let entry = state.checks.get(&id).filter(|entry| lacks_status(entry));
            let Some((entry, status)) = entry.zip(row.status.known()) else { continue };
            let since = entry.unconfirmed_since;
            state.set_status(&id, Outcome { status, output: row.output.to_string() }, change_time);
            state.checks.entry(id).and_modify(|entry| entry.unconfirmed_since = since);
        }
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_dir::TestDir;

    #[test]
    fn takes_over_once_after_each_run_of_consul() {
        let dir = TestDir::new();
        assert!(!take_over(dir.path()));
        fs::create_dir(dir.path().join("serf")).unwrap();
        let snapshot = fs::File::create(dir.path().join("serf/local.snapshot")).unwrap();
        assert!(take_over(dir.path()));
        assert!(!take_over(dir.path()));
        snapshot.set_modified(std::time::UNIX_EPOCH).unwrap();
        assert!(take_over(dir.path()));
    }
}
