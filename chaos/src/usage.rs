//! The memory, file descriptors and tasks of each process, and the CPU time of the run.
//!
//! Samples are taken at the same stage of every round: under load, before the faults, and with the
//! same leaders. Growth compares two medians, so that a short-lived buffer is not a leak.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use crate::node::Node;
use crate::testbed::{Program, Testbed, text};

/// End of the warm-up. The window before it gives the baseline.
const WARM_UP: Duration = Duration::from_secs(20 * 60);
const WINDOW: Duration = Duration::from_secs(10 * 60);
const MAX_GROWTH: f64 = 1.2;
const MAX_SERVER_MIB: f64 = 50.0;

/// Descriptors or tasks above [`MAX_GROWTH`] that are attributed to the requests in flight.
const COUNT_SLACK: f64 = 10.0;

/// Unit of the CPU times in `/proc`, per second.
const USER_HZ: f64 = 100.0;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Resource {
    /// Anonymous resident memory, in MiB.
    Memory,
    Descriptors,
    Tasks,
}

impl Resource {
    const fn unit(self) -> &'static str {
        match self {
            Self::Memory => "MiB",
            Self::Descriptors => "descriptors",
            Self::Tasks => "tasks",
        }
    }

    fn limit(self, baseline: f64) -> f64 {
        baseline * MAX_GROWTH + if self == Self::Memory { 0.0 } else { COUNT_SLACK }
    }
}

/// The samples of one program on one host, with their times since the first round.
#[derive(Debug, Default)]
struct Series {
    pid: u32,
    was_restarted: bool,
    samples: BTreeMap<Resource, Vec<(Duration, f64)>>,
}

impl Series {
    /// Adds the resource to the checks even if it could not be read.
    fn push(&mut self, resource: Resource, now: Duration, value: Option<f64>) {
        self.samples.entry(resource).or_default().extend(value.map(|value| (now, value)));
    }

    /// Returns a summary, which is an error if a limit was exceeded in a run that lasted to `end`.
    fn check(&self, end: Duration, max_mib: Option<f64>) -> Result<String, String> {
        let mut parts = Vec::new();
        let mut has_passed = true;
        let is_comparable = !self.was_restarted && end >= WARM_UP + WINDOW;
        for (&resource, samples) in &self.samples {
            let unit = resource.unit();
            let missing = || format!("no samples of its {unit}");
            let last = median(samples, end.saturating_sub(WINDOW)..end).ok_or_else(missing)?;
            if is_comparable {
                let baseline = median(samples, WARM_UP - WINDOW..WARM_UP).ok_or_else(missing)?;
                let limit = resource.limit(baseline);
                has_passed &= last <= limit;
                parts.push(format!("{baseline:.1} to {last:.1} {unit} (at most {limit:.1})"));
            } else {
                parts.push(format!("{last:.1} {unit}"));
            }
        }
        if let Some(max_mib) = max_mib {
            let sizes = self.samples.get(&Resource::Memory).into_iter().flatten();
            let peak = sizes.map(|(_, mib)| *mib).fold(0.0, f64::max);
            has_passed &= peak <= max_mib;
            parts.push(format!("peak {peak:.1} MiB (at most {max_mib})"));
        }
        if self.was_restarted {
            parts.push("restarted by faults".to_owned());
        } else if !is_comparable {
            let minutes = (WARM_UP + WINDOW).as_secs() / 60;
            parts.push(format!("growth is NOT CHECKED in under {minutes} minutes"));
        }
        if has_passed { Ok(parts.join(", ")) } else { Err(parts.join(", ")) }
    }
}

fn median(samples: &[(Duration, f64)], window: Range<Duration>) -> Option<f64> {
    let inside = samples.iter().filter(|(time, _)| window.contains(time));
    let mut values: Vec<f64> = inside.map(|(_, value)| *value).collect();
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied()
}

#[derive(Debug, Default)]
pub(crate) struct Usage(BTreeMap<(Node, Program), Series>);

impl Usage {
    pub(crate) fn sample(&mut self, testbed: &Testbed, now: Duration) {
        for (node, program, pid) in testbed.process_ids() {
            let series = self.0.entry((node, program)).or_default();
            series.was_restarted |= series.pid != 0 && series.pid != pid;
            series.pid = pid;
            series.push(Resource::Memory, now, anonymous_mib(pid));
            let descriptors = std::fs::read_dir(format!("/proc/{pid}/fd")).ok();
            series.push(Resource::Descriptors, now, descriptors.map(|all| all.count() as f64));
            if program == Program::Agent {
                let gauges = testbed.gauges(node, ".runtime.num_goroutines").unwrap_or_default();
                series.push(
                    Resource::Tasks,
                    now,
                    gauges.first().and_then(|it| it["Value"].as_f64()),
                );
            }
        }
    }

