//! Reads a process's CPU time, memory and disk writes from `/proc`.

use std::collections::BTreeMap;
use std::time::Duration;

/// Returns the user and system CPU time of all threads, including exited ones. The resolution is
/// one clock tick, usually 10 ms.
pub fn cpu_time(pid: u32) -> Result<Duration, String> {
    let path = format!("/proc/{pid}/stat");
    let ticks =
        parse_ticks(&read_proc_file(&path)?).ok_or_else(|| format!("cannot parse {path}"))?;
    let ticks_per_second = rustix::param::clock_ticks_per_second().max(1);
    Ok(Duration::from_secs_f64(ticks as f64 / ticks_per_second as f64))
}

/// Returns the CPU time of the process's live threads, with nanosecond resolution. Use this
/// function for nearly idle servers, where clock ticks are too coarse.
pub fn precise_cpu_time(pid: u32) -> Result<Duration, String> {
    let mut nanoseconds = 0;
    for_each_thread(pid, "schedstat", |_, text| {
        nanoseconds += parse_first_number(text).unwrap_or(0);
    })?;
    Ok(Duration::from_nanos(nanoseconds))
}

/// A stopwatch for a process's CPU time, with nanosecond resolution. Unlike a difference of
/// [`precise_cpu_time`], it stays correct when a thread exits.
#[derive(Debug)]
pub(crate) struct CpuTimer {
    pid: u32,
    coarse: Duration,
    /// Nanoseconds by thread ID.
    threads: BTreeMap<String, u64>,
}

impl CpuTimer {
    pub(crate) fn start(pid: u32) -> Result<Self, String> {
        let mut threads = BTreeMap::new();
        for_each_thread(pid, "schedstat", |thread, text| {
            threads.insert(thread.to_owned(), parse_first_number(text).unwrap_or(0));
        })?;
        Ok(Self { pid, coarse: cpu_time(pid)?, threads })
    }

    pub(crate) fn elapsed(&self) -> Result<Duration, String> {
        let now = Self::start(self.pid)?;
        let used = |(thread, total): (&String, &u64)| {
            total.saturating_sub(self.threads.get(thread).copied().unwrap_or(0))
        };
        let live = Duration::from_nanos(now.threads.iter().map(used).sum());
        // Only clock ticks include exited threads. User and system time can each be a tick high.
        let rounding =
            Duration::from_secs(2) / rustix::param::clock_ticks_per_second().max(1) as u32;
        Ok(live.max(now.coarse.saturating_sub(self.coarse + rounding)))
    }
}

/// Returns the CPU time by thread name, largest first.
pub fn cpu_time_by_thread(pid: u32) -> Result<Vec<(String, Duration)>, String> {
    let mut names = BTreeMap::new();
    for_each_thread(pid, "comm", |thread, text| {
        names.insert(thread.to_owned(), text.trim().to_owned());
    })?;
    let mut sums: BTreeMap<String, u64> = BTreeMap::new();
    for_each_thread(pid, "schedstat", |thread, text| {
        let name = names.get(thread).map_or("?", String::as_str);
        *sums.entry(name.to_owned()).or_default() += parse_first_number(text).unwrap_or(0);
    })?;
    let mut threads: Vec<(String, Duration)> =
        sums.into_iter().map(|(name, ns)| (name, Duration::from_nanos(ns))).collect();
    threads.sort_by_key(|(_, cpu_used)| std::cmp::Reverse(*cpu_used));
    Ok(threads)
}

/// Returns the number of voluntary context switches by thread ID.
pub(crate) fn sleeps_by_thread(pid: u32) -> Result<BTreeMap<String, u64>, String> {
    let mut threads = BTreeMap::new();
    for_each_thread(pid, "status", |thread, text| {
        let count = text.lines().find_map(|line| line.strip_prefix("voluntary_ctxt_switches:"));
        threads.extend(count.and_then(parse_first_number).map(|it| (thread.to_owned(), it)));
    })?;
    Ok(threads)
}

/// Returns `true` if every thread is waiting for an event.
pub(crate) fn is_asleep(pid: u32) -> Result<bool, String> {
    let mut is_asleep = true;
    for_each_thread(pid, "stat", |_, text| {
        is_asleep &= text.rsplit_once(')').is_some_and(|(_, state)| state.starts_with(" S"));
    })?;
    Ok(is_asleep)
}

