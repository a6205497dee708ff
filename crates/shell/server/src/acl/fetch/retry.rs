//! Retry policies for outgoing HTTP requests.

use std::time::Duration;

use http::{StatusCode, header::RETRY_AFTER};
use throttle::Backoff;

use super::FetchResponse;

/// Maximum number of retries of one request.
const MAX_RETRIES: u32 = 10;
/// Maximum time from the first attempt to the start of a retry. The limit exists because a client
/// is waiting for its login to complete.
const MAX_ELAPSED: Duration = Duration::from_secs(30);
/// The delay before a retry, unless the response has a `Retry-After` header.
const BACKOFF: Backoff = Backoff { initial: Duration::from_millis(500), max: Duration::MAX };

/// A retry policy. Status 429 and 5xx other than 501 count as transient.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RetryPolicy {
    Never,
    /// Retries up to this many times after a transient status or a connection failure.
    Times(u32),
    /// Retries only after a transient status with `Retry-After`, as Kubernetes clients do.
    OnRetryAfter,
}

impl RetryPolicy {
    /// Returns the delay before the next attempt, after `retries` retries; `None` to give up.
    pub(super) fn delay(
        self,
        retries: u32,
        elapsed: Duration,
        response: Option<&FetchResponse>,
    ) -> Option<Duration> {
        let is_transient = response.map(|response| response.status).is_none_or(|status| {
            status == StatusCode::TOO_MANY_REQUESTS
                || status.is_server_error() && status != StatusCode::NOT_IMPLEMENTED
        });
        if !is_transient || retries >= MAX_RETRIES {
            return None;
        }
        let requested_delay = response.and_then(retry_after);
        let delay = match self {
            Self::Times(limit) if retries < limit => {
                requested_delay.unwrap_or_else(|| BACKOFF.delay(retries))
            }
            Self::OnRetryAfter => requested_delay?,
            Self::Times(_) | Self::Never => return None,
        };
        (elapsed.saturating_add(delay) <= MAX_ELAPSED).then_some(delay)
    }
}

fn retry_after(response: &FetchResponse) -> Option<Duration> {
    let seconds = response.headers.get(RETRY_AFTER)?.to_str().ok()?.trim().parse().ok()?;
    Some(Duration::from_secs(seconds))
}
