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
use self::contention::{Contest, lost};
use self::mutex::Mutex;
use self::semaphore::Semaphore;
pub(crate) use self::session::Session;
pub use self::supervisor::{SUPERVISOR, supervise};

use crate::client::Client;
use crate::client::flags::{ClientFlags, Groups};
use crate::goflag::FlagSet;
use crate::help::Page;
use crate::report::{Doing, Failure, Report};
use crate::system::interrupt::Interrupt;
use crate::verb::{Arguments, Call, Verb};

/// Exit code with `-child-exit-code` if the child fails.
const CHILD_FAILED: u8 = 2;
/// Timeout for releasing the lock. If it expires, the lock is freed when the session ends.
const PARTING: Duration = Duration::from_secs(5);
/// Consul's message for an acquisition that was interrupted or timed out.
const GIVEN_UP: &str = "Shutdown triggered or timeout during lock acquisition";
const LOCK_LOST: &str = "The lock was lost while the child was running; it may not have finished";

pub(crate) struct Lock {
    http: ClientFlags,
    child_exit_code: bool,
    holders: i64,
    monitor_retry: i64,
    name: String,
    pass_stdin: bool,
    shell: bool,
    timeout: GoDuration,
    /// `-try`, the deprecated alias of `-timeout`.
    attempt: GoDuration,
    verbose: bool,
}

impl Default for Lock {
    fn default() -> Self {
        Self {
            http: ClientFlags::default(),
            child_exit_code: false,
            holders: 1,
            monitor_retry: 3,
            name: String::new(),
            pass_stdin: false,
            shell: true,
            timeout: GoDuration::ZERO,
            attempt: GoDuration::ZERO,
            verbose: false,
        }
    }
}

impl Verb for Lock {
    const PAGE: Page = Page {
        path: "lock",
        synopsis: "Run a command while holding a lock",
        usage: &["[options] PREFIX child..."],
        about: &[
            "Acquire a lock at PREFIX in the KV store, run the child command, and release the \
             lock when it exits. If the lock is lost, the child and all its descendants receive \
             SIGTERM, then SIGKILL five seconds later, and the exit code is 1. With -n greater \
             than 1, the lock is a semaphore that allows multiple holders.",
            "$ consul lock jobs/backup ./backup.sh",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        set.switch(
            &mut self.child_exit_code,
            "child-exit-code",
            "Exit with code 2 if the child command fails.",
        );
        set.int(&mut self.holders, "n", "Maximum number of concurrent lock holders.");
        set.int(
            &mut self.monitor_retry,
            "monitor-retry",
            "Number of consecutive errors to tolerate while monitoring the lock, retrying once \
             per second, before it is considered lost.",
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
            "Run the child command through a shell: $SHELL, or /bin/sh if that is unset.",
        );
        set.duration(
            &mut self.timeout,
            "timeout",
            "Maximum time to wait for the lock. By default, wait indefinitely.",
        );
        set.duration(&mut self.attempt, "try", "Deprecated alias for -timeout.");
        set.switch(&mut self.verbose, "verbose", "Print progress messages to standard error.");
    }

    async fn run(self, call: &mut Call<'_>) -> Result<Report, Failure> {
        let prefix = self.check(&call.args)?;
        let mut interrupt = Interrupt::listen().doing("Error waiting for signals")?;
        let client = self.client(call)?;
        let asked = interrupt.or(client.get("/v1/agent/self").send_ok()).await;
        asked.ok_or_else(|| Failure::new(GIVEN_UP))?.doing("Error querying Consul agent")?;
        match self.holders {
            1 => self.compete(call, &mut interrupt, &client, &Mutex::new(&prefix)).await,
            holders => {
                let semaphore = Semaphore::new(&prefix, holders.unsigned_abs());
                self.compete(call, &mut interrupt, &client, &semaphore).await
            }
        }
    }
}

impl Lock {
    /// Validates the flags and arguments, and returns the key prefix.
    fn check(&self, words: &[String]) -> Result<String, Failure> {
        let wrong = match words {
            _ if self.holders <= 0 => "Lock holder limit must be positive",
            [] | [_] => "Key prefix and child command must be specified",
            _ if self.patience().0 < 0 => "Timeout must be positive",
            _ if self.monitor_retry < 0 => "Number for 'monitor-retry' must be >= 0",
            [prefix, ..] => match prefix.strip_prefix('/').unwrap_or(prefix) {
                "" => "Lock setup failed: missing prefix",
                prefix => return Ok(prefix.to_owned()),
            },
        };
        Err(Failure::new(wrong))
    }

    /// Returns the acquisition timeout; zero waits indefinitely.
    fn patience(&self) -> GoDuration {
        if self.timeout == GoDuration::ZERO { self.attempt } else { self.timeout }
    }

