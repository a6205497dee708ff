//! Peered crash test. Each round restarts the killed servers, verifies their first responses,
//! optionally waits for convergence, triggers a full sync, writes to both servers and kills one or
//! both.

use std::io::Write;
use std::sync::mpsc::sync_channel;
use std::time::Instant;

use super::pair::{SERVER_NAMES, ServerPair};
use super::report::{Report, print_line};
use super::run::Settings;
use super::side::{Side, wait_for_kill_point};
use super::syncs::SyncStats;
use super::writer::Writer;
use crate::agent::{Agent, AgentSpec};
use crate::log;
use crate::random::Random;
use crate::scratch::{Scratch, dir_size};

/// Default number of exported services. Each service has five instances.
pub const DEFAULT_SERVICE_COUNT: u64 = 200;
/// Number of writers for the exporter and the importer, respectively.
const WRITER_COUNTS: [u64; 2] = [8, 2];
/// Ratio of the first server's exported service count to the second server's.
const EXPORT_RATIO: u64 = 10;
/// Number of rounds between progress lines.
const PROGRESS_INTERVAL: u32 = 10;
/// Maximum number of acknowledged writes per round. Reaching it triggers the kill even if the
/// target number of imported services has not been reached.
const MAX_WRITES_BEFORE_KILL: u64 = 2_000;

/// State of the peered crash test between rounds. A server killed in one round stays stopped until
/// the next round.
#[derive(Debug)]
pub struct PeeredCrashTest {
    scratch: Scratch,
    sides: [Side; 2],
    agents: [Option<Agent>; 2],
    random: Random,
    report: Report,
    syncs: SyncStats,
    /// Names of the services each side exports.
    exports: [Vec<String>; 2],
    /// `true` if the peering exists on both sides.
    connected: bool,
}

/// Event that starts a round's full sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum SyncTrigger {
    /// A restarted server reconnects to its peer and syncs on the new stream.
    Restart,
    /// The exports are cleared and then restored, either immediately or after the imports have been
    /// removed.
    Reexport { immediately: bool },
    /// The peering is deleted on both sides and re-established.
    RecreatePeering,
    /// One server deletes the peering and starts removing its imports. Unlike the other triggers,
    /// this does not start a sync.
    DeletePeering,
}

/// Randomly chosen parameters of one round.
#[derive(Debug, Clone, Copy)]
struct RoundPlan {
    trigger: SyncTrigger,
    /// `true` if the round waits for the servers to converge before it triggers the sync.
    converge_first: bool,
    /// Servers to kill: 0 for the exporter, 1 for the importer, 2 for both.
    victims: usize,
    /// Number of acknowledged writes that triggers the kill.
    kill_after_writes: u64,
    /// Number of imported services that triggers the kill, unless `kill_after_writes` is reached
    /// first.
    kill_after_imports: Option<u64>,
}

impl RoundPlan {
    fn random(random: &mut Random, services: u64) -> Self {
        let trigger = match random.below(12) {
            0..4 => SyncTrigger::Restart,
            4..7 => SyncTrigger::Reexport { immediately: false },
            7 => SyncTrigger::Reexport { immediately: true },
            8..11 => SyncTrigger::RecreatePeering,
            _ => SyncTrigger::DeletePeering,
        };
        let from_empty = matches!(
            trigger,
            SyncTrigger::Reexport { immediately: false } | SyncTrigger::RecreatePeering
        );
        let kill_after_imports =
            (from_empty && random.below(4) > 0).then(|| 1 + random.below(services * 9 / 10));
        let max_writes = if from_empty { 300 } else { 60 };
        let kill_after_writes = kill_after_imports
            .map_or_else(|| 1 + random.below(max_writes), |_| MAX_WRITES_BEFORE_KILL);
        let converge_first = trigger != SyncTrigger::Restart && random.below(4) > 0;
        Self {
            trigger,
            converge_first,
            victims: random.below(3) as usize,
            kill_after_writes,
            kill_after_imports,
        }
    }
}

