//! Saves a backup before the leader raises the apply version, after which the previous release
//! refuses the data directory and every newer backup.
//!
//! Each apply version has a [`Series`] of its own, so the schedule never deletes this backup.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use config::AgentConfig;
use futures_util::future::BoxFuture;
use parking_lot::Mutex;
use state::{MAX_STATE_BYTES, Store};
use tokio::time::{Instant, timeout};
use troubleshoot::{cluster::backup::upgrade_finding, report::Finding};

use super::series::{Retention, Series};
use crate::system::wall_clock;

/// Maximum time for which the backup delays the upgrade. It then continues in the background.
const TIMEOUT: Duration = Duration::from_secs(60);
/// Time for which a failure is reported. Nothing can repair it, because the version has risen.
const REPORT_PERIOD: Duration = Duration::from_hours(24);

#[derive(Debug)]
pub(crate) struct UpgradeBackup {
    /// The datacenter and the node name.
    label: String,
    node_id: String,
    /// `None` for a server that keeps its data in memory, which has nothing to upgrade.
    data_dir: Option<PathBuf>,
    /// `backup.directory`.
    directory: Mutex<Option<PathBuf>>,
    failure: Arc<Mutex<Option<Unsaved>>>,
}

/// A backup that has failed, or is late.
#[derive(Debug)]
struct Unsaved {
    version: u32,
    cause: String,
    reported_from: Instant,
}

impl UpgradeBackup {
    pub(crate) fn new(config: &AgentConfig, node_id: &str) -> Self {
        let backup = Self {
            label: format!("{}-{}", config.node.datacenter, config.node.name),
            node_id: node_id.to_owned(),
            data_dir: config.state_dir().map(Path::to_owned),
            directory: Mutex::default(),
            failure: Arc::default(),
        };
        backup.reload(config);
        backup
    }

    pub(crate) fn reload(&self, config: &AgentConfig) {
        *self.directory.lock() = config.backup.as_ref().map(|backup| backup.directory.clone());
    }

    pub(crate) fn finding(&self, node: &str, may_read_agent: bool) -> Option<Finding> {
        let failure = self.failure.lock();
        let Unsaved { version, cause, reported_from } = failure.as_ref()?;
        let is_due = (*reported_from..*reported_from + REPORT_PERIOD).contains(&Instant::now());
        is_due.then(|| upgrade_finding(node, *version, cause, may_read_agent))
    }

    async fn run(&self, store: Arc<Store>, term: u64) {
        let Some(data_dir) = self.data_dir.clone() else { return };
        let directory = self.directory.lock().clone().unwrap_or_else(|| data_dir.join("backups"));
        let version = store.apply_version();
        let label = format!("before-upgrade-v{version}-{}", self.label);
        let series = Series::new(&directory, &label, &self.node_id);
        // Record the delay in advance, so that only the saving thread writes the outcome.
        let cause = format!("{}: the backup has not finished", directory.display());
        *self.failure.lock() =
            Some(Unsaved { version, cause, reported_from: Instant::now() + TIMEOUT });
        let failure = Arc::clone(&self.failure);
        let saving =
            tokio::task::spawn_blocking(move || match save(&series, &store, term, &data_dir) {
                Ok(path) => {
                    tracing::info!(
                        path = %path.display(),
                        apply_version = version,
                        "saved a backup for a rollback; it holds tokens and private keys"
                    );
                    *failure.lock() = None;
                }
                Err(error) => {
                    let cause = series.explain(&error);
                    failures::notice!(
                        error,
                        error = cause,
                        "failed to save a backup for a rollback"
                    );
                    *failure.lock() =
                        Some(Unsaved { version, cause, reported_from: Instant::now() });
                }
            });
        if timeout(TIMEOUT, saving).await.is_err() {
            failures::notice!(warn, "raising the apply version before its backup has finished");
        }
    }
}

impl raft::UpgradeHook for UpgradeBackup {
    fn before_raise(&self, store: Arc<Store>, term: u64) -> BoxFuture<'_, ()> {
        Box::pin(self.run(store, term))
    }
}

fn save(series: &Series, store: &Store, term: u64, data_dir: &Path) -> io::Result<PathBuf> {
    let now = wall_clock::now();
    let archive = store.prepare_archive(term, now.0.unsigned_abs() / 1_000_000)?;
    if archive.meta().size > MAX_STATE_BYTES {
        return Err(io::Error::other("the data exceeds the size limit of a restore"));
    }
    let path = series.add_with(|to| archive.write_to(to), now, Some(data_dir))?;
    // Delete the files of earlier attempts. One that remains is harmless.
    drop(series.prune(Retention { newest: 1, days: 0 }, &[]));
    Ok(path)
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::fs::MetadataExt};

    use super::*;

    fn backup_in(data_dir: &Path) -> UpgradeBackup {
        UpgradeBackup {
            label: "dc1-s1".to_owned(),
            node_id: "id".to_owned(),
            data_dir: Some(data_dir.to_owned()),
            directory: Mutex::default(),
            failure: Arc::default(),
        }
    }

    #[tokio::test]
    async fn repeated_attempt_leaves_one_private_file() {
        let root = tempfile::tempdir().unwrap();
        let backup = backup_in(root.path());
        for term in [1, 2] {
            backup.run(Arc::default(), term).await;
        }
        let files = fs::read_dir(root.path().join("backups")).unwrap();
        let [file] = &files.map(Result::unwrap).collect::<Vec<_>>()[..] else { panic!() };
        assert!(file.file_name().to_str().unwrap().starts_with("before-upgrade-v1-dc1-s1-"));
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
        assert!(backup.failure.lock().is_none());
    }

    #[tokio::test]
    async fn failure_is_reported_for_a_day() {
        let root = tempfile::tempdir().unwrap();
        fs::write(root.path().join("backups"), "").unwrap();
        let backup = backup_in(root.path());
        backup.run(Arc::default(), 1).await;
        for may_read in [false, true] {
            let evidence = backup.finding("s1", may_read).unwrap().evidence.concat();
            assert_eq!(evidence.contains("make it a directory"), may_read, "{evidence}");
        }
        tokio::time::pause();
        tokio::time::advance(REPORT_PERIOD).await;
        assert_eq!(backup.finding("s1", true), None);
    }
}
