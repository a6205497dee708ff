//! Results of a crash-recovery run.

use std::collections::BTreeMap;
use std::fmt;
use std::io::Write;

use super::disk::Snapshots;
use super::ledger::Loss;
use super::syncs::Syncs;
use super::write::Kind;
use super::writer::Writer;
use crate::scratch::Scratch;

/// Number of rounds from which a run must have covered a snapshot and, with peers, a kill during a
/// full sync.
const LONG: u32 = 50;
/// Maximum number of losses printed per round.
const SHOWN: usize = 50;

/// Statistics of one run.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Report {
    pub seed: u64,
    /// Rounds that ended with a kill.
    pub rounds: u32,
    pub(super) acknowledged: BTreeMap<Kind, u64>,
    /// Writes that the server rejected.
    pub refused: u64,
    /// Description of the first rejected write.
    pub refusal: Option<String>,
    /// Names with a lost acknowledged write or a value that was never written.
    pub lost: u64,
    /// Restarts whose first responses showed a loss.
    pub incomplete: u32,
    /// Rounds in which the set of snapshots on disk changed.
    pub snapshots: u32,
    /// Kills that left a half-written snapshot.
    pub unfinished: u32,
    /// Final size of the data directories, in bytes.
    pub bytes: u64,
    /// Additional statistics of a peered run.
    pub syncs: Option<Syncs>,
}

impl Report {
    /// Returns the total number of acknowledged writes.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.values().sum()
    }

    /// Fails if a write was lost, the peers diverged, or a long run lacked the required coverage.
    pub fn verdict(&self) -> Result<(), String> {
        let Self { seed, rounds, lost, .. } = self;
        if *lost > 0 {
            Err(format!("{lost} acknowledged writes were lost (seed {seed})"))
        } else if self.syncs.as_ref().is_some_and(|syncs| syncs.unequal > 0) {
            Err(format!("the peers did not converge (seed {seed})"))
        } else if *rounds >= LONG && self.snapshots == 0 {
            Err(format!("no snapshot was written in {rounds} rounds (seed {seed})"))
        } else if *rounds >= LONG && self.syncs.as_ref().is_some_and(|syncs| syncs.inside() == 0) {
            Err(format!("no kill occurred during a full sync in {rounds} rounds (seed {seed})"))
        } else {
            Ok(())
        }
    }

    /// Counts and prints the losses found after a restart.
    pub(super) fn note(&mut self, losses: &[Loss], out: &mut dyn Write) -> Result<(), String> {
        if losses.is_empty() {
            return Ok(());
        }
        // The same name may be missing from several responses.
        let mut names: Vec<_> = losses.iter().map(|loss| (loss.table, &loss.name)).collect();
        names.sort();
        names.dedup();
        self.lost += names.len() as u64;
        self.incomplete += 1;
        let Self { seed, rounds, .. } = self;
        say(out, &format!("seed {seed}, first responses after {rounds} kills:"))?;
        for loss in losses.iter().take(SHOWN) {
            say(out, &format!("  {loss}"))?;
        }
        match losses.len().saturating_sub(SHOWN) {
            0 => Ok(()),
            more => say(out, &format!("  and {more} more")),
        }
    }

    /// Recomputes the totals from the writers' cumulative counters.
    pub(super) fn count<'w>(&mut self, writers: impl IntoIterator<Item = &'w Writer>) {
        self.acknowledged.clear();
        self.refused = 0;
        for writer in writers {
            for (kind, count) in &writer.acknowledged {
                *self.acknowledged.entry(*kind).or_default() += count;
            }
            self.refused += writer.refused;
            if self.refusal.is_none() {
                self.refusal.clone_from(&writer.refusal);
            }
        }
    }

    /// Updates the snapshot counters from each side's state before and after a round.
    pub(super) fn count_snapshots<const N: usize>(&mut self, sides: [(Snapshots, Snapshots); N]) {
        let changed = sides.iter().any(|(before, after)| before.whole != after.whole);
        self.snapshots += u32::from(changed);
        self.unfinished += u32::from(sides.iter().any(|(_, after)| after.unfinished));
    }

    /// Preserves the data and logs if the run failed.
    pub(super) fn leave_evidence(
        &self,
        scratch: &Scratch,
        out: &mut dyn Write,
    ) -> Result<(), String> {
        if self.lost == 0 && self.syncs.as_ref().is_none_or(|syncs| syncs.unequal == 0) {
            return Ok(());
        }
        scratch.leave_folder().map_err(|e| format!("cannot preserve the directory: {e}"))?;
        say(out, &format!("data and log are in {}", scratch.folder().display()))
    }

    /// Prefixes an error with the seed and round.
    pub(super) fn ended(&self, why: &str) -> String {
        let Self { seed, rounds, .. } = self;
        format!("seed {seed}, after {rounds} kills: {why}")
    }
}

