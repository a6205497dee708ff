//! `consul lock`: runs a program while holding a lock.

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

/// Exit code with `-child-exit-code` when the program has failed.
const CHILD_FAILED: u8 = 2;
/// How long the agent may take to free the lock at the end. It does so by itself a little later.
const PARTING: Duration = Duration::from_secs(5);
/// Why there is no lock, in the official words.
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
    /// `-timeout` by its old name.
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
        synopsis: "Runs a program while holding a lock",
        usage: &["[options] PREFIX child..."],
        about: &[
            "Waits for the lock at PREFIX in the key-value store, runs the program, and gives the \
             lock back when the program has ended. If the lock is lost meanwhile, the program and \
             all its descendants get SIGTERM, then SIGKILL five seconds later, and the exit code \
             is 1. With -n, several may hold the lock at the same time.",
            "$ consul lock jobs/backup ./backup.sh",
        ],
    };
    const ARGUMENTS: Arguments = Arguments::Taken;

    fn flags<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, Groups::CS);
        set.switch(
            &mut self.child_exit_code,
            "child-exit-code",
            "Exit with code 2 if the program fails.",
        );
        set.int(&mut self.holders, "n", "How many may hold the lock at the same time.");
        set.int(
            &mut self.monitor_retry,
            "monitor-retry",
            "How many times in a row the agent may fail to answer, a second apart, before the lock \
             counts as lost.",
        );
        set.string(
            &mut self.name,
            "name",
            "A name for the session. Default: one made of the program and PREFIX.",
        );
        set.switch(&mut self.pass_stdin, "pass-stdin", "Let the program read standard input.");
        set.switch(
            &mut self.shell,
            "shell",
            "Run the program through a shell (that of the variable SHELL, else /bin/sh).",
        );
        set.duration(
            &mut self.timeout,
            "timeout",
            "Give up if the lock cannot be had in this time.",
        );
        set.duration(&mut self.attempt, "try", "The old name of -timeout.");
        set.switch(&mut self.verbose, "verbose", "Say on stderr what happens.");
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
    /// The prefix, if flags and words make sense.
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

    /// Zero for ever.
    fn patience(&self) -> GoDuration {
        if self.timeout == GoDuration::ZERO { self.attempt } else { self.timeout }
    }

    /// A connection of its own. Only the leader knows who holds a lock, whatever `-stale` says.
    fn client(&self, call: &Call<'_>) -> Result<Client, Failure> {
        call.client(&ClientFlags { stale: false, ..self.http.clone() })
    }

    fn tell(&self, call: &mut Call<'_>, what: &str) {
        if self.verbose {
            call.say(what);
        }
    }

    /// Holds the lock with a session that is renewed meanwhile.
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

    /// `ended` tells when the session has ended without being asked to.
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
            // The child may have ended before the loss was noticed.
            if !contest.release(client, &session.id).await.doing("Lock release failed")? {
                outcome = Outcome::LockLost;
            }
            contest.clean_up(client).await.doing("Lock cleanup failed")
        };
        let is_clean = timeout(PARTING, parting).await.unwrap_or_else(|_| {
            let text = "Lock release failed: the agent does not answer; the lock is free when its \
                        session has ended";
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

    /// Runs the program until it ends, or must end.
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
