//! The newest entries, kept in memory: all that are not on disk yet, and about a megabyte of those
//! that are. New entries are soon read again, to be applied or sent.

use std::collections::VecDeque;

use openraft::EntryPayload;

use crate::types::{Entry, LogId};

/// Total size of the entries that stay in memory after they are on disk, in bytes.
const KEPT_BYTES: usize = 1 << 20;

/// Consecutive entries. The last one is the last of the log.
#[derive(Debug, Default)]
pub(super) struct Tail {
    entries: VecDeque<Entry>,
    bytes: usize,
    /// The index of the first entry that is not on disk.
    unflushed: u64,
    /// The last entry that was removed since the start because a snapshot holds it. It and earlier
    /// ones may still be on disk.
    purged: Option<LogId>,
}

impl Tail {
    /// The tail of a log that was just opened. `on_disk` is the index after its last entry.
    pub(super) const fn after(on_disk: u64) -> Self {
        Self { entries: VecDeque::new(), bytes: 0, unflushed: on_disk, purged: None }
    }

    pub(super) fn push(&mut self, entry: Entry) {
        self.bytes += size(&entry);
        self.entries.push_back(entry);
    }

    /// The last entry that was removed since the start because a snapshot holds it.
    pub(super) const fn purged(&self) -> Option<LogId> {
        self.purged
    }

    /// The index of the first entry in memory.
    pub(super) fn first_index(&self) -> Option<u64> {
        self.entries.front().map(|entry| entry.log_id.index)
    }

    /// The index of the first entry that is not known to be on disk.
    pub(super) const fn on_disk(&self) -> u64 {
        self.unflushed
    }

    pub(super) fn last(&self) -> Option<&Entry> {
        self.entries.back()
    }

    /// Entries from `start` to `end` (exclusive): as many as fit in `limit` bytes, but at least
    /// one.
    pub(super) fn entries(&self, start: u64, end: u64, limit: usize) -> Vec<Entry> {
        let before = self.entries.partition_point(|entry| entry.log_id.index < start);
        let mut bytes = 0;
        self.entries
            .range(before..)
            .take_while(|entry| entry.log_id.index < end)
            .take_while(|entry| {
                let is_first = bytes == 0;
                bytes += size(entry);
                is_first || bytes <= limit
            })
            .cloned()
            .collect()
    }

    /// Marks the entries up to `index` as on disk.
    pub(super) fn flushed(&mut self, index: u64) {
        self.unflushed = self.unflushed.max(index + 1);
        while self.bytes > KEPT_BYTES
            && self.first_index().is_some_and(|first| first < self.unflushed)
        {
            self.pop_front();
        }
    }

    /// Removes the entry with this index and all after it.
    pub(super) fn remove_from(&mut self, index: u64) {
        while let Some(last) = self.entries.pop_back_if(|last| last.log_id.index >= index) {
            self.bytes -= size(&last);
        }
        self.unflushed = self.unflushed.min(index);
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
            self.bytes -= size(&first);
        }
    }
}

/// The size for which an entry counts, in bytes.
pub(super) fn size(entry: &Entry) -> usize {
    const FRAME: usize = 64;
    match &entry.payload {
        EntryPayload::Normal(write) => FRAME + write.0.len(),
        EntryPayload::Blank | EntryPayload::Membership(_) => FRAME,
    }
}

#[cfg(test)]
mod tests {
    use super::{
        super::super::types::{Write, log_id},
        *,
    };

    fn entry(index: u64, bytes: usize) -> Entry {
        Entry {
            log_id: log_id(1, index),
            payload: EntryPayload::Normal(Write(vec![7; bytes].into())),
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
    fn reads_stop_at_the_limit_but_give_one() {
        let tail = tail((5..10).map(|index| entry(index, 1000)));
        assert_eq!(indexes(&tail.entries(6, 9, usize::MAX)), [6, 7, 8]);
        assert_eq!(indexes(&tail.entries(6, 9, 2200)), [6, 7]);
        assert_eq!(indexes(&tail.entries(6, 9, 1)), [6]);
        assert_eq!(indexes(&tail.entries(10, 12, 1)), [0_u64; 0]);
    }

    #[test]
    fn only_what_is_on_disk_is_forgotten() {
        let mut tail = tail((0..8).map(|index| entry(index, KEPT_BYTES / 2)));
        assert_eq!(tail.first_index(), Some(0), "nothing is on disk");
        tail.flushed(3);
        assert_eq!(
            tail.first_index(),
            Some(4),
            "four are on disk, and the rest is above the limit"
        );
        tail.flushed(7);
        assert_eq!(tail.first_index(), Some(7));
    }

    #[test]
    fn truncation_and_purge_keep_the_rest() {
        let mut tail = tail((0..8).map(|index| entry(index, 10)));
        tail.flushed(7);
        tail.remove_from(6);
        tail.purge(log_id(1, 2));
        assert_eq!(indexes(&tail.entries(0, 9, usize::MAX)), [3, 4, 5]);
        tail.remove_from(3);
        assert_eq!((tail.first_index(), tail.bytes), (None, 0));
    }
}
