//! Polling with a timeout. Tests use this module instead of sleeping.

use std::time::{Duration, Instant};

/// Default timeout for operations that are normally fast. It is long enough for a slow, busy
/// machine, so it elapses only when a test fails.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(300);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Retries `attempt` until it succeeds. If the timeout elapses first, returns the error of the last
/// attempt.
pub fn until<T, E>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let deadline = Instant::now() + timeout;
    loop {
        match attempt() {
            Ok(value) => return Ok(value),
            Err(error) if Instant::now() >= deadline => return Err(error),
            Err(_) => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

/// Calls `step` at the polling interval for as long as it returns `true`.
pub fn repeat_while(mut step: impl FnMut() -> bool) {
    while step() {
        std::thread::sleep(POLL_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retries_until_success() {
        let mut remaining = 3;
        let outcome = until(Duration::from_secs(30), || {
            remaining -= 1;
            if remaining == 0 { Ok("done") } else { Err(remaining) }
        });
        assert_eq!(outcome, Ok("done"));
    }

    #[test]
    fn returns_last_error_on_timeout() {
        assert_eq!(until(Duration::ZERO, || Err::<(), _>("not yet")), Err("not yet"));
    }
}
