//! The sizes of an agent's caches, for the gauges `cache.entries` and `cache.bytes`.

use std::{
    collections::BTreeMap,
    fmt,
    sync::{Arc, Weak},
};

use parking_lot::Mutex;

/// The current size of a cache.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CacheSize {
    pub entries: usize,
    /// Estimated memory, including the fixed overhead of each entry.
    pub bytes: usize,
}

/// The owners of caches, by the name of the cache.
#[derive(Default)]
pub(crate) struct Caches(Mutex<BTreeMap<&'static str, Vec<Owner>>>);

#[derive(Clone)]
struct Owner {
    value: Weak<dyn Send + Sync>,
    size: Arc<dyn Fn() -> CacheSize + Send + Sync>,
}

impl Caches {
    pub(crate) fn register<T: Send + Sync + 'static>(
        &self,
        name: &'static str,
        owner: &Arc<T>,
        size: fn(&T) -> CacheSize,
    ) {
        let weak: Weak<T> = Arc::downgrade(owner);
        let value = Weak::<T>::clone(&weak);
        let size = move || weak.upgrade().map(|owner| size(&owner)).unwrap_or_default();
        self.add(name, Owner { value, size: Arc::new(size) });
    }

    fn add(&self, name: &'static str, owner: Owner) {
        let mut caches = self.0.lock();
        let owners = caches.entry(name).or_default();
        owners.retain(|owner| owner.value.strong_count() > 0);
        owners.push(owner);
    }

    pub(crate) fn sizes(&self) -> BTreeMap<&'static str, CacheSize> {
        // Measure outside the lock, because an owner takes locks of its own.
        let caches = self.0.lock().clone();
        let mut sizes = BTreeMap::new();
        for (name, owners) in caches {
            let mut total = CacheSize::default();
            for owner in owners {
                let size = (owner.size)();
                total.entries += size.entries;
                total.bytes += size.bytes;
            }
            sizes.insert(name, total);
        }
        sizes
    }
}

impl fmt::Debug for Caches {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caches").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_the_living_owners_of_a_name() {
        let caches = Caches::default();
        let first = Arc::new(10_usize);
        let second = Arc::new(5_usize);
        for owner in [&first, &second] {
            caches.register("x", owner, |bytes| CacheSize { entries: 1, bytes: *bytes });
        }
        assert_eq!(caches.sizes()["x"], CacheSize { entries: 2, bytes: 15 });
        drop(first);
        assert_eq!(caches.sizes()["x"], CacheSize { entries: 1, bytes: 5 });
        drop(second);
        assert_eq!(caches.sizes()["x"], CacheSize::default());
    }
}
