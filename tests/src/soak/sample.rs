//! Samples a server's resource usage from `/proc`, its data directory and its metrics.

use std::io;
use std::path::Path;

use super::side::Side;
use crate::http;
use crate::scratch::dir_size;

/// Resource usage of one server at one point in time.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Sample {
    /// Resident memory, in bytes.
    pub resident: u64,
    /// Anonymous resident memory, in bytes.
    pub anonymous: u64,
    /// Number of open file descriptors.
    pub open_files: u64,
    pub threads: u64,
    /// Number of live Tokio tasks.
    pub tasks: u64,
    /// Size of the Raft log, in bytes.
    pub log_bytes: u64,
    /// Size of the data directory, in bytes.
    pub data_bytes: u64,
    /// Time since the permanent peering last verified that its imported data is current, in
    /// milliseconds.
    pub proof_age_ms: u64,
    /// Number of samples in which the permanent peering was not `ACTIVE`.
    pub inactive_samples: u64,
}

impl Sample {
    pub(super) fn take(side: &Side, pid: u32, data: &Path) -> Result<Self, String> {
        let path = format!("/proc/{pid}/status");
        let status = std::fs::read_to_string(&path).map_err(|e| format!("{path}: {e}"))?;
        let status_field = |name| {
            parse_status_field(&status, name).ok_or_else(|| format!("{path} has no field {name}"))
        };
        let describe_error = |e: io::Error| format!("{}: {e}", data.display());
        let path = format!("/v1/peering/{}", side.peer);
        let peering = http::request(side.http, "GET", &path, "")?;
        let age = peering.header("X-Consul-Peer-Age-Ms").and_then(|age| age.parse().ok());
        Ok(Self {
            resident: status_field("VmRSS:")?.saturating_mul(1024),
            anonymous: status_field("RssAnon:")?.saturating_mul(1024),
            threads: status_field("Threads:")?,
            open_files: count_open_files(pid)?,
            tasks: count_tasks(side)?,
            log_bytes: raft_log_size(&data.join("raft")).map_err(describe_error)?,
            data_bytes: dir_size(data).map_err(describe_error)?,
            proof_age_ms: age.ok_or("the permanent peering has no freshness proof")?,
            inactive_samples: (peering.json()["State"] != "ACTIVE").into(),
        })
    }

    /// Combines several samples into one. Uses the median for memory, the maximum for resource
    /// counts and the age of imported data, the sum for inactive samples, and the latest value for
    /// disk usage.
    pub(super) fn aggregate(samples: &[Self]) -> Self {
        let last = samples.last().copied().unwrap_or_default();
        let max = |metric: fn(&Self) -> u64| samples.iter().map(metric).max().unwrap_or_default();
        Self {
            resident: median(samples.iter().map(|sample| sample.resident)),
            anonymous: median(samples.iter().map(|sample| sample.anonymous)),
            open_files: max(|sample| sample.open_files),
            threads: max(|sample| sample.threads),
            tasks: max(|sample| sample.tasks),
            proof_age_ms: max(|sample| sample.proof_age_ms),
            inactive_samples: samples.iter().map(|sample| sample.inactive_samples).sum(),
            ..last
        }
    }
}

/// Returns the total size of `raft.db` and the older log segments.
fn raft_log_size(raft: &Path) -> io::Result<u64> {
    let mut bytes = 0;
    for file in std::fs::read_dir(raft)? {
        let file = file?;
        if file.file_name().to_string_lossy().starts_with("raft.db") {
            // The oldest segment may be deleted concurrently.
            bytes += file.metadata().map_or(0, |file| file.len());
        }
    }
    Ok(bytes)
}

fn median(values: impl Iterator<Item = u64>) -> u64 {
    let mut values: Vec<u64> = values.collect();
    values.sort_unstable();
    values.get(values.len() / 2).copied().unwrap_or_default()
}

/// Counts the open file descriptors of a process.
pub(super) fn count_open_files(pid: u32) -> Result<u64, String> {
    let path = format!("/proc/{pid}/fd");
    let entries = std::fs::read_dir(&path).map_err(|e| format!("{path}: {e}"))?;
    Ok(entries.count() as u64)
}

/// Returns the number of live tasks in the server, including the task that serves the metrics
/// request.
pub(super) fn count_tasks(side: &Side) -> Result<u64, String> {
    let metrics = side.request_json("GET", "/v1/agent/metrics", "")?;
    let gauges = metrics["Gauges"].as_array().map(Vec::as_slice).unwrap_or_default();
    let gauge = gauges.iter().find(|gauge| {
        gauge["Name"].as_str().is_some_and(|name| name.ends_with(".runtime.num_goroutines"))
    });
    gauge
        .and_then(|gauge| gauge["Value"].as_u64())
        .ok_or_else(|| "the task count is missing from the metrics".to_owned())
}

/// Parses a numeric field of `/proc/PID/status`. Memory fields are in KiB.
fn parse_status_field(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    line.split_whitespace().next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn aggregates_median_memory_and_maximum_counts() {
        let sample = |resident, open_files, log_bytes| Sample {
            resident,
            open_files,
            log_bytes,
            ..Sample::default()
        };
        let samples = [sample(5, 9, 1), sample(90, 3, 2), sample(7, 4, 3)];
        assert_eq!(Sample::aggregate(&samples), sample(7, 9, 3));
        assert_eq!(Sample::aggregate(&[]), Sample::default());
    }

    #[test]
    fn parses_proc_status_fields() {
        let status = "VmRSS:\t  12 kB\nRssAnon:\t 8 kB\nThreads:\t7\n";
        assert_eq!(
            (parse_status_field(status, "VmRSS:"), parse_status_field(status, "Threads:")),
            (Some(12), Some(7))
        );
        assert_eq!(parse_status_field(status, "Vm:"), None);
        assert!(count_open_files(std::process::id()).unwrap() > 0);
    }
}
