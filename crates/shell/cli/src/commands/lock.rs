//! `consul lock`: runs a child process while holding a lock or semaphore.
//!
//! The command creates a session, acquires the lock, and starts the child under a supervisor
//! process. While the child runs, it renews the session and watches the lock. If either is lost,
//! the child and its descendants are terminated before another contender can acquire the lock. The
//! KV layout matches Consul's, so both clients can contend for the same lock.

mod child;
mod contention;
mod entry;
mod job;
mod mutex;
mod semaphore;
mod session;
mod supervisor;

use std::time::Duration;

use syntax::duration::GoDuration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use self::child::{Child, Outcome};
use self::contention::{DistributedLock, wait_until_lost};
use self::mutex::Mutex;
use self::semaphore::Semaphore;
pub(crate) use self::session::Session;
pub use self::supervisor::{SUPERVISOR_ARGV0, supervise};

use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::help::HelpPage;
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::{Invocation, PositionalArgs, Subcommand};
use crate::system::interrupt::Interrupt;

/// Exit code used when the child fails and `-child-exit-code` is set.
const EXIT_CHILD_FAILED: u8 = 2;
/// Timeout for releasing the lock. If it expires, the lock is freed when the session ends.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(5);
/// Consul's message for an acquisition that was interrupted or timed out.
const ACQUISITION_ABORTED_MESSAGE: &str = "Shutdown triggered or timeout during lock acquisition";
const LOCK_LOST_MESSAGE: &str =
    "The lock was lost while the child was running; it may not have finished";

pub(crate) struct Lock {
    http: ClientFlags,
    child_exit_code: bool,
    max_holders: i64,
    monitor_retry: i64,
    name: String,
    pass_stdin: bool,
    shell: bool,
    timeout: GoDuration,
    /// `-try`, the deprecated alias of `-timeout`.
    legacy_timeout: GoDuration,
    verbose: bool,
}

impl Default for Lock {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            child_exit_code: false,
            max_holders: 1,
            monitor_retry: 3,
            name: String::new(),
            pass_stdin: false,
            shell: true,
            timeout: GoDuration::ZERO,
            legacy_timeout: GoDuration::ZERO,
            verbose: false,
        }
    }
}

impl Subcommand for Lock {
    const PAGE: HelpPage = HelpPage {
        path: "lock",
        synopsis: "Run a command while holding a lock",
        usage: &["[options] PREFIX child..."],
        about: &[
            "Acquire a lock at PREFIX in the KV store, run the child command, and release the \
             lock when the child exits. If the lock is lost, the child process and all its \
             descendants receive SIGTERM, followed by SIGKILL five seconds later, and this \
             command exits with code 1. If -n is greater than 1, the lock acts as a semaphore \
             that allows up to that many holders.",
            "$ consul lock jobs/backup ./backup.sh",
        ],
    };
    const ARGUMENTS: PositionalArgs = PositionalArgs::Accepted;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::SERVER);
        set.switch(
            &mut self.child_exit_code,
            "child-exit-code",
            "Exit with code 2 if the child command fails.",
        );
        set.int(
            &mut self.max_holders,
            "n",
            "Maximum number of concurrent lock holders. Default: 1.",
        );
        set.int(
            &mut self.monitor_retry,
            "monitor-retry",
            "Number of times to retry after consecutive errors while monitoring the lock. \
             Retries are one second apart. If all of them fail, the lock is considered lost. \
             Default: 3.",
        );
        set.string(
            &mut self.name,
            "name",
            "Name of the lock's session. Default: derived from the child command and PREFIX.",
        );
        set.switch(&mut self.pass_stdin, "pass-stdin", "Pass standard input to the child command.");
        set.switch(
            &mut self.shell,
            "shell",
            "Run the child command in the shell named by the SHELL environment variable, or in \
             /bin/sh if SHELL is unset. Default: true.",
        );
        set.duration(
            &mut self.timeout,
            "timeout",
            "Maximum time to wait to acquire the lock. By default, the command waits \
             indefinitely.",
        );
        set.duration(&mut self.legacy_timeout, "try", "Deprecated alias for -timeout.");
        set.switch(&mut self.verbose, "verbose", "Print progress messages to standard error.");
    }

    async fn run(self, call: &mut Invocation<'_>) -> Result<Report, Failure> {
        let prefix = self.validate(&call.args)?;
        let mut interrupt = Interrupt::listen().context("Error installing signal handlers")?;
        let client = self.new_client(call)?;
        let probe = interrupt.run_until_interrupted(client.get("/v1/agent/self").send_ok()).await;
        probe
            .ok_or_else(|| Failure::new(ACQUISITION_ABORTED_MESSAGE))?
            .context("Error querying Consul agent")?;
        match self.max_holders {
            1 => self.run_with_session(call, &mut interrupt, &client, &Mutex::new(&prefix)).await,
            max_holders => {
                let semaphore = Semaphore::new(&prefix, max_holders.unsigned_abs());
                self.run_with_session(call, &mut interrupt, &client, &semaphore).await
            }
        }
    }
}

impl Lock {
    /// Validates the flags and arguments, and returns the key prefix.
    fn validate(&self, args: &[String]) -> Result<String, Failure> {
        let message = match args {
            _ if self.max_holders <= 0 => "Lock holder limit must be positive",
            [] | [_] => "Key prefix and child command must be specified",
            _ if self.acquire_timeout().0 < 0 => "Timeout must be positive",
            _ if self.monitor_retry < 0 => "Number for 'monitor-retry' must be >= 0",
            [prefix, ..] => match prefix.strip_prefix('/').unwrap_or(prefix) {
                "" => "Lock setup failed: missing prefix",
                prefix => return Ok(prefix.to_owned()),
            },
        };
        Err(Failure::new(message))
    }

