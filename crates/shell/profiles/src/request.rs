//! The agent's side: it starts an observer, and passes on what that has seen.

use std::{io, process::Stdio, time::Duration};

use parking_lot::Mutex;
use rustix::process::{PTracer, Pid, set_ptracer};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    process::{Child, Command},
    sync::{Semaphore, SemaphorePermit},
};

use crate::observer::OBSERVER;

/// This program, even if its file was replaced.
const OWN: &str = "/proc/self/exe";
/// Who asks for the time that functions take. One at a time, or each would see the other's looks.
static TURN: Semaphore = Semaphore::const_new(1);
/// Who asks for one look. An observer takes some tens of megabytes and half a second, so they come
/// one after the other. A CPU profile holds it too, until its observer has attached.
static LOOKS: Semaphore = Semaphore::const_new(1);
/// The observers that there are, the newest last.
static OBSERVERS: Mutex<Vec<Pid>> = Mutex::new(Vec::new());

/// Why there is no profile.
#[derive(Debug, thiserror::Error)]
pub enum ProfileError {
    /// Somebody else takes one.
    #[error(
        "Could not enable CPU profiling: cpu profiling already in use; wait until the other profile is done"
    )]
    Busy,
    /// The observer cannot be started.
    #[error("the observer cannot be started: {0}")]
    Start(#[from] io::Error),
    /// The observer could not do its work.
    #[error("{0}")]
    Failed(String),
}

/// How stacks are told.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    /// For `go tool pprof`.
    Packed,
    /// For people.
    Text,
}

/// The system's leave for an observer to look at the threads of this process. Some systems give it
/// to debuggers only, unless the process names another one: one at a time, so it is the newest. No
/// other child of the agent has it, such as the program of a check.
struct Leave(Option<Pid>);

impl Leave {
    fn new(observer: &Child) -> Self {
        let observer = observer.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        let mut observers = OBSERVERS.lock();
        observers.extend(observer);
        give(&observers);
        Self(observer)
    }
}

impl Drop for Leave {
    fn drop(&mut self) {
        let mut observers = OBSERVERS.lock();
        observers.retain(|observer| Some(*observer) != self.0);
        give(&observers);
    }
}

fn give(observers: &[Pid]) {
    let newest = observers.last().map_or(PTracer::None, |observer| PTracer::ProcessID(*observer));
    // An error means that the system knows no such rule.
    let _ = set_ptracer(newest);
}

async fn look() -> Result<SemaphorePermit<'static>, ProfileError> {
    LOOKS.acquire().await.map_err(|closed| ProfileError::Failed(closed.to_string()))
}

/// The time that this process spends in each function, for `span`. Dropping the future ends it.
///
/// # Errors
/// See [`ProfileError`].
pub async fn cpu_time(span: Duration) -> Result<Vec<u8>, ProfileError> {
    let _turn = TURN.try_acquire().map_err(|_| ProfileError::Busy)?;
    // Yama permits one tracer, the newest. So this observer must not start while a look is under
    // way, nor a look before this one has attached. Later looks only make it skip samples.
    let starting = look().await?;
    ask(&["cpu", &span.as_secs_f64().to_string()], None, Some(starting)).await
}

/// Where each thread of this process is. `tasks` says what else there is, in lines such as
/// `tasks;HTTP connections 12`.
///
/// # Errors
/// See [`ProfileError`].
pub async fn stacks(tasks: &str, form: Form) -> Result<Vec<u8>, ProfileError> {
    let _look = look().await?;
    ask(&["stacks", if form == Form::Text { "text" } else { "packed" }], Some(tasks), None).await
}

/// The functions at addresses such as `0x12+0x34`, one a line.
///
/// # Errors
/// See [`ProfileError`].
pub async fn names(addresses: &str) -> Result<Vec<u8>, ProfileError> {
    let _look = look().await?;
    ask(&["names"], Some(addresses), None).await
}

/// Runs an observer. `starting` is released at its first byte of output, which says that it has
/// attached.
async fn ask(
    words: &[&str],
    input: Option<&str>,
    starting: Option<SemaphorePermit<'static>>,
) -> Result<Vec<u8>, ProfileError> {
    let mut observer = Command::new(OWN)
        .arg0(OBSERVER)
        .args(words)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let _leave = Leave::new(&observer);
    let mut stdin = observer.stdin.take();
    if let Some(pipe) = &mut stdin {
        // The first line says that the leave is given. An observer that has failed already says why
        // itself.
        let _ = pipe.write_all(format!("\n{}", input.unwrap_or_default()).as_bytes()).await;
    }
    // An observer without input ends when this is closed.
    if input.is_some() {
        stdin = None;
    }
    if let (Some(_permit), Some(stdout)) = (starting, &mut observer.stdout) {
        // An observer that has failed writes nothing here, and says why on its standard error.
        let _ = stdout.read_u8().await;
    }
    let seen = observer.wait_with_output().await?;
    drop(stdin);
    if seen.status.success() {
        return Ok(seen.stdout);
    }
    let why = String::from_utf8_lossy(&seen.stderr).trim().to_owned();
    Err(ProfileError::Failed(if why.is_empty() { seen.status.to_string() } else { why }))
}
