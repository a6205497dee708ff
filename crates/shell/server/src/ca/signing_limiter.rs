//! Rate limiter for leaf signing. After a root rotation all agents request new certificates, which
//! would otherwise saturate the leader.
//!
//! The partitions take turns. Each has a queue, and only the head of a queue competes for the
//! cluster's limit, in order of arrival. No capacity is reserved, so one partition can use all.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use model::{Str, connect::SigningLimit};
use parking_lot::Mutex;
use raft::rt::{
    self, Instant,
    channel::{OwnedSemaphorePermit, Semaphore},
};

use crate::RpcError;

/// Maximum time to wait for a signing permit. An agent whose request times out retries later.
const ACQUIRE_TIMEOUT: Duration = Duration::from_millis(500);
/// Maximum time to wait for a time slot behind other partitions. Without the longer wait, a
/// partition that asks more often would get every slot of a low rate.
const TURN_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum time between two warnings. `consul doctor` reports them while they repeat.
const WARNING_INTERVAL: Duration = Duration::from_secs(2);

/// Limits leaf signing by rate or by concurrency.
#[derive(Debug, Default)]
pub(crate) struct SigningLimiter {
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    last_slot: Option<Slot>,
    /// The concurrency limit and its semaphore.
    semaphore: Option<(u32, Arc<Semaphore>)>,
    /// The queue of each partition. Each waiting request holds a reference, and the head also holds
    /// the only permit.
    queues: BTreeMap<Str, Arc<Semaphore>>,
    rejections: Rejections,
}

/// The time of a signature under a rate limit.
#[derive(Debug)]
struct Slot {
    at: Instant,
    rate: f64,
    partition: Str,
}

/// The requests that were rejected since the last warning.
#[derive(Debug, Default)]
struct Rejections {
    by_partition: BTreeMap<Str, u64>,
    next_warning: Option<Instant>,
}

/// A permit to sign one certificate, released on drop.
#[derive(Debug)]
pub(crate) struct SigningPermit(
    #[allow(dead_code, reason = "held until dropped")] Option<OwnedSemaphorePermit>,
);

impl SigningLimiter {
    /// Waits for a permit to sign a certificate of `partition`.
    ///
    /// # Errors
    /// [`RpcError::RateLimited`] with Consul's message if the wait would be too long.
    pub(crate) async fn acquire(
        &self,
        limit: SigningLimit,
        partition: &Str,
    ) -> Result<SigningPermit, RpcError> {
        let permit = match limit {
            SigningLimit::None => Some(SigningPermit(None)),
            SigningLimit::PerSecond(rate) => self.wait_for_slot(rate, partition).await,
            SigningLimit::Concurrent(permits) => self.wait_for_permit(permits, partition).await,
        };
        permit.ok_or_else(|| {
            let largest = self.state.lock().rejections.record(partition, rt::now());
            if let Some(largest) = largest {
                let setting = match limit {
                    SigningLimit::Concurrent(_) => "CSRMaxConcurrent",
                    _ => "CSRMaxPerSecond",
                };
                tracing::warn!(
                    "certificate requests exceed the signing limit and are rejected, most of them \
                     in the partition {largest:?}; request fewer there, or raise {setting} with \
                     consul connect ca set-config"
                );
            }
            RpcError::RateLimited("Rate limit reached, try again later".to_owned())
        })
    }

    async fn wait_for_slot(&self, rate: f64, partition: &Str) -> Option<SigningPermit> {
        let arrival = rt::now();
        let (queue, waiting) = self.state.lock().join_queue(partition);
        // Reject at once what cannot be served in time, which also bounds the queue.
        if waiting as f64 > rate * ACQUIRE_TIMEOUT.as_secs_f64() {
            return None;
        }
        let _head = rt::timeout_at(arrival + ACQUIRE_TIMEOUT, queue.acquire()).await.ok()?.ok()?;
        let slot = self.state.lock().reserve(arrival, rate, partition)?;
        // Even a timer that is already due can take a millisecond, which would cap a high rate.
        if slot > rt::now() {
            rt::sleep_until(slot).await;
        }
        Some(SigningPermit(None))
    }

