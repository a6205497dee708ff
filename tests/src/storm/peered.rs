//! Peered crash test. Each round restarts the killed servers, verifies their first responses,
//! optionally waits for convergence, triggers a full sync, writes to both servers and kills one or
//! both.

use std::io::Write;
use std::sync::mpsc::sync_channel;
use std::time::Instant;

use super::pair::{NAMES, Pair};
use super::report::{Report, say};
use super::run::Settings;
use super::side::{Side, wait_for};
use super::syncs::Syncs;
use super::writer::Writer;
use crate::agent::{Agent, Plan};
use crate::log;
use crate::random::Random;
use crate::scratch::{Scratch, bytes_below};

/// Default number of exported services, with five instances each.
pub const SERVICES: u64 = 200;
/// Number of writers on the exporter and on the importer.
const WRITERS: [u64; 2] = [8, 2];
/// The importer exports one service for every this many of the exporter's.
const FEWER: u64 = 10;
/// Number of rounds between progress lines.
const PROGRESS: u32 = 10;
/// Number of acknowledged writes after which a round kills even if the import has not reached its
/// target.
const MISSED: u64 = 2_000;

/// State of the two servers between rounds. Killed servers are not running.
#[derive(Debug)]
pub struct Peered {
    scratch: Scratch,
    sides: [Side; 2],
    agents: [Option<Agent>; 2],
    random: Random,
    report: Report,
    syncs: Syncs,
    /// Names of the services each side exports.
    exports: [Vec<String>; 2],
    /// `true` while neither side has deleted the peering.
    connected: bool,
}

/// Event that starts a round's full sync.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Begin {
    /// The first stream after a server restarts.
    Restart,
    /// The exports are cleared and restored, either immediately or once the imports are gone.
    Rewrite { at_once: bool },
    /// The peering is deleted on both sides and re-established.
    Again,
    /// No sync: one side deletes the peering, which starts removing its imports.
    Delete,
}

/// Randomly chosen parameters of one round.
#[derive(Debug, Clone, Copy)]
struct Course {
    begin: Begin,
    /// Waits for convergence before triggering the sync.
    equal_before: bool,
    /// Server to kill: 0 for the exporter, 1 for the importer, 2 for both.
    victims: usize,
    /// Number of acknowledged writes after which to kill.
    acknowledged: u64,
    /// Number of imported services at which to kill earlier.
    imported: Option<u64>,
}

impl Course {
    fn draw(random: &mut Random, services: u64) -> Self {
        let begin = match random.below(12) {
            0..4 => Begin::Restart,
            4..7 => Begin::Rewrite { at_once: false },
            7 => Begin::Rewrite { at_once: true },
            8..11 => Begin::Again,
            _ => Begin::Delete,
        };
        let from_nothing = matches!(begin, Begin::Rewrite { at_once: false } | Begin::Again);
        let imported =
            (from_nothing && random.below(4) > 0).then(|| 1 + random.below(services * 9 / 10));
        let most = if from_nothing { 300 } else { 60 };
        let acknowledged = imported.map_or_else(|| 1 + random.below(most), |_| MISSED);
        let equal_before = begin != Begin::Restart && random.below(4) > 0;
        Self { begin, equal_before, victims: random.below(3) as usize, acknowledged, imported }
    }
}

/// Runs all rounds like [`super::run()`], then waits for convergence. Stops early if the servers
/// fail to converge.
pub fn run_peered(
    settings: &Settings,
    services: u64,
    out: &mut dyn Write,
) -> Result<Report, String> {
    let mut storm = Peered::new(settings, services, out)?;
    for round in 1..=settings.rounds {
        if !storm.round(out)? {
            return storm.finish(out);
        }
        if round % PROGRESS == 0 {
            let (inside, equal) = (storm.syncs.inside(), storm.syncs.equal);
            let (writes, lost) = (storm.report.acknowledged(), storm.report.lost);
            let longest = storm.syncs.longest;
            say(
                out,
                &format!(
                    "{round} rounds, {inside} kills during a sync, {writes} writes, {lost} lost, converged {equal} times, within {longest:?}"
                ),
            )?;
        }
    }
    storm.start_and_look(out)?;
    storm.become_equal(out)?;
    storm.finish(out)
}

