//! Peered crash test. Each round restarts the killed servers, verifies their first responses,
//! optionally waits for convergence, triggers a full sync, writes to both servers and kills one or
//! both.

use std::io::Write;
use std::sync::mpsc::sync_channel;
use std::time::Instant;

use super::pair::{NAMES, Pair};
use super::report::{Report, print_line};
use super::run::Settings;
use super::side::{Side, wait_for_kill_point};
use super::syncs::SyncStats;
use super::writer::Writer;
use crate::agent::{Agent, AgentSpec};
use crate::log;
use crate::random::Random;
use crate::scratch::{Scratch, dir_size};

/// Default number of exported services, with five instances each.
pub const SERVICES: u64 = 200;
/// Number of writers on the exporter and on the importer.
const WRITERS: [u64; 2] = [8, 2];
/// Ratio of the number of services that the main exporter exports to the number that the other
/// server exports.
const EXPORT_RATIO: u64 = 10;
/// Number of rounds between progress lines.
const PROGRESS_INTERVAL: u32 = 10;
/// Number of acknowledged writes after which a round kills its servers even if the import has not
/// reached its target.
const MAX_WRITES_BEFORE_KILL: u64 = 2_000;

/// State of the two servers between rounds. Killed servers are not running.
#[derive(Debug)]
pub struct PeeredStorm {
    scratch: Scratch,
    sides: [Side; 2],
    agents: [Option<Agent>; 2],
    random: Random,
    report: Report,
    syncs: SyncStats,
    /// Names of the services each side exports.
    exports: [Vec<String>; 2],
    /// `true` while neither side has deleted the peering.
    connected: bool,
}

/// Event that starts a round's full sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncTrigger {
    /// The first stream after a server restarts.
    Restart,
    /// The exports are cleared and then restored, either immediately or after the imports have been
    /// removed.
    Rewrite { immediately: bool },
    /// The peering is deleted on both sides and re-established.
    Repeer,
    /// No sync: one side deletes the peering, which starts removing its imports.
    Delete,
}

/// Randomly chosen parameters of one round.
#[derive(Debug, Clone, Copy)]
struct RoundPlan {
    trigger: SyncTrigger,
    /// `true` if the round waits for convergence before triggering the sync.
    converge_first: bool,
    /// Server to kill: 0 for the exporter, 1 for the importer, 2 for both.
    victims: usize,
    /// Number of acknowledged writes that triggers the kill.
    acknowledged: u64,
    /// Number of imported services that triggers the kill, if it is reached first.
    imported: Option<u64>,
}

impl RoundPlan {
    fn draw(random: &mut Random, services: u64) -> Self {
        let trigger = match random.below(12) {
            0..4 => SyncTrigger::Restart,
            4..7 => SyncTrigger::Rewrite { immediately: false },
            7 => SyncTrigger::Rewrite { immediately: true },
            8..11 => SyncTrigger::Repeer,
            _ => SyncTrigger::Delete,
        };
        let from_empty =
            matches!(trigger, SyncTrigger::Rewrite { immediately: false } | SyncTrigger::Repeer);
        let imported =
            (from_empty && random.below(4) > 0).then(|| 1 + random.below(services * 9 / 10));
        let max_writes = if from_empty { 300 } else { 60 };
        let acknowledged =
            imported.map_or_else(|| 1 + random.below(max_writes), |_| MAX_WRITES_BEFORE_KILL);
        let converge_first = trigger != SyncTrigger::Restart && random.below(4) > 0;
        Self { trigger, converge_first, victims: random.below(3) as usize, acknowledged, imported }
    }
}

/// Runs all rounds like [`super::run()`], then waits for convergence. Stops early if the servers
/// fail to converge.
pub fn run_peered(
    settings: &Settings,
    services: u64,
    out: &mut dyn Write,
) -> Result<Report, String> {
    let mut storm = PeeredStorm::new(settings, services, out)?;
    for round in 1..=settings.rounds {
        if !storm.round(out)? {
            return storm.finish(out);
        }
        if round % PROGRESS_INTERVAL == 0 {
            let (inside, equal) = (storm.syncs.kills_during_sync(), storm.syncs.converged);
            let (writes, lost) = (storm.report.acknowledged(), storm.report.lost);
            let longest = storm.syncs.max_convergence_time;
            print_line(
                out,
                &format!(
                    "{round} rounds, {inside} kills during a sync, {writes} writes, {lost} lost, converged {equal} times, within {longest:?}"
                ),
            )?;
        }
    }
    storm.start_and_verify(out)?;
    storm.converge(out)?;
    storm.finish(out)
}

