//! Rate limiter for leaf signing. After a root rotation all agents request new certificates, which
//! would otherwise saturate the leader.

use std::{sync::Arc, time::Duration};

use model::connect::SigningLimit;
use parking_lot::Mutex;
use raft::rt::{
    self, Instant,
    channel::{OwnedSemaphorePermit, Semaphore},
};

use crate::RpcError;

/// Maximum time to wait for a signing permit. An agent whose request times out retries later.
const ACQUIRE_TIMEOUT: Duration = Duration::from_millis(500);

/// Limits leaf signing by rate or by concurrency.
#[derive(Debug, Default)]
pub(crate) struct SigningLimiter {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    /// Earliest time of the next signature, and the rate used to compute it.
    next: Option<(Instant, f64)>,
    /// The concurrency limit and its semaphore.
    semaphore: Option<(u32, Arc<Semaphore>)>,
}

/// A permit to sign one certificate, released on drop.
#[derive(Debug)]
pub(crate) struct SigningPermit(
    #[allow(dead_code, reason = "held until dropped")] Option<OwnedSemaphorePermit>,
);

impl SigningLimiter {
    /// Waits for a signing permit.
    ///
    /// # Errors
    /// [`RpcError::RateLimited`] with Consul's message if the wait would exceed 500 ms.
    pub(crate) async fn acquire(&self, limit: SigningLimit) -> Result<SigningPermit, RpcError> {
        let rate_limited =
            || RpcError::RateLimited("Rate limit reached, try again later".to_owned());
        match limit {
            SigningLimit::None => Ok(SigningPermit(None)),
            SigningLimit::PerSecond(rate) => {
                let slot = self.reserve(rt::now(), rate).ok_or_else(rate_limited)?;
                rt::sleep_until(slot).await;
                Ok(SigningPermit(None))
            }
            SigningLimit::Concurrent(max_concurrent) => {
                let permit = self.semaphore(max_concurrent).acquire_owned();
                let permit = rt::timeout_at(rt::now() + ACQUIRE_TIMEOUT, permit).await;
                permit
                    .map_err(|_| rate_limited())?
                    .map(|permit| SigningPermit(Some(permit)))
                    .map_err(|_| rate_limited())
            }
        }
    }

    /// Reserves the next signing time slot. Returns `None` if the slot is more than
    /// [`ACQUIRE_TIMEOUT`] away.
    fn reserve(&self, now: Instant, rate: f64) -> Option<Instant> {
        let mut state = self.state.lock();
        // Ignore a slot that was reserved at a different rate, because it could be up to a day in
        // the future.
        let next = state.next.filter(|(_, reserved_rate)| reserved_rate.total_cmp(&rate).is_eq());
        let slot = next.map_or(now, |(next, _)| next.max(now));
        if slot > now + ACQUIRE_TIMEOUT {
            return None;
        }
        // Cap the interval at one day for rates near zero.
        let interval = Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::MAX);
        state.next = Some((slot + interval.min(Duration::from_secs(86_400)), rate));
        Some(slot)
    }

    fn semaphore(&self, permits: u32) -> Arc<Semaphore> {
        let mut state = self.state.lock();
        match &state.semaphore {
            Some((current, semaphore)) if *current == permits => Arc::clone(semaphore),
            _ => {
                let semaphore = Arc::new(Semaphore::new(permits as usize));
                state.semaphore = Some((permits, Arc::clone(&semaphore)));
                semaphore
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn spaces_permits_and_rejects_long_waits() {
        let (limiter, start) = (SigningLimiter::default(), rt::now());
        let limit = SigningLimit::PerSecond(4.0);
        for n in 0..3 {
            limiter.acquire(limit).await.unwrap();
            assert_eq!(rt::now() - start, Duration::from_millis(250 * n));
        }
        // Three more concurrent requests need to wait 250, 500 and 750 ms, so the third exceeds the
        // timeout.
        let results =
            tokio::join!(limiter.acquire(limit), limiter.acquire(limit), limiter.acquire(limit));
        assert!(results.0.is_ok() && results.1.is_ok());
        let error = results.2.unwrap_err().to_string();
        assert_eq!(error, "Rate limit reached, try again later");
    }

    #[tokio::test(start_paused = true)]
    async fn rate_change_applies_immediately() {
        let limiter = SigningLimiter::default();
        let slow = SigningLimit::PerSecond(0.001);
        limiter.acquire(slow).await.unwrap();
        assert!(matches!(limiter.acquire(slow).await, Err(RpcError::RateLimited(_))));
        limiter.acquire(SigningLimit::PerSecond(50.0)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn dropping_permit_frees_slot() {
        let limiter = SigningLimiter::default();
        let limit = SigningLimit::Concurrent(1);
        let permit = limiter.acquire(limit).await.unwrap();
        assert!(matches!(limiter.acquire(limit).await, Err(RpcError::RateLimited(_))));
        drop(permit);
        limiter.acquire(limit).await.unwrap();
        let _all = limiter.acquire(SigningLimit::None).await.unwrap();
    }
}
