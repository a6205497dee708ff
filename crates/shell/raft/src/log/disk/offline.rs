//! Reads and changes the log before Raft has started, for a recovery. The methods take the latest
//! snapshot, which a crash during its installation can leave ahead of the log.

use std::{fs, io, path::Path};

use openraft::{EntryPayload, LogIdOptionExt, Membership};

use super::{Change, DiskLog, MetadataKey, folder::LogFileName, opening::io_error};
use crate::{
    error::OpenError,
    identity::{ClusterId, ServerInfo},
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
        let failed = |error| io_error("read", &self.name, error);
        let view = self.view().map_err(failed)?;
        let mut latest = (*snapshot.membership.log_id(), snapshot.membership.membership().clone());
        let mut next = snapshot.applied.next_index();
        loop {
            let entries = view.entries(next, u64::MAX, READ_BYTES).map_err(failed)?;
            if entries.is_empty() {
                return Ok(latest);
            }
            for Entry { log_id, payload } in entries {
                next = log_id.index + 1;
                if let EntryPayload::Membership(membership) = payload {
                    latest = (Some(log_id), membership);
                }
            }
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
}