    async fn wait_for_permit(&self, permits: u32, partition: &Str) -> Option<SigningPermit> {
        let deadline = rt::now() + ACQUIRE_TIMEOUT;
        let (queue, _) = self.state.lock().join_queue(partition);
        let _head = rt::timeout_at(deadline, queue.acquire()).await.ok()?.ok()?;
        let semaphore = self.state.lock().semaphore(permits);
        let permit = rt::timeout_at(deadline, semaphore.acquire_owned()).await.ok()?.ok()?;
        Some(SigningPermit(Some(permit)))
    }
}

impl State {
    /// Returns the partition's queue, and the number of requests that were already in it.
    fn join_queue(&mut self, partition: &Str) -> (Arc<Semaphore>, usize) {
        self.queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        let queue = self.queues.entry(partition.clone());
        let queue = queue.or_insert_with(|| Arc::new(Semaphore::new(1)));
        let waiting = Arc::strong_count(queue) - 1;
        (Arc::clone(queue), waiting)
    }

    /// Reserves the next time slot for a request. Returns `None` if it is too long after `arrival`.
    fn reserve(&mut self, arrival: Instant, rate: f64, partition: &Str) -> Option<Instant> {
        // Cap the interval at one day for rates near zero.
        let interval = Duration::try_from_secs_f64(1.0 / rate).unwrap_or(Duration::MAX);
        let interval = interval.min(Duration::from_secs(86_400));
        // Ignore a slot that was reserved at a different rate, so that a change applies at once.
        let last = self.last_slot.as_ref().filter(|last| last.rate.total_cmp(&rate).is_eq());
        let at = last.map_or(arrival, |last| arrival.max(last.at + interval));
        let follows_other = last.is_some_and(|last| last.partition != *partition);
        let timeout = if follows_other { TURN_TIMEOUT } else { ACQUIRE_TIMEOUT };
        if at > arrival + timeout {
            return None;
        }
        self.last_slot = Some(Slot { at, rate, partition: partition.clone() });
        Some(at)
    }

    fn semaphore(&mut self, permits: u32) -> Arc<Semaphore> {
        match &self.semaphore {
            Some((current, semaphore)) if *current == permits => Arc::clone(semaphore),
            _ => {
                let semaphore = Arc::new(Semaphore::new(permits as usize));
                self.semaphore = Some((permits, Arc::clone(&semaphore)));
                semaphore
            }
        }
    }
}

impl Rejections {
    /// Counts a rejection. If a warning is due, returns the partition with the most.
    fn record(&mut self, partition: &Str, now: Instant) -> Option<Str> {
        // Forget the end of an earlier overload, which another partition may have caused.
        if self.next_warning.is_some_and(|due| now > due + WARNING_INTERVAL) {
            self.by_partition.clear();
        }
        *self.by_partition.entry(partition.clone()).or_default() += 1;
        if self.next_warning.is_some_and(|due| now < due) {
            return None;
        }
        self.next_warning = Some(now + WARNING_INTERVAL);
        let counts = std::mem::take(&mut self.by_partition);
        counts.into_iter().max_by_key(|(_, count)| *count).map(|(partition, _)| partition)
    }
}

#[cfg(test)]
mod tests {
    use futures_util::future::join_all;

    use super::*;

    async fn acquire(
        limiter: &SigningLimiter,
        limit: SigningLimit,
    ) -> Result<SigningPermit, RpcError> {
        limiter.acquire(limit, &"default".into()).await
    }

    /// Sends `per_second` requests for ten seconds, each of which signs for 100 ms. Returns the
    /// number that were served.
    async fn served(
        limiter: &SigningLimiter,
        limit: SigningLimit,
        partition: &str,
        per_second: f64,
    ) -> usize {
        let requests = (1..=(per_second * 10.0) as u32).map(|number| async move {
            rt::sleep(Duration::from_secs_f64(f64::from(number) / per_second)).await;
            let permit = limiter.acquire(limit, &partition.into()).await;
            rt::sleep(Duration::from_millis(100)).await;
            permit.is_ok()
        });
        join_all(requests).await.into_iter().filter(|is_served| *is_served).count()
    }

