//! Single-server crash test. Each round starts the agent, verifies its first responses, sends
//! writes, and kills the agent.

use std::io::Write;
use std::path::PathBuf;
use std::sync::mpsc::sync_channel;

use super::report::{Report, print_line};
use super::side::{Side, wait_for_kill_point};
use crate::agent::{Agent, AgentSpec};
use crate::log;
use crate::random::Random;
use crate::scratch::{Scratch, dir_size};

const WRITER_COUNT: u64 = 8;
/// Node name, also used to name the agent's files.
const NODE_NAME: &str = "storm";
/// Number of rounds between progress lines.
const PROGRESS_INTERVAL: u32 = 20;

/// Parameters of a crash test.
#[derive(Debug, Clone)]
pub struct Settings {
    pub binary: PathBuf,
    /// Number of start-and-kill cycles.
    pub rounds: u32,
    /// Random seed for the writes and kill points. The seed does not determine how concurrent
    /// writes interleave.
    pub seed: u64,
}

/// State of a crash test between rounds, when no agent is running.
#[derive(Debug)]
pub struct CrashTest {
    scratch: Scratch,
    side: Side,
    random: Random,
    report: Report,
}

/// Point in a round at which the agent is killed.
#[derive(Debug, Clone, Copy)]
struct KillPoint {
    /// Number of acknowledged writes that triggers the kill.
    acknowledged: u64,
    /// `true` to kill the agent early if it is observed writing a snapshot.
    at_snapshot: bool,
}

impl KillPoint {
    fn random(random: &mut Random) -> Self {
        // One round in eight kills the agent right after startup.
        let max_writes = if random.below(8) == 0 { 8 } else { 400 };
        Self { acknowledged: 1 + random.below(max_writes), at_snapshot: random.below(2) == 0 }
    }
}

/// Runs all rounds and a final verification, logging progress and lost writes to `out`. Returns an
/// error only if the run could not complete; lost writes are counted in the report.
pub fn run(settings: &Settings, out: &mut dyn Write) -> Result<Report, String> {
    let mut storm = CrashTest::new(settings)?;
    for round in 1..=settings.rounds {
        storm.run_round(out)?;
        if round % PROGRESS_INTERVAL == 0 {
            let Report { lost, snapshot_rounds, .. } = &storm.report;
            let acknowledged = storm.report().acknowledged();
            print_line(
                out,
                &format!(
                    "{round} rounds, {acknowledged} writes, {snapshot_rounds} snapshots, {lost} lost"
                ),
            )?;
        }
    }
    storm.verify(out)?;
    storm.finish(out)
}

impl CrashTest {
    /// Creates a run with an empty data directory.
    pub fn new(settings: &Settings) -> Result<Self, String> {
        let scratch = Scratch::new(NODE_NAME)
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let mut random = Random::seeded(settings.seed);
        let spec = AgentSpec::new(&settings.binary, NODE_NAME, "dc1");
        let side = Side::new(&scratch, spec, WRITER_COUNT, 0, &mut random);
        let report = Report { seed: settings.seed, ..Report::default() };
        Ok(Self { scratch, side, random, report })
    }

    pub fn data_dir(&self) -> PathBuf {
        self.side.data_dir()
    }

    /// Starts the agent, verifies its first responses, sends writes, and kills the agent.
    pub fn run_round(&mut self, out: &mut dyn Write) -> Result<(), String> {
        // List the snapshots before starting the agent, because the agent writes a snapshot at
        // startup if its Raft log is large enough.
        let before = self.side.snapshots();
        let agent = self.start_and_verify(out)?;
        self.write_and_kill(agent).map_err(|error| self.report.with_round_context(&error))?;
        self.report.rounds += 1;
        self.report.record_snapshots([(before, self.side.snapshots())]);
        self.report.update_write_counts(&self.side.writers);
        Ok(())
    }

    /// Starts the agent, checks its first responses for lost writes, and kills it.
    pub fn verify(&mut self, out: &mut dyn Write) -> Result<(), String> {
        self.start_and_verify(out).map(drop)
    }

    pub fn report(&self) -> &Report {
        &self.report
    }

    /// Ends the run and returns the report. If a write was lost, the data directory and log are
    /// preserved.
    pub fn finish(mut self, out: &mut dyn Write) -> Result<Report, String> {
        let data_dir = self.data_dir();
        self.report.disk_bytes =
            dir_size(&data_dir).map_err(|e| format!("{}: {e}", data_dir.display()))?;
        self.report.preserve_on_failure(&self.scratch, out)?;
        Ok(self.report)
    }

    fn start_and_verify(&mut self, out: &mut dyn Write) -> Result<Agent, String> {
        let started = self.side.start_and_verify(&mut self.report, out);
        started.map_err(|error| self.report.with_round_context(&error))
    }

    fn write_and_kill(&mut self, mut agent: Agent) -> Result<(), String> {
        let kill_point = KillPoint::random(&mut self.random);
        let (ack_tx, ack_rx) = sync_channel(WRITER_COUNT as usize);
        let threads = self.side.spawn_writers(&ack_tx);
        // Drop this sender so that the channel closes when the last writer exits.
        drop(ack_tx);
        let wait_result = wait_for_kill_point(kill_point.acknowledged, &ack_rx, || {
            Ok(kill_point.at_snapshot && self.side.snapshots().unfinished)
        });
        let kill_result = agent.process.kill();
        // Dropping the receiver stops the writers. Writes that were already acknowledged stay in
        // the ledgers.
        drop(ack_rx);
        self.side.join_writers(threads)?;
        kill_result.map_err(|e| format!("cannot kill the agent: {e}"))?;
        wait_result.map_err(|error| {
            format!("{error}; log of the agent:\n{}", log::tail(&agent.process.log(), 20))
        })
    }
}
