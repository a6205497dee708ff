//! The log: standard output and, if wanted, a file, as text or JSON lines; and
//! whoever follows it over the HTTP API.

use std::io;

use crate::{
    log_monitor::{Followers, Wanted},
    noisy_crates::{QUIET, RAFT},
};
use agent::{LogFeed, LogFile};
use config::{LogConfig, LogLevel};
use log_lines::Output;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{
    Layer, Registry, filter::Targets, layer::SubscriberExt, reload, util::SubscriberInitExt,
};

/// The log cannot be written where it should.
#[derive(Debug, thiserror::Error)]
#[error("log_file {path}: {cause}")]
pub(crate) struct LogError {
    path: String,
    cause: io::Error,
}

/// The process's log.
#[derive(Debug)]
pub(crate) struct Log {
    /// The log as those who follow it over the HTTP API get it.
    pub(crate) feed: LogFeed,
    filter: reload::Handle<Targets, Registry>,
}

impl Log {
    /// What is less important than `level` is left out from now on.
    pub(crate) fn set_level(&self, level: LogLevel) {
        // It fails only when there is no log any more.
        let _ = self.filter.reload(filter(level));
    }
}

/// Starts logging for the whole process.
///
/// # Errors
/// When the log file cannot be opened.
pub(crate) fn start(config: &LogConfig) -> Result<Log, LogError> {
    let file = match &config.file {
        None => None,
        Some(file) => Some(
            LogFile::open(file.clone())
                .map_err(|cause| LogError { path: file.path.display().to_string(), cause })?,
        ),
    };
    let mut places: Vec<Box<dyn io::Write + Send>> = vec![Box::new(io::stdout())];
    places.extend(file.map(|file| Box::new(file) as Box<dyn io::Write + Send>));
    let output = Output::new(config.json, places);
    let (filter, handle) = reload::Layer::new(filter(config.level));
    let feed = LogFeed::default();
    let followers = Followers(feed.clone()).with_filter(Wanted(feed.clone()));
    tracing_subscriber::registry().with(output.with_filter(filter)).with(followers).init();
    Ok(Log { feed, filter: handle })
}

fn filter(level: LogLevel) -> Targets {
    let level = match level {
        LogLevel::Trace => LevelFilter::TRACE,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
    };
    let quiet = QUIET.map(|name| (name, level.min(LevelFilter::WARN)));
    Targets::new()
        .with_default(level)
        .with_targets(quiet)
        .with_target(RAFT, level.min(LevelFilter::ERROR))
}
