//! The agent's side of profiling: spawns an observer and returns its output.

use std::{io, process::Stdio, time::Duration};

use parking_lot::Mutex;
use rustix::process::{PTracer, Pid, set_ptracer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
    sync::{Semaphore, SemaphorePermit},
};

use crate::observer::OBSERVER_ARGV0;

/// Path to this executable, valid even if the file was replaced.
const SELF_EXE: &str = "/proc/self/exe";
/// Limits CPU profiles to one at a time, because concurrent profiles would record each other's
/// sampling overhead.
static CPU_PROFILE_LOCK: Semaphore = Semaphore::const_new(1);
/// Serializes one-shot observers (stack dumps and symbolization), because each uses tens of
/// megabytes and runs for half a second. A CPU profile also holds this lock until its observer has
/// attached.
static OBSERVER_LOCK: Semaphore = Semaphore::const_new(1);
/// PIDs of the running observers, newest last.
static OBSERVERS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// An error capturing a profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// Another CPU profile is in progress.
    #[error(
        "Could not enable CPU profiling: cpu profiling already in use; wait until the other profile is done"
    )]
    Busy,
    #[error("failed to start the profiler process: {0}")]
    Start(#[from] io::Error),
    /// The observer failed. Holds its error output.
    #[error("{0}")]
    Failed(String),
}

/// Output format of a stack dump.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StackFormat {
    /// Gzipped protobuf, for `go tool pprof`.
    Pprof,
    /// Human-readable text.
    Text,
}

/// Guard that grants an observer permission to trace this process until dropped.
///
/// The Yama security module allows a process to designate only one tracer, so the most recently
/// started observer gets the permission. Other children of the agent, such as check scripts, never
/// get it.
struct PtracePermission(Option<Pid>);

impl PtracePermission {
    fn new(observer: &Child) -> Self {
        let observer = observer.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let mut observers = OBSERVERS.lock();
        observers.extend(observer);
        allow_ptrace_from_latest(&observers);
        Self(observer)
    }
}

impl Drop for PtracePermission {
    fn drop(&mut self) {
        let mut observers = OBSERVERS.lock();
        observers.retain(|observer| Some(*observer) != self.0);
        allow_ptrace_from_latest(&observers);
    }
}

fn allow_ptrace_from_latest(observers: &[Pid]) {
    let latest = observers.last().map_or(PTracer::None, |observer| PTracer::ProcessID(*observer));
    // Ignore errors: the call fails if the kernel has no Yama ptrace restriction, and then no
    // permission is needed.
    let _ = set_ptracer(latest);
}

async fn acquire_observer_permit() -> Result<SemaphorePermit<'static>, ProfileError> {
    OBSERVER_LOCK.acquire().await.map_err(|closed| ProfileError::Failed(closed.to_string()))
}

/// Captures a CPU profile of this process for the given duration. Dropping the future cancels it.
pub async fn capture_cpu_profile(duration: Duration) -> Result<Vec<u8>, ProfileError> {
    let _permit = CPU_PROFILE_LOCK.try_acquire().map_err(|_| ProfileError::Busy)?;
    // Only the most recently started observer has ptrace permission, so hold the lock until this
    // one has attached. After that, a newer observer only causes this profile to skip some samples.
    let startup_permit = acquire_observer_permit().await?;
    run_observer(&["cpu", &duration.as_secs_f64().to_string()], None, Some(startup_permit)).await
}

/// Captures a stack dump of all threads. `tasks` holds task counts to include, as lines such as
/// `tasks;HTTP connections 12`.
pub async fn capture_stacks(tasks: &str, format: StackFormat) -> Result<Vec<u8>, ProfileError> {
    let _permit = acquire_observer_permit().await?;
    run_observer(
        &["stacks", if format == StackFormat::Text { "text" } else { "packed" }],
        Some(tasks),
        None,
    )
    .await
}

/// Resolves addresses to function names. The addresses are separated by `+`, as in `0x12+0x34`. The
/// output has one line per address.
pub async fn symbolize(addresses: &str) -> Result<Vec<u8>, ProfileError> {
    let _permit = acquire_observer_permit().await?;
    run_observer(&["names"], Some(addresses), None).await
}

/// Runs an observer process and returns its output. `startup_permit` is released when the observer
/// signals that it has attached by writing its first byte.
async fn run_observer(
    args: &[&str],
    input: Option<&str>,
    startup_permit: Option<SemaphorePermit<'static>>,
) -> Result<Vec<u8>, ProfileError> {
    let mut observer = Command::new(SELF_EXE)
        .arg0(OBSERVER_ARGV0)
        .args(args)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let _permission = PtracePermission::new(&observer);
    let mut stdin = observer.stdin.take();
    if let Some(pipe) = &mut stdin {
        // The leading newline signals that ptrace permission is granted. If the write fails, the
        // observer has already exited, and its stderr holds the cause.
        let _ = pipe.write_all(format!("\n{}", input.unwrap_or_default()).as_bytes()).await;
    }
    // Close stdin to mark the end of the input. Keep stdin open for an observer without input,
    // because that observer treats a closed stdin as cancellation.
    if input.is_some() {
        stdin = None;
    }
    if let (Some(_permit), Some(stdout)) = (startup_permit, &mut observer.stdout) {
        // Ignore a read error: an observer that fails to attach writes nothing to stdout and
        // reports the cause on stderr.
        let _ = stdout.read_u8().await;
    }
    let output = observer.wait_with_output().await?;
    drop(stdin);
    if output.status.success() {
        return Ok(output.stdout);
    }
    let stderr = String::from_utf8_lossy(&output.stderr).trim().to_owned();
    Err(ProfileError::Failed(if stderr.is_empty() { output.status.to_string() } else { stderr }))
}