    /// Returns the acquisition timeout; zero waits indefinitely.
    fn acquire_timeout(&self) -> GoDuration {
        if self.timeout == GoDuration::ZERO { self.legacy_timeout } else { self.timeout }
    }

    /// Creates a client with its own connection. `-stale` is ignored, because lock state must come
    /// from the leader.
    fn new_client(&self, call: &Invocation<'_>) -> Result<Client, Failure> {
        call.client(&ClientFlags { stale: false, ..self.http.clone() })
    }

    fn print_verbose(&self, call: &mut Invocation<'_>, message: &str) {
        if self.verbose {
            call.print_stderr(message);
        }
    }

    /// Creates a session and keeps it renewed while acquiring and holding the lock.
    async fn run_with_session(
        &self,
        call: &mut Invocation<'_>,
        interrupt: &mut Interrupt,
        client: &Client,
        lock: &impl DistributedLock,
    ) -> Result<Report, Failure> {
        let name = match (self.name.as_str(), call.args.as_slice()) {
            ("", [prefix, program @ ..]) => {
                format!("Consul lock for '{}' at '{prefix}'", program.join(" "))
            }
            (name, _) => name.to_owned(),
        };
        let session = interrupt
            .run_until_interrupted(Session::create(client, &name, lock.session_behavior()))
            .await;
        let session = session.ok_or_else(|| Failure::new(ACQUISITION_ABORTED_MESSAGE))?;
        let session = session.context("Lock acquisition failed: failed to create session")?;
        let renewer = self.new_client(call)?;
        let session_lost = Notify::new();
        let renew = async {
            session.renew_until_lost(&renewer).await;
            session_lost.notify_one();
            std::future::pending().await
        };
        let outcome = tokio::select! {
            outcome = self.run_with_lock(call, interrupt, client, lock, (&session, &session_lost)) => outcome,
            never = renew => never,
        };
        session.destroy(client).await;
        outcome
    }

    /// Acquires the lock, runs the child and releases the lock. `session_lost` is notified if the
    /// session is lost.
    async fn run_with_lock(
        &self,
        call: &mut Invocation<'_>,
        interrupt: &mut Interrupt,
        client: &Client,
        lock: &impl DistributedLock,
        (session, session_lost): (&Session, &Notify),
    ) -> Result<Report, Failure> {
        self.print_verbose(call, "Attempting lock acquisition");
        let acquire_timeout =
            self.acquire_timeout().to_std().filter(|acquire_timeout| !acquire_timeout.is_zero());
        let deadline = acquire_timeout.map(|acquire_timeout| Instant::now() + acquire_timeout);
        let acquired = tokio::select! {
            acquired = lock.acquire(client, &session.id, deadline) => acquired,
            () = session_lost.notified() => Err(Failure::new("the session was invalidated")),
            () = interrupt.wait() => Ok(false),
        };
        if !acquired.context("Lock acquisition failed")? {
            return Err(Failure::new(ACQUISITION_ABORTED_MESSAGE));
        }
        let mut outcome = self.run_child(call, interrupt, lock, (session, session_lost)).await;
        let release = async {
            // The lock may have been lost undetected before the child exited, so check that it was
            // still held.
            if !lock.release(client, &session.id).await.context("Lock release failed")? {
                outcome = Outcome::LockLost;
            }
            lock.clean_up(client).await.context("Lock cleanup failed")
        };
        let is_clean = timeout(RELEASE_TIMEOUT, release).await.unwrap_or_else(|_| {
            let text = "Lock release failed: the agent is not responding; the lock will be \
                released when its session expires";
            Err(Failure::new(text))
        });
        if outcome == Outcome::LockLost {
            return Err(Failure::new(LOCK_LOST_MESSAGE));
        }
        let is_clean = is_clean?;
        self.print_verbose(
            call,
            if is_clean { "Cleanup succeeded" } else { "Cleanup aborted, lock in use" },
        );
        let has_failed = self.child_exit_code && outcome == Outcome::Failed;
        Ok(Report::silent().exit(if has_failed { EXIT_CHILD_FAILED } else { 0 }))
    }

    /// Runs the child until it exits, the lock is lost, or the command is interrupted.
    async fn run_child(
        &self,
        call: &mut Invocation<'_>,
        interrupt: &mut Interrupt,
        lock: &impl DistributedLock,
        (session, session_lost): (&Session, &Notify),
    ) -> Outcome {
        let program = call.args.get(1..).unwrap_or_default();
        let spawned = self.new_client(call).and_then(|watcher| {
            Ok((watcher, Child::start(program, self.shell, self.pass_stdin, call.environment)?))
        });
        let (watcher, mut child) = match spawned {
            Ok(spawned) => spawned,
            Err(failure) => {
                call.print_stderr(&failure.to_string());
                return Outcome::Failed;
            }
        };
        let retries = self.monitor_retry.unsigned_abs();
        let outcome = tokio::select! {
            biased;
            () = interrupt.wait() => Outcome::Succeeded,
            () = session_lost.notified() => Outcome::LockLost,
            () = wait_until_lost(lock, &watcher, &session.id, retries) => Outcome::LockLost,
            session_lost = child.join() => {
                self.print_verbose(call, "Child terminated, releasing lock");
                return session_lost.unwrap_or_else(|failure| {
                    call.print_stderr(&failure.to_string());
                    Outcome::Failed
                });
            }
        };
        let reason = match outcome {
            Outcome::LockLost => "Lock lost, killing child",
            _ => "Shutdown triggered, killing child",
        };
        self.print_verbose(call, reason);
        if let Err(failure) = child.stop().await {
            call.print_stderr(&failure.to_string());
        }
        outcome
    }
}
