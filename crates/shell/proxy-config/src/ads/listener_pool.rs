//! Shares the bytes of equal listeners among xDS streams.
//!
//! The logs through which Envoy reports are most of a listener's size, and the replicas of a
//! service have the same outbound listeners. An entry lasts for as long as a stream uses it.

use std::{
    collections::BTreeMap,
    sync::{Arc, Weak},
};

use metrics::CacheSize;
use parking_lot::Mutex;
use xds::{Resource, Version, proto::Bytes};

/// Memory that an entry takes besides the listener, in bytes.
const ENTRY_BYTES: usize = 200;
/// Maximum number of entries, which then take 8 MiB. The listeners do not count, because their
/// streams hold them whether or not they are shared.
const MAX_ENTRIES: usize = (8 << 20) / ENTRY_BYTES;

/// The listeners by version, each with its size in bytes.
#[derive(Debug, Default)]
pub(super) struct ListenerPool(Mutex<BTreeMap<Version, (Weak<Entry>, usize)>>);

struct Entry {
    pool: Arc<ListenerPool>,
    version: Version,
    encoded: Bytes,
}

/// One stream's reference to an entry.
struct Handle(Arc<Entry>);

impl AsRef<[u8]> for Handle {
    fn as_ref(&self) -> &[u8] {
        &self.0.encoded
    }
}

impl ListenerPool {
    /// Returns bytes that equal those of `listener`.
    pub(super) fn share(self: &Arc<Self>, listener: &Resource) -> Bytes {
        let Some(entry) = self.entry(listener) else { return listener.encoded.clone() };
        // A version is a truncated hash, and a collision must not give Envoy another's listener.
        if entry.encoded == listener.encoded {
            Bytes::from_owner(Handle(entry))
        } else {
            listener.encoded.clone()
        }
    }

    fn entry(self: &Arc<Self>, listener: &Resource) -> Option<Arc<Entry>> {
        let version = listener.version;
        let mut entries = self.0.lock();
        if let Some(entry) = entries.get(&version).and_then(|(entry, _)| entry.upgrade()) {
            return Some(entry);
        }
        if entries.len() >= MAX_ENTRIES {
            return None;
        }
        let encoded = listener.encoded.clone();
        let entry = Arc::new(Entry { pool: Arc::clone(self), version, encoded });
        entries.insert(version, (Arc::downgrade(&entry), entry.encoded.len()));
        Some(entry)
    }

    pub(super) fn size(&self) -> CacheSize {
        let entries = self.0.lock();
        let bytes = entries.values().map(|(_, bytes)| ENTRY_BYTES + bytes).sum();
        CacheSize { entries: entries.len(), bytes }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let mut entries = self.pool.0.lock();
        // Another stream may already have replaced this entry.
        if entries.get(&self.version).is_some_and(|(entry, _)| entry.strong_count() == 0) {
            entries.remove(&self.version);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener(content: &str) -> Resource {
        Resource::new("outbound".into(), &content.to_owned(), Vec::new())
    }

    #[test]
    fn equal_listeners_share_their_bytes_until_the_last_is_dropped() {
        let pool = Arc::new(ListenerPool::default());
        let [first, second, other] = ["a", "a", "b"].map(|it| pool.share(&listener(it)));
        assert_eq!(first.as_ptr(), second.as_ptr());
        assert_eq!(other, listener("b").encoded);
        drop(first);
        assert_eq!(pool.size().entries, 2);
        drop([second, other]);
        assert_eq!(pool.size(), CacheSize::default());
    }

    #[test]
    fn listener_with_the_version_of_another_keeps_its_content() {
        let pool = Arc::new(ListenerPool::default());
        let _first = pool.share(&listener("a"));
        let colliding = Resource { version: listener("a").version, ..listener("b") };
        assert_eq!(pool.share(&colliding), colliding.encoded);
    }

    #[test]
    fn a_full_pool_returns_further_listeners_unshared() {
        let pool = Arc::new(ListenerPool::default());
        let held: Vec<_> =
            (0..MAX_ENTRIES).map(|it| pool.share(&listener(&it.to_string()))).collect();
        let further = pool.share(&listener("further"));
        assert_eq!(further, listener("further").encoded);
        assert_eq!(pool.size().entries, MAX_ENTRIES);
        assert_eq!(pool.share(&listener("0")).as_ptr(), held[0].as_ptr());
    }
}
