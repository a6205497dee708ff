//! Runs one test's process with a deadline, and measures it.

use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use product_tests::reaper::Reaper;
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

/// Unit of the times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;
/// Limit for the wait for another build, which may hang.
const MAX_LOCK_WAIT: Duration = Duration::from_secs(3_600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Size of the end of a log that is searched for cargo's notice.
const TAIL_BYTES: u64 = 256;

#[derive(Debug)]
pub(super) struct Exit {
    /// `None` if the process was killed at its deadline.
    pub(super) status: Option<ExitStatus>,
    pub(super) elapsed: Duration,
    pub(super) cpu_seconds: f64,
}

/// Runs `command` in a new process group, with its output in `log`. The group is killed when the
/// process ends or times out, and by `reaper` if the runner itself is killed.
pub(super) fn run(
    command: &mut Command,
    log: &Path,
    timeout: Duration,
    reaper: &Mutex<Reaper>,
) -> io::Result<Exit> {
    let reaper = || reaper.lock().unwrap_or_else(PoisonError::into_inner);
    let output = File::create(log)?;
    command.stdin(Stdio::null()).stdout(output.try_clone()?).stderr(output).process_group(0);
    let start = Instant::now();
    let mut child = command.spawn()?;
    let pid = Pid::from_child(&child);
    reaper().add_group(child.id())?;

    // The process is reaped last. Until then its ID is not reused, and its times can be read.
    let has_timed_out = std::thread::scope(|scope| {
        let (running, exited) = mpsc::channel::<()>();
        scope.spawn(move || {
            let options = WaitIdOptions::EXITED | WaitIdOptions::NOWAIT;
            let _ = retry_on_intr(|| waitid(WaitId::Pid(pid), options));
            drop(running);
        });
        let has_timed_out = reaches_deadline(&exited, log, timeout);
        let _ = kill_process_group(pid, Signal::KILL);
        has_timed_out
    });
    let elapsed = start.elapsed();
    let cpu_seconds = read_cpu_seconds(child.id()).unwrap_or_default();
    reaper().remove_group(child.id())?;
    let status = child.wait()?;
    Ok(Exit { status: (!has_timed_out).then_some(status), elapsed, cpu_seconds })
}

/// Returns `false` once `exited` is closed, or `true` after `timeout`. The time for which cargo
/// waits for another build does not count, because doc examples are run by cargo and need its
/// lock.
fn reaches_deadline(exited: &Receiver<()>, log: &Path, timeout: Duration) -> bool {
    let mut remaining = timeout;
    let start = Instant::now();
    while !remaining.is_zero() && start.elapsed() < timeout + MAX_LOCK_WAIT {
        let interval = remaining.min(POLL_INTERVAL);
        if exited.recv_timeout(interval) != Err(RecvTimeoutError::Timeout) {
            return false;
        }
        if !waits_for_cargo_lock(log).unwrap_or(false) {
            remaining = remaining.saturating_sub(interval);
        }
    }
    true
}

/// Returns `true` if the last line of `log` is cargo's notice that it waits for a lock.
fn waits_for_cargo_lock(log: &Path) -> io::Result<bool> {
    let mut file = File::open(log)?;
    file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(TAIL_BYTES)))?;
    let mut tail = Vec::new();
    file.take(TAIL_BYTES).read_to_end(&mut tail)?;
    let tail = String::from_utf8_lossy(&tail);
    Ok(tail.lines().next_back().is_some_and(|line| line.contains("waiting for file lock")))
}

/// Adds the user and system times of a process and of the children that it has waited for.
fn read_cpu_seconds(pid: u32) -> Option<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    Some(times.filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / TICKS_PER_SECOND)
}

#[cfg(test)]
mod tests {
    use product_tests::scratch::Scratch;

    use super::*;

    #[test]
    fn waiting_for_another_build_does_not_count_towards_the_deadline() {
        const NOTICE: &str = "    Blocking waiting for file lock on artifact directory\n";
        let scratch = Scratch::new("deadline").unwrap();
        let timeout = Duration::from_millis(1);
        let (running, exited) = mpsc::channel::<()>();

        let resumed = scratch.write("resumed.log", &format!("{NOTICE}running 1 test\n")).unwrap();
        assert!(reaches_deadline(&exited, &resumed, timeout));

        let blocked = scratch.write("blocked.log", NOTICE).unwrap();
        let (result, returned) = mpsc::channel();
        std::thread::scope(|scope| {
            scope.spawn(move || result.send(reaches_deadline(&exited, &blocked, timeout)));
            assert_eq!(returned.recv_timeout(timeout * 200), Err(RecvTimeoutError::Timeout));
            drop(running);
            assert_eq!(returned.recv(), Ok(false));
        });
    }
}