impl Peered {
    /// Starts two peered servers. The first exports `services` services and the second a fraction
    /// of that.
    pub fn new(settings: &Settings, services: u64, out: &mut dyn Write) -> Result<Self, String> {
        let scratch = Scratch::new("peered")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let mut random = Random::seeded(settings.seed);
        let shared = [services, services / FEWER];
        let sides = [0, 1].map(|side| {
            let plan = Plan::new(&settings.binary, NAMES[side], &format!("dc-{}", NAMES[side]));
            let each = shared[side].div_ceil(WRITERS[side]);
            Side::new(&scratch, plan, WRITERS[side], each, &mut random)
        });
        let report = Report { seed: settings.seed, ..Report::default() };
        let (agents, syncs) = ([None, None], Syncs::default());
        let exports = sides.each_ref().map(Side::exports);
        let mut storm =
            Self { scratch, sides, agents, random, report, syncs, exports, connected: false };
        storm.start_and_look(out)?;
        storm.fill().map_err(|why| storm.report.ended(&why))?;
        if storm.become_equal(out)? {
            Ok(storm)
        } else {
            Err("the initial sync did not converge".to_owned())
        }
    }

    /// Runs one round: restart, verify, trigger a sync, write and kill. Returns `false` if the
    /// servers failed to converge.
    pub fn round(&mut self, out: &mut dyn Write) -> Result<bool, String> {
        let before = self.sides.each_ref().map(Side::snapshots);
        let started = self.start_and_look(out)?;
        let services = self.services();
        let course = Course::draw(&mut self.random, services);
        if course.equal_before && !self.become_equal(out)? {
            return Ok(false);
        }
        self.begin(course, started)
            .and_then(|()| self.write_and_kill(course, started))
            .map_err(|why| self.report.ended(&format!("{why}; the round was {course:?}")))?;
        self.report.rounds += 1;
        let [alpha, beta] = before;
        let [now_alpha, now_beta] = self.sides.each_ref().map(Side::snapshots);
        self.report.count_snapshots([(alpha, now_alpha), (beta, now_beta)]);
        self.report.count(self.sides.iter().flat_map(|side| &side.writers));
        Ok(true)
    }

    /// Waits for the servers to converge. Returns `false` on timeout.
    pub fn become_equal(&mut self, out: &mut dyn Write) -> Result<bool, String> {
        let started = Instant::now();
        if !self.connected {
            self.connect().map_err(|why| self.report.ended(&why))?;
        }
        match self.pair()?.see_the_same() {
            Ok(()) => {
                self.syncs.equal += 1;
                self.syncs.longest = self.syncs.longest.max(started.elapsed());
                Ok(true)
            }
            Err(why) => {
                self.syncs.unequal += 1;
                say(out, &self.report.ended(&why))?;
                Ok(false)
            }
        }
    }

    /// Fails with the first current difference between the servers, if any.
    pub fn compare(&self) -> Result<(), String> {
        self.pair()?.all_the_same()
    }

    /// Returns the first server, if it is running.
    pub fn exporter(&self) -> Option<&Agent> {
        self.agents[0].as_ref()
    }

    /// Returns the sync statistics so far.
    pub fn syncs(&self) -> &Syncs {
        &self.syncs
    }

    /// Returns the report. After a failure, the data directories and logs are preserved.
    pub fn finish(mut self, out: &mut dyn Write) -> Result<Report, String> {
        for data in self.sides.each_ref().map(Side::data) {
            let bytes = bytes_below(&data).map_err(|e| format!("{}: {e}", data.display()))?;
            self.report.bytes += bytes;
        }
        self.report.syncs = Some(self.syncs);
        self.report.leave_evidence(&self.scratch, out)?;
        Ok(self.report)
    }

