//! Enforces `limits.request_limits` with one token bucket for the reads of all clients and one for
//! their writes. The agent's own work, such as anti-entropy, is never limited.

use std::sync::{
    Arc,
    atomic::{AtomicBool, Ordering::Relaxed},
};

use config::{RequestLimitMode, RequestLimits};
use metrics::{Metrics, Series};
use parking_lot::{Mutex, MutexGuard};
use throttle::TokenBucket;
use tokio::time::Instant;

/// Bucket capacity, in seconds' worth of tokens, as in Consul.
const BURST_SECONDS: f64 = 10.0;

/// A request that counts against a limit, with the name of its RPC in Consul.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rpc {
    /// A read request, limited by `read_rate`.
    Read(&'static str),
    /// A write request, limited by `write_rate`.
    Write(&'static str),
}

/// Error for a request that exceeds an enforced rate limit. Clients match on the part of the
/// message before the semicolon.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RateLimited {
    /// The read limit was exceeded. The client may retry against another server.
    #[error(
        "rate limit exceeded, try again later or against a different server; the limit is limits.request_limits.read_rate"
    )]
    Read,
    /// The write limit was exceeded. Only the leader serves writes, so the client must retry later.
    #[error(
        "rate limit exceeded for operation that can only be performed by the leader, try again later; the limit is limits.request_limits.write_rate"
    )]
    Write,
}

/// The global request rate limiter. Clones share their buckets.
#[derive(Clone, Debug)]
pub struct RateLimiter {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    metrics: Arc<Metrics>,
    /// `false` while the mode is `disabled`, so that requests can skip taking the lock.
    is_enabled: AtomicBool,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    is_enforced: bool,
    /// Token bucket for reads; `None` if reads are unlimited.
    reads: Option<TokenBucket>,
    writes: Option<TokenBucket>,
    rejected_at: Option<Instant>,
}

impl RateLimiter {
    pub(crate) fn new(metrics: Arc<Metrics>, limits: RequestLimits) -> Self {
        let shared =
            Shared { metrics, is_enabled: AtomicBool::new(false), state: Mutex::default() };
        let limiter = Self { shared: Arc::new(shared) };
        limiter.reload(limits);
        limiter
    }

    /// Applies new settings. A bucket whose rate is unchanged keeps its remaining tokens.
    pub(crate) fn reload(&self, limits: RequestLimits) {
        let next = |old: Option<TokenBucket>, rate: Option<f64>| {
            let rate = rate?;
            let unchanged = old.filter(|old| old.rate().total_cmp(&rate).is_eq());
            Some(unchanged.unwrap_or_else(|| full_bucket(rate, Instant::now())))
        };
        let mut state = self.state();
        *state = State {
            is_enforced: limits.mode == RequestLimitMode::Enforcing,
            reads: next(state.reads, limits.read_rate),
            writes: next(state.writes, limits.write_rate),
            rejected_at: state.rejected_at,
        };
        self.shared.is_enabled.store(limits.mode != RequestLimitMode::Disabled, Relaxed);
    }

    /// Returns `true` unless the mode is `disabled`.
    pub fn is_enabled(&self) -> bool {
        self.shared.is_enabled.load(Relaxed)
    }

    /// Counts a request against its limit. A request over the limit is logged and recorded in the
    /// metrics.
    ///
    /// # Errors
    /// Fails if the request is over the limit and the mode is `enforcing`.
    pub fn admit(&self, rpc: Rpc) -> Result<(), RateLimited> {
        if !self.is_enabled() {
            return Ok(());
        }
        let mut state = self.state();
        let is_enforced = state.is_enforced;
        let (name, bucket, error) = match rpc {
            Rpc::Read(name) => (name, &mut state.reads, RateLimited::Read),
            Rpc::Write(name) => (name, &mut state.writes, RateLimited::Write),
        };
        if bucket.as_mut().is_none_or(|bucket| bucket.try_take(Instant::now())) {
            return Ok(());
        }
        if is_enforced {
            state.rejected_at = Some(Instant::now());
        }
        drop(state);
        let limit = match (error, is_enforced) {
            (RateLimited::Read, true) => "global/read enforcing",
            (RateLimited::Read, false) => "global/read permissive",
            (RateLimited::Write, true) => "global/write enforcing",
            (RateLimited::Write, false) => "global/write permissive",
        };
        tracing::debug!(
            rpc = name,
            limit_type = limit.split(' ').next(),
            limit_enforced = is_enforced,
            "RPC exceeded allowed rate limit"
        );
        self.shared.metrics.count(Series::rate_limit(limit, name));
        if is_enforced { Err(error) } else { Ok(()) }
    }

    /// Returns the whole seconds since a request was last rejected.
    pub(crate) fn seconds_since_rejection(&self) -> Option<u64> {
        self.state().rejected_at.map(|at| Instant::now().duration_since(at).as_secs())
    }

    /// Returns the rates in effect, each as `read_rate = 100`.
    pub(crate) fn settings(&self) -> Vec<String> {
        let state = self.state();
        let buckets = [("read_rate", state.reads), ("write_rate", state.writes)];
        drop(state);
        buckets
            .into_iter()
            .filter_map(|(key, it)| Some(format!("{key} = {}", it?.rate())))
            .collect()
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.shared.state.lock()
    }
}

fn full_bucket(rate: f64, now: Instant) -> TokenBucket {
    // Without the minimum of one token, a rate below 1 would admit no requests.
    let capacity = if rate > 0.0 { (rate.floor() * BURST_SECONDS).max(1.0) } else { 0.0 };
    TokenBucket::full(rate, capacity, now)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Returns how many of 200 requests are admitted at each of `times`, in seconds.
    fn count_admitted<const N: usize>(rate: f64, times: [u64; N]) -> [usize; N] {
        let start = Instant::now();
        let mut bucket = full_bucket(rate, start);
        times.map(|seconds| {
            (0..200).filter(|_| bucket.try_take(start + Duration::from_secs(seconds))).count()
        })
    }

    #[test]
    fn a_bucket_holds_ten_seconds_and_refills_at_its_rate() {
        assert_eq!(count_admitted(5.0, [0, 0, 1, 3, 3_600]), [50, 0, 5, 10, 50]);
        assert_eq!(count_admitted(0.5, [0, 1, 2, 60]), [1, 0, 1, 1]);
        assert_eq!(count_admitted(0.0, [0, 60]), [0, 0]);
        assert_eq!(count_admitted(f64::MAX, [0, 60]), [200, 200]);
    }

    #[tokio::test(start_paused = true)]
    async fn remembers_only_enforced_rejections() {
        let limits = |mode| RequestLimits { mode, read_rate: None, write_rate: Some(0.0) };
        let limiter = RateLimiter::new(Arc::default(), limits(RequestLimitMode::Permissive));
        assert_eq!(limiter.admit(Rpc::Write("KVS.Apply")), Ok(()));
        assert_eq!(limiter.seconds_since_rejection(), None);
        limiter.reload(limits(RequestLimitMode::Enforcing));
        assert_eq!(limiter.admit(Rpc::Write("KVS.Apply")), Err(RateLimited::Write));
        assert_eq!(limiter.seconds_since_rejection(), Some(0));
        assert_eq!(limiter.settings(), ["write_rate = 0"]);
    }
}
