//! Samples processes during a workload, and derives their work for one operation.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use super::callgrind::{Callgrind, Counts, parse_profile};
use super::table::Rows;
use crate::harness::Harness;
use crate::statistics::Summary;
use crate::usage;

/// The environment variable that makes the number of threads independent of the machine.
pub(super) const WORKERS: (&str, &str) = ("TOKIO_WORKER_THREADS", "2");

pub(super) const SAMPLES: usize = 3;
const IDLE_WINDOW: Duration = Duration::from_secs(5);

/// The processes to count: the suffix of each one's row, which may be empty, and its ID.
type Roles<'a> = [(&'a str, u32)];

#[derive(Debug)]
struct Sample {
    counts: Counts,
    seconds: f64,
    profile: String,
}

impl Sample {
    /// Returns the counts of one operation, without the `idle` work of each second.
    fn per_operation(&self, idle: Counts, operations: usize) -> Counts {
        let net = |column: usize| self.counts[column] - idle[column] * self.seconds;
        std::array::from_fn(|column| net(column).max(0.0) / operations as f64)
    }
}

/// One pass of a case, in Callgrind or native.
#[derive(Debug)]
pub(super) struct Counter<'a> {
    pub(super) harness: &'a Harness,
    binary: &'a Path,
    callgrind: Option<&'a Callgrind>,
    rows: &'a mut Rows,
    /// Number of profiles so far, by ID of an instrumented process.
    dumps: BTreeMap<u32, u32>,
    /// Work of timers in one second, by process ID.
    idle: BTreeMap<u32, Counts>,
}

impl<'a> Counter<'a> {
    pub(super) const fn new(
        harness: &'a Harness,
        binary: &'a Path,
        callgrind: Option<&'a Callgrind>,
        rows: &'a mut Rows,
    ) -> Self {
        Self { harness, binary, callgrind, rows, dumps: BTreeMap::new(), idle: BTreeMap::new() }
    }

    pub(super) const fn is_native(&self) -> bool {
        self.callgrind.is_none()
    }

    /// Returns the program to start as `consul`.
    pub(super) fn program(&self, is_counted: bool) -> &'a Path {
        self.callgrind.filter(|_| is_counted).map_or(self.binary, |it| &it.wrapper)
    }

    /// Turns counting on. It starts off, so that the setup is fast.
    pub(super) async fn instrument(&mut self, roles: &Roles<'_>) -> Result<(), String> {
        let Some(callgrind) = self.callgrind else { return Ok(()) };
        for (_, pid) in roles.iter().filter(|(_, pid)| !self.dumps.contains_key(pid)) {
            callgrind.control(*pid, "instrumentation on").await?;
        }
        Ok(())
    }

    /// Warms up with `work`, and then records it.
    pub(super) async fn measure(
        &mut self,
        title: &str,
        roles: &Roles<'_>,
        operations: usize,
        mut work: impl AsyncFnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        self.instrument(roles).await?;
        work().await?;
        self.record(title, roles, operations, SAMPLES, work).await
    }

    /// Adds a row for each instrumented process. One call of `work` performs `operations`.
    pub(super) async fn record(
        &mut self,
        title: &str,
        roles: &Roles<'_>,
        operations: usize,
        samples: usize,
        work: impl AsyncFnMut() -> Result<(), String>,
    ) -> Result<(), String> {
        let name = |role: &str| format!("{title}: {role}").trim_end_matches(": ").to_owned();
        let Some(callgrind) = self.callgrind else {
            for ((role, _), sleeps) in roles.iter().zip(sample_sleeps(roles, samples, work).await?)
            {
                let median = Summary::from_values(&sleeps).map(|it| it.median / operations as f64);
                self.rows.entry(name(role)).or_default().sleeps = median;
            }
            return Ok(());
        };
        if roles.iter().any(|(_, pid)| !self.idle.contains_key(pid)) {
            // Take the lower of two, because the first can include the end of the setup.
            let taken = self.sample(callgrind, roles, 2, async || pause(IDLE_WINDOW).await).await?;
            for ((_, pid), taken) in roles.iter().zip(taken) {
                let rates = taken.iter().map(|it| it.counts.map(|count| count / it.seconds));
                self.idle.insert(*pid, lowest(rates));
            }
        }
        let taken = self.sample(callgrind, roles, samples, work).await?;
        for ((role, pid), mut taken) in roles.iter().zip(taken) {
            let net = |sample: &Sample| sample.per_operation(self.idle[pid], operations);
            taken.sort_by(|a, b| net(a)[0].total_cmp(&net(b)[0]));
            let counts = lowest(taken.iter().map(net));
            let row = self.rows.entry(name(role)).or_default();
            row.counts = Some(counts);
            row.spread = taken[1..].last().map(|highest| net(highest)[0] / counts[0] - 1.0);
            callgrind.keep(&format!("{} {operations}", name(role)), &taken[0].profile)?;
        }
        Ok(())
    }

    /// Returns the samples of each role.
    async fn sample(
        &mut self,
        callgrind: &Callgrind,
        roles: &Roles<'_>,
        samples: usize,
        mut work: impl AsyncFnMut() -> Result<(), String>,
    ) -> Result<Vec<Vec<Sample>>, String> {
        let mut taken: Vec<_> = roles.iter().map(|_| Vec::new()).collect();
        for _ in 0..samples {
            let mut starts = Vec::new();
            for (_, pid) in roles {
                callgrind.control(*pid, "zero").await?;
                starts.push(Instant::now());
            }
            work().await?;
            for (((_, pid), start), taken) in roles.iter().zip(starts).zip(&mut taken) {
                callgrind.control(*pid, "dump").await?;
                let seconds = start.elapsed().as_secs_f64();
                let number = self.dumps.entry(*pid).or_default();
                *number += 1;
                let profile = callgrind.take_profile(*pid, *number)?;
                let counts = parse_profile(&profile).ok_or("cannot parse Callgrind's profile")?;
                taken.push(Sample { counts, seconds, profile });
            }
        }
        Ok(taken)
    }
}

/// Returns the voluntary context switches of each role in each sample.
async fn sample_sleeps(
    roles: &Roles<'_>,
    samples: usize,
    mut work: impl AsyncFnMut() -> Result<(), String>,
) -> Result<Vec<Vec<f64>>, String> {
    let read = || -> Result<Vec<_>, String> {
        roles.iter().map(|(_, pid)| usage::sleeps_by_thread(*pid)).collect()
    };
    let mut taken = vec![Vec::new(); roles.len()];
    for _ in 0..samples {
        let before = read()?;
        work().await?;
        for ((before, after), taken) in before.iter().zip(read()?).zip(&mut taken) {
            let added =
                after.iter().map(|(id, it)| it.saturating_sub(*before.get(id).unwrap_or(&0)));
            taken.push(added.sum::<u64>() as f64);
        }
    }
    Ok(taken)
}

/// Returns the minimum of each column.
fn lowest(samples: impl Iterator<Item = Counts>) -> Counts {
    samples.reduce(|a, b| std::array::from_fn(|it| a[it].min(b[it]))).unwrap_or_default()
}

/// Waits, as the workload of an idle process.
pub(super) async fn pause(duration: Duration) -> Result<(), String> {
    tokio::time::sleep(duration).await;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subtracts_the_work_of_timers() {
        let sample =
            Sample { counts: [900.0, 40.0, 1.0, 0.0], seconds: 2.0, profile: String::new() };
        assert_eq!(sample.per_operation([50.0, 0.0, 3.0, 0.0], 4), [200.0, 10.0, 0.0, 0.0]);
    }
}
