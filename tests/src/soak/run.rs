//! Runs the soak test: measures the idle servers, runs the workloads, then measures the idle
//! servers again.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use super::churn::Workload;
use super::convergence::wait_for_convergence;
use super::minute::{MinuteStats, TABLE_HEADER};
use super::report::{FinalState, Report};
use super::sample::Sample;
use super::settle::{describe_open_files, wait_for_baseline, wait_until_idle};
use super::side::{self, Settings, Side};
use super::tally::{Counts, Tally};
use super::worker_pool::WorkerPool;
use crate::agent::Agent;
use crate::log;
use crate::scratch::Scratch;

const SAMPLE_INTERVAL: Duration = Duration::from_secs(2);
const MINUTE: Duration = Duration::from_secs(60);

/// The two peered servers.
struct ServerPair {
    agents: [Agent; 2],
    sides: [Side; 2],
    scratch: Scratch,
}

/// Runs the soak test, writing each table row to `out` as it is measured. Returns an error only if
/// the run could not complete; failed checks are recorded in the report.
pub fn run(settings: &Settings, out: &mut dyn Write) -> Result<Report, String> {
    let pair = ServerPair::start(settings)?;
    let mut report = Report { seed: settings.seed, ..Report::default() };
    wait_for_convergence(pair.clusters())?;
    for (side, usage) in report.baseline.iter_mut().enumerate() {
        *usage = wait_until_idle(&pair.sides[side], pair.agents[side].process.id())?;
    }
    let tally = Arc::new(Tally::default());
    let pool = WorkerPool::start(&pair.sides, settings.seed, &tally);
    let keys = pool.keys.clone();
    let sampled = pair.collect_samples(settings, &tally, &mut report, out);
    let workers = pool.finish()?;
    let before = sampled?;
    if let Some(last) = report.minutes.last_mut() {
        // Update the counts after the workers stop, to include operations that finished after the
        // last sample. On a slow machine, this may be all of them.
        last.counts = tally.counts().since(before);
    }
    report.errors = tally.errors();
    if !settings.stop.is_set() {
        print_line(
            out,
            "churn finished; comparing clusters, cleaning up and waiting for the servers to go \
             idle",
        )?;
        let mut final_state = FinalState::default();
        final_state.differences.extend(wait_for_convergence(pair.clusters()).err());
        for keys in &keys {
            final_state.lost_writes.extend(keys.lost_writes()?.iter().map(ToString::to_string));
        }
        pair.clean_up(workers, &mut final_state)?;
        pair.measure_idle_usage(&report, &mut final_state)?;
        report.final_state = Some(final_state);
    }
    report.panics = pair.panics();
    if report.verdict().is_err() && !settings.stop.is_set() {
        pair.scratch.keep_dir().map_err(|e| format!("cannot preserve the directory: {e}"))?;
        print_line(out, &format!("data and logs are in {}", pair.scratch.dir().display()))?;
    }
    Ok(report)
}

impl ServerPair {
    fn start(settings: &Settings) -> Result<Self, String> {
        let scratch = Scratch::new("soak")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        let [left, right] = side::start(&scratch, settings)?;
        let (agents, sides) = ([left.0, right.0], [left.1, right.1]);
        sides.iter().try_for_each(Side::register_base_services)?;
        side::connect(&sides)?;
        Ok(Self { agents, sides, scratch })
    }

    fn clusters(&self) -> [(&Agent, &Side); 2] {
        [(&self.agents[0], &self.sides[0]), (&self.agents[1], &self.sides[1])]
    }

    fn data_dir(&self, side: usize) -> PathBuf {
        self.scratch.path(&format!("{}-data", self.sides[side].node))
    }

    /// Samples resource usage and adds one row per minute to `report`, until the configured
    /// duration elapses or the run is stopped. Returns the operation counts at the start of the
    /// last row.
    fn collect_samples(
        &self,
        settings: &Settings,
        tally: &Tally,
        report: &mut Report,
        out: &mut dyn Write,
    ) -> Result<Counts, String> {
        print_line(out, TABLE_HEADER)?;
        let start = Instant::now();
        let (mut samples, mut before) = ([Vec::new(), Vec::new()], Counts::default());
        loop {
            let remaining = settings.duration.saturating_sub(start.elapsed());
            let running = settings.stop.pause(SAMPLE_INTERVAL.min(remaining))
                && start.elapsed() < settings.duration;
            for (side, side_samples) in samples.iter_mut().enumerate() {
                let id = self.agents[side].process.id();
                let sample = Sample::take(&self.sides[side], id, &self.data_dir(side));
                match sample {
                    Ok(sample) => side_samples.push(sample),
                    Err(error) => tally.record_error("samples", &error),
                }
            }
            let minutes = report.minutes.len() as u32;
            if !running || start.elapsed() >= MINUTE * (minutes + 1) {
                let now = tally.counts();
                let sides = [Sample::aggregate(&samples[0]), Sample::aggregate(&samples[1])];
                let minute = MinuteStats { end: start.elapsed(), sides, counts: now.since(before) };
                print_line(out, &minute.to_string())?;
                report.minutes.push(minute);
                if !running {
                    return Ok(before);
                }
                before = now;
                samples.iter_mut().for_each(Vec::clear);
            }
        }
    }

    /// Removes the data that the workloads created and checks that both clusters converge again.
    fn clean_up(
        &self,
        workers: Vec<Box<dyn Workload>>,
        final_state: &mut FinalState,
    ) -> Result<(), String> {
        for mut worker in workers {
            worker
                .clean_up()
                .map_err(|error| format!("cannot clean up {}: {error}", worker.name()))?;
        }
        final_state.differences.extend(wait_for_convergence(self.clusters()).err());
        Ok(())
    }

    fn measure_idle_usage(
        &self,
        report: &Report,
        final_state: &mut FinalState,
    ) -> Result<(), String> {
        for (side, before) in report.baseline.into_iter().enumerate() {
            let id = self.agents[side].process.id();
            final_state.idle[side] = wait_for_baseline(before, &self.sides[side], id)?;
            if final_state.idle[side].open_files > before.open_files {
                final_state.leaked_files.push(format!(
                    "{}: open files: {}",
                    self.sides[side].node,
                    describe_open_files(id)
                ));
            }
        }
        Ok(())
    }

    fn panics(&self) -> Vec<String> {
        let logs = self.agents.iter().map(|agent| agent.process.log());
        logs.filter_map(|log| log::find_panic_line(&log).map(str::to_owned)).collect()
    }
}

fn print_line(out: &mut dyn Write, line: &str) -> Result<(), String> {
    writeln!(out, "{line}").and_then(|()| out.flush()).map_err(|e| format!("cannot print: {e}"))
}