/// Returns the resident memory, in bytes.
pub fn resident_bytes(pid: u32) -> Result<u64, String> {
    status_bytes(pid, "VmRSS")
}

/// Returns the resident memory without the pages of files, such as the executable, in bytes.
pub(crate) fn anonymous_bytes(pid: u32) -> Result<u64, String> {
    status_bytes(pid, "RssAnon")
}

fn status_bytes(pid: u32, field: &str) -> Result<u64, String> {
    let path = format!("/proc/{pid}/status");
    parse_bytes(&read_proc_file(&path)?, field)
        .ok_or_else(|| format!("{path} has no {field} field"))
}

/// Returns the number of bytes that the process has caused to be written to disk, including pending
/// writes.
pub fn bytes_written(pid: u32) -> Result<u64, String> {
    let path = format!("/proc/{pid}/io");
    parse_write_bytes(&read_proc_file(&path)?)
        .ok_or_else(|| format!("{path} has no write_bytes field"))
}

fn read_proc_file(path: &str) -> Result<String, String> {
    std::fs::read_to_string(path).map_err(|e| format!("{path}: {e}"))
}

/// Calls `visit` with the ID of each thread and the contents of the thread's `file` in `/proc`.
/// Threads that exit concurrently are skipped.
fn for_each_thread(pid: u32, file: &str, mut visit: impl FnMut(&str, &str)) -> Result<(), String> {
    let path = format!("/proc/{pid}/task");
    for entry in std::fs::read_dir(&path).map_err(|e| format!("{path}: {e}"))?.flatten() {
        if let Ok(text) = std::fs::read_to_string(entry.path().join(file)) {
            visit(&entry.file_name().to_string_lossy(), &text);
        }
    }
    Ok(())
}

fn parse_first_number(text: &str) -> Option<u64> {
    text.split_whitespace().next()?.parse().ok()
}

/// Returns the sum of `utime` and `stime`, which are fields 14 and 15 in proc(5). Fields are
/// counted from the last `)`, because the command name may contain spaces and parentheses.
fn parse_ticks(stat: &str) -> Option<u64> {
    let (_, after) = stat.rsplit_once(')')?;
    let mut fields = after.split_whitespace().skip(11);
    let user: u64 = fields.next()?.parse().ok()?;
    let system: u64 = fields.next()?.parse().ok()?;
    user.checked_add(system)
}

fn parse_bytes(status: &str, field: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(field)?.strip_prefix(':'))?;
    parse_first_number(line)?.checked_mul(1024)
}

fn parse_write_bytes(io: &str) -> Option<u64> {
    parse_first_number(io.lines().find_map(|line| line.strip_prefix("write_bytes:"))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_ticks_after_any_command_name() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 1 2 3 4 120 30 0 0 20 0 8 0 99 1 2";
        assert_eq!(parse_ticks(stat), Some(150));
        assert_eq!(parse_ticks("7 (a S 1"), None);
        assert_eq!(parse_ticks("7 (a) S 1 7"), None);
    }

    #[test]
    fn parses_resident_memory_in_bytes() {
        assert_eq!(parse_bytes("VmPeak:\t 9 kB\nVmRSS:\t    12 kB\n", "VmRSS"), Some(12 * 1024));
        assert_eq!(parse_bytes("VmPeak:\t 9 kB\n", "VmRSS"), None);
    }

    #[test]
    fn parses_write_bytes_not_wchar() {
        assert_eq!(
            parse_write_bytes("wchar: 7\nwrite_bytes: 4096\ncancelled_write_bytes: 0\n"),
            Some(4096)
        );
        assert_eq!(parse_write_bytes("wchar: 7\n"), None);
    }

    #[test]
    fn reads_usage_of_current_process() {
        let pid = std::process::id();
        assert!(resident_bytes(pid).unwrap() > 100_000);
        bytes_written(pid).unwrap();
        assert!(precise_cpu_time(pid).unwrap() > Duration::ZERO);
        assert!(!cpu_time_by_thread(pid).unwrap().is_empty());
        cpu_time(pid).unwrap();
    }
}
