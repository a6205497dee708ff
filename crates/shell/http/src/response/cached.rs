//! `?cached`. This agent is a server whose store follows the leader's, so the store itself serves
//! as the cache. A question that was asked before is answered from the store, whoever leads: a hit.
//! The hit's age is the time since the store last heard from the leader.

use std::{
    collections::BTreeMap,
    hash::{BuildHasher, Hash, RandomState},
    time::{Duration, Instant},
};

use parking_lot::Mutex;

/// How long a question is remembered after it was last asked.
const KEPT: Duration = Duration::from_secs(3 * 24 * 3600);
/// Number of questions that are remembered.
const MOST: usize = 4096;

/// Whether an answer counts as cached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cached {
    /// The question is new: the answer was made for it.
    Miss,
    /// The question was asked before; its answer may lag this many seconds behind the leader.
    Hit(u64),
}

/// The questions that were asked with `?cached`.
#[derive(Debug, Default)]
pub(crate) struct Questions {
    asked: Mutex<BTreeMap<u64, Instant>>,
    hasher: RandomState,
}

impl Questions {
    /// Whether the question was asked before. It counts as asked from now on.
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

    /// Whether an answer counts as cached that this agent has at hand anyway.
    pub(crate) fn lookup(&self, question: impl Hash) -> Cached {
        if self.ask(question, Instant::now()) { Cached::Hit(0) } else { Cached::Miss }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_second_time_is_a_hit_for_three_days() {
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
    fn what_was_asked_longest_ago_is_forgotten_first() {
        let (questions, start) = (Questions::default(), Instant::now());
        let at = |number: usize| start + Duration::from_millis(number as u64);
        for number in 0..=MOST {
            assert!(!questions.ask(number, at(number)));
        }
        assert!(questions.ask(1_usize, at(MOST)) && !questions.ask(0_usize, at(MOST)));
    }
}
