//! The supervisor process between `consul lock` and the job that it runs. The supervisor terminates
//! the job if `consul lock` is killed or stopped and therefore cannot do so itself.
//!
//! The job stays in the process group and Unix session of `consul lock`, so that the terminal,
//! pipelines and job control treat it like any child process. The supervisor moves to a new
//! session, so that signals sent to that process group do not reach it.
//!
//! `consul lock` controls the supervisor with two signals. SIGURG is a heartbeat. SIGTERM
//! terminates the job; the kernel also sends it when `consul lock` dies.

use std::ffi::OsString;
use std::process::Command;
use std::time::Duration;

use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getppid, set_parent_process_death_signal, setsid, wait,
};
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::time::timeout;

use super::job::{self, Scope};
use crate::environment::Environment;
use crate::report::{Console, Failure, ResultExt};
use crate::system::interrupt::Interrupt;

/// The `argv[0]` value that makes this binary run as a supervisor. For internal use only.
pub const SUPERVISOR_ARGV0: &str = "consul: job";
/// Signal that `consul lock` sends to the supervisor as a heartbeat. SIGURG is ignored by default,
/// so it is harmless if it arrives before the handler is installed.
pub(super) const HEARTBEAT_SIGNAL: Signal = Signal::URG;
/// Exit code if the job was terminated because heartbeats stopped. A failed job exits with 1.
pub(super) const EXIT_HEARTBEAT_LOST: u8 = 3;
/// Exit code if the job was terminated because this process received SIGTERM or SIGINT.
pub(super) const EXIT_TERMINATED: u8 = 4;

/// Maximum time between heartbeats before the job is terminated. After renewals stop, the session
/// stays valid for at least 23 seconds, enough for this timeout plus [`job::KILL_GRACE_PERIOD`].
const HEARTBEAT_TIMEOUT: Duration = Duration::from_secs(15);
/// Time allowed for background processes to exit or daemonize after the main program exits.
const BACKGROUND_EXIT_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs a job and returns the exit code, which is 0 only if the program succeeded and no process
/// was killed. `arguments` holds the PID of `consul lock`, followed by the program and its
/// arguments. Errors are printed to stderr.
pub fn supervise(arguments: impl Iterator<Item = OsString>) -> i32 {
    let mut console = Environment::from_process().console;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("Error starting handler");
    match runtime.and_then(|runtime| runtime.block_on(run(arguments, &mut console))) {
        Ok(code) => code.into(),
        Err(failure) => console.fail(&failure),
    }
}

async fn run(
    mut arguments: impl Iterator<Item = OsString>,
    console: &mut Console,
) -> Result<u8, Failure> {
    let context = "Error starting handler";
    let mut stop = Interrupt::listen().context(context)?;
    let mut exits = signal(SignalKind::child()).context(context)?;
    let mut heartbeats =
        signal(SignalKind::from_raw(HEARTBEAT_SIGNAL.as_raw())).context(context)?;
    set_parent_process_death_signal(Some(Signal::TERM)).context(context)?;
    // Check the parent only after setting the death signal, which is not sent if the parent has
    // already exited.
    let parent: Option<i32> = arguments.next().and_then(|id| id.to_str()?.parse().ok());
    if parent != Some(Pid::as_raw(getppid())) {
        return Err(Failure::new(format!("{context}: consul lock has exited")));
    }
    let session = job::become_subreaper()?;
    let program = Command::new(arguments.next().unwrap_or_default()).args(arguments).spawn();
    let program = Pid::from_child(&program.context(context)?);
    // `setsid` fails only for a process group leader, and the newly spawned supervisor is not a
    // leader.
    let _ = setsid();
    let status = tokio::select! {
        biased;
        () = stop.wait() => return job::terminate(Scope::All).await.map(|()| EXIT_TERMINATED),
        status = wait_for_program(program, &mut exits) => status,
        () = wait_for_heartbeat_timeout(async || heartbeats.recv().await) => {
            job::terminate(Scope::All).await?;
            let text = "consul lock was stopped and could not renew its session: the child was killed";
            return Err(Failure::new(text).exit(EXIT_HEARTBEAT_LOST));
        }
    };
    let Some(code) = status.exit_status() else {
        job::terminate(Scope::All).await?;
        let signal = status.terminating_signal().unwrap_or_default();
        return Err(Failure::new(format!("Error running handler: signal: {signal}")));
    };
    let background = Scope::Session(session);
    let on_success = match stop
        .run_until_interrupted(job::wait_for_exit(background, &[], BACKGROUND_EXIT_TIMEOUT))
        .await
    {
        Some(true) => 0,
        Some(false) => {
            job::terminate(background).await?;
            console.print_stderr(
                "Terminated background processes of the child; start them with setsid if they \
                 should outlive the lock",
            );
            // Report failure, because processes were killed before they finished (for example,
            // `gzip` in `dump > >(gzip > file)`).
            1
        }
        None => job::terminate(Scope::All).await.map(|()| EXIT_TERMINATED)?,
    };
    match code {
        0 => Ok(on_success),
        code => Err(Failure::new(format!("Error running handler: exit status {code}"))),
    }
}

/// Waits for the program to exit, reaping any orphaned descendants that exit in the meantime.
async fn wait_for_program(program: Pid, exits: &mut unix::Signal) -> WaitStatus {
    loop {
        while let Ok(Some((id, status))) = wait(WaitOptions::NOHANG) {
            if id == program {
                return status;
            }
        }
        exits.recv().await;
    }
}

/// Returns once no heartbeat has arrived for [`HEARTBEAT_TIMEOUT`].
async fn wait_for_heartbeat_timeout(mut heartbeat: impl AsyncFnMut() -> Option<()>) {
    while timeout(HEARTBEAT_TIMEOUT, heartbeat()).await == Ok(Some(())) {}
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn times_out_at_first_missed_heartbeat() {
        let mut gaps = [1, 14, 1, 16, 1].map(Duration::from_secs).into_iter();
        wait_for_heartbeat_timeout(async || {
            tokio::time::sleep(gaps.next()?).await;
            Some(())
        })
        .await;
        assert_eq!(gaps.len(), 1);
    }
}