    #[tokio::test(start_paused = true)]
    async fn spaces_permits_and_rejects_long_waits() {
        let limiter = SigningLimiter::default();
        let start = rt::now();
        let request = || acquire(&limiter, SigningLimit::PerSecond(4.0));
        for n in 0..3 {
            request().await.unwrap();
            assert_eq!(rt::now() - start, Duration::from_millis(250 * n));
        }
        // Three more concurrent requests need to wait 250, 500 and 750 ms, so the third exceeds the
        // timeout.
        let results = tokio::join!(request(), request(), request());
        assert!(results.0.is_ok() && results.1.is_ok());
        let error = results.2.unwrap_err().to_string();
        assert_eq!(error, "Rate limit reached, try again later");
    }

    #[tokio::test(start_paused = true)]
    async fn rate_change_applies_immediately() {
        let limiter = SigningLimiter::default();
        let slow = SigningLimit::PerSecond(0.001);
        acquire(&limiter, slow).await.unwrap();
        assert!(matches!(acquire(&limiter, slow).await, Err(RpcError::RateLimited(_))));
        acquire(&limiter, SigningLimit::PerSecond(50.0)).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn dropping_permit_frees_slot() {
        let limiter = SigningLimiter::default();
        let limit = SigningLimit::Concurrent(1);
        let permit = acquire(&limiter, limit).await.unwrap();
        assert!(matches!(acquire(&limiter, limit).await, Err(RpcError::RateLimited(_))));
        drop(permit);
        acquire(&limiter, limit).await.unwrap();
        let _all = acquire(&limiter, SigningLimit::None).await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn flood_of_one_partition_gets_only_what_another_leaves() {
        // The limit, the quiet partition's rate, and the signatures that fit into the test.
        for (limit, quiet_rate, capacity) in [
            (SigningLimit::PerSecond(50.0), 20.0, 500..=530),
            (SigningLimit::PerSecond(3.0), 1.0, 30..=34),
            (SigningLimit::PerSecond(1.0), 0.4, 10..=13),
            (SigningLimit::Concurrent(2), 5.0, 200..=214),
        ] {
            for quiet_rate in [0.0, quiet_rate] {
                let limiter = SigningLimiter::default();
                let (busy, quiet) = tokio::join!(
                    served(&limiter, limit, "batch", 200.0),
                    served(&limiter, limit, "shop", quiet_rate)
                );
                assert_eq!(quiet, (quiet_rate * 10.0) as usize, "{limit:?}");
                assert!(capacity.contains(&(busy + quiet)), "{limit:?}: {busy} + {quiet}");
                assert_eq!(limiter.state.lock().join_queue(&"batch".into()).1, 0);
                assert_eq!(limiter.state.lock().queues.len(), 1);
            }
        }
    }

    #[tokio::test(start_paused = true)]
    async fn rate_above_the_resolution_of_timers_is_reached() {
        let limiter = SigningLimiter::default();
        let requests = (0..2_000).map(|_| acquire(&limiter, SigningLimit::PerSecond(5_000.0)));
        assert!(join_all(requests).await.iter().all(Result::is_ok));
    }

    #[tokio::test(start_paused = true)]
    async fn warning_names_the_partition_with_the_most_recent_rejections() {
        let mut rejections = Rejections::default();
        let start = rt::now();
        let events = [(0, "a"), (1, "b"), (1, "b"), (2, "a"), (3, "b"), (3, "b"), (60, "c")];
        let named = events.into_iter().filter_map(|(seconds, partition)| {
            rejections.record(&partition.into(), start + Duration::from_secs(seconds))
        });
        assert_eq!(named.collect::<Vec<_>>().join(" "), "a b c");
    }
}
