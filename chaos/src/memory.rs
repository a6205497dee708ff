//! The resident memory of the agents that are never killed, and the CPU time of the run.
//!
//! Growth compares the median of the three minutes before minute 20 with the median of the last
//! three minutes, so that a buffer that lives for one fault does not count as a leak.

use std::time::Duration;

const BASELINE_END: Duration = Duration::from_secs(20 * 60);
const WINDOW: Duration = Duration::from_secs(3 * 60);
const MAX_GROWTH_PERCENT: f64 = 5.0;

/// Unit of the CPU times in `/proc`, per second.
const USER_HZ: f64 = 100.0;

/// The resident memory of one process over time, in KiB.
#[derive(Debug, Default)]
pub(crate) struct Samples(Vec<(Duration, u32)>);

impl Samples {
    /// Adds nothing if the process has exited.
    pub(crate) fn take(&mut self, pid: u32, now: Duration) {
        self.0.extend(resident_kib(pid).map(|kib| (now, kib)));
    }

    /// Returns a summary, which is an error if the memory grew too much in a run of `duration`.
    pub(crate) fn check(&self, duration: Duration) -> Result<String, String> {
        let last = self.median_mib_before(duration)?;
        if duration < BASELINE_END + WINDOW {
            let minutes = (BASELINE_END + WINDOW).as_secs() / 60;
            return Ok(format!("{last:.1} MiB; growth is NOT CHECKED in under {minutes} minutes"));
        }
        let baseline = self.median_mib_before(BASELINE_END)?;
        let growth = (last / baseline - 1.0) * 100.0;
        let summary =
            format!("{baseline:.1} MiB at minute 20, {last:.1} MiB at the end ({growth:+.1} %)");
        if growth < MAX_GROWTH_PERCENT { Ok(summary) } else { Err(summary) }
    }

    fn median_mib_before(&self, end: Duration) -> Result<f64, String> {
        let window = end.saturating_sub(WINDOW)..end;
        let samples = self.0.iter().filter(|(time, _)| window.contains(time));
        let mut sizes: Vec<u32> = samples.map(|(_, kib)| *kib).collect();
        sizes.sort_unstable();
        let median = sizes.get(sizes.len() / 2).ok_or("no samples")?;
        Ok(f64::from(*median) / 1024.0)
    }
}

pub(crate) fn resident_kib(pid: u32) -> Option<u32> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok()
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

    fn check(minutes: u32, kib_at_minute: fn(u32) -> u32) -> Result<String, String> {
        let minute = Duration::from_secs(60);
        let samples = (0..minutes).map(|number| (minute * number, kib_at_minute(number)));
        Samples(samples.collect()).check(minute * minutes)
    }

    #[test]
    fn leak_fails_but_warm_up_and_spike_pass() {
        assert!(check(30, |minute| 20_000 + 150 * minute).is_err());
        assert!(check(30, |minute| 20_000 + 900 * minute.min(15)).is_ok());
        assert!(check(30, |minute| if minute == 29 { 90_000 } else { 20_000 }).is_ok());
        assert!(check(5, |minute| 1_000 * minute).unwrap().contains("NOT CHECKED"));
    }
}