pub(super) fn say(out: &mut dyn Write, line: &str) -> Result<(), String> {
    writeln!(out, "{line}").map_err(|e| format!("cannot print: {e}"))
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut line = |what: &str, count: u64| writeln!(f, "{what:<46}{count:>12}");
        line("seed", self.seed)?;
        line("rounds", self.rounds.into())?;
        line("acknowledged writes", self.acknowledged())?;
        for kind in Kind::ALL {
            let count = self.acknowledged.get(&kind).copied().unwrap_or_default();
            line(&format!("  {}", kind.noun()), count)?;
        }
        line("rejected writes", self.refused)?;
        line("lost", self.lost)?;
        line("rounds with incomplete first responses", self.incomplete.into())?;
        line("rounds in which the snapshot on disk changed", self.snapshots.into())?;
        line("kills that left a half-written snapshot", self.unfinished.into())?;
        line("bytes on disk at the end", self.bytes)?;
        if let Some(syncs) = &self.syncs {
            for (what, count) in syncs.lines() {
                line(what, count)?;
            }
        }
        match &self.refusal {
            Some(refusal) => writeln!(f, "first rejection: {refusal}"),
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
        assert_eq!(Report { snapshots: 1, ..long }.verdict(), Ok(()));
        let lossy = Report { lost: 2, ..short };
        assert_eq!(lossy.verdict(), Err("2 acknowledged writes were lost (seed 7)".to_owned()));
    }

    #[test]
    fn fails_on_divergence_or_long_run_without_mid_sync_kill() {
        let of = |syncs| Report {
            seed: 7,
            rounds: 50,
            snapshots: 1,
            syncs: Some(syncs),
            ..Report::default()
        };
        let inside = Syncs { between: 1, ..Syncs::default() };
        assert_eq!(of(inside.clone()).verdict(), Ok(()));
        let never = "no kill occurred during a full sync in 50 rounds (seed 7)".to_owned();
        assert_eq!(of(Syncs::default()).verdict(), Err(never));
        let differ = "the peers did not converge (seed 7)".to_owned();
        assert_eq!(of(Syncs { unequal: 1, ..inside }).verdict(), Err(differ));
    }

    #[test]
    fn report_displays_all_counts() {
        let acknowledged = BTreeMap::from([(Kind::Put, 5), (Kind::Node, 6)]);
        let refusal = Some("PUT /x: 500 no".to_owned());
        let text = Report { acknowledged, lost: 3, refusal, ..Report::default() }.to_string();
        let words: Vec<Vec<&str>> =
            text.lines().map(|line| line.split_whitespace().collect()).collect();
        for line in ["acknowledged writes 11", "key puts 5", "node registrations 6", "lost 3"] {
            let line: Vec<&str> = line.split(' ').collect();
            assert!(words.contains(&line), "{line:?} in {text}");
        }
        assert!(text.ends_with("first rejection: PUT /x: 500 no\n"));
    }
}
