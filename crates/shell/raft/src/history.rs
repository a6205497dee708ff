//! A summary of the entries that a server has applied, with which two servers can tell if they have
//! applied the same ones.
//!
//! Raft assumes that a committed entry is never forgotten, and that a term has one leader. A server
//! that returns with an old disk image breaks both. It can even repeat a term at the same index, so
//! each term is recorded with a checksum of its first command, which has a random request ID.
//!
//! The summary is stored in snapshots, and so outlasts the entries.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::types::{LogId, log_id};

/// Number of terms that are recorded. A fork before the oldest one cannot be detected.
const MAX_TERMS: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct History {
    /// The latest terms that have entries, oldest first. A snapshot of release 0.5 has none, and
    /// the record then begins with the next term.
    terms: Vec<Term>,
    /// Term and index of the last change of the voters.
    voters_since: (u64, u64),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Term {
    number: u64,
    first_index: u64,
    /// CRC-32 of the term's first command.
    checksum: Option<u32>,
}

/// A history with its last entry.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Applied<'a> {
    pub(crate) history: &'a History,
    pub(crate) last: Option<LogId>,
}

impl History {
    /// Returns the history of a snapshot that stores none.
    pub(crate) fn unknown(configured_at: Option<LogId>) -> Self {
        let voters_since = configured_at.map_or((0, 0), |id| (id.leader_id.term, id.index));
        Self { terms: Vec::new(), voters_since }
    }

    pub(crate) fn voters_since(&self) -> LogId {
        log_id(self.voters_since.0, self.voters_since.1)
    }

    pub(crate) const fn record_voters(&mut self, id: LogId) {
        self.voters_since = (id.leader_id.term, id.index);
    }

    /// Records the entry `id`, which follows `previous`. Copies the history only if it changes.
    pub(crate) fn record(
        this: &mut Arc<Self>,
        previous: Option<LogId>,
        id: LogId,
        command: Option<&[u8]>,
    ) {
        let number = id.leader_id.term;
        if previous.is_none_or(|previous| previous.leader_id.term != number) {
            let terms = &mut Arc::make_mut(this).terms;
            terms.push(Term { number, first_index: id.index, checksum: None });
            terms.drain(..terms.len().saturating_sub(MAX_TERMS));
        }
        if let Some(command) = command
            && this.terms.last().is_some_and(|term| term.checksum.is_none())
            && let Some(term) = Arc::make_mut(this).terms.last_mut()
        {
            term.checksum = Some(crc32fast::hash(command));
        }
    }
}

impl Applied<'_> {
    /// Returns the lowest index at which the two are known to have different entries.
    pub(crate) fn fork_index(self, other: Applied<'_>) -> Option<u64> {
        let common_end = self.last?.index.min(other.last?.index);
        let starts = self.history.terms.iter().chain(&other.history.terms).map(|it| it.first_index);
        let fork_at = |index: u64| {
            let ours = self.term_at(index)?;
            let theirs = other.term_at(index)?;
            if ours.number != theirs.number {
                return Some(index);
            }
            // A term begins with a blank entry, which is equal on both sides.
            (ours.checksum? != theirs.checksum?).then_some(ours.first_index.saturating_add(1))
        };
        starts.chain([common_end]).filter(|index| *index <= common_end).filter_map(fork_at).min()
    }

    /// Returns `true` if this history's voters have replaced those that the entry `configured_at`
    /// of `other` has configured. If this history lacks that entry, `other` has shrunk on purpose.
    pub(crate) fn has_outgrown(self, other: Applied<'_>, configured_at: LogId) -> bool {
        let index = configured_at.index;
        self.history.voters_since().index > index
            && self.fork_index(other).is_none_or(|fork| index < fork)
            // The fork may precede the terms that `other` has recorded.
            && self.term_at(index).is_none_or(|it| it.number == configured_at.leader_id.term)
    }

    fn term_at(self, index: u64) -> Option<Term> {
        let terms = &self.history.terms;
        match terms.partition_point(|term| term.first_index <= index).checked_sub(1) {
            Some(position) => terms.get(position).copied(),
            None => {
                let last = self.last.filter(|last| last.index == index)?;
                Some(Term { number: last.leader_id.term, first_index: index, checksum: None })
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// Applies a log in which a digit begins that term, and a letter is a command. The first
    /// `unrecorded` entries are those of a snapshot without a history.
    fn apply(log: &str, unrecorded: usize) -> (Arc<History>, Option<LogId>) {
        let mut history = Arc::default();
        let mut last: Option<LogId> = None;
        for (index, symbol) in log.chars().enumerate() {
            let new_term = symbol.to_digit(10).map(u64::from);
            let term = new_term.unwrap_or_else(|| last.unwrap().leader_id.term);
            let id = log_id(term, index as u64);
            if index >= unrecorded {
                let command = [symbol as u8];
                History::record(&mut history, last, id, new_term.is_none().then_some(&command));
            }
            last = Some(id);
        }
        (history, last)
    }

    fn fork(first: &str, unrecorded: usize, second: &str) -> Option<u64> {
        let logs = [apply(first, unrecorded), apply(second, 0)];
        let [ours, theirs] =
            logs.each_ref().map(|(history, last)| Applied { history, last: *last });
        assert_eq!(ours.fork_index(theirs), theirs.fork_index(ours));
        ours.fork_index(theirs)
    }

    #[test]
    fn finds_the_first_entry_that_differs() {
        for (first, unrecorded, second, expected) in [
            ("1abc", 0, "1a2defg3h", Some(2)),
            ("1a2x", 0, "1abc2d", Some(2)),
            ("1a2x", 0, "1a3x", Some(2)),
            // The same term at the same index, after two starts from one image.
            ("1a2xy", 0, "1a2bc3d", Some(3)),
            ("1abc", 4, "1a2defg", Some(3)),
            ("", 0, "1a", None),
        ] {
            assert_eq!(fork(first, unrecorded, second), expected, "{first} {second}");
        }
    }

    #[test]
    fn only_a_history_with_the_entry_of_a_configuration_outgrows_it() {
        let (mut history, last) = apply("1ab3cdefgh", 0);
        Arc::make_mut(&mut history).record_voters(log_id(3, 8));
        let grown = Applied { history: &history, last };
        for (log, unrecorded, configured_at, expected) in [
            ("1a2x", 0, 1, true),
            ("1abxyz", 0, 4, false),
            ("1abxyz4w", 6, 4, false),
            ("1abxyzxyzxyz", 12, 9, false),
        ] {
            let (history, last) = apply(log, unrecorded);
            let other = Applied { history: &history, last };
            assert_eq!(grown.has_outgrown(other, log_id(1, configured_at)), expected, "{log}");
        }
    }

    #[test]
    fn keeps_only_the_latest_terms() {
        let mut history = Arc::default();
        for term in 1..1_000 {
            History::record(&mut history, Some(log_id(term - 1, 0)), log_id(term, term), None);
        }
        assert_eq!(history.terms.len(), MAX_TERMS);
        assert_eq!(history.terms.last().unwrap().number, 999);
    }

    proptest! {
        #[test]
        fn server_that_lags_has_no_fork(
            log in "1[a-z]{0,3}2?[a-z]{0,3}4[a-z]{0,3}7?",
            lengths in [0..14_usize, 0..14],
            unrecorded in 0..14_usize,
        ) {
            let [first, second] = lengths.map(|length| &log[..length.min(log.len())]);
            prop_assert_eq!(fork(first, unrecorded, second), None);
        }
    }
}