    /// Starts and verifies the servers that are not running, and returns which ones it started.
    fn start_and_look(&mut self, out: &mut dyn Write) -> Result<[bool; 2], String> {
        let started = self.agents.each_ref().map(Option::is_none);
        for (side, agent) in self.sides.iter_mut().zip(&mut self.agents) {
            if agent.is_none() {
                let looked = side.start_and_look(&mut self.report, out);
                *agent = Some(looked.map_err(|why| self.report.ended(&why))?);
            }
        }
        Ok(started)
    }

    fn fill(&mut self) -> Result<(), String> {
        for side in &mut self.sides {
            let port = side.plan.http;
            std::thread::scope(|scope| {
                let share = |writer: &'_ mut Writer| writer.share_all(port);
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
        let generator = self.random.below(2) as usize;
        self.pair()?.connect(generator)?;
        self.connected = true;
        Ok(())
    }

    fn begin(&mut self, course: Course, started: [bool; 2]) -> Result<(), String> {
        if !self.connected || course.begin == Begin::Again {
            self.connect()?;
        }
        match course.begin {
            Begin::Again => {}
            Begin::Restart => {
                for side in (0..2).filter(|side| started[*side]) {
                    self.pair()?.see_received(side)?;
                }
            }
            Begin::Rewrite { at_once } => {
                self.pair()?.export(0, &[])?;
                if !at_once {
                    self.pair()?.see_nothing_imported()?;
                }
                self.pair()?.export(0, &self.exports[0])?;
            }
            Begin::Delete => {
                let side = self.random.below(2) as usize;
                self.pair()?.delete(side)?;
                self.connected = false;
            }
        }
        Ok(())
    }

    fn write_and_kill(&mut self, course: Course, started: [bool; 2]) -> Result<(), String> {
        let (tell, told) = sync_channel(WRITERS.iter().sum::<u64>() as usize);
        let threads = self.sides.each_mut().map(|side| side.unleash(&tell));
        // Leave only the writers' senders, so that the channel closes when they exit.
        drop(tell);
        let waited = wait_for(course.acknowledged, &told, || match course.imported {
            Some(imported) => Ok(self.pair()?.imported(1)? >= imported),
            None => Ok(false),
        });
        // Classify the kill immediately before it happens.
        let counted = waited.and_then(|()| self.count_kill(course, started));
        let mut killed = Ok(());
        let mut tails = String::new();
        for side in (0..2).filter(|side| course.victims == *side || course.victims == 2) {
            if let Some(mut agent) = self.agents[side].take() {
                let outcome = agent.process.kill();
                killed = killed.and(outcome);
                tails.push_str(&log::tail(&agent.process.log(), 20));
            }
        }
        // Writes acknowledged so far still count. Dropping the receiver stops the writers of a
        // surviving server.
        drop(told);
        for (side, threads) in self.sides.iter_mut().zip(threads) {
            side.gather(threads)?;
        }
        killed.map_err(|e| format!("cannot kill the agents: {e}"))?;
        counted.map_err(|why| format!("{why}; logs:\n{tails}"))
    }

    fn count_kill(&mut self, course: Course, started: [bool; 2]) -> Result<(), String> {
        let pair = self.pair()?;
        let is_inside = match course.begin {
            Begin::Delete => false,
            Begin::Restart => {
                let restarted = (0..2).filter(|side| started[*side]);
                let proved: Result<Vec<bool>, String> =
                    restarted.map(|side| pair.is_proved(side)).collect();
                proved?.contains(&false)
            }
            Begin::Rewrite { .. } | Begin::Again => {
                // Some services may have lost all their instances, so the exact total is unknown.
                (1..self.services() * 9 / 10).contains(&pair.imported(1)?)
            }
        };
        match course.begin {
            Begin::Delete => self.syncs.deletions += 1,
            Begin::Restart => self.syncs.resync += u32::from(is_inside),
            Begin::Rewrite { .. } | Begin::Again => self.syncs.between += u32::from(is_inside),
        }
        self.syncs.kills[course.victims] += 1;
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
