//! Cache of identity providers' public keys, which avoids a fetch on every login.

use std::{collections::VecDeque, sync::Arc, time::Duration};

use auth::{KeySet, KeySource};
use failures::Failure;
use metrics::CacheSize;
use parking_lot::{Mutex, MutexGuard};
use raft::rt::{self, Instant};

/// Age at which a key set is refreshed. This bounds how long a key is accepted after a reachable
/// provider revokes it.
const KEY_SET_TTL: Duration = Duration::from_secs(300);
/// Maximum age up to which a cached key set is still used when refreshing it fails.
const MAX_STALE_AGE: Duration = Duration::from_secs(24 * 3_600);
/// Interval between attempts to refresh a stale key set. Between attempts, logins use the cached
/// keys instead of waiting for an unreachable provider.
const REFRESH_INTERVAL: Duration = Duration::from_secs(30);
/// Maximum number of cached key sets.
const MAX_KEY_SETS: usize = 32;
/// Approximate memory of a source with a few RSA keys, in bytes.
const KEY_SET_BYTES: usize = 4_096;

/// Cached key sets, one per source, oldest first.
#[derive(Debug, Default)]
pub(crate) struct ProviderKeyCache(Mutex<VecDeque<CachedKeySet>>);

#[derive(Debug)]
struct CachedKeySet {
    source: KeySource,
    /// The provider's keys; `None` after the entry has been invalidated.
    keys: Option<Arc<KeySet>>,
    /// Time at which the fetch of the keys started, or at which the entry was invalidated.
    updated_at: Instant,
    /// Time after which the next login refreshes the keys.
    refresh_at: Instant,
}

impl ProviderKeyCache {
    /// Returns the key set of `source` if it satisfies `is_match`, or `None` if even the provider's
    /// current set does not.
    ///
    /// `fetch_keys` fetches the current set. It is awaited if the cached set is missing, is due for
    /// a refresh or does not match, because the provider may have a new key, even under an old key
    /// ID.
    ///
    /// # Errors
    /// Returns the fetch error, unless a cached set no older than [`MAX_STALE_AGE`] matches.
    pub(crate) async fn find_matching(
        &self,
        source: &KeySource,
        is_match: impl Fn(&KeySet) -> bool,
        fetch_keys: impl Future<Output = Result<KeySet, String>>,
    ) -> Result<Option<Arc<KeySet>>, String> {
        let requested_at = rt::now();
        if let Some(keys) = self.get(source, requested_at).filter(|keys| is_match(keys)) {
            return Ok(Some(keys));
        }
        match fetch_keys.await {
            Ok(keys) => {
                Failure::AuthMethod.clear(format_args!("{source:?}"));
                let keys = Arc::new(keys);
                self.put(source, Arc::clone(&keys), requested_at);
                Ok(Some(keys).filter(|keys| is_match(keys)))
            }
            Err(error) => {
                let stale = self.record_refresh_failure(source, &error, rt::now());
                stale.filter(|keys| is_match(keys)).map(Some).ok_or(error)
            }
        }
    }

    /// Returns the cached keys of a source, unless they are due for a refresh.
    fn get(&self, source: &KeySource, now: Instant) -> Option<Arc<KeySet>> {
        let is_fresh = |entry: &&CachedKeySet| entry.source == *source && now < entry.refresh_at;
        self.sets().iter().find(is_fresh)?.keys.clone()
    }

    /// Records a failed refresh and postpones the next attempt. Returns the cached keys if they are
    /// younger than [`MAX_STALE_AGE`].
    fn record_refresh_failure(
        &self,
        source: &KeySource,
        error: &str,
        now: Instant,
    ) -> Option<Arc<KeySet>> {
        let mut sets = self.sets();
        let entry = sets.iter_mut().find(|entry| entry.source == *source)?;
        let expires_at = entry.updated_at + MAX_STALE_AGE;
        let keys = entry.keys.clone().filter(|_| now < expires_at)?;
        if now >= entry.refresh_at {
            entry.refresh_at = expires_at.min(now + REFRESH_INTERVAL);
            failures::raise!(
                warn,
                Failure::AuthMethod,
                format_args!("{source:?}"),
                error,
                expires_in_seconds = (expires_at - now).as_secs(),
                "failed to refresh the keys of an auth method's provider; using the cached keys"
            );
        }
        Some(keys)
    }

    /// Caches the keys of a source. Their age is measured from `requested_at`, the time at which
    /// the fetch started.
    fn put(&self, source: &KeySource, keys: Arc<KeySet>, requested_at: Instant) {
        let (source, refresh_at) = (source.clone(), requested_at + KEY_SET_TTL);
        self.insert(CachedKeySet {
            source,
            keys: Some(keys),
            updated_at: requested_at,
            refresh_at,
        });
    }

