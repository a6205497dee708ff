//! The keys that providers of auth methods have published, kept so that not every login asks for
//! them.

use std::{
    collections::VecDeque,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use model::acl::login::{KeySet, KeySource};

use crate::rt::Instant;

/// How long a set is kept, and so how long a key counts after its provider has withdrawn it.
const LIFETIME: Duration = Duration::from_secs(300);
/// Number of sets that are kept.
const MAX_SETS: usize = 32;

/// Sets of keys by where they came from, the oldest first.
#[derive(Debug, Default)]
pub(crate) struct ProviderKeys(Mutex<VecDeque<Kept>>);

#[derive(Debug)]
struct Kept {
    source: KeySource,
    /// `None`: they were forgotten.
    keys: Option<Arc<KeySet>>,
    /// When the provider was asked for them, or when they were forgotten.
    since: Instant,
}

impl ProviderKeys {
    /// The keys of a source, unless they are too old.
    pub(crate) fn get(&self, source: &KeySource, now: Instant) -> Option<Arc<KeySet>> {
        let is_good = |kept: &&Kept| kept.source == *source && now < kept.since + LIFETIME;
        self.sets().iter().find(is_good)?.keys.clone()
    }

    /// Keeps keys that their provider was `asked` for at that time.
    pub(crate) fn put(&self, source: &KeySource, keys: KeySet, asked: Instant) {
        self.keep(Kept { source: source.clone(), keys: Some(Arc::new(keys)), since: asked });
    }

    /// Makes the next login ask the provider.
    pub(crate) fn forget(&self, source: &KeySource, now: Instant) {
        self.keep(Kept { source: source.clone(), keys: None, since: now });
    }

    fn keep(&self, new: Kept) {
        let mut sets = self.sets();
        // A slow answer must not bring a withdrawn key back.
        if sets.iter().any(|kept| kept.source == new.source && kept.since > new.since) {
            return;
        }
        sets.retain(|kept| kept.source != new.source);
        if sets.len() == MAX_SETS {
            sets.pop_front();
        }
        sets.push_back(new);
    }

    fn sets(&self) -> MutexGuard<'_, VecDeque<Kept>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_were_asked_for_before_they_were_forgotten_are_not_kept() {
        let source = KeySource::KeySet { url: "a".into(), ca: "".into() };
        let (kept, asked) = (ProviderKeys::default(), crate::rt::now());
        let now = asked + Duration::from_secs(1);
        kept.forget(&source, now);
        kept.put(&source, KeySet::default(), asked);
        assert!(kept.get(&source, now).is_none());
        kept.put(&source, KeySet::default(), now);
        assert!(kept.get(&source, now).is_some());
    }

    #[test]
    fn few_sets_are_kept_and_none_for_long() {
        let source = |n: usize| KeySource::KeySet { url: n.to_string().into(), ca: "".into() };
        let (kept, now) = (ProviderKeys::default(), crate::rt::now());
        for n in 0..=MAX_SETS {
            kept.put(&source(n), KeySet::default(), now);
        }
        assert!(kept.get(&source(0), now).is_none());
        assert!(kept.get(&source(1), now + LIFETIME / 2).is_some());
        assert!(kept.get(&source(1), now + LIFETIME).is_none());
    }
}
