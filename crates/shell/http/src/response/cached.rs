//! Support for `?cached`. The agent is a server with a replicated store, so the store itself acts
//! as the cache. A repeated query is served locally, even without a leader, and reported as a hit.
//! Its age is the time since the last contact with the leader.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, Hash, RandomState},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// Time for which a query is remembered after its last use.
const KEPT: Duration = Duration::from_secs(3 * 24 * 3600);
/// Maximum number of remembered queries.
const MOST: usize = 4096;

/// The cache status reported in `X-Cache`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cached {
    /// The query was not seen recently.
    Miss,
    /// The query was seen before; the result may lag the leader by this many seconds.
    Hit(u64),
}

/// Hashes of recent `?cached` queries, with the time of their last use.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    asked: Mutex<BTreeMap<u64, Instant>>,
    hasher: RandomState,
}

impl Questions {
    /// Records a query, and returns `true` if it was seen recently.
    pub(crate) fn ask(&self, question: impl Hash, now: Instant) -> bool {
        let mut asked = self.asked.lock();
        let key = self.hasher.hash_one(question);
        let known = asked.insert(key, now).is_some_and(|last| now.duration_since(last) < KEPT);
        if asked.len() > MOST {
            let oldest = asked.iter().min_by_key(|(_, last)| **last).map(|(key, _)| *key);
            oldest.and_then(|key| asked.remove(&key));
        }
        known
    }

    /// Records a query whose result is always local, and returns its cache status.
    pub(crate) fn lookup(&self, question: impl Hash) -> Cached {
        if self.ask(question, Instant::now()) { Cached::Hit(0) } else { Cached::Miss }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeated_query_is_hit_until_ttl() {
        let (questions, now) = (Questions::default(), Instant::now());
        assert!(!questions.ask("a", now) && !questions.ask("b", now));
        let later = now + KEPT / 2;
        assert!(questions.ask("a", later));
        let end = now + KEPT;
        assert!(questions.ask("a", end) && !questions.ask("b", end));
        assert_eq!(questions.lookup("c"), Cached::Miss);
        assert_eq!(questions.lookup("c"), Cached::Hit(0));
    }

    #[test]
    fn evicts_least_recently_used() {
        let (questions, start) = (Questions::default(), Instant::now());
        let at = |number: usize| start + Duration::from_millis(number as u64);
        for number in 0..=MOST {
            assert!(!questions.ask(number, at(number)));
        }
        assert!(questions.ask(1_usize, at(MOST)) && !questions.ask(0_usize, at(MOST)));
    }
}
