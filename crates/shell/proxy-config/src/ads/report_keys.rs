//! Authorizes Envoy's reports, and passes each to the xDS stream whose key it has.
//!
//! Envoy receives the key only after its token was accepted, and the key ends with the stream.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use metrics::{CacheSize, Metrics};
use model::Secret;
use parking_lot::Mutex;
use throttle::TokenBucket;
use tokio::{
    sync::{Semaphore, mpsc},
    time::Instant,
};
use tonic::Status;
use xds::traffic::Reporting;

use super::{listener_pool::ListenerPool, turns::Schedule};

/// Maximum number of reports per second from one Envoy. Each worker sends a few.
const MAX_STREAM_RATE: f64 = 256.0;
/// Maximum number of reports per second from all Envoys together.
const MAX_TOTAL_RATE: f64 = 2_048.0;
/// Reports per second of each Envoy that are exempt from [`MAX_TOTAL_RATE`], so that other Envoys
/// cannot silence it.
const RESERVED_RATE: f64 = 8.0;
/// Maximum number of idle connections that one key authorizes. Each worker has one or two.
const MAX_CONNECTIONS: usize = 256;
/// Health checks per second at which their interval starts to grow. Each may need a TLS handshake.
const CHECK_RATE: u64 = 16;
const MAX_CHECK_INTERVAL: Duration = Duration::from_secs(300);
/// Approximate memory of a stream's key, queue and settings for reports, in bytes.
const STREAM_BYTES: usize = 2_500;
/// Total size of the streams' flows and open calls above which each stream may keep only an equal
/// share of this size, in bytes.
const SHARED_DECODER_BYTES: usize = 64 << 20;

/// The keys of an agent's xDS streams, and the other state that reporting streams share.
#[derive(Debug)]
pub struct ReportKeys {
    /// The streams by report key. The map hashes with a random seed, so the duration of a lookup
    /// does not help to guess a report key.
    streams: Secret<Mutex<Streams>>,
    total: Mutex<TokenBucket>,
    pub(super) schedule: Schedule,
    pub(super) listeners: Arc<ListenerPool>,
    /// The sum of the streams' [`IssuedKey::decoder_bytes`].
    decoder_bytes: AtomicUsize,
}

impl Default for ReportKeys {
    fn default() -> Self {
        let total = Mutex::new(TokenBucket::full(MAX_TOTAL_RATE, MAX_TOTAL_RATE, Instant::now()));
        Self {
            streams: Default::default(),
            total,
            schedule: Schedule::default(),
            listeners: Arc::default(),
            decoder_bytes: AtomicUsize::new(0),
        }
    }
}

/// The sink of each key, with its maximum and its reserved rate.
type Streams = HashMap<String, (ReportSink, [TokenBucket; 2])>;

/// The access that a key grants.
#[derive(Clone, Debug)]
pub struct ReportSink {
    /// The queue to the xDS stream. An empty report only proves that Envoy reaches the agent.
    pub reports: mpsc::Sender<Vec<u8>>,
    /// Permits for connections that stay open between reports. It closes with the stream.
    pub connections: Arc<Semaphore>,
}

impl ReportKeys {
    pub fn register_caches(self: &Arc<Self>, metrics: &Metrics) {
        metrics.register_cache("report_streams", self, Self::size);
        metrics.register_cache("envoy_listeners", &self.listeners, ListenerPool::size);
    }

    fn size(&self) -> CacheSize {
        let entries = self.streams.expose().lock().len();
        CacheSize { entries, bytes: entries * STREAM_BYTES + self.decoder_bytes.load(Relaxed) }
    }

    /// Admits one report.
    ///
    /// # Errors
    /// Fails if no stream has the key, or if a rate limit is exceeded.
    pub fn admit(&self, key: &str) -> Result<ReportSink, Status> {
        let now = Instant::now();
        let mut streams = self.streams.expose().lock();
        let (sink, [rate, reserved]) = streams.get_mut(key).ok_or_else(|| {
            Status::unauthenticated("the report has no key of an xDS stream of this agent")
        })?;
        if rate.try_take(now) && (reserved.try_take(now) || self.total.lock().try_take(now)) {
            Ok(sink.clone())
        } else {
            Err(Status::resource_exhausted("too many reports; this one is dropped"))
        }
    }

    /// Returns the interval at which the Envoy of a new stream proves its route for reports.
    pub(super) fn check_interval(&self) -> Duration {
        let streams = u64::try_from(self.streams.expose().lock().len()).unwrap_or(u64::MAX);
        let interval = Duration::from_secs(streams / CHECK_RATE);
        interval.clamp(Reporting::MIN_CHECK_INTERVAL, MAX_CHECK_INTERVAL)
    }

