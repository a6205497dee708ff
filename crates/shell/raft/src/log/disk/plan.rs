//! Reduces a batch of changes to the data that a commit must write, omitting entries that the same
//! batch truncates.

use std::collections::BTreeMap;

use super::{Change, MetadataKey, frame::Item};

/// The net effect of a batch of changes.
#[derive(Debug, Default)]
pub(super) struct CommitPlan<'c> {
    /// Index at which a new segment must start, after a truncation or an index gap.
    pub(super) new_segment_at: Option<u64>,
    /// Encoded consecutive entries.
    pub(super) entries: Vec<&'c [u8]>,
    pub(super) metadata: BTreeMap<MetadataKey, &'c [u8]>,
}

impl<'c> CommitPlan<'c> {
    /// Builds the plan for a log whose next index is `end`.
    pub(super) fn new(changes: &'c [Change], end: u64) -> Self {
        let mut plan = Self::default();
        for change in changes {
            let first = plan.new_segment_at.unwrap_or(end);
            let next = first + plan.entries.len() as u64;
            match change {
                Change::Nothing => {}
                Change::StartSegment => plan.new_segment_at = Some(first),
                Change::Set(row, bytes) => drop(plan.metadata.insert(*row, bytes)),
                Change::Append(index, bytes) => {
                    if *index != next {
                        plan.continue_at(*index, first);
                    }
                    plan.entries.push(bytes);
                }
                Change::RemoveFrom(index) => {
                    if *index < next {
                        plan.continue_at(*index, first);
                    }
                }
                Change::RemoveThrough(index) => {
                    if *index >= next {
                        plan.continue_at(index + 1, first);
                    }
                }
            }
        }
        plan
    }

    /// Adjusts the plan so that the next appended entry has index `index`. Drops planned entries at
    /// or after `index`, or starts a new segment if `index` is outside the planned range. `first`
    /// is the index of the plan's first entry.
    fn continue_at(&mut self, index: u64, first: u64) {
        match index.checked_sub(first).and_then(|retained| usize::try_from(retained).ok()) {
            Some(retained) if retained <= self.entries.len() => self.entries.truncate(retained),
            _ => {
                self.entries.clear();
                self.new_segment_at = Some(index);
            }
        }
    }

    /// Returns the items of the frame to write.
    pub(super) fn items(&self) -> impl Iterator<Item = Item<'c>> {
        let rows = self.metadata.iter().map(|(row, bytes)| Item::Metadata(*row, bytes));
        rows.chain(self.entries.iter().map(|bytes| Item::Entry(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn append(indexes: std::ops::Range<u64>) -> impl Iterator<Item = Change> {
        indexes.map(|index| Change::Append(index, vec![index as u8]))
    }

    fn plan_summary(changes: &[Change]) -> (Option<u64>, Vec<u8>) {
        let plan = CommitPlan::new(changes, 10);
        (plan.new_segment_at, plan.entries.iter().map(|bytes| bytes[0]).collect())
    }

    #[test]
    fn omits_entries_truncated_within_batch() {
        let changes: Vec<Change> = append(10..15).chain([Change::RemoveFrom(12)]).collect();
        assert_eq!(plan_summary(&changes), (None, vec![10, 11]));
        let changes: Vec<Change> =
            append(10..12).chain([Change::RemoveFrom(7)]).chain(append(7..9)).collect();
        assert_eq!(plan_summary(&changes), (Some(7), vec![7, 8]));
    }

    #[test]
    fn overwrite_or_gap_starts_new_segment() {
        assert_eq!(plan_summary(&append(10..12).collect::<Vec<_>>()), (None, vec![10, 11]));
        assert_eq!(plan_summary(&append(8..10).collect::<Vec<_>>()), (Some(8), vec![8, 9]));
        let changes: Vec<Change> =
            [Change::RemoveThrough(20)].into_iter().chain(append(21..23)).collect();
        assert_eq!(plan_summary(&changes), (Some(21), vec![21, 22]));
        assert_eq!(
            plan_summary(&[Change::RemoveThrough(9), Change::RemoveFrom(10)]),
            (None, vec![])
        );
    }
}