    /// Creates a client with its own connection. `-stale` is ignored, because lock state must come
    /// from the leader.
    fn client(&self, call: &Call<'_>) -> Result<Client, Failure> {
        call.client(&ClientFlags { stale: false, ..self.http.clone() })
    }

    fn tell(&self, call: &mut Call<'_>, what: &str) {
        if self.verbose {
            call.say(what);
        }
    }

    /// Creates a session and keeps it renewed while acquiring and holding the lock.
    async fn compete(
        &self,
        call: &mut Call<'_>,
        interrupt: &mut Interrupt,
        client: &Client,
        contest: &impl Contest,
    ) -> Result<Report, Failure> {
        let name = match (self.name.as_str(), call.args.as_slice()) {
            ("", [prefix, program @ ..]) => {
                format!("Consul lock for '{}' at '{prefix}'", program.join(" "))
            }
            (name, _) => name.to_owned(),
        };
        let session = interrupt.or(Session::begin(client, &name, contest.behavior())).await;
        let session = session.ok_or_else(|| Failure::new(GIVEN_UP))?;
        let session = session.doing("Lock acquisition failed: failed to create session")?;
        let (renewer, ended) = (self.client(call)?, Notify::new());
        let keep = async {
            session.keep(&renewer).await;
            ended.notify_one();
            std::future::pending().await
        };
        let outcome = tokio::select! {
            outcome = self.hold(call, interrupt, client, contest, (&session, &ended)) => outcome,
            never = keep => never,
        };
        session.end(client).await;
        outcome
    }

    /// Acquires the lock, runs the child and releases the lock. `ended` is notified if the session
    /// is lost.
    async fn hold(
        &self,
        call: &mut Call<'_>,
        interrupt: &mut Interrupt,
        client: &Client,
        contest: &impl Contest,
        (session, ended): (&Session, &Notify),
    ) -> Result<Report, Failure> {
        self.tell(call, "Attempting lock acquisition");
        let patience = self.patience().to_std().filter(|patience| !patience.is_zero());
        let deadline = patience.map(|patience| Instant::now() + patience);
        let acquired = tokio::select! {
            acquired = contest.acquire(client, &session.id, deadline) => acquired,
            () = ended.notified() => Err(Failure::new("the session has ended")),
            () = interrupt.wait() => Ok(false),
        };
        if !acquired.doing("Lock acquisition failed")? {
            return Err(Failure::new(GIVEN_UP));
        }
        let mut outcome = self.guard(call, interrupt, contest, (session, ended)).await;
        let parting = async {
            // The child may have exited before the loss was noticed.
            if !contest.release(client, &session.id).await.doing("Lock release failed")? {
                outcome = Outcome::LockLost;
            }
            contest.clean_up(client).await.doing("Lock cleanup failed")
        };
        let is_clean = timeout(PARTING, parting).await.unwrap_or_else(|_| {
            let text = "Lock release failed: the agent is not responding; the lock will be released \
                 when its session expires";
            Err(Failure::new(text))
        });
        if outcome == Outcome::LockLost {
            return Err(Failure::new(LOCK_LOST));
        }
        let is_clean = is_clean?;
        self.tell(
            call,
            if is_clean { "Cleanup succeeded" } else { "Cleanup aborted, lock in use" },
        );
        let has_failed = self.child_exit_code && outcome == Outcome::Failed;
        Ok(Report::silent().exit(if has_failed { CHILD_FAILED } else { 0 }))
    }

    /// Runs the child until it exits, the lock is lost, or the command is interrupted.
    async fn guard(
        &self,
        call: &mut Call<'_>,
        interrupt: &mut Interrupt,
        contest: &impl Contest,
        (session, ended): (&Session, &Notify),
    ) -> Outcome {
        let program = call.args.get(1..).unwrap_or_default();
        let started = self.client(call).and_then(|watcher| {
            Ok((watcher, Child::start(program, self.shell, self.pass_stdin, call.environment)?))
        });
        let (watcher, mut child) = match started {
            Ok(started) => started,
            Err(failure) => {
                call.say(&failure.to_string());
                return Outcome::Failed;
            }
        };
        let retries = self.monitor_retry.unsigned_abs();
        let outcome = tokio::select! {
            biased;
            () = interrupt.wait() => Outcome::Succeeded,
            () = ended.notified() => Outcome::LockLost,
            () = lost(contest, &watcher, &session.id, retries) => Outcome::LockLost,
            ended = child.ended() => {
                self.tell(call, "Child terminated, releasing lock");
                return ended.unwrap_or_else(|failure| {
                    call.say(&failure.to_string());
                    Outcome::Failed
                });
            }
        };
        let why = match outcome {
            Outcome::LockLost => "Lock lost, killing child",
            _ => "Shutdown triggered, killing child",
        };
        self.tell(call, why);
        if let Err(failure) = child.stop().await {
            call.say(&failure.to_string());
        }
        outcome
    }
}