    /// Describes the latest samples of the agents and gateways that are never killed.
    pub(crate) fn describe_latest(&self) -> String {
        let mut parts = Vec::new();
        for (&(node, program), series) in &self.0 {
            let latest = series.samples.get(&Resource::Memory).and_then(|all| all.last());
            if let Some((_, mib)) = latest
                && node.is_long_lived()
                && !matches!(program, Program::Sidecar(_))
            {
                parts.push(format!("{node} {program} {mib:.1}"));
            }
        }
        parts.join(", ")
    }

    /// Returns the name and the outcome of each process.
    pub(crate) fn check(
        &self,
        end: Duration,
        is_optimized: bool,
    ) -> Vec<(String, Result<String, String>)> {
        let check = |(&(node, program), series): (&(Node, Program), &Series)| {
            let max_mib = (is_optimized && node.is_server).then_some(MAX_SERVER_MIB);
            (format!("{program} of {node}"), series.check(end, max_mib))
        };
        self.0.iter().map(check).collect()
    }
}

/// Lists the number of entries in each cache of an agent.
pub(crate) fn describe_caches(testbed: &Testbed, node: Node) -> Result<String, String> {
    let gauges = testbed.gauges(node, ".cache.entries")?;
    let sizes = gauges.iter().map(|it| format!("{} {}", text(&it["Labels"]["cache"]), it["Value"]));
    Ok(sizes.collect::<Vec<_>>().join(", "))
}

fn anonymous_mib(pid: u32) -> Option<f64> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"))?;
    Some(line.split_whitespace().next()?.parse::<f64>().ok()? / 1024.0)
}

/// Returns the CPU time of this process and of the children that have exited, in seconds.
pub(crate) fn cpu_seconds() -> Option<f64> {
    let stat = std::fs::read_to_string("/proc/self/stat").ok()?;
    // utime, stime, cutime and cstime are fields 14 to 17, and the name in parentheses is field 2.
    let times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).take(4);
    times.map(|ticks| Some(ticks.parse::<f64>().ok()? / USER_HZ)).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE: Duration = Duration::from_secs(60);

    fn series(resource: Resource, minutes: u32, value_at_minute: fn(f64) -> f64) -> Series {
        let mut series = Series::default();
        for minute in 0..minutes {
            series.push(resource, MINUTE * minute, Some(value_at_minute(minute.into())));
        }
        series
    }

    fn passes(resource: Resource, value_at_minute: fn(f64) -> f64) -> bool {
        series(resource, 90, value_at_minute).check(90 * MINUTE, None).is_ok()
    }

    #[test]
    fn leak_fails_but_warm_up_and_spike_pass() {
        assert!(!passes(Resource::Memory, |minute| 20.0 + 0.07 * minute));
        assert!(passes(Resource::Memory, |minute| 5.0 + minute.min(14.0)));
        assert!(passes(Resource::Memory, |minute| if minute < 88.0 { 20.0 } else { 90.0 }));
        for resource in [Resource::Descriptors, Resource::Tasks] {
            assert!(!passes(resource, |minute| 40.0 + minute / 2.0));
            assert!(passes(resource, |minute| if minute < 50.0 { 12.0 } else { 20.0 }));
        }
    }

    #[test]
    fn large_server_fails_even_if_growth_is_not_checked() {
        let short = series(Resource::Memory, 5, |minute| 20.0 * minute);
        assert!(short.check(5 * MINUTE, None).unwrap().contains("NOT CHECKED"));
        assert!(short.check(5 * MINUTE, Some(MAX_SERVER_MIB)).is_err());
        let restarted = Series { was_restarted: true, ..series(Resource::Memory, 90, |it| it) };
        assert!(restarted.check(90 * MINUTE, None).is_ok());
        assert!(restarted.check(90 * MINUTE, Some(MAX_SERVER_MIB)).is_err());
    }

    #[test]
    fn resource_that_was_never_read_fails() {
        let mut series = series(Resource::Memory, 5, |_| 20.0);
        series.push(Resource::Tasks, MINUTE, None);
        assert_eq!(series.check(5 * MINUTE, None), Err("no samples of its tasks".to_owned()));
        assert!(anonymous_mib(std::process::id()).is_some_and(|mib| mib > 0.0));
    }
}
