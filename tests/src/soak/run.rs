//! Drives a soak run: measures the idle servers, runs the churn, then measures them idle again.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::churn::Work;
use super::crew::Crew;
use super::equal::see_equal;
use super::minute::{HEAD, Minute};
use super::report::{After, Report};
use super::sample::Sample;
use super::settle::{at_rest, back_to, kinds};
use super::side::{self, Settings, Side};
use super::tally::{Counts, Tally};
use crate::agent::Agent;
use crate::log;
use crate::scratch::Scratch;

const PACE: Duration = Duration::from_secs(2);
const MINUTE: Duration = Duration::from_secs(60);

/// The two peered servers.
struct Pair {
    agents: [Agent; 2],
    sides: [Side; 2],
    scratch: Scratch,
}

/// Runs the soak, streaming table rows to `out`. An error means the run could not complete; pass or
/// fail is in the report.
pub fn run(settings: &Settings, out: &mut dyn Write) -> Result<Report, String> {
    let pair = Pair::start(settings)?;
    let mut report = Report { seed: settings.seed, ..Report::default() };
    see_equal(pair.both())?;
    for (side, rest) in report.before.iter_mut().enumerate() {
        *rest = at_rest(&pair.sides[side], pair.agents[side].process.id())?;
    }
    let tally = Arc::new(Tally::default());
    let crew = Crew::start(&pair.sides, settings.seed, &tally);
    let keys = crew.keys.clone();
    let watched = pair.watch(settings, &tally, &mut report, out);
    let workers = crew.finish()?;
    let before = watched?;
    if let Some(last) = report.minutes.last_mut() {
        // Recount after the workers stop to include operations that finished late. On a slow
        // machine that may be all of them.
        last.counts = tally.counts().since(before);
    }
    report.errors = tally.errors();
    if !settings.stop.is_set() {
        say(
            out,
            "churn finished; comparing clusters, cleaning up and waiting for the servers to go \
             idle",
        )?;
        let mut after = After::default();
        after.unequal.extend(see_equal(pair.both()).err());
        for keys in &keys {
            after.lost.extend(keys.losses()?.iter().map(ToString::to_string));
        }
        pair.clear(workers, &mut after)?;
        pair.rest(&report, &mut after)?;
        report.after = Some(after);
    }
    report.panics = pair.panics();
    if report.verdict().is_err() && !settings.stop.is_set() {
        pair.scratch.leave_folder().map_err(|e| format!("cannot preserve the directory: {e}"))?;
        say(out, &format!("data and logs are in {}", pair.scratch.folder().display()))?;
    }
    Ok(report)
}

impl Pair {
    fn start(settings: &Settings) -> Result<Self, String> {
        let scratch = Scratch::new("soak")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let [left, right] = side::start(&scratch, settings)?;
        let (agents, sides) = ([left.0, right.0], [left.1, right.1]);
        sides.iter().try_for_each(Side::write_base)?;
        side::connect(&sides)?;
        Ok(Self { agents, sides, scratch })
    }

    fn both(&self) -> [(&Agent, &Side); 2] {
        [(&self.agents[0], &self.sides[0]), (&self.agents[1], &self.sides[1])]
    }

    fn data(&self, side: usize) -> PathBuf {
        self.scratch.path(&format!("{}-data", self.sides[side].node))
    }

    /// Samples until the time is up or the run is stopped. Returns the counts as of the start of
    /// the last row.
    fn watch(
        &self,
        settings: &Settings,
        tally: &Tally,
        report: &mut Report,
        out: &mut dyn Write,
    ) -> Result<Counts, String> {
        say(out, HEAD)?;
        let start = Instant::now();
        let (mut samples, mut before) = ([Vec::new(), Vec::new()], Counts::default());
        loop {
            let left = settings.span.saturating_sub(start.elapsed());
            let goes_on = settings.stop.pause(PACE.min(left)) && start.elapsed() < settings.span;
            for (side, taken) in samples.iter_mut().enumerate() {
                let id = self.agents[side].process.id();
                let sample = Sample::take(&self.sides[side], id, &self.data(side));
                match sample {
                    Ok(sample) => taken.push(sample),
                    Err(why) => tally.error("samples", &why),
                }
            }
            let minutes = report.minutes.len() as u32;
            if !goes_on || start.elapsed() >= MINUTE * (minutes + 1) {
                let now = tally.counts();
                let sides = [Sample::of_many(&samples[0]), Sample::of_many(&samples[1])];
                let minute = Minute { end: start.elapsed(), sides, counts: now.since(before) };
                say(out, &minute.to_string())?;
                report.minutes.push(minute);
                if !goes_on {
                    return Ok(before);
                }
                before = now;
                samples.iter_mut().for_each(Vec::clear);
            }
        }
    }

    /// Removes the churn's data and checks that both sides converge again.
    fn clear(&self, workers: Vec<Box<dyn Work>>, after: &mut After) -> Result<(), String> {
        for mut worker in workers {
            worker.clear().map_err(|why| format!("cannot clean up {}: {why}", worker.name()))?;
        }
        after.unequal.extend(see_equal(self.both()).err());
        Ok(())
    }

    fn rest(&self, report: &Report, after: &mut After) -> Result<(), String> {
        for (side, before) in report.before.into_iter().enumerate() {
            let id = self.agents[side].process.id();
            after.rest[side] = back_to(before, &self.sides[side], id)?;
            if after.rest[side].files > before.files {
                after.open.push(format!("{}: open files: {}", self.sides[side].node, kinds(id)));
            }
        }
        Ok(())
    }

    fn panics(&self) -> Vec<String> {
        let logs = self.agents.iter().map(|agent| agent.process.log());
        logs.filter_map(|log| log::panic_line(&log).map(str::to_owned)).collect()
    }
}

fn say(out: &mut dyn Write, line: &str) -> Result<(), String> {
    writeln!(out, "{line}").and_then(|()| out.flush()).map_err(|e| format!("cannot print: {e}"))
}
