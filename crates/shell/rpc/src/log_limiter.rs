//! A rate limiter for warnings that the other end of a connection can provoke.

use throttle::LogThrottle;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub(crate) struct LogLimiter(LogThrottle<10>);

impl LogLimiter {
    /// Logs `message` as a warning, or at debug level if a warning was logged recently.
    pub(crate) fn warn(&self, message: std::fmt::Arguments<'_>) {
        self.warn_as("failure.rpc", message);
    }

    /// Like [`Self::warn`], with the code under which `consul doctor` reports the message.
    pub(crate) fn warn_as(&self, code: &str, message: std::fmt::Arguments<'_>) {
        if self.0.admit(Instant::now()).is_some() {
            tracing::warn!(target: "rpc", { doctor.code = code }, "{message}");
        } else {
            tracing::debug!(target: "rpc", "{message}");
        }
    }
}