impl PeeredStorm {
    /// Starts two peered servers. The first exports `services` services and the second a fraction
    /// of that.
    pub fn new(settings: &Settings, services: u64, out: &mut dyn Write) -> Result<Self, String> {
        let scratch = Scratch::new("peered")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let mut random = Random::seeded(settings.seed);
        let shared = [services, services / EXPORT_RATIO];
        let sides = [0, 1].map(|side| {
            let plan =
                AgentSpec::new(&settings.binary, NAMES[side], &format!("dc-{}", NAMES[side]));
            let each = shared[side].div_ceil(WRITERS[side]);
            Side::new(&scratch, plan, WRITERS[side], each, &mut random)
        });
        let report = Report { seed: settings.seed, ..Report::default() };
        let (agents, syncs) = ([None, None], SyncStats::default());
        let exports = sides.each_ref().map(Side::exports);
        let mut storm =
            Self { scratch, sides, agents, random, report, syncs, exports, connected: false };
        storm.start_and_verify(out)?;
        storm.populate().map_err(|error| storm.report.with_round_context(&error))?;
        if storm.converge(out)? {
            Ok(storm)
        } else {
            Err("the initial sync did not converge".to_owned())
        }
    }

    /// Runs one round: restart, verify, trigger a sync, write and kill. Returns `false` if the
    /// servers failed to converge.
    pub fn round(&mut self, out: &mut dyn Write) -> Result<bool, String> {
        let before = self.sides.each_ref().map(Side::snapshots);
        let started = self.start_and_verify(out)?;
        let services = self.services();
        let round_plan = RoundPlan::draw(&mut self.random, services);
        if round_plan.converge_first && !self.converge(out)? {
            return Ok(false);
        }
        self.trigger_sync(round_plan, started)
            .and_then(|()| self.write_and_kill(round_plan, started))
            .map_err(|error| {
                self.report.with_round_context(&format!("{error}; the round was {round_plan:?}"))
            })?;
        self.report.rounds += 1;
        let [alpha, beta] = before;
        let [now_alpha, now_beta] = self.sides.each_ref().map(Side::snapshots);
        self.report.record_snapshots([(alpha, now_alpha), (beta, now_beta)]);
        self.report.update_write_counts(self.sides.iter().flat_map(|side| &side.writers));
        Ok(true)
    }

    /// Waits for the servers to converge. Returns `false` on timeout.
    pub fn converge(&mut self, out: &mut dyn Write) -> Result<bool, String> {
        let started = Instant::now();
        if !self.connected {
            self.connect().map_err(|error| self.report.with_round_context(&error))?;
        }
        match self.pair()?.wait_for_convergence() {
            Ok(()) => {
                self.syncs.converged += 1;
                self.syncs.max_convergence_time =
                    self.syncs.max_convergence_time.max(started.elapsed());
                Ok(true)
            }
            Err(error) => {
                self.syncs.diverged += 1;
                print_line(out, &self.report.with_round_context(&error))?;
                Ok(false)
            }
        }
    }

    /// Fails with the first current difference between the servers, if any.
    pub fn compare(&self) -> Result<(), String> {
        self.pair()?.check_converged()
    }

    /// Returns the first server, if it is running.
    pub fn exporter(&self) -> Option<&Agent> {
        self.agents[0].as_ref()
    }

    /// Returns the sync statistics so far.
    pub fn syncs(&self) -> &SyncStats {
        &self.syncs
    }

    /// Returns the report. After a failure, the data directories and logs are preserved.
    pub fn finish(mut self, out: &mut dyn Write) -> Result<Report, String> {
        for data in self.sides.each_ref().map(Side::data_dir) {
            let bytes = dir_size(&data).map_err(|e| format!("{}: {e}", data.display()))?;
            self.report.bytes += bytes;
        }
        self.report.syncs = Some(self.syncs);
        self.report.preserve_on_failure(&self.scratch, out)?;
        Ok(self.report)
    }

    /// Starts and verifies the servers that are not running, and returns which ones it started.
    fn start_and_verify(&mut self, out: &mut dyn Write) -> Result<[bool; 2], String> {
        let started = self.agents.each_ref().map(Option::is_none);
        for (side, agent) in self.sides.iter_mut().zip(&mut self.agents) {
            if agent.is_none() {
                let verified = side.start_and_verify(&mut self.report, out);
                *agent = Some(verified.map_err(|error| self.report.with_round_context(&error))?);
            }
        }
        Ok(started)
    }

