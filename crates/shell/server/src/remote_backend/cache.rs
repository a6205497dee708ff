//! The bounded set of queries whose results a client agent keeps.
//!
//! The least recently used entries are evicted first. Entries with blocked readers are never
//! evicted and come on top of the limits; the HTTP connection limits bound their number.
//!
//! A held result also takes memory on a server. After [`IDLE_TTL`] without a read it is *dormant*,
//! and stays only if it lists instances or is among the last [`MAX_DORMANT`] others. An entry that
//! was read only once and has nothing to serve is dormant after [`READ_ONCE_TTL`].

use std::{collections::BTreeMap, fmt, sync::Arc, time::Duration};

use bytes::Bytes;
use metrics::CacheSize;
use raft::rt::{self, Instant};

use super::entry::{Entry, Held};
use crate::{
    bounded_cache::{IDLE_TTL, READ_ONCE_TTL},
    read::{delta::Patchable, message::Target},
};

pub(super) const MAX_ENTRIES: usize = 4_096;
/// Approximate memory of an entry and its subscription, without the key and the result, in bytes.
const ENTRY_BYTES: usize = 8 << 10;
/// Maximum total size of the entries, with their results in encoded form, in bytes.
const MAX_BYTES: usize = 48 << 20;
/// Size from which a result that is updated by deltas counts towards [`MAX_LARGE_BYTES`] instead of
/// `MAX_BYTES`.
const MIN_LARGE_BYTES: usize = 1 << 20;
/// Maximum total size of the large results that are updated by deltas. The limit is high, because
/// evicting such a result makes the next lookup transfer a whole service.
const MAX_LARGE_BYTES: usize = 256 << 20;
/// Maximum number of dormant results that are not lists of instances. Nothing tells if the names in
/// their queries still exist.
pub(super) const MAX_DORMANT: usize = 256;
/// Time within which the lookups of a new entry count as one read, because a request makes several.
const FIRST_READ_TIME: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Cache {
    /// The key is the encoded target, which includes the token.
    entries: BTreeMap<Bytes, Slot>,
    /// Entries and bytes that were added since the last sweep.
    added: (usize, usize),
}

struct Slot {
    entry: Arc<Entry>,
    created_at: Instant,
    used_at: Instant,
}

impl Slot {
    /// Returns the time without a read after which the entry is dormant. A result with data gets
    /// the full time, because a client that polls rarely needs it during an outage.
    fn idle_ttl(&self) -> Duration {
        let is_read_once = self.used_at - self.created_at < FIRST_READ_TIME;
        if is_read_once && self.is_empty() { READ_ONCE_TTL } else { IDLE_TTL }
    }

    /// Returns `true` if there is no result, or only an empty list of instances.
    fn is_empty(&self) -> bool {
        let Some(latest) = self.entry.latest() else { return true };
        Patchable::of(latest.result.output()).is_some_and(|list| list.row_count() == 0)
    }

    fn size(&self, key: &[u8]) -> usize {
        ENTRY_BYTES + key.len() + self.entry.size()
    }
}

impl Cache {
    pub(super) fn get(&mut self, key: &[u8]) -> Option<Arc<Entry>> {
        let slot = self.entries.get_mut(key)?;
        slot.used_at = rt::now();
        Some(Arc::clone(&slot.entry))
    }

    pub(super) fn insert(&mut self, key: &[u8], entry: Entry) -> Arc<Entry> {
        self.added.0 += 1;
        self.charge(ENTRY_BYTES + key.len());
        let now = rt::now();
        let slot = Slot { entry: Arc::new(entry), created_at: now, used_at: now };
        let entry = Arc::clone(&slot.entry);
        self.entries.insert(Bytes::copy_from_slice(key), slot);
        entry
    }

    /// Records that an entry has grown. A sweep leaves a quarter of each limit free, and the next
    /// is due when that is used up.
    pub(super) fn charge(&mut self, bytes: usize) {
        self.added.1 += bytes;
        if self.added.0 >= MAX_ENTRIES / 4 || self.added.1 >= MAX_BYTES / 4 {
            self.sweep();
        }
    }

