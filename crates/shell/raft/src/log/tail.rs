//! In-memory cache of the newest log entries. It holds all entries that are not yet on disk, plus
//! about a megabyte of flushed entries, because new entries are soon read back to be applied or
//! replicated.

use std::collections::VecDeque;

use openraft::EntryPayload;

use crate::types::{Entry, LogId};

/// Size above which flushed entries are evicted, in bytes.
const MAX_CACHED_BYTES: usize = 1 << 20;

/// A contiguous suffix of the log.
#[derive(Debug, Default)]
pub(super) struct Tail {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The index of the first entry that is not on disk.
    first_unflushed: u64,
    /// ID of the last entry purged since startup. Purged entries may still be on disk, but must no
    /// longer be read.
    purged: Option<LogId>,
}

impl Tail {
    /// Creates an empty tail for a log whose next index is `on_disk`.
    pub(super) const fn starting_at(on_disk: u64) -> Self {
        Self { entries: VecDeque::new(), bytes: 0, first_unflushed: on_disk, purged: None }
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += entry_size(&entry);
        self.entries.push_back(entry);
    }

    /// Returns the last entry purged since startup.
    pub(super) const fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// Returns the index of the first cached entry.
    pub(super) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    /// Returns the index of the first entry not known to be durable.
    pub(super) const fn first_unflushed_index(&self) -> u64 {
        self.first_unflushed
    }

    pub(super) fn last(&self) -> Option<&Entry> {
        self.entries.back()
    }

    /// Returns the cached entries in `start..end`, up to a total of `limit` bytes. The first entry
    /// is returned even if it exceeds the limit.
    pub(super) fn entries(&self, start: u64, end: u64, limit: usize) -> Vec<Entry> {
        let before = self.entries.partition_point(|entry| entry.log_id.index < start);
        let mut bytes = 0;
        self.entries
            .range(before..)
            .take_while(|entry| entry.log_id.index < end)
            .take_while(|entry| {
                let is_first = bytes == 0;
                bytes += entry_size(entry);
                is_first || bytes <= limit
            })
            .cloned()
            .collect()
    }

    /// Marks the entries up to `index` as on disk.
    pub(super) fn mark_flushed(&mut self, index: u64) {
        self.first_unflushed = self.first_unflushed.max(index + 1);
        while self.bytes > MAX_CACHED_BYTES
            && self.first_index().is_some_and(|first| first < self.first_unflushed)
        {
            self.pop_front();
        }
    }

    /// Removes the entry with this index and all after it.
    pub(super) fn remove_from(&mut self, index: u64) {
        while let Some(last) = self.entries.pop_back_if(|last| last.log_id.index >= index) {
            self.bytes -= entry_size(&last);
        }
        self.first_unflushed = self.first_unflushed.min(index);
    }

    /// Removes the entry `upto` and all before it.
    pub(super) fn purge(&mut self, upto: LogId) {
        self.purged = self.purged.max(Some(upto));
        while self.first_index().is_some_and(|first| first <= upto.index) {
            self.pop_front();
        }
    }

    fn pop_front(&mut self) {
        if let Some(first) = self.entries.pop_front() {
            self.bytes -= entry_size(&first);
        }
    }
}

/// Returns the approximate size of an entry, in bytes, as counted against the cache and read
/// limits.
pub(super) fn entry_size(entry: &Entry) -> usize {
    const ENTRY_OVERHEAD: usize = 64;
    match &entry.payload {
        EntryPayload::Normal(write) => ENTRY_OVERHEAD + write.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => ENTRY_OVERHEAD,
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::super::types::{EncodedCommand, log_id},
        *,
    };

    fn entry(index: u64, bytes: usize) -> Entry {
        Entry {
            log_id: log_id(1, index),
            payload: EntryPayload::Normal(EncodedCommand::new(vec![7; bytes].into())),
        }
    }

    fn tail(entries: impl IntoIterator<Item = Entry>) -> Tail {
        let mut tail = Tail::default();
        entries.into_iter().for_each(|entry| tail.push(entry));
        tail
    }

    fn indexes(entries: &[Entry]) -> Vec<u64> {
        entries.iter().map(|entry| entry.log_id.index).collect()
    }

    #[test]
    fn reads_respect_limit_but_return_at_least_one_entry() {
        let tail = tail((5..10).map(|index| entry(index, 1000)));
        assert_eq!(indexes(&tail.entries(6, 9, usize::MAX)), [6, 7, 8]);
        assert_eq!(indexes(&tail.entries(6, 9, 2200)), [6, 7]);
        assert_eq!(indexes(&tail.entries(6, 9, 1)), [6]);
        assert_eq!(indexes(&tail.entries(10, 12, 1)), [0_u64; 0]);
    }

    #[test]
    fn evicts_only_flushed_entries() {
        let mut tail = tail((0..8).map(|index| entry(index, MAX_CACHED_BYTES / 2)));
        assert_eq!(tail.first_index(), Some(0), "nothing is on disk");
        tail.mark_flushed(3);
        assert_eq!(
            tail.first_index(),
            Some(4),
            "all four flushed entries are evicted, since the rest exceeds the limit"
        );
        tail.mark_flushed(7);
        assert_eq!(tail.first_index(), Some(7));
    }

    #[test]
    fn truncation_and_purge_keep_the_rest() {
        let mut tail = tail((0..8).map(|index| entry(index, 10)));
        tail.mark_flushed(7);
        tail.remove_from(6);
        tail.purge(log_id(1, 2));
        assert_eq!(indexes(&tail.entries(0, 9, usize::MAX)), [3, 4, 5]);
        tail.remove_from(3);
        assert_eq!((tail.first_index(), tail.bytes), (None, 0));
    }
}