    fn populate(&mut self) -> Result<(), String> {
        for side in &mut self.sides {
            let port = side.plan.http;
            std::thread::scope(|scope| {
                let share = |writer: &'_ mut Writer| writer.register_all_exported(port);
                let threads: Vec<_> = side
                    .writers
                    .iter_mut()
                    .map(|writer| scope.spawn(move || share(writer)))
                    .collect();
                let joined = threads.into_iter().map(|thread| thread.join());
                joined.flatten().collect::<Result<(), String>>()
            })?;
        }
        for side in [0, 1] {
            self.pair()?.export(side, &self.exports[side])?;
        }
        Ok(())
    }

    fn connect(&mut self) -> Result<(), String> {
        let acceptor = self.random.below(2) as usize;
        self.pair()?.connect(acceptor)?;
        self.connected = true;
        Ok(())
    }

    fn trigger_sync(&mut self, round_plan: RoundPlan, started: [bool; 2]) -> Result<(), String> {
        if !self.connected || round_plan.trigger == SyncTrigger::Repeer {
            self.connect()?;
        }
        match round_plan.trigger {
            SyncTrigger::Repeer => {}
            SyncTrigger::Restart => {
                for side in (0..2).filter(|side| started[*side]) {
                    self.pair()?.wait_for_first_resource(side)?;
                }
            }
            SyncTrigger::Rewrite { immediately } => {
                self.pair()?.export(0, &[])?;
                if !immediately {
                    self.pair()?.wait_for_no_imports()?;
                }
                self.pair()?.export(0, &self.exports[0])?;
            }
            SyncTrigger::Delete => {
                let side = self.random.below(2) as usize;
                self.pair()?.delete(side)?;
                self.connected = false;
            }
        }
        Ok(())
    }

    fn write_and_kill(&mut self, round_plan: RoundPlan, started: [bool; 2]) -> Result<(), String> {
        let (ack_tx, ack_rx) = sync_channel(WRITERS.iter().sum::<u64>() as usize);
        let threads = self.sides.each_mut().map(|side| side.spawn_writers(&ack_tx));
        // Drop this sender so that the channel closes when the last writer exits.
        drop(ack_tx);
        let waited =
            wait_for_kill_point(round_plan.acknowledged, &ack_rx, || match round_plan.imported {
                Some(imported) => Ok(self.pair()?.imported(1)? >= imported),
                None => Ok(false),
            });
        // Classify the kill immediately before it happens.
        let counted = waited.and_then(|()| self.count_kill(round_plan, started));
        let mut killed = Ok(());
        let mut tails = String::new();
        for side in (0..2).filter(|side| round_plan.victims == *side || round_plan.victims == 2) {
            if let Some(mut agent) = self.agents[side].take() {
                let outcome = agent.process.kill();
                killed = killed.and(outcome);
                tails.push_str(&log::tail(&agent.process.log(), 20));
            }
        }
        // Writes acknowledged so far still count. Dropping the receiver stops the writers of a
        // surviving server.
        drop(ack_rx);
        for (side, threads) in self.sides.iter_mut().zip(threads) {
            side.join_writers(threads)?;
        }
        killed.map_err(|e| format!("cannot kill the agents: {e}"))?;
        counted.map_err(|error| format!("{error}; logs:\n{tails}"))
    }

    fn count_kill(&mut self, round_plan: RoundPlan, started: [bool; 2]) -> Result<(), String> {
        let pair = self.pair()?;
        let during_sync = match round_plan.trigger {
            SyncTrigger::Delete => false,
            SyncTrigger::Restart => {
                let restarted = (0..2).filter(|side| started[*side]);
                let proved: Result<Vec<bool>, String> =
                    restarted.map(|side| pair.is_verified(side)).collect();
                proved?.contains(&false)
            }
            SyncTrigger::Rewrite { .. } | SyncTrigger::Repeer => {
                // Some services may have lost all their instances, so the exact total is unknown.
                (1..self.services() * 9 / 10).contains(&pair.imported(1)?)
            }
        };
        match round_plan.trigger {
            SyncTrigger::Delete => self.syncs.deletions += 1,
            SyncTrigger::Restart => self.syncs.resync += u32::from(during_sync),
            SyncTrigger::Rewrite { .. } | SyncTrigger::Repeer => {
                self.syncs.partial_import += u32::from(during_sync)
            }
        }
        self.syncs.kills[round_plan.victims] += 1;
        Ok(())
    }

    fn pair(&self) -> Result<Pair<'_>, String> {
        match &self.agents {
            [Some(alpha), Some(beta)] => Ok(Pair([alpha, beta])),
            _ => Err("a server is not running".to_owned()),
        }
    }

    /// Returns the number of services the exporter exports.
    fn services(&self) -> u64 {
        self.exports[0].len() as u64
    }
}