    /// Removes the entries without blocked readers whose target `matches`.
    pub(super) fn remove_unread(&mut self, matches: impl Fn(&Target) -> bool) {
        self.entries.retain(|_, slot| {
            let is_removed = !slot.entry.has_readers() && matches(&slot.entry.target);
            if is_removed {
                slot.entry.release();
            }
            !is_removed
        });
    }

    pub(super) fn size(&self) -> CacheSize {
        let bytes = self.entries.iter().map(|(key, slot)| slot.size(key)).sum();
        CacheSize { entries: self.entries.len(), bytes }
    }

    pub(super) fn sweep(&mut self) {
        let now = rt::now();
        let mut idle: Vec<_> =
            self.entries.iter().filter(|(_, slot)| !slot.entry.has_readers()).collect();
        // A scan of many keys must not displace the results that have to outlast an outage.
        idle.sort_by_cached_key(|(_, slot)| (!slot.entry.is_subscribed(), now - slot.used_at));
        let (mut count, mut bytes, mut evicted) = (0, 0, Vec::new());
        let mut large_bytes = 0;
        let mut dormant = 0;
        for (key, slot) in idle {
            let size = slot.size(key);
            let is_expired = now - slot.used_at >= slot.idle_ttl()
                && !stays_when_idle(&slot.entry, &mut dormant);
            let (used, limit) =
                if slot.entry.target.accepts_delta && slot.entry.size() >= MIN_LARGE_BYTES {
                    (&mut large_bytes, MAX_LARGE_BYTES)
                } else {
                    (&mut bytes, MAX_BYTES)
                };
            if is_expired || count >= MAX_ENTRIES / 4 * 3 || *used + size > limit / 4 * 3 {
                slot.entry.release();
                evicted.push(key.clone());
            } else {
                count += 1;
                *used += size;
            }
        }
        for key in evicted {
            self.entries.remove(&key);
        }
        self.added = (0, 0);
    }
}

/// Decides if an idle entry stays. `dormant` counts the entries that [`MAX_DORMANT`] limits.
fn stays_when_idle(entry: &Entry, dormant: &mut usize) -> bool {
    // A subscription without a server stays, because its result could not be read again.
    let Some(Held { snapshot, interrupted_for: None }) = entry.held() else {
        return entry.is_subscribed();
    };
    if let Some(list) = Patchable::of(snapshot.result.output()) {
        return list.row_count() > 0;
    }
    *dormant += 1;
    *dormant <= MAX_DORMANT
}

impl fmt::Debug for Cache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cache").field("entries", &self.entries.len()).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Consistency, RpcError, read::message::Subject};

    fn insert(cache: &mut Cache, key: &[u8]) -> Arc<Entry> {
        let target = Target::anonymous(Subject::Ping);
        cache.insert(key, Entry::new(target, |_| Err(RpcError::NotCached)))
    }

    #[tokio::test(start_paused = true)]
    async fn stays_within_its_limits_and_keeps_subscriptions() {
        let mut cache = Cache::default();
        let _reader = insert(&mut cache, b"blocked").subscribe(Consistency::Default);
        drop(insert(&mut cache, b"held").subscribe(Consistency::Stale));
        for number in 0..3 * MAX_ENTRIES {
            insert(&mut cache, &number.to_be_bytes());
            assert!(cache.entries.len() <= MAX_ENTRIES + 1);
        }
        for byte in 0..100 {
            insert(&mut cache, &vec![byte; 1 << 20]);
            assert!(cache.entries.keys().map(Bytes::len).sum::<usize>() <= MAX_BYTES + (1 << 20));
        }
        tokio::time::advance(IDLE_TTL).await;
        cache.sweep();
        assert_eq!(cache.entries.keys().collect::<Vec<_>>(), ["blocked", "held"]);
    }

    #[tokio::test(start_paused = true)]
    async fn an_entry_without_a_result_expires_early_unless_it_is_read_again() {
        let mut cache = Cache::default();
        insert(&mut cache, b"once");
        insert(&mut cache, b"twice");
        assert!(cache.get(b"once").is_some());
        tokio::time::advance(FIRST_READ_TIME).await;
        assert!(cache.get(b"twice").is_some());
        tokio::time::advance(READ_ONCE_TTL).await;
        cache.sweep();
        assert_eq!(cache.entries.keys().collect::<Vec<_>>(), ["twice"]);
    }
}
