//! Thread information from `/proc`.

use std::{fs, io, time::Duration};

/// A thread's cumulative scheduler statistics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CpuTime {
    /// Time spent on a CPU.
    pub on_cpu: Duration,
    /// Time spent runnable but waiting for a CPU.
    pub run_queue_wait: Duration,
}

/// Lists the current threads of a process.
///
/// # Errors
/// Fails if the process has exited.
pub fn thread_ids(process: u32) -> io::Result<Vec<i32>> {
    let threads = fs::read_dir(format!("/proc/{process}/task"))?;
    Ok(threads.filter_map(|thread| thread.ok()?.file_name().to_str()?.parse().ok()).collect())
}

/// Returns a thread's name, or an empty string if it has exited.
pub fn thread_name(process: u32, thread: i32) -> String {
    read_thread_file(process, thread, "comm")
        .map_or_else(String::new, |name| name.trim_end().to_owned())
}

/// Returns a thread's CPU time, or `None` if it has exited or `schedstat` is unavailable.
pub fn thread_cpu_time(process: u32, thread: i32) -> Option<CpuTime> {
    let text = read_thread_file(process, thread, "schedstat")?;
    let mut nanos = text.split_whitespace().map(|number| number.parse().ok());
    let mut next = || nanos.next()?.map(Duration::from_nanos);
    Some(CpuTime { on_cpu: next()?, run_queue_wait: next()? })
}

/// Returns a thread's state letter, such as `R` for running, or `None` if it has exited.
pub(crate) fn thread_state(process: u32, thread: i32) -> Option<char> {
    let text = read_thread_file(process, thread, "stat")?;
    // The state follows the parenthesized thread name, which may itself contain parentheses.
    text.rsplit_once(") ")?.1.chars().next()
}

fn read_thread_file(process: u32, thread: i32, file: &str) -> Option<String> {
    fs::read_to_string(format!("/proc/{process}/task/{thread}/{file}")).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_running_thread_of_this_process() {
        let pid = std::process::id();
        let running =
            thread_ids(pid).unwrap().into_iter().find(|id| thread_state(pid, *id) == Some('R'));
        assert!(!thread_name(pid, running.unwrap()).is_empty());
    }
}
