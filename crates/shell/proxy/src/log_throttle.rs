//! Rate limiting for warnings that remote clients can trigger. Each category is logged at most once
//! per second, so that clients cannot fill the disk with log output.

use std::{fmt, time::Instant};

use throttle::LogThrottle;

/// A rate limiter for one category of warning.
#[derive(Debug, Default)]
pub(crate) struct ThrottledLog(LogThrottle<1>);

impl ThrottledLog {
    /// Like [`Self::warn`], for an event that also occurs in normal operation.
    pub(crate) fn info(&self, text: fmt::Arguments<'_>) {
        if self.0.admit(Instant::now()).is_some() {
            tracing::info!("{text}");
        }
    }

    /// Logs a warning, unless this category has already logged one within the last second.
    pub(crate) fn warn(&self, text: fmt::Arguments<'_>) {
        match self.0.admit(Instant::now()) {
            Some(0) => tracing::warn!("{text}"),
            Some(suppressed) => tracing::warn!("{text} ({suppressed} similar messages suppressed)"),
            None => {}
        }
    }
}
