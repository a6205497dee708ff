//! A rate limiter for warnings that the other end of a connection can provoke.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(crate) struct LogLimiter {
    next_allowed: Mutex<Option<Instant>>,
}

impl LogLimiter {
    /// Logs `message` as a warning, or at debug level if a warning was logged recently.
    pub(crate) fn warn(&self, message: std::fmt::Arguments<'_>) {
        if self.allows(Instant::now()) {
            tracing::warn!(target: "rpc", "{message}");
        } else {
            tracing::debug!(target: "rpc", "{message}");
        }
    }

    fn allows(&self, now: Instant) -> bool {
        let mut next_allowed = self.next_allowed.lock();
        let is_allowed = next_allowed.is_none_or(|next| now >= next);
        if is_allowed {
            *next_allowed = Some(now + INTERVAL);
        }
        is_allowed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn allows_one_warning_per_interval() {
        let (limiter, start) = (LogLimiter::default(), Instant::now());
        let allowed = [0, 1, 9, 10, 11].map(|s| limiter.allows(start + Duration::from_secs(s)));
        assert_eq!(allowed, [true, false, false, true, false]);
    }
}
