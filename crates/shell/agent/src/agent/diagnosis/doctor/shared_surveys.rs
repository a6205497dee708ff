//! Shares a recent survey of the mesh among the requests of one token, such as those of open tabs.

use std::{sync::Arc, time::Duration};

use futures_util::future::BoxFuture;
use model::{Str, acl::Authorizer};
use parking_lot::Mutex;
use tokio::time::Instant;

use super::survey::MeshSurvey;

/// Time for which a survey may be used again.
pub(super) const MAX_AGE: Duration = Duration::from_secs(10);
/// Maximum number of tokens whose surveys are cached. The surveys of others are not shared.
const MAX_TOKENS: usize = 32;

/// A token's accessor ID and its permissions, so that a change to them ends the sharing.
pub(super) type Key = (Str, Option<Arc<Authorizer>>);
/// The last survey and the time at which it ended. The lock is held during a survey, so that
/// concurrent requests share it.
type Slot = Arc<tokio::sync::Mutex<Option<(Instant, MeshSurvey)>>>;

#[derive(Debug, Default)]
pub(super) struct SharedSurveys(Mutex<Vec<(Key, Slot)>>);

impl SharedSurveys {
    /// Returns a survey of `key` that ended less than `max_age` ago, or else runs `survey`.
    pub(super) async fn get(
        &self,
        key: Key,
        max_age: Duration,
        survey: BoxFuture<'_, MeshSurvey>,
    ) -> MeshSurvey {
        let arrival = Instant::now();
        let slot = self.slot(key, arrival);
        let mut last = slot.lock().await;
        if let Some((end, found)) = &*last
            && arrival < *end + max_age
        {
            return found.clone();
        }
        let found = survey.await;
        *last = Some((Instant::now(), found.clone()));
        found
    }

    fn slot(&self, key: Key, now: Instant) -> Slot {
        let is_live = |slot: &Slot| {
            let Ok(last) = slot.try_lock() else { return true };
            Arc::strong_count(slot) > 1 || last.as_ref().is_some_and(|it| now < it.0 + MAX_AGE)
        };
        let mut slots = self.0.lock();
        slots.retain(|(_, slot)| is_live(slot));
        if let Some((_, slot)) = slots.iter().find(|(known, _)| *known == key) {
            return Arc::clone(slot);
        }
        let slot = Slot::default();
        if slots.len() < MAX_TOKENS {
            slots.push((key, Arc::clone(&slot)));
        }
        slot
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use futures_util::future::join_all;

    use super::*;

    /// Makes a concurrent request for each key, and returns the number of surveys that ran.
    async fn count(shared: &SharedSurveys, keys: Vec<Key>, max_age: Duration) -> usize {
        let runs = AtomicUsize::new(0);
        let mut requests = Vec::new();
        for key in keys {
            let survey = Box::pin(async {
                runs.fetch_add(1, Ordering::Relaxed);
                tokio::task::yield_now().await;
                MeshSurvey::default()
            });
            requests.push(shared.get(key, max_age, survey));
        }
        join_all(requests).await;
        runs.load(Ordering::Relaxed)
    }

    fn key(accessor: &str) -> Key {
        (accessor.into(), None)
    }

    #[tokio::test(start_paused = true)]
    async fn survey_is_shared_only_by_one_token_with_unchanged_permissions() {
        let shared = SharedSurveys::default();
        assert_eq!(count(&shared, vec![key("a"); 20], MAX_AGE).await, 1);
        assert_eq!(count(&shared, vec![key("a")], MAX_AGE).await, 0);
        assert_eq!(count(&shared, vec![key("a")], Duration::ZERO).await, 1);
        assert_eq!(count(&shared, vec![key("b")], MAX_AGE).await, 1);
        let restricted = Some(Arc::new(Authorizer::recovery("n1")));
        assert_eq!(count(&shared, vec![("a".into(), restricted)], MAX_AGE).await, 1);
    }

    #[tokio::test(start_paused = true)]
    async fn surveys_are_bounded_and_expire() {
        let shared = SharedSurveys::default();
        let keys = (0..=MAX_TOKENS).map(|it| key(&it.to_string())).collect();
        assert_eq!(count(&shared, keys, MAX_AGE).await, MAX_TOKENS + 1);
        assert_eq!(shared.0.lock().len(), MAX_TOKENS);
        tokio::time::advance(MAX_AGE).await;
        assert_eq!(count(&shared, vec![key("0")], MAX_AGE).await, 1);
        assert_eq!(shared.0.lock().len(), 1);
    }
}
