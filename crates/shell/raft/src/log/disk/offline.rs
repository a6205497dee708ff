//! Reads and changes the log before Raft has started, for a recovery. The methods take the latest
//! snapshot, which a crash during its installation can leave ahead of the log.

use std::{fs, io, path::Path};

use openraft::{EntryPayload, LogIdOptionExt, Membership};

use super::{
    Change, DiskLog, MetadataKey, folder::LogFileName, frame::Item, opening::io_error,
    segment::Segment,
};
use crate::{
    error::OpenError,
    identity::{ClusterId, ServerInfo},
    rt,
    stored::{self, StoredLogId, StoredVote},
    types::{Entry, LogId, Vote},
    version::StoreVersion,
};

/// Maximum size of the entries that are read at a time, in bytes.
const READ_BYTES: usize = 1 << 20;

impl DiskLog {
    /// Creates a log without entries that belongs to a cluster, as the single file `path`.
    pub(crate) fn create_in_cluster(
        path: &Path,
        vote: &Vote,
        cluster_id: ClusterId,
    ) -> Result<(), OpenError> {
        let log = Self::open(path)?;
        let committed = log.commit(&[
            Change::Set(MetadataKey::Vote, stored::encode(&StoredVote::from(vote))),
            Change::Set(MetadataKey::ClusterId, stored::encode(&cluster_id)),
        ]);
        log.close();
        committed
            .and_then(|()| fs::remove_file(LogFileName::Watermark.to_path(path)))
            .map_err(|error| io_error("write", path, error))
    }

    /// Returns the latest configuration, committed or not, with the ID of its entry.
    pub(crate) fn latest_membership(
        &self,
        snapshot: &StoreVersion,
    ) -> Result<(Option<LogId>, Membership<u64, ServerInfo>), OpenError> {
        let mut latest = (*snapshot.membership.log_id(), snapshot.membership.membership().clone());
        self.for_each_entry(snapshot.applied.next_index(), |Entry { log_id, payload }| {
            if let EntryPayload::Membership(membership) = payload {
                latest = (Some(log_id), membership);
            }
        })?;
        Ok(latest)
    }

    /// Returns the entry at `index`, unless it is purged or beyond the end.
    pub(crate) fn entry(&self, index: u64) -> Result<Option<Entry>, OpenError> {
        let read = self.view().and_then(|view| view.entries(index, index.saturating_add(1), 0));
        Ok(read.map_err(|error| io_error("read", &self.name, error))?.pop())
    }

    /// Calls `each` with every entry from the index `first` on.
    pub(crate) fn for_each_entry(
        &self,
        first: u64,
        mut each: impl FnMut(Entry),
    ) -> Result<(), OpenError> {
        let read = self.for_each_batch(first, |entries| {
            entries.into_iter().for_each(&mut each);
            Ok(())
        });
        read.map_err(|error| io_error("read", &self.name, error))
    }

    fn for_each_batch(
        &self,
        mut next: u64,
        mut each: impl FnMut(Vec<Entry>) -> io::Result<()>,
    ) -> io::Result<()> {
        let view = self.view()?;
        loop {
            let entries = view.entries(next, u64::MAX, READ_BYTES)?;
            let Some(last) = entries.last() else { return Ok(()) };
            next = last.log_id.index + 1;
            each(entries)?;
        }
    }

    /// Returns the ID of the last entry and the term of the vote.
    pub(crate) fn last_position(
        &self,
        snapshot: &StoreVersion,
    ) -> Result<(Option<LogId>, u64), OpenError> {
        let read = || {
            let view = self.view()?;
            let vote = view.metadata::<StoredVote>(MetadataKey::Vote)?.map(Vote::from);
            let last = view.last()?.map(|entry| entry.log_id).max(snapshot.applied);
            io::Result::Ok((last, vote.map_or(0, |vote| vote.leader_id.term)))
        };
        read().map_err(|error| io_error("read", &self.name, error))
    }

    /// Atomically appends `entry` and replaces the vote and the cluster ID.
    pub(crate) fn append_recovery(
        &self,
        snapshot: &StoreVersion,
        entry: &Entry,
        vote: &Vote,
        cluster_id: ClusterId,
    ) -> Result<(), OpenError> {
        let failed = |error| io_error("write", &self.name, error);
        let next_index = self.next_index().map_err(failed)?;
        if let Some(applied) = snapshot.applied.filter(|applied| applied.index >= next_index) {
            let purged =
                Change::Set(MetadataKey::Purged, stored::encode(&StoredLogId::from(&applied)));
            self.commit(&[purged, Change::RemoveThrough(applied.index)]).map_err(failed)?;
        }
        let changes = [
            Change::Append(entry.log_id.index, stored::encode_entry(entry)),
            Change::Set(MetadataKey::Vote, stored::encode(&StoredVote::from(vote))),
            Change::Set(MetadataKey::ClusterId, stored::encode(&cluster_id)),
        ];
        self.commit(&changes).map_err(failed)
    }

    /// Like [`Self::append_recovery`], but in the same atomic step blanks the entries from the
    /// index `first` on that are `is_omitted`. Closes the log.
    ///
    /// A normal commit cannot do that: it starts a segment, which truncates the log, before it
    /// writes the entries. Here the segment is complete before it gets its name.
    pub(crate) fn rewrite_for_recovery(
        self,
        first: u64,
        is_omitted: impl Fn(u64) -> bool,
        entry: &Entry,
        vote: &Vote,
        cluster_id: ClusterId,
    ) -> Result<(), OpenError> {
        let rewrite = || {
            let mut log = self.log()?;
            log.metadata.extend([
                (MetadataKey::Vote, stored::encode(&StoredVote::from(vote)).into()),
                (MetadataKey::ClusterId, stored::encode(&cluster_id).into()),
            ]);
            let number = log.current.number;
            let file = log.folder.create(LogFileName::Temporary)?;
            let start = (first, log.current.next_frame);
            let mut segment =
                Segment::create(file, (number + 1, rt::random()), start, &log.metadata)?;
            self.for_each_batch(first, |mut entries| {
                for entry in entries.iter_mut().filter(|it| is_omitted(it.log_id.index)) {
                    entry.payload = EntryPayload::Blank;
                }
                append(&mut segment, &entries)
            })?;
            append(&mut segment, std::slice::from_ref(entry))?;
            // The first rename commits, because opening the log makes up for the second.
            log.folder.rename(LogFileName::Current, LogFileName::Older(number))?;
            log.folder.rename(LogFileName::Temporary, LogFileName::Current)?;
            log.current = segment;
            self.watermark.advance(&log);
            Ok(())
        };
        let rewritten = rewrite().map_err(|error| io_error("write", &self.name, error));
        self.close();
        rewritten
    }
}

/// Writes `entries` to `segment` as one frame.
fn append(segment: &mut Segment, entries: &[Entry]) -> io::Result<()> {
    let encoded: Vec<_> = entries.iter().map(stored::encode_entry).collect();
    let frame = segment.encode_frame(encoded.iter().map(|bytes| Item::Entry(bytes)))?;
    segment.write(&frame)?;
    let end = segment.end + frame.len() as u64;
    segment.record_append(entries.len() as u64, (end, segment.next_frame + 1));
    Ok(())
}
