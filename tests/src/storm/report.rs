//! Report of a crash-recovery test run.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;

use super::disk::Snapshots;
use super::ledger::Loss;
use super::syncs::SyncStats;
use super::write::WriteKind;
use super::writer::Writer;
use crate::scratch::Scratch;

/// Minimum number of rounds at which a run must include a snapshot and, if peered, a kill during a
/// full sync.
const MIN_ROUNDS_FOR_COVERAGE: u32 = 50;
/// Maximum number of losses printed per round.
const MAX_PRINTED_LOSSES: usize = 50;

/// Report of one crash test run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// Number of completed rounds. Each round ends with a kill.
    pub rounds: u32,
    pub(super) acknowledged: BTreeMap<WriteKind, u64>,
    /// Number of writes that the server rejected.
    pub rejected: u64,
    /// Description of the first rejected write.
    pub first_rejection: Option<String>,
    /// Number of keys, services and nodes that lost an acknowledged write or held a value that was
    /// never written.
    pub lost: u64,
    /// Number of restarts after which an acknowledged write was missing from the agent's first
    /// responses.
    pub restarts_with_losses: u32,
    /// Number of rounds in which the set of snapshots on disk changed.
    pub snapshot_rounds: u32,
    /// Number of kills that left a partially written snapshot.
    pub unfinished_snapshots: u32,
    /// Final size of the data directories, in bytes.
    pub disk_bytes: u64,
    /// Additional statistics of a peered run.
    pub syncs: Option<SyncStats>,
}

impl Report {
    /// Returns the total number of acknowledged writes.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.values().sum()
    }

    /// Returns an error if a write was lost or the peers diverged. A run of at least
    /// `MIN_ROUNDS_FOR_COVERAGE` rounds also fails if it wrote no snapshot or, when peered, never
    /// killed a server during a full sync.
    pub fn verdict(&self) -> Result<(), String> {
        let Self { seed, rounds, lost, .. } = self;
        if *lost > 0 {
            Err(format!("{lost} acknowledged writes were lost (seed {seed})"))
        } else if self.syncs.as_ref().is_some_and(|syncs| syncs.diverged > 0) {
            Err(format!("the peers did not converge (seed {seed})"))
        } else if *rounds >= MIN_ROUNDS_FOR_COVERAGE && self.snapshot_rounds == 0 {
            Err(format!("no snapshot was written in {rounds} rounds (seed {seed})"))
        } else if *rounds >= MIN_ROUNDS_FOR_COVERAGE
            && self.syncs.as_ref().is_some_and(|syncs| syncs.kills_during_sync() == 0)
        {
            Err(format!("no kill occurred during a full sync in {rounds} rounds (seed {seed})"))
        } else {
            Ok(())
        }
    }

    /// Counts and prints the losses found after a restart.
    pub(super) fn record_losses(
        &mut self,
        losses: &[Loss],
        out: &mut dyn Write,
    ) -> Result<(), String> {
        if losses.is_empty() {
            return Ok(());
        }
        // Count each lost key, service or node once, even if it is missing from several responses.
        let mut names: Vec<_> = losses.iter().map(|loss| (loss.table, &loss.name)).collect();
        names.sort();
        names.dedup();
        self.lost += names.len() as u64;
        self.restarts_with_losses += 1;
        let Self { seed, rounds, .. } = self;
        print_line(out, &format!("seed {seed}, first responses after {rounds} kills:"))?;
        for loss in losses.iter().take(MAX_PRINTED_LOSSES) {
            print_line(out, &format!("  {loss}"))?;
        }
        match losses.len().saturating_sub(MAX_PRINTED_LOSSES) {
            0 => Ok(()),
            remaining => print_line(out, &format!("  and {remaining} more")),
        }
    }

    /// Recomputes the totals of acknowledged and rejected writes from the writers' cumulative
    /// counters.
    pub(super) fn update_write_counts<'w>(
        &mut self,
        writers: impl IntoIterator<Item = &'w Writer>,
    ) {
        self.acknowledged.clear();
        self.rejected = 0;
        for writer in writers {
            for (kind, count) in &writer.acknowledged {
                *self.acknowledged.entry(*kind).or_default() += count;
            }
            self.rejected += writer.rejected;
            if self.first_rejection.is_none() {
                self.first_rejection.clone_from(&writer.first_rejection);
            }
        }
    }

    /// Updates the snapshot counters by comparing each server's snapshots before and after a round.
    pub(super) fn record_snapshots<const N: usize>(&mut self, sides: [(Snapshots, Snapshots); N]) {
        let changed = sides.iter().any(|(before, after)| before.complete != after.complete);
        self.snapshot_rounds += u32::from(changed);
        self.unfinished_snapshots += u32::from(sides.iter().any(|(_, after)| after.unfinished));
    }

    /// Preserves the data and logs if the run failed.
    pub(super) fn preserve_on_failure(
        &self,
        scratch: &Scratch,
        out: &mut dyn Write,
    ) -> Result<(), String> {
        if self.lost == 0 && self.syncs.as_ref().is_none_or(|syncs| syncs.diverged == 0) {
            return Ok(());
        }
        scratch.keep_dir().map_err(|e| format!("cannot preserve the directory: {e}"))?;
        print_line(out, &format!("data and log are in {}", scratch.dir().display()))
    }

    /// Prefixes an error with the seed and round.
    pub(super) fn with_round_context(&self, error: &str) -> String {
        let Self { seed, rounds, .. } = self;
        format!("seed {seed}, after {rounds} kills: {error}")
    }
}

