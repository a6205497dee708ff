//! Terminates a job's processes: all descendants of this process, which acts as their subreaper.

use std::time::Duration;

use rustix::process::{Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait};
use tokio::time::{Instant, sleep};

use crate::report::{Failure, ResultExt};
use crate::system::process_tree::{Process, descendants};

/// Grace period between SIGTERM and SIGKILL. It must be shorter than the 15-second lock-delay,
/// after which another session can acquire a lost lock.
pub(super) const KILL_GRACE_PERIOD: Duration = Duration::from_secs(5);
/// Interval between scans of the process tree.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Selects the descendant processes to terminate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    /// Only descendants in the given Unix session. Daemons started by the job have their own
    /// session and are excluded.
    Session(i32),
}

/// Makes this process a child subreaper, so that orphaned descendants are reparented to it. Returns
/// the process's Unix session ID.
pub(super) fn become_subreaper() -> Result<i32, Failure> {
    let text = "Error starting handler: cannot track child processes; mount /proc";
    let current = Process::current().ok_or_else(|| Failure::new(text))?;
    set_child_subreaper(Some(current.id)).context("Error starting handler")?;
    Ok(current.session)
}

/// Sends SIGTERM to the processes in `scope`, then SIGKILL after [`KILL_GRACE_PERIOD`], and waits
/// for them to exit.
///
/// # Errors
/// Fails if a process survives, for example because it belongs to another user.
pub(super) async fn terminate(scope: Scope) -> Result<(), Failure> {
    // Send SIGCONT too, because a stopped process handles SIGTERM only after it is resumed.
    if wait_for_exit(scope, &[Signal::TERM, Signal::CONT], Duration::ZERO).await
        || wait_for_exit(scope, &[], KILL_GRACE_PERIOD).await
        || wait_for_exit(scope, &[Signal::KILL], KILL_GRACE_PERIOD).await
    {
        return Ok(());
    }
    let survivors = remaining_processes(scope).unwrap_or_default();
    let ids: Vec<String> =
        survivors.iter().map(|process| process.id.as_raw_pid().to_string()).collect();
    let ids = ids.join(", ");
    Err(Failure::new(format!(
        "Error stopping handler: cannot kill PID {ids}, which is still running without the lock"
    )))
}

/// Polls until the processes in `scope` exit, sending them `signals` on every poll. Returns `false`
/// if `limit` elapses first.
pub(super) async fn wait_for_exit(scope: Scope, signals: &[Signal], limit: Duration) -> bool {
    let deadline = Instant::now() + limit;
    while let Some(processes) = remaining_processes(scope) {
        for process in processes {
            for signal in signals {
                // Ignore the error: the process may already have exited, and the next scan finds
                // any survivor.
                let _ = kill_process(process.id, *signal);
            }
        }
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL_INTERVAL).await;
    }
    true
}

/// Reaps exited children and lists the remaining descendants; `None` if there are none.
fn remaining_processes(scope: Scope) -> Option<Vec<Process>> {
    // `wait` fails with ECHILD once no children remain. That test is more reliable than a scan of
    // the process tree, which can miss a process that forks and exits during the scan.
    while wait(WaitOptions::NOHANG).ok()?.is_some() {}
    let mut processes = descendants(getpid());
    let Scope::Session(session) = scope else { return Some(processes) };
    processes.retain(|process| process.session == session && !process.is_zombie);
    (!processes.is_empty()).then_some(processes)
}