    /// Forces the next login to fetch the keys.
    pub(crate) fn invalidate(&self, source: &KeySource, now: Instant) {
        self.insert(CachedKeySet {
            source: source.clone(),
            keys: None,
            updated_at: now,
            refresh_at: now,
        });
    }

    /// Drops the key sets that are too old for any use, such as those of deleted auth methods.
    pub(crate) fn sweep(&self, now: Instant) {
        self.sets().retain(|entry| now < entry.updated_at + MAX_STALE_AGE);
    }

    pub(crate) fn size(&self) -> CacheSize {
        let entries = self.sets().len();
        CacheSize { entries, bytes: entries * KEY_SET_BYTES }
    }

    fn insert(&self, new: CachedKeySet) {
        let mut sets = self.sets();
        // Ignore an update older than the cached entry, so that a slow response cannot restore a
        // revoked key.
        if sets.iter().any(|entry| entry.source == new.source && entry.updated_at > new.updated_at)
        {
            return;
        }
        sets.retain(|entry| entry.source != new.source);
        if sets.len() == MAX_KEY_SETS {
            sets.pop_front();
        }
        sets.push_back(new);
    }

    fn sets(&self) -> MutexGuard<'_, VecDeque<CachedKeySet>> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sweep_drops_only_the_keys_that_are_too_old_to_use() {
        let cache = ProviderKeyCache::default();
        let start = rt::now();
        cache.put(&KeySource::KeySet { url: "a".into(), ca: "".into() }, Arc::default(), start);
        cache.sweep(start + MAX_STALE_AGE - KEY_SET_TTL);
        assert_eq!(cache.size().entries, 1);
        cache.sweep(start + MAX_STALE_AGE);
        assert_eq!(cache.size().entries, 0);
    }

    #[test]
    fn discards_keys_fetched_before_invalidation() {
        let source = KeySource::KeySet { url: "a".into(), ca: "".into() };
        let (cache, requested_at) = (ProviderKeyCache::default(), rt::now());
        let now = requested_at + Duration::from_secs(1);
        cache.invalidate(&source, now);
        cache.put(&source, Arc::default(), requested_at);
        assert!(cache.get(&source, now).is_none());
        cache.put(&source, Arc::default(), now);
        assert!(cache.get(&source, now).is_some());
    }

    #[test]
    fn cache_is_bounded_in_size_and_age() {
        let source = |n: usize| KeySource::KeySet { url: n.to_string().into(), ca: "".into() };
        let (cache, now) = (ProviderKeyCache::default(), rt::now());
        for n in 0..=MAX_KEY_SETS {
            cache.put(&source(n), Arc::default(), now);
        }
        assert!(cache.get(&source(0), now).is_none());
        assert!(cache.get(&source(1), now + KEY_SET_TTL / 2).is_some());
        assert!(cache.get(&source(1), now + KEY_SET_TTL).is_none());
    }

    #[tokio::test(start_paused = true)]
    async fn serves_stale_keys_for_a_day_during_provider_outage() {
        let source = KeySource::KeySet { url: "a".into(), ca: "".into() };
        let cache = ProviderKeyCache::default();
        // Returns whether keys were found and whether a fetch was made.
        let log_in = async |is_up: bool, is_match: bool| {
            let mut was_fetched = false;
            let fetch_keys = async {
                was_fetched = true;
                if is_up { Ok(KeySet::default()) } else { Err("down".to_owned()) }
            };
            let found = cache.find_matching(&source, |_| is_match, fetch_keys).await;
            (found.is_ok_and(|keys| keys.is_some()), was_fetched)
        };
        assert_eq!(log_in(true, true).await, (true, true));
        tokio::time::advance(KEY_SET_TTL).await;
        assert_eq!(log_in(false, true).await, (true, true));
        assert_eq!(
            log_in(false, true).await,
            (true, false),
            "logins skip the fetch during the backoff"
        );
        assert_eq!(
            log_in(false, false).await,
            (false, true),
            "an unknown key must trigger a fetch"
        );
        tokio::time::advance(REFRESH_INTERVAL).await;
        assert_eq!(log_in(false, true).await, (true, true));
        tokio::time::advance(MAX_STALE_AGE).await;
        assert_eq!(log_in(false, true).await, (false, true));
        assert_eq!(log_in(true, true).await, (true, true));
        cache.invalidate(&source, rt::now());
        assert_eq!(log_in(false, true).await, (false, true), "invalidated keys are not served");
    }
}
