//! The recoveries in a log, and the rules that keep the histories before and after one apart.
//!
//! A `peers.json` recovery forks the history: it appends a configuration whose term is
//! [`TERM_STEP`] above that of the previous entry, and derives a new cluster ID from it. The log
//! itself therefore shows from which cluster it descends, until that entry is purged.

use openraft::{EntryPayload, Raft, RaftLogReader, storage::RaftLogStorage};

use crate::{
    identity::ClusterId,
    log::LogStore,
    machine::StateMachine,
    message::Recovery,
    types::{LogId, TypeConfig},
};

/// Amount by which a recovery raises the term: once from the last entry to the recovery's entry,
/// and once more from there to the vote.
///
/// Adding a constant keeps the order of the servers' logs. The step is large, so that no other
/// entry, earlier or later, has the same term and index with different content.
pub(crate) const TERM_STEP: u64 = 1_000_000;
/// Amount by which a server's vote exceeds the term of its last entry after it has entered a
/// recovered cluster without the recovery's entry.
///
/// The step is large enough to make [`lacks_recovery`] true. It is below the recovered cluster's
/// own two steps, so that the vote deposes no leader there.
pub(crate) const FOLLOWER_TERM_STEP: u64 = TERM_STEP * 7 / 4;
/// Maximum number of successive recoveries that a server can have missed.
const MAX_RECOVERIES: usize = 16;

/// Returns the recoveries that the log still holds, oldest first.
pub(crate) async fn read(
    raft: &Raft<TypeConfig, StateMachine>,
    mut log: LogStore,
) -> Option<Vec<Recovery>> {
    let ids = raft.with_raft_state(|state| state.log_ids.clone()).await.ok()?;
    let term_at = |index| ids.get(index).map(|id| id.leader_id.term);
    let last = *ids.last()?;
    let mut reader = log.get_log_reader().await;
    let mut recoveries = Vec::new();
    let mut end = last;
    while end.leader_id.term >= TERM_STEP && recoveries.len() < MAX_RECOVERIES {
        let start = first_index(end.index, |index| term_at(index) == Some(end.leader_id.term));
        let Some(fork) = start.checked_sub(1).and_then(|index| ids.get(index)) else { break };
        if end.leader_id.term == fork.leader_id.term + TERM_STEP
            && let Some(entry) = reader.try_get_log_entries(start..=start).await.ok()?.pop()
            && let EntryPayload::Membership(servers) = &entry.payload
        {
            let is_pending = start == last.index;
            recoveries.push(Recovery { fork: (&fork).into(), servers: servers.into(), is_pending });
        }
        end = fork;
    }
    recoveries.reverse();
    Some(recoveries)
}

/// Finds by binary search the lowest index from which `is_match` holds up to `high`.
fn first_index(mut high: u64, is_match: impl Fn(u64) -> bool) -> u64 {
    let mut low = 0;
    while low < high {
        let middle = low.midpoint(high);
        if is_match(middle) { high = middle } else { low = middle + 1 }
    }
    high
}

/// Returns the first of the `recoveries` that lead from the cluster `from` to the cluster `to`.
pub(crate) fn first_missed(
    recoveries: &[Recovery],
    from: ClusterId,
    to: ClusterId,
) -> Option<&Recovery> {
    let derive = |id: ClusterId, recovery: &Recovery| {
        let servers = recovery.servers.clone().into_membership().ok()?;
        Some(id.mixed_with(servers.nodes().map(|(raft_id, _)| *raft_id)))
    };
    let mut starts = (0..recoveries.len()).rev().take(MAX_RECOVERIES);
    let start =
        starts.find(|start| recoveries.iter().skip(*start).try_fold(from, derive) == Some(to))?;
    recoveries.get(start)
}

/// Returns `true` if a candidate for `term` has entered a recovered cluster, while its log still
/// ends before the recovery.
///
/// Such a candidate must get no vote, because it would count votes by the former cluster's
/// configuration.
pub(crate) fn lacks_recovery(term: u64, last: Option<LogId>) -> bool {
    term.saturating_sub(last.map_or(0, |id| id.leader_id.term)) >= TERM_STEP * 3 / 2
}

/// Returns `true` if no log can hold both entries.
pub(crate) const fn diverges(a: LogId, b: LogId) -> bool {
    (a.index <= b.index && a.leader_id.term > b.leader_id.term)
        || (a.index >= b.index && a.leader_id.term < b.leader_id.term)
}
