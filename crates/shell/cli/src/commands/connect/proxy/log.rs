//! Logging setup for the proxy, which writes to stderr.

use std::io;

use config::LogLevel;
use log_lines::OutputLayer;
use tracing::level_filters::LevelFilter;
use tracing_subscriber::{Layer, layer::SubscriberExt, util::SubscriberInitExt};

use crate::report::{Failure, ResultExt};

/// Installs the global log subscriber.
pub(super) fn init(level: &str, json: bool) -> Result<(), Failure> {
    let level = match level.parse().context("Invalid -log-level")? {
        LogLevel::Trace => LevelFilter::TRACE,
        LogLevel::Debug => LevelFilter::DEBUG,
        LogLevel::Info => LevelFilter::INFO,
        LogLevel::Warn => LevelFilter::WARN,
        LogLevel::Error => LevelFilter::ERROR,
    };
    let output = OutputLayer::new(json, Vec::new()).with_console(io::stderr());
    tracing_subscriber::registry()
        .with(output.with_filter(level))
        .try_init()
        .context("Error initializing logging")
}
