//! Saves a server's scheduled backups.
//!
//! Every server saves its own store, after a leader has confirmed that it is current, so that no
//! backup depends on one machine. The schedule runs on the monotonic clock. After a start, it
//! continues from the newest file of the [`Series`], so that a restart loop neither replaces the
//! older backups nor postpones the next one.
//!
//! `backup.command` runs beside the schedule, so that a slow upload delays no backup. It always
//! gets the newest file, so a failing destination builds no backlog.

mod copy;
mod integrity;
mod series;
pub(crate) mod upgrade;

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use config::{AgentConfig, BackupConfig};
use failures::Failure;
use futures_util::StreamExt;
use model::{Caller, Secret};
use parking_lot::Mutex;
use server::{RpcError, SaveArchive, Server};
use throttle::Backoff;
use tokio::{
    runtime::Handle,
    sync::watch,
    time::{Instant, timeout},
};
use troubleshoot::cluster::backup::{BackupError, BackupFacts};

use self::{
    integrity::Integrity,
    series::{Retention, Series, write_private},
};
use crate::system::wall_clock;

const RETRY: Backoff = Backoff::from_millis(1_000, 60_000);
const COPY_RETRY: Backoff = Backoff::from_millis(1_000, 300_000);
/// Maximum number of backups beyond `backup.retain` that restores may add.
const MAX_EXTRA_BACKUPS: usize = 16;
/// Maximum time until a restore or a new leader is noticed.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Interval between checks of the retained files.
const LISTING_INTERVAL: Duration = Duration::from_secs(5);

/// The state of the schedule, which `consul doctor` and the gauges read.
#[derive(Debug, Default)]
pub(crate) struct Backups(Mutex<Progress>);

