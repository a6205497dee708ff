//! Ending the processes of a job: all descendants of this process, which adopts their orphans.

use std::time::Duration;

use rustix::process::{Signal, WaitOptions, getpid, kill_process, set_child_subreaper, wait};
use tokio::time::{Instant, sleep};

use crate::report::{Doing, Failure};
use crate::system::process_tree::{Process, descendants};

/// Time between SIGTERM and SIGKILL. A lost lock is free for others after 15 seconds.
pub(super) const GRACE: Duration = Duration::from_secs(5);
/// Time between two looks at the processes.
const POLL: Duration = Duration::from_millis(50);

/// Which descendants are meant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Scope {
    All,
    /// Those in this session, and so not the daemons that the job has started.
    Session(i32),
}

/// Makes this process the parent of its descendants' orphans, so that none escapes. Returns the ID
/// of its session.
pub(super) fn adopt_orphans() -> Result<i32, Failure> {
    let text = "Error starting handler: its processes cannot be tracked; mount /proc";
    let own = Process::own().ok_or_else(|| Failure::new(text))?;
    set_child_subreaper(Some(own.id)).doing("Error starting handler")?;
    Ok(own.session)
}

/// Sends SIGTERM, and SIGKILL after [`GRACE`]. Returns when the processes are gone.
///
/// # Errors
/// If some survive, as those of another user do.
pub(super) async fn terminate(scope: Scope) -> Result<(), Failure> {
    // A stopped process acts on SIGTERM only once it continues.
    if wait_for_exit(scope, &[Signal::TERM, Signal::CONT], Duration::ZERO).await
        || wait_for_exit(scope, &[], GRACE).await
        || wait_for_exit(scope, &[Signal::KILL], GRACE).await
    {
        return Ok(());
    }
    let left = remaining(scope).unwrap_or_default();
    let ids: Vec<String> = left.iter().map(|process| process.id.as_raw_pid().to_string()).collect();
    let ids = ids.join(", ");
    Err(Failure::new(format!(
        "Error stopping handler: cannot kill PID {ids}; it runs without the lock"
    )))
}

/// Whether the processes are gone within `limit`. They get `signals` at each look.
pub(super) async fn wait_for_exit(scope: Scope, signals: &[Signal], limit: Duration) -> bool {
    let deadline = Instant::now() + limit;
    while let Some(processes) = remaining(scope) {
        for process in processes {
            for signal in signals {
                // It may have ended meanwhile; a survivor is found by the next look.
                let _ = kill_process(process.id, *signal);
            }
        }
        if Instant::now() >= deadline {
            return false;
        }
        sleep(POLL).await;
    }
    true
}

/// Reaps children that have ended, and lists the descendants; `None` when there are none.
fn remaining(scope: Scope) -> Option<Vec<Process>> {
    // The error is ECHILD. Unlike the list, it cannot miss a process that forks and exits.
    while wait(WaitOptions::NOHANG).ok()?.is_some() {}
    let mut all = descendants(getpid());
    let Scope::Session(session) = scope else { return Some(all) };
    all.retain(|process| process.session == session && !process.is_zombie);
    (!all.is_empty()).then_some(all)
}