pub(super) fn print_line(out: &mut dyn Write, line: &str) -> Result<(), String> {
    writeln!(out, "{line}").map_err(|e| format!("cannot print: {e}"))
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = |label: &str, count: u64| writeln!(f, "{label:<46}{count:>12}");
        line("seed", self.seed)?;
        line("rounds", self.rounds.into())?;
        line("acknowledged writes", self.acknowledged())?;
        for kind in WriteKind::ALL {
            let count = self.acknowledged.get(&kind).copied().unwrap_or_default();
            line(&format!("  {}", kind.label()), count)?;
        }
        line("rejected writes", self.rejected)?;
        line("lost", self.lost)?;
        line("rounds with incomplete first responses", self.restarts_with_losses.into())?;
        line("rounds in which the snapshot on disk changed", self.snapshot_rounds.into())?;
        line("kills that left a half-written snapshot", self.unfinished_snapshots.into())?;
        line("bytes on disk at the end", self.disk_bytes)?;
        if let Some(syncs) = &self.syncs {
            for (label, count) in syncs.labeled_counts() {
                line(label, count)?;
            }
        }
        match &self.first_rejection {
            Some(first_rejection) => writeln!(f, "first rejection: {first_rejection}"),
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fails_on_loss_or_long_run_without_snapshot() {
        let short = Report { seed: 7, rounds: 49, ..Report::default() };
        assert_eq!(short.verdict(), Ok(()));
        let long = Report { rounds: 50, ..short.clone() };
        assert_eq!(long.verdict(), Err("no snapshot was written in 50 rounds (seed 7)".to_owned()));
        assert_eq!(Report { snapshot_rounds: 1, ..long }.verdict(), Ok(()));
        let lossy = Report { lost: 2, ..short };
        assert_eq!(lossy.verdict(), Err("2 acknowledged writes were lost (seed 7)".to_owned()));
    }

    #[test]
    fn fails_on_divergence_or_long_run_without_mid_sync_kill() {
        let report_with = |syncs| Report {
            seed: 7,
            rounds: 50,
            snapshot_rounds: 1,
            syncs: Some(syncs),
            ..Report::default()
        };
        let mid_sync = SyncStats { partial_import: 1, ..SyncStats::default() };
        assert_eq!(report_with(mid_sync.clone()).verdict(), Ok(()));
        let no_mid_sync_kill =
            "no kill occurred during a full sync in 50 rounds (seed 7)".to_owned();
        assert_eq!(report_with(SyncStats::default()).verdict(), Err(no_mid_sync_kill));
        let diverged_error = "the peers did not converge (seed 7)".to_owned();
        assert_eq!(
            report_with(SyncStats { diverged: 1, ..mid_sync }).verdict(),
            Err(diverged_error)
        );
    }

    #[test]
    fn report_displays_all_counts() {
        let acknowledged = BTreeMap::from([(WriteKind::Put, 5), (WriteKind::RegisterNode, 6)]);
        let first_rejection = Some("PUT /x: 500 no".to_owned());
        let text =
            Report { acknowledged, lost: 3, first_rejection, ..Report::default() }.to_string();
        let words: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        for line in ["acknowledged writes 11", "key puts 5", "node registrations 6", "lost 3"] {
            let line: Vec<&str> = line.split(' ').collect();
            assert!(words.contains(&line), "{line:?} in {text}");
        }
        assert!(text.ends_with("first rejection: PUT /x: 500 no\n"));
    }
}
