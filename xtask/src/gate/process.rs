//! Runs one test's process with a deadline, and measures it.

use std::fs::File;
use std::io;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use product_tests::reaper::Reaper;
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process_group, waitid};

/// Unit of the times in `/proc/PID/stat`.
const TICKS_PER_SECOND: f64 = 100.0;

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
        let has_timed_out = exited.recv_timeout(timeout) == Err(RecvTimeoutError::Timeout);
        let _ = kill_process_group(pid, Signal::KILL);
        has_timed_out
    });
    let elapsed = start.elapsed();
    let cpu_seconds = read_cpu_seconds(child.id()).unwrap_or_default();
    reaper().remove_group(child.id())?;
    let status = child.wait()?;
    Ok(Exit { status: (!has_timed_out).then_some(status), elapsed, cpu_seconds })
}

/// Adds the user and system times of a process and of the children that it has waited for.
fn read_cpu_seconds(pid: u32) -> Option<f64> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let times = stat.rsplit_once(") ")?.1.split(' ').skip(11).take(4);
    Some(times.filter_map(|ticks| ticks.parse::<f64>().ok()).sum::<f64>() / TICKS_PER_SECOND)
}