    pub(super) fn issue(self: &Arc<Self>) -> IssuedKey {
        let key = format!("{:032x}", rand::random::<u128>());
        let (sender, reports) = mpsc::channel(1);
        let sink =
            ReportSink { reports: sender, connections: Arc::new(Semaphore::new(MAX_CONNECTIONS)) };
        let rates = [MAX_STREAM_RATE, RESERVED_RATE]
            .map(|rate| TokenBucket::full(rate, rate, Instant::now()));
        self.streams.expose().lock().insert(key.clone(), (sink, rates));
        IssuedKey { keys: Arc::clone(self), key: Secret::new(key), reports, decoder_bytes: 0 }
    }
}

/// The key of one stream. Dropping it revokes the key.
#[derive(Debug)]
pub(super) struct IssuedKey {
    pub(super) keys: Arc<ReportKeys>,
    pub(super) key: Secret<String>,
    pub(super) reports: mpsc::Receiver<Vec<u8>>,
    /// The memory of the stream's flows and open calls, in bytes.
    decoder_bytes: usize,
}

impl IssuedKey {
    /// Returns `true` if the stream must free its flows and open calls.
    pub(super) fn exceeds_share(&self) -> bool {
        self.keys.decoder_bytes.load(Relaxed) > SHARED_DECODER_BYTES
            && self.decoder_bytes > SHARED_DECODER_BYTES / self.keys.size().entries.max(1)
    }

    pub(super) fn set_decoder_bytes(&mut self, bytes: usize) {
        let previous = std::mem::replace(&mut self.decoder_bytes, bytes);
        // The addition wraps too, so it also subtracts.
        self.keys.decoder_bytes.fetch_add(bytes.wrapping_sub(previous), Relaxed);
    }
}

impl Drop for IssuedKey {
    fn drop(&mut self) {
        self.set_decoder_bytes(0);
        if let Some((sink, _)) = self.keys.streams.expose().lock().remove(self.key.expose()) {
            sink.connections.close();
        }
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn routes_are_checked_less_often_as_streams_are_added() {
        let keys = Arc::new(ReportKeys::default());
        let mut issued = Vec::new();
        let seconds = [1, 160, 800, 5_000].map(|streams| {
            issued.resize_with(streams, || keys.issue());
            keys.check_interval().as_secs()
        });
        assert_eq!(seconds, [10, 10, 50, 300]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_key_reaches_only_its_stream_at_a_limited_rate_until_the_stream_ends() {
        let keys = Arc::new(ReportKeys::default());
        let [mut own, mut other] = [keys.issue(), keys.issue()];
        let key = own.key.expose().clone();
        let sink = keys.admit(&key).unwrap();
        sink.reports.try_send(vec![1]).unwrap();
        assert_eq!(own.reports.try_recv(), Ok(vec![1]));
        assert!(other.reports.try_recv().is_err());
        assert!(!format!("{own:?}").contains(&key));

        assert_eq!((0..9_000).filter(|_| keys.admit(&key).is_ok()).count(), 255);
        let admitted =
            |it: &IssuedKey| (0..300).filter(|_| keys.admit(it.key.expose()).is_ok()).count();
        for _ in 0..10 {
            admitted(&keys.issue());
        }
        assert_eq!(admitted(&other), 8);
        drop(own);
        assert!(sink.connections.is_closed());
        for key in [&*key, ""] {
            assert_eq!(keys.admit(key).unwrap_err().code(), Code::Unauthenticated);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn size_follows_the_open_streams() {
        let keys = Arc::new(ReportKeys::default());
        let mut issued = keys.issue();
        issued.set_decoder_bytes(900);
        issued.set_decoder_bytes(400);
        assert_eq!(keys.size(), CacheSize { entries: 1, bytes: STREAM_BYTES + 400 });
        drop(issued);
        assert_eq!(keys.size(), CacheSize::default());
    }

    #[tokio::test(start_paused = true)]
    async fn only_large_streams_must_free_memory_and_only_at_the_limit() {
        let keys = Arc::new(ReportKeys::default());
        let [mut large, mut small] = [keys.issue(), keys.issue()];
        large.set_decoder_bytes(SHARED_DECODER_BYTES);
        assert!(!large.exceeds_share());
        small.set_decoder_bytes(1);
        assert!(large.exceeds_share() && !small.exceeds_share());
    }
}