#[derive(Debug, Default)]
struct Progress {
    /// The series to which `newest` belongs.
    series: Option<Series>,
    newest: Option<Newest>,
    /// The file of `newest`.
    newest_path: Option<PathBuf>,
    integrity: Integrity,
    /// Earliest time for the next check of the retained files.
    next_listing: Option<Instant>,
    /// Earliest time at which a lost or damaged backup is replaced ahead of the schedule.
    next_replacement: Option<Instant>,
    /// Start of the first attempt since the last success.
    due_since: Option<Instant>,
    error: Option<BackupError>,
    copy_error: Option<String>,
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
        let damaged = progress.integrity.damaged();
        let damaged = damaged.map(|(path, fault)| format!("{}: {fault}", path.display())).collect();
        Some(BackupFacts {
            interval: config.backup.as_ref().filter(|_| config.server)?.interval,
            age: progress.newest.map(Newest::age),
            delay: progress.due_since.map(|since| Instant::now() - since).unwrap_or_default(),
            error: progress.error.clone(),
            retained: progress.integrity.count(),
            damaged,
            copy_error: progress.copy_error.clone(),
        })
    }

    pub(crate) async fn run(&self, server: &Server, config: watch::Receiver<Arc<AgentConfig>>) {
        tokio::join!(self.copy_each(config.clone()), self.follow_schedule(server, config));
    }

    /// Runs `backup.command` until it has succeeded for the newest backup. A reload ends any wait.
    async fn copy_each(&self, mut config: watch::Receiver<Arc<AgentConfig>>) {
        let mut failures = 0_u32;
        let mut receipt = Vec::new();
        loop {
            let command = config.borrow_and_update().backup.clone().and_then(|it| it.command);
            let result = match &command {
                Some(command) => self.copy_newest(command, &mut receipt).await,
                None => Ok(()),
            };
            let wait = if let Err(error) = &result {
                failures::notice!(error, %error, "backup.command failed");
                failures = failures.saturating_add(1);
                COPY_RETRY.delay(failures - 1)
            } else {
                failures = 0;
                if command.is_some() { POLL_INTERVAL } else { Duration::MAX }
            };
            self.0.lock().copy_error = result.err();
            if let Ok(Err(_)) = timeout(wait, config.changed()).await {
                return;
            }
        }
    }

    /// Copies the newest backup, unless the receipt in `last` or on disk shows that this is done.
    async fn copy_newest(
        &self,
        command: &Secret<String>,
        last: &mut Vec<u8>,
    ) -> Result<(), String> {
        let newest = {
            let progress = self.0.lock();
            progress.series.clone().zip(progress.newest_path.clone())
        };
        let Some((series, path)) = newest else { return Ok(()) };
        let receipt = copy::receipt(command, &path);
        if *last == receipt {
            return Ok(());
        }
        let stored = run_blocking(&series, |series| std::fs::read(series.receipt_path())).await;
        if stored.as_ref() != Ok(&receipt) {
            let mut output = String::new();
            if let Err(error) = copy::run(command, &path, copy::TIMEOUT, &mut output).await {
                // Keep the output out of the log, which every token with `agent:read` can stream.
                let save = move |it: &Series| write_private(&it.output_path(), output.as_bytes());
                let _ = run_blocking(&series, save).await;
                return Err(error);
            }
            tracing::info!(path = %path.display(), "copied a backup with backup.command");
            // Ignore an error: without the receipt, a restart only copies this backup once more.
            let saved = receipt.clone();
            let save = move |it: &Series| write_private(&it.receipt_path(), &saved);
            let _ = run_blocking(&series, save).await;
        }
        *last = receipt;
        Ok(())
    }

    /// Follows the schedule. A reload ends any wait.
    async fn follow_schedule(
        &self,
        server: &Server,
        mut config: watch::Receiver<Arc<AgentConfig>>,
    ) {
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
                        failures::notice!(error, %error, "failed to save a backup");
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
        self.open(&series).await?;
        self.check_files(&series, settings.interval).await?;
        let newest = self.0.lock().newest;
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
        tracing::info!(path = %path.display(), index, "saved a backup");
        let damaged: Vec<PathBuf> = {
            let mut progress = self.0.lock();
            progress.newest = Some(newest);
            progress.newest_path = Some(path);
            progress.integrity.damaged().map(|(path, _)| path.to_owned()).collect()
        };
        // The extra backup after a restore displaces none, so that the restore can be undone.
        let extra = if remaining.is_some() { MAX_EXTRA_BACKUPS } else { 0 };
        let retention =
            Retention { newest: settings.retain.saturating_add(extra), days: settings.retain_days };
        match run_blocking(&series, move |series| series.prune(retention, &damaged)).await {
            Err(BackupError::Storage(error)) => failures::raise!(
                warn,
                Failure::Storage,
                "backup",
                %error,
                "failed to delete an old backup"
            ),
            _ => Failure::Storage.clear("backup"),
        }
        Ok(Duration::ZERO)
    }

    /// Finds the newest intact backup, if the series has changed.
    async fn open(&self, series: &Series) -> Result<(), BackupError> {
        if self.0.lock().series.as_ref() != Some(series) {
            let found = run_blocking(series, |series| series.newest(wall_clock::now())).await?;
            let seen = Instant::now();
            let mut progress = self.0.lock();
            progress.series = Some(series.clone());
            (progress.newest, progress.newest_path) = found
                .map(|(index, age, path)| (Newest { index, seen, age_when_seen: age }, path))
                .unzip();
            progress.integrity = Integrity::default();
            progress.next_listing = None;
        }
        Ok(())
    }

    /// Checks the retained files. Makes a backup due if the newest is damaged or all have
    /// disappeared, but at most once per `interval`, because an operator's job may move every new
    /// file away.
    async fn check_files(&self, series: &Series, interval: Duration) -> Result<(), BackupError> {
        let now = Instant::now();
        if self.0.lock().next_listing.is_some_and(|next| now < next) {
            return Ok(());
        }
        let integrity = self.0.lock().integrity.clone();
        let integrity = run_blocking(series, move |series| integrity.update(series, now)).await?;
        let mut progress = self.0.lock();
        let is_lost = progress.newest_path.as_deref().is_some_and(|newest| {
            integrity.count() == 0 || integrity.damaged().any(|(path, _)| path == newest)
        });
        if is_lost && progress.next_replacement.is_none_or(|next| now >= next) {
            progress.newest = None;
            progress.newest_path = None;
            progress.next_replacement = now.checked_add(interval);
        }
        progress.integrity = integrity;
        progress.next_listing = Instant::now().checked_add(LISTING_INTERVAL);
        Ok(())
    }
}

async fn run_blocking<T: Send + 'static>(
    series: &Series,
    work: impl FnOnce(&Series) -> io::Result<T> + Send + 'static,
) -> Result<T, BackupError> {
    let owned = series.clone();
    let result = tokio::task::spawn_blocking(move || work(&owned)).await;
    let result = result.unwrap_or_else(|error| Err(error.into()));
    result.map_err(|error| BackupError::Storage(series.explain(&error)))
}
