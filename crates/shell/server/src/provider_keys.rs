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
    keys: Arc<KeySet>,
    until: Instant,
}

impl ProviderKeys {
    /// The keys of a source, unless they are too old.
    pub(crate) fn get(&self, source: &KeySource, now: Instant) -> Option<Arc<KeySet>> {
        let sets = self.sets();
        let kept = sets.iter().find(|kept| kept.source == *source && now < kept.until)?;
        Some(Arc::clone(&kept.keys))
    }

    /// Keeps keys in the place of those that the source had before.
    pub(crate) fn put(&self, source: &KeySource, keys: KeySet, now: Instant) {
        let mut sets = self.sets();
        sets.retain(|kept| kept.source != *source);
        if sets.len() == MAX_SETS {
            sets.pop_front();
        }
        sets.push_back(Kept {
            source: source.clone(),
            keys: Arc::new(keys),
            until: now + LIFETIME,
        });
    }

    /// Makes the next login ask the provider.
    pub(crate) fn forget(&self, source: &KeySource) {
        self.sets().retain(|kept| kept.source != *source);
    }

    fn sets(&self) -> MutexGuard<'_, VecDeque<Kept>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
