//! Measures the peak memory usage of a process.

use std::fs;

const MIB: u64 = 1024 * 1024;

/// Resets the peak RSS and returns it as the baseline, in bytes.
pub(crate) fn reset_peak(pid: u32) -> u64 {
    // If the kernel does not permit the reset, the baseline is the peak since process start.
    drop(fs::write(format!("/proc/{pid}/clear_refs"), "5"));
    read_status_bytes(pid, "VmHWM:")
}

/// Asserts that the peak RSS is at most `mebibytes` above the baseline.
pub(crate) fn assert_bounded(pid: u32, baseline: u64, mebibytes: u64) {
    let growth = peak_growth(pid, baseline);
    assert!(growth <= mebibytes, "memory grew by {growth} MiB, limit is {mebibytes} MiB");
}

/// Returns how far the peak RSS exceeds the baseline, in MiB.
pub(crate) fn peak_growth(pid: u32, baseline: u64) -> u64 {
    read_status_bytes(pid, "VmHWM:").saturating_sub(baseline) / MIB
}

fn read_status_bytes(pid: u32, name: &str) -> u64 {
    let path = format!("/proc/{pid}/status");
    let status = fs::read_to_string(&path).unwrap_or_else(|e| panic!("{path}: {e}"));
    let line = status.lines().find_map(|line| line.strip_prefix(name));
    let kibibytes = line.and_then(|line| line.split_whitespace().next()?.parse::<u64>().ok());
    kibibytes.unwrap_or_else(|| panic!("{path} has no {name}")) * 1024
}
