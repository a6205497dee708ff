//! The standard Prometheus `process_*` metrics. They have no prefix and ignore `prefix_filter`.
//! Values that the OS does not report are omitted.

use std::{fs, time::Duration};

use rustix::time::{ClockId, clock_gettime};

use crate::system::open_files;

/// Clock ticks per second in `/proc` (`USER_HZ`), on every architecture that Linux supports today.
const TICKS_PER_SECOND: f64 = 100.0;

/// One metric of this process.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct ProcessMetric {
    /// The Prometheus name.
    pub name: &'static str,
    /// The Prometheus type: `counter` or `gauge`.
    pub kind: &'static str,
    /// Current value, in the unit given by the metric name.
    pub value: f64,
}

/// Reads the metrics of this process.
pub fn process_metrics() -> Vec<ProcessMetric> {
    let cpu = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).ok();
    let gauge = |name, value: Option<u64>| (name, "gauge", value.map(|value| value as f64));
    let all = [
        ("process_cpu_seconds_total", "counter", cpu.map(|cpu| cpu.as_secs_f64())),
        gauge("process_max_fds", open_files::limit()),
        gauge("process_open_fds", open_files::count()),
        gauge("process_resident_memory_bytes", memory_bytes("VmRSS:")),
        ("process_start_time_seconds", "gauge", start_time()),
        gauge("process_virtual_memory_bytes", memory_bytes("VmSize:")),
    ];
    let to_metric = |(name, kind, value): (_, _, Option<f64>)| {
        Some(ProcessMetric { name, kind, value: value? })
    };
    all.into_iter().filter_map(to_metric).collect()
}

/// Reads a field of `/proc/self/status`, in bytes.
pub(super) fn memory_bytes(field: &str) -> Option<u64> {
    read_numeric_field("/proc/self/status", field)?.checked_mul(1024)
}

/// Returns the process start time, in seconds since the Unix epoch.
fn start_time() -> Option<f64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    // `starttime` is the 20th field after the command's name, which may contain spaces.
    let ticks: f64 = stat.rsplit_once(')')?.1.split_whitespace().nth(19)?.parse().ok()?;
    Some(read_numeric_field("/proc/stat", "btime ")? as f64 + ticks / TICKS_PER_SECOND)
}

pub(super) fn read_numeric_field(path: &str, field: &str) -> Option<u64> {
    let text = fs::read_to_string(path).ok()?;
    text.lines().find_map(|line| line.strip_prefix(field))?.split_whitespace().next()?.parse().ok()
}
