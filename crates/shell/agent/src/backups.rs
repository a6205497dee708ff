//! Saves a server's scheduled backups.
//!
//! Every server saves its own store, after a leader has confirmed that it is current, so that no
//! backup depends on one machine. The schedule runs on the monotonic clock. After a start, it
//! continues from the newest file of the [`Series`], so that a restart loop neither replaces the
//! older backups nor postpones the next one.

mod series;

use std::{io, sync::Arc, time::Duration};

use config::{AgentConfig, BackupConfig};
use futures_util::StreamExt;
use model::Caller;
use parking_lot::Mutex;
use server::{RpcError, SaveArchive, Server};
use throttle::Backoff;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, timeout},
};
use troubleshoot::cluster::backup::{BackupError, BackupFacts};

use self::series::Series;
use crate::system::wall_clock;

const RETRY: Backoff = Backoff::from_millis(1_000, 60_000);
/// Maximum time until a restore or a new leader is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks that the backup directory still holds a backup.
const LISTING_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the schedule, which `consul doctor` and the gauges read.
#[derive(Debug, Default)]
pub(crate) struct Backups(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    /// The series to which `newest` belongs.
    series: Option<Series>,
    newest: Option<Newest>,
    /// Earliest time for the next check that the backup directory still holds a backup.
    next_listing: Option<Instant>,
    /// Start of the first attempt since the last success.
    due_since: Option<Instant>,
    error: Option<BackupError>,
}

/// The newest verified backup.
#[derive(Clone, Copy, Debug)]
struct Newest {
    index: u64,
    seen: Instant,
    age_when_seen: Duration,
}

impl Newest {
    fn age(self) -> Duration {
        self.age_when_seen.saturating_add(Instant::now() - self.seen)
    }
}

impl Backups {
    /// Returns `None` unless this agent saves backups.
    pub(crate) fn facts(&self, config: &AgentConfig) -> Option<BackupFacts> {
        let progress = self.0.lock();
        Some(BackupFacts {
            interval: config.backup.as_ref().filter(|_| config.server)?.interval,
            age: progress.newest.map(Newest::age),
            delay: progress.due_since.map(|since| Instant::now() - since).unwrap_or_default(),
            error: progress.error.clone(),
        })
    }

    /// Follows the schedule. A reload ends any wait.
    pub(crate) async fn run(&self, server: &Server, mut config: watch::Receiver<Arc<AgentConfig>>) {
        let mut failures = 0_u32;
        loop {
            let settings = config.borrow_and_update().backup.clone();
            let wait = if let Some(settings) = settings {
                self.0.lock().due_since.get_or_insert_with(Instant::now);
                let result = self.save_if_due(server, &settings).await;
                self.0.lock().error = result.clone().err();
                match result {
                    Ok(remaining) => {
                        failures = 0;
                        self.0.lock().due_since = None;
                        remaining.min(POLL_INTERVAL)
                    }
                    Err(BackupError::NoLeader) => POLL_INTERVAL,
                    Err(BackupError::Storage(error)) => {
                        tracing::error!(doctor.code = "none", %error, "failed to save a backup");
                        failures = failures.saturating_add(1);
                        RETRY.delay(failures - 1).min(settings.interval)
                    }
                }
            } else {
                *self.0.lock() = Progress::default();
                Duration::MAX
            };
            if let Ok(Err(_)) = timeout(wait, config.changed()).await {
                return;
            }
        }
    }

