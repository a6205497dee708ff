//! A rate limiter for warnings that the other end of a connection can provoke.

use failures::Failure;
use throttle::LogThrottle;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct LogLimiter(LogThrottle<10>);

impl LogLimiter {
    /// Logs `message` as a warning, or at debug level if a warning was logged recently.
    pub(crate) fn warn(&self, message: std::fmt::Arguments<'_>) {
        self.warn_as(Some(Failure::Rpc), message);
    }

    /// Like [`Self::warn`], with the failure that the warning raises.
    pub(crate) fn warn_as(&self, failure: Option<Failure>, message: std::fmt::Arguments<'_>) {
        if self.0.admit(Instant::now()).is_some() {
            failures::raise!(warn, target: "rpc", failure, "", "{message}");
        } else {
            tracing::debug!(target: "rpc", "{message}");
        }
    }
}
