//! One row of the soak report's per-minute table.

use std::fmt;
use std::time::Duration;

use super::sample::Sample;
use super::tally::Counts;

/// Measurements for one minute of the soak test. The last interval may be shorter.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct MinuteStats {
    /// Time from the start of the workloads to the end of this interval.
    pub end: Duration,
    /// Resource usage of each server.
    pub sides: [Sample; 2],
    /// Operation counts since the previous row of the table.
    pub counts: Counts,
}

pub(super) const TABLE_HEADER: &str = concat!(
    "         left                                      right                                     both\n",
    "   time    RSS  anon  fds tasks thr   log  data    RSS  anon  fds tasks thr   log  data",
    "  writes   reads   cuts peerings errors  proof\n",
    "    m:s    MiB   MiB                  MiB   MiB    MiB   MiB                  MiB   MiB",
    "                                             s",
);

impl fmt::Display for MinuteStats {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.end.as_secs();
        write!(f, "{:>4}:{:02}", seconds / 60, seconds % 60)?;
        for side in &self.sides {
            let Sample { open_files, tasks, threads, .. } = side;
            write!(f, "  {:>5.1} {:>5.1}", to_mib(side.resident), to_mib(side.anonymous))?;
            write!(f, " {open_files:>4} {tasks:>5} {threads:>3}")?;
            write!(f, " {:>5.1} {:>5.1}", to_mib(side.log_bytes), to_mib(side.data_bytes))?;
        }
        let Counts { writes, reads, aborted_connections, peerings, errors } = self.counts;
        write!(f, " {writes:>7} {reads:>7} {aborted_connections:>6} {peerings:>8} {errors:>6}")?;
        let max_age_ms = self.sides.iter().map(|side| side.proof_age_ms).max().unwrap_or_default();
        write!(f, " {:>6.1}", max_age_ms as f64 / 1000.0)
    }
}

pub(super) fn to_mib(bytes: u64) -> f64 {
    bytes as f64 / f64::from(1 << 20)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn row_shows_all_measurements() {
        let side = Sample {
            resident: 3 << 20,
            open_files: 7,
            tasks: 8,
            threads: 9,
            proof_age_ms: 1500,
            ..Sample::default()
        };
        let counts = Counts { writes: 11, errors: 2, ..Counts::default() };
        let minute = MinuteStats { end: Duration::from_secs(61), sides: [side; 2], counts };
        let line = minute.to_string();
        let columns: Vec<&str> = line.split_whitespace().collect();
        let side = ["3.0", "0.0", "7", "8", "9", "0.0", "0.0"];
        assert_eq!(columns[0], "1:01");
        assert_eq!((&columns[1..8], &columns[8..15]), (&side[..], &side[..]));
        assert_eq!(columns[15..], ["11", "0", "0", "0", "2", "1.5"]);
        assert!(
            TABLE_HEADER.lines().all(|head| head.chars().count() <= line.chars().count()),
            "{line}"
        );
    }
}
