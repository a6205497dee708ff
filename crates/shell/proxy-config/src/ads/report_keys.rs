//! Authorizes Envoy's reports, and passes each to the xDS stream whose key it has.
//!
//! Envoy receives the key only after its token was accepted, and the key ends with the stream.

use std::{collections::HashMap, sync::Arc};

use model::Secret;
use parking_lot::Mutex;
use throttle::TokenBucket;
use tokio::{sync::mpsc, time::Instant};
use tonic::Status;

use super::turns::Schedule;

/// Maximum number of reports per second from one Envoy. Each worker sends a few.
const MAX_STREAM_RATE: f64 = 256.0;
/// Maximum number of reports per second from all of them.
const MAX_TOTAL_RATE: f64 = 2_048.0;

/// The keys of an agent's xDS streams.
#[derive(Debug)]
pub struct ReportKeys {
    /// The map's hash is keyed, so the time of a lookup does not help to guess a key.
    streams: Secret<Mutex<Streams>>,
    total: Mutex<TokenBucket>,
    pub(super) schedule: Schedule,
}

impl Default for ReportKeys {
    fn default() -> Self {
        let total = Mutex::new(TokenBucket::full(MAX_TOTAL_RATE, MAX_TOTAL_RATE, Instant::now()));
        Self { streams: Default::default(), total, schedule: Schedule::default() }
    }
}

type Streams = HashMap<String, (mpsc::Sender<Vec<u8>>, TokenBucket)>;

impl ReportKeys {
    /// Returns the channel for one report. An empty report proves that Envoy reaches the agent.
    ///
    /// # Errors
    /// Fails if no stream has the key, or if a rate limit is exceeded.
    pub fn admit(&self, key: &str) -> Result<mpsc::Sender<Vec<u8>>, Status> {
        let now = Instant::now();
        let mut streams = self.streams.expose().lock();
        let (sender, rate) = streams.get_mut(key).ok_or_else(|| {
            Status::unauthenticated("the report has no key of an xDS stream of this agent")
        })?;
        if rate.try_take(now) && self.total.lock().try_take(now) {
            Ok(sender.clone())
        } else {
            Err(Status::resource_exhausted("too many reports; this one is dropped"))
        }
    }

    pub(super) fn issue(self: &Arc<Self>) -> IssuedKey {
        let key = format!("{:032x}", rand::random::<u128>());
        let (sender, reports) = mpsc::channel(1);
        let rate = TokenBucket::full(MAX_STREAM_RATE, MAX_STREAM_RATE, Instant::now());
        self.streams.expose().lock().insert(key.clone(), (sender, rate));
        IssuedKey { keys: Arc::clone(self), key: Secret::new(key), reports }
    }
}

/// The key of one stream. Dropping it revokes the key.
#[derive(Debug)]
pub(super) struct IssuedKey {
    pub(super) keys: Arc<ReportKeys>,
    pub(super) key: Secret<String>,
    pub(super) reports: mpsc::Receiver<Vec<u8>>,
}

impl Drop for IssuedKey {
    fn drop(&mut self) {
        self.keys.streams.expose().lock().remove(self.key.expose());
    }
}

#[cfg(test)]
mod tests {
    use tonic::Code;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_key_reaches_only_its_stream_at_a_limited_rate_until_the_stream_ends() {
        let keys = Arc::new(ReportKeys::default());
        let [mut own, mut other] = [keys.issue(), keys.issue()];
        let key = own.key.expose().clone();
        keys.admit(&key).unwrap().try_send(vec![1]).unwrap();
        assert_eq!(own.reports.try_recv(), Ok(vec![1]));
        assert!(other.reports.try_recv().is_err());
        assert!(!format!("{own:?}").contains(&key));

        assert_eq!((0..9_000).filter(|_| keys.admit(&key).is_ok()).count(), 255);
        assert!(keys.admit(other.key.expose()).is_ok());
        drop(own);
        for key in [&*key, ""] {
            assert_eq!(keys.admit(key).unwrap_err().code(), Code::Unauthenticated);
        }
    }
}