/// Runs all rounds like [`super::run()`], then waits for convergence. Stops early if the servers
/// fail to converge.
pub fn run_peered(
    settings: &Settings,
    services: u64,
    out: &mut dyn Write,
) -> Result<Report, String> {
    let mut storm = PeeredCrashTest::new(settings, services, out)?;
    for round in 1..=settings.rounds {
        if !storm.run_round(out)? {
            return storm.finish(out);
        }
        if round % PROGRESS_INTERVAL == 0 {
            let (kills_during_sync, converged) =
                (storm.syncs.kills_during_sync(), storm.syncs.converged);
            let (writes, lost) = (storm.report.acknowledged(), storm.report.lost);
            let max_convergence_time = storm.syncs.max_convergence_time;
            print_line(
                out,
                &format!(
                    "{round} rounds, {kills_during_sync} kills during a sync, {writes} writes, {lost} lost, converged {converged} times, within {max_convergence_time:?}"
                ),
            )?;
        }
    }
    storm.start_and_verify(out)?;
    storm.converge(out)?;
    storm.finish(out)
}

impl PeeredCrashTest {
    /// Starts two peered servers. The first server exports `services` services, and the second
    /// exports a tenth as many.
    pub fn new(settings: &Settings, services: u64, out: &mut dyn Write) -> Result<Self, String> {
        let scratch = Scratch::new("peered")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let mut random = Random::seeded(settings.seed);
        let service_counts = [services, services / EXPORT_RATIO];
        let sides = [0, 1].map(|side| {
            let spec = AgentSpec::new(
                &settings.binary,
                SERVER_NAMES[side],
                &format!("dc-{}", SERVER_NAMES[side]),
            );
            let services_per_writer = service_counts[side].div_ceil(WRITER_COUNTS[side]);
            Side::new(&scratch, spec, WRITER_COUNTS[side], services_per_writer, &mut random)
        });
        let report = Report { seed: settings.seed, ..Report::default() };
        let (agents, syncs) = ([None, None], SyncStats::default());
        let exports = sides.each_ref().map(Side::exportable_services);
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
    pub fn run_round(&mut self, out: &mut dyn Write) -> Result<bool, String> {
        let before = self.sides.each_ref().map(Side::snapshots);
        let started = self.start_and_verify(out)?;
        let services = self.exported_service_count();
        let round_plan = RoundPlan::random(&mut self.random, services);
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

    /// Checks for convergence once, without waiting. The error describes the first difference.
    pub fn check_converged(&self) -> Result<(), String> {
        self.pair()?.check_converged()
    }

    /// Returns the exporter (the first server), if it is running.
    pub fn exporter(&self) -> Option<&Agent> {
        self.agents[0].as_ref()
    }

    pub fn syncs(&self) -> &SyncStats {
        &self.syncs
    }

    /// Ends the run and returns the report. If the run failed, the data directories and logs are
    /// preserved.
    pub fn finish(mut self, out: &mut dyn Write) -> Result<Report, String> {
        for data in self.sides.each_ref().map(Side::data_dir) {
            let bytes = dir_size(&data).map_err(|e| format!("{}: {e}", data.display()))?;
            self.report.disk_bytes += bytes;
        }
        self.report.syncs = Some(self.syncs);
        self.report.preserve_on_failure(&self.scratch, out)?;
        Ok(self.report)
    }

    /// Starts each server that is not running and verifies its first responses. Returns `true` for
    /// each server that this call started.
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
            let port = side.spec.http_port;
            std::thread::scope(|scope| {
                let register = |writer: &'_ mut Writer| writer.register_all_exported(port);
                let threads: Vec<_> = side
                    .writers
                    .iter_mut()
                    .map(|writer| scope.spawn(move || register(writer)))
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
        self.pair()?.recreate_peering(acceptor)?;
        self.connected = true;
        Ok(())
    }

    fn trigger_sync(&mut self, round_plan: RoundPlan, started: [bool; 2]) -> Result<(), String> {
        if !self.connected || round_plan.trigger == SyncTrigger::RecreatePeering {
            self.connect()?;
        }
        match round_plan.trigger {
            SyncTrigger::RecreatePeering => {}
            SyncTrigger::Restart => {
                for side in (0..2).filter(|side| started[*side]) {
                    self.pair()?.wait_for_first_resource(side)?;
                }
            }
            SyncTrigger::Reexport { immediately } => {
                self.pair()?.export(0, &[])?;
                if !immediately {
                    self.pair()?.wait_for_no_imports()?;
                }
                self.pair()?.export(0, &self.exports[0])?;
            }
            SyncTrigger::DeletePeering => {
                let side = self.random.below(2) as usize;
                self.pair()?.delete_peering(side)?;
                self.connected = false;
            }
        }
        Ok(())
    }

    fn write_and_kill(&mut self, round_plan: RoundPlan, started: [bool; 2]) -> Result<(), String> {
        let (ack_tx, ack_rx) = sync_channel(WRITER_COUNTS.iter().sum::<u64>() as usize);
        let threads = self.sides.each_mut().map(|side| side.spawn_writers(&ack_tx));
        // Drop this sender so that the channel closes when the last writer exits.
        drop(ack_tx);
        let wait_result = wait_for_kill_point(round_plan.kill_after_writes, &ack_rx, || {
            match round_plan.kill_after_imports {
                Some(imported) => Ok(self.pair()?.count_imported_services(1)? >= imported),
                None => Ok(false),
            }
        });
        // Record the phase of the sync immediately before killing the servers.
        let record_result = wait_result.and_then(|()| self.record_kill(round_plan, started));
        let mut kill_result = Ok(());
        let mut tails = String::new();
        for side in (0..2).filter(|side| round_plan.victims == *side || round_plan.victims == 2) {
            if let Some(mut agent) = self.agents[side].take() {
                let outcome = agent.process.kill();
                kill_result = kill_result.and(outcome);
                tails.push_str(&log::tail(&agent.process.log(), 20));
            }
        }
        // Dropping the receiver stops the writers of a surviving server. Writes that were already
        // acknowledged stay in the ledgers.
        drop(ack_rx);
        for (side, threads) in self.sides.iter_mut().zip(threads) {
            side.join_writers(threads)?;
        }
        kill_result.map_err(|e| format!("cannot kill the agents: {e}"))?;
        record_result.map_err(|error| format!("{error}; logs:\n{tails}"))
    }

    fn record_kill(&mut self, round_plan: RoundPlan, started: [bool; 2]) -> Result<(), String> {
        let pair = self.pair()?;
        let during_sync = match round_plan.trigger {
            SyncTrigger::DeletePeering => false,
            SyncTrigger::Restart => {
                let restarted = (0..2).filter(|side| started[*side]);
                let verified: Result<Vec<bool>, String> =
                    restarted.map(|side| pair.is_verified(side)).collect();
                verified?.contains(&false)
            }
            SyncTrigger::Reexport { .. } | SyncTrigger::RecreatePeering => {
                // Some services may have lost all their instances, so the exact total is unknown.
                // Treat the import as partial if it has fewer than 90% of the services.
                (1..self.exported_service_count() * 9 / 10)
                    .contains(&pair.count_imported_services(1)?)
            }
        };
        match round_plan.trigger {
            SyncTrigger::DeletePeering => self.syncs.deletions += 1,
            SyncTrigger::Restart => self.syncs.resync += u32::from(during_sync),
            SyncTrigger::Reexport { .. } | SyncTrigger::RecreatePeering => {
                self.syncs.partial_import += u32::from(during_sync)
            }
        }
        self.syncs.kills[round_plan.victims] += 1;
        Ok(())
    }

    fn pair(&self) -> Result<ServerPair<'_>, String> {
        match &self.agents {
            [Some(alpha), Some(beta)] => Ok(ServerPair([alpha, beta])),
            _ => Err("a server is not running".to_owned()),
        }
    }

    /// Returns the number of services the exporter exports.
    fn exported_service_count(&self) -> u64 {
        self.exports[0].len() as u64
    }
}
