//! Logging setup: text or JSON lines to stdout, a file and syslog, plus the feed for
//! `/v1/agent/monitor`.

use std::io;

use crate::{
    log_monitor::{MonitorFilter, MonitorLayer},
    noisy_crates::{RAFT_CRATE, WARN_ONLY_CRATES},
};
use agent::{LogFeed, LogFile, LoggedFailures};
use config::{LogConfig, LogLevel};
use log_lines::{OutputLayer, Syslog};
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{
    Layer, Registry,
    filter::Targets,
    layer::{Context, SubscriberExt},
    reload,
    util::SubscriberInitExt,
};

const SYSLOG_SOCKETS: [&str; 3] = ["/dev/log", "/var/run/syslog", "/var/run/log"];

/// An error from opening the log file.
#[derive(Debug, thiserror::Error)]
#[error("log_file {path}: {cause}")]
pub(crate) struct LogError {
    path: String,
    cause: io::Error,
}

/// Handle to the process's logger.
#[derive(Debug)]
pub(crate) struct LogHandle {
    /// Event feed for `/v1/agent/monitor` subscribers.
    pub(crate) feed: LogFeed,
    filter: reload::Handle<Targets, Registry>,
}

impl LogHandle {
    /// Sets the minimum level that is logged.
    pub(crate) fn set_level(&self, level: LogLevel) {
        // Reloading the filter fails only if the global subscriber has been dropped.
        let _ = self.filter.reload(targets_for_level(level));
    }
}

/// A layer that records warnings and errors for `consul doctor`.
struct FailureLayer(LoggedFailures);

impl<S: tracing::Subscriber> Layer<S> for FailureLayer {
    fn on_event(&self, event: &tracing::Event<'_>, _: Context<'_, S>) {
        self.0.observe(event);
    }
}

/// Installs the global log subscriber.
///
/// # Errors
/// Fails if the log file cannot be opened.
pub(crate) fn init(config: &LogConfig) -> Result<LogHandle, LogError> {
    let file = match &config.file {
        None => None,
        Some(file) => Some(
            LogFile::open(file.clone())
                .map_err(|cause| LogError { path: file.path.display().to_string(), cause })?,
        ),
    };
    let file = file.map(|file| Box::new(file) as Box<dyn io::Write + Send>);
    let sockets = SYSLOG_SOCKETS.map(Into::into).into();
    let mut syslog = config.syslog_facility.map(|facility| Syslog::new(sockets, facility));
    let lacks_syslog = syslog.as_mut().is_some_and(|syslog| !syslog.connect());
    let output = OutputLayer::new(config.json, Vec::from_iter(file))
        .with_console(io::stdout())
        .with_syslog(syslog);
    let (filter, handle) = reload::Layer::new(targets_for_level(config.level));
    let feed = LogFeed::default();
    let monitor = MonitorLayer(feed.clone()).with_filter(MonitorFilter(feed.clone()));
    // A diagnosis reads the state of Raft itself, and needs none of that crate's messages.
    let failures = targets_for_level(LogLevel::Warn)
        .with_target(RAFT_CRATE, LevelFilter::OFF)
        .with_target(LoggedFailures::CLEARED, LevelFilter::INFO);
    let failures = FailureLayer(feed.failures().clone()).with_filter(failures);
    tracing_subscriber::registry()
        .with(output.with_filter(filter))
        .with(monitor)
        .with(failures)
        .init();
    if lacks_syslog {
        tracing::warn!("enable_syslog: cannot connect to /dev/log; start the syslog daemon");
    }
    Ok(LogHandle { feed, filter: handle })
}

fn targets_for_level(level: LogLevel) -> Targets {
    let level = match level {
        LogLevel::Trace => LevelFilter::TRACE,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
    };
    let capped_targets = WARN_ONLY_CRATES.map(|name| (name, level.min(LevelFilter::WARN)));
    Targets::new()
        .with_default(level)
        .with_targets(capped_targets)
        .with_target(LoggedFailures::CLEARED, LevelFilter::OFF)
        .with_target(RAFT_CRATE, level.min(LevelFilter::ERROR))
}