    /// Saves a backup if one is due, and then returns zero. Otherwise returns the time until the
    /// next one is due.
    async fn save_if_due(
        &self,
        server: &Server,
        settings: &BackupConfig,
    ) -> Result<Duration, BackupError> {
        let options = server.options();
        let cluster = server.cluster_id().ok_or(BackupError::NoLeader)?;
        let label = format!("{}-{}", options.datacenter, options.node_name);
        let owner = format!("{cluster} {}", options.node_id);
        let series = Series::new(&settings.directory, &label, &owner);
        self.notice_loss(&series, settings.interval).await?;
        let newest = self.newest(&series).await?;
        let remaining = newest.and_then(|it| settings.interval.checked_sub(it.age()));
        let is_restored = newest.is_some_and(|it| it.index < server.store().restored_at());
        if let Some(remaining) = remaining.filter(|_| !is_restored) {
            return Ok(remaining);
        }
        // Save no backup before the first leader has registered itself, because the archive would
        // not name its datacenter.
        if state::restore::server_nodes(&server.store()).is_empty() {
            return Err(BackupError::NoLeader);
        }
        let client = server.cluster();
        let request = SaveArchive { is_stale: false, consul: None };
        let mut archive = match client.save_archive(&Caller::Server, request).await {
            Ok(archive) => archive,
            Err(error @ RpcError::Internal(_)) => {
                return Err(BackupError::Storage(error.to_string()));
            }
            Err(_) => return Err(BackupError::NoLeader),
        };
        // Treat a warning as a failure: the only possible one says that the archive is too large to
        // restore.
        if let Some(warning) = archive.warning {
            return Err(BackupError::Storage(warning));
        }
        let index = archive.index;
        let newest = Newest { index, seen: Instant::now(), age_when_seen: Duration::ZERO };
        let data_dir = options.data_dir.clone();
        let runtime = Handle::current();
        let chunks = std::iter::from_fn(move || runtime.block_on(archive.chunks.next()));
        let add = move |series: &Series| series.add(chunks, wall_clock::now(), data_dir.as_deref());
        let path = run_blocking(&series, add).await?;
        self.0.lock().newest = Some(newest);
        tracing::info!(path = %path.display(), index, "saved a backup");
        // The extra backup after a restore deletes nothing, so that the restore can be undone.
        let retain = if remaining.is_some() { usize::MAX } else { settings.retain };
        match run_blocking(&series, move |series| series.prune(retain)).await {
            Err(BackupError::Storage(error)) => tracing::warn!(
                doctor.code = "failure.storage", doctor.subject = "backup", %error,
                "failed to delete an old backup"
            ),
            _ => tracing::info!(target: "recovered", code = "failure.storage", subject = "backup"),
        }
        Ok(Duration::ZERO)
    }

    /// Returns the newest backup. Verifies files only if the series has changed.
    async fn newest(&self, series: &Series) -> Result<Option<Newest>, BackupError> {
        if self.0.lock().series.as_ref() != Some(series) {
            let found = run_blocking(series, |series| series.newest(wall_clock::now())).await?;
            let seen = Instant::now();
            let mut progress = self.0.lock();
            progress.series = Some(series.clone());
            progress.newest = found.map(|(index, age)| Newest { index, seen, age_when_seen: age });
        }
        Ok(self.0.lock().newest)
    }

    /// Makes a backup due if all backup files have disappeared. That happens at most once per
    /// `interval`, because an operator's job may move every new file away.
    async fn notice_loss(&self, series: &Series, interval: Duration) -> Result<(), BackupError> {
        let now = Instant::now();
        let Progress { newest, next_listing, .. } = *self.0.lock();
        if newest.is_some() && next_listing.is_none_or(|next| now >= next) {
            let is_lost = run_blocking(series, Series::is_empty).await?;
            let mut progress = self.0.lock();
            progress.newest = newest.filter(|_| !is_lost);
            progress.next_listing =
                now.checked_add(if is_lost { interval } else { LISTING_INTERVAL });
        }
        Ok(())
    }
}

async fn run_blocking<T: Send + 'static>(
    series: &Series,
    work: impl FnOnce(&Series) -> io::Result<T> + Send + 'static,
) -> Result<T, BackupError> {
    let owned = series.clone();
    let result = tokio::task::spawn_blocking(move || work(&owned)).await;
    result.unwrap_or_else(|error| Err(error.into())).map_err(|error| {
        let remedy = match error.kind() {
            io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded => "free disk space",
            io::ErrorKind::InvalidData => "check the disk",
            _ => "make it a directory in which the agent's user can write",
        };
        let directory = series.directory.display();
        BackupError::Storage(format!("{directory}: {error}; {remedy}, or change backup.directory"))
    })
}
