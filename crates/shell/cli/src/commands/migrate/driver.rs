//! The parts that `migrate run` and `migrate rollback` share: polling, progress and restarts.
//!
//! Both derive each step from the servers' current states and store no progress, so running a
//! command again resumes it. The safety of the data does not depend on these commands: the
//! servers enforce it, in whichever order they are restarted.

use std::collections::BTreeSet;
use std::io::{self, ErrorKind};
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use migration::{ServerStatus, State};
use syntax::duration::GoDuration;
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};

use super::view::{Program, View, names};
use crate::client::Client;
use crate::client::flags::{ClientFlags, FlagGroups};
use crate::goflag::FlagSet;
use crate::report::{Failure, Report};
use crate::subcommand::Invocation;

const POLL_INTERVAL: Duration = Duration::from_millis(200);
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(120);
const SLOW_HOOK: Duration = Duration::from_secs(10);
/// Time for which a problem must last to be printed, because every restart causes a brief one.
const PROBLEM_DELAY: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct DriverFlags {
    pub(super) http: ClientFlags,
    exec: Option<String>,
    install: Option<String>,
    timeout: Option<GoDuration>,
}

impl DriverFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        self.http.bind(set, FlagGroups::CLIENT);
        set.optional_string(
            &mut self.exec,
            "exec",
            "command",
            "Shell command that restarts one server as the other program. Writes may pause while \
             it runs, so leave slow work to -install. It receives the server's name in \
             CONSUL_MIGRATE_NODE and its IP address in CONSUL_MIGRATE_ADDRESS, and may run for \
             several servers at once. Without this flag, the migration prints which servers to \
             restart, and waits until you have restarted them.",
        );
        set.optional_string(
            &mut self.install,
            "install",
            "command",
            "Shell command that installs the other program on one server, and leaves its agent \
             running. It runs for all servers before the first restart, with the variables of \
             -exec, and again when the command is resumed.",
        );
        set.duration_with_days(
            &mut self.timeout,
            "timeout",
            "Maximum wait for the servers after each restart. Default: 2m with -exec, otherwise \
             no limit.",
        );
    }
}

pub(super) struct Driver<'a, 'b> {
    pub(super) call: &'a mut Invocation<'b>,
    pub(super) client: Client,
    /// The latest states that could be read.
    pub(super) view: View,
    pub(super) target: Program,
    /// Duration of the slowest restart that this command has seen.
    pub(super) longest_restart: Option<Duration>,
    hook: Option<String>,
    install_hook: Option<String>,
    /// Servers for which `install_hook` has succeeded.
    installed: BTreeSet<String>,
    /// Start of the hook, or of the local agent's silence, until the servers respond again.
    restart_began: Option<Instant>,
    timeout: Option<Duration>,
    started: Instant,
    last_restart: Instant,
    /// Servers whose hook succeeded, but that have not yet responded as the target program.
    restarting: Vec<ServerStatus>,
    /// Servers that have responded as the target program.
    replaced: BTreeSet<String>,
    printed: String,
    problem_since: Option<Instant>,
    _lock: Option<UnixDatagram>,
}

impl<'a, 'b> Driver<'a, 'b> {
    pub(super) async fn start(
        call: &'a mut Invocation<'b>,
        flags: &DriverFlags,
        target: Program,
    ) -> Result<Self, Failure> {
        for (flag, hook) in [("-exec", &flags.exec), ("-install", &flags.install)] {
            if hook.as_ref().is_some_and(|hook| hook.trim().is_empty()) {
                return Err(Failure::new(format!(
                    "{flag} is empty; give a command, or omit the flag"
                )));
            }
        }
        let timeout = match flags.timeout.map(GoDuration::to_std) {
            None => flags.exec.is_some().then_some(DEFAULT_TIMEOUT),
            Some(Some(timeout)) if !timeout.is_zero() => Some(timeout),
            Some(_) => return Err(Failure::new("-timeout must be positive, such as 5m")),
        };
        let client = call.client(&flags.http)?;
        let view = View::read(&client).await?;
        if let Some(server) = &view.better_source {
            return Err(run_elsewhere(&format!("{server} already runs Proconsul"), server));
        }
        let Some(local) = view.local() else {
            let cause = format!("{} is not a server", view.node);
            return Err(run_elsewhere(&cause, &names(&view.servers, " or ")));
        };
        let lock = lock(local)?;
        call.print(&Report::text(view.table() + "\n"));
        Ok(Self {
            call,
            client,
            view,
            target,
            longest_restart: None,
            hook: flags.exec.clone(),
            install_hook: flags.install.clone(),
            installed: BTreeSet::new(),
            restart_began: None,
            timeout,
            started: Instant::now(),
            last_restart: Instant::now(),
            restarting: Vec::new(),
            replaced: BTreeSet::new(),
            printed: String::new(),
            problem_since: None,
            _lock: lock,
        })
    }

    /// Prints a line of progress, unless it repeats the previous one.
    pub(super) fn print(&mut self, text: &str) {
        if self.printed != text {
            let elapsed = (Instant::now() - self.started).as_secs_f64();
            self.call.print(&Report::line(format!("{elapsed:6.1}s  {text}")));
            text.clone_into(&mut self.printed);
        }
    }

    /// Updates the view. Returns once the agent and all restarted servers respond.
    pub(super) async fn refresh(&mut self) -> Result<(), Failure> {
        let replaced_before = self.replaced.len();
        loop {
            let problem = match self.view.reread(&self.client).await {
                Err(error) => {
                    self.restart_began.get_or_insert_with(Instant::now);
                    format!("Waiting for {}: {error}", self.view.node)
                }
                Ok(view) if view.node != self.view.node => {
                    return Err(Failure::new(format!(
                        "Both {} and {} respond at this address; set -http-addr to one server",
                        self.view.node, view.node
                    )));
                }
                Ok(View { better_source: Some(server), .. }) => {
                    format!("{server} runs Proconsul; continue on that server")
                }
                Ok(view) => {
                    let replaced = view.select(|state| Program::of(state) == Some(self.target));
                    self.replaced.extend(replaced.into_iter().map(|server| server.node));
                    self.restarting.retain(|server| !self.replaced.contains(&server.node));
                    self.view = view;
                    if self.restarting.is_empty() {
                        let began = self.restart_began.take();
                        let began = began.filter(|_| self.replaced.len() > replaced_before);
                        let duration = began.map(|began| Instant::now() - began);
                        self.longest_restart = self.longest_restart.max(duration);
                        return Ok(());
                    }
                    let servers = names(&self.restarting, " and ");
                    format!("Waiting for {servers} to respond as {}", self.target.name())
                }
            };
            self.wait_for_fix(&problem).await?;
        }
    }

    /// Prints the next step, and waits until the next poll.
    pub(super) async fn wait(&mut self, step: &str) -> Result<(), Failure> {
        self.problem_since = None;
        self.print(step);
        self.pause(step).await
    }

    /// Like [`Self::wait`], but prints only a problem that lasts.
    pub(super) async fn wait_for_fix(&mut self, problem: &str) -> Result<(), Failure> {
        let now = Instant::now();
        if now - *self.problem_since.get_or_insert(now) >= PROBLEM_DELAY {
            self.print(problem);
        }
        self.pause(problem).await
    }

    async fn pause(&self, reason: &str) -> Result<(), Failure> {
        if self.timeout.is_some_and(|timeout| Instant::now() - self.last_restart >= timeout) {
            return Err(Failure::new(format!("Timed out. {reason}")));
        }
        sleep(POLL_INTERVAL).await;
        Ok(())
    }

    pub(super) const fn has_install_hook(&self) -> bool {
        self.install_hook.is_some()
    }

    /// Runs the `-install` command for each running server for which it has not run yet. Returns
    /// `false` if there is none.
    ///
    /// That includes the servers that run the target program, because an aborted migration has
    /// installed Proconsul beside a running Consul.
    pub(super) async fn install(&mut self) -> Result<bool, Failure> {
        let mut servers = self.view.select(|state| *state != State::Unreachable);
        servers.retain(|server| !self.installed.contains(&server.node));
        let Some(hook) = self.install_hook.clone().filter(|_| !servers.is_empty()) else {
            return Ok(false);
        };
        self.print(&format!("Installing {} on {}", self.target.name(), names(&servers, " and ")));
        self.run_hook("-install", &hook, &servers).await?;
        self.installed.extend(servers.into_iter().map(|server| server.node));
        self.last_restart = Instant::now();
        Ok(true)
    }

    /// Runs the hook for all `servers` at once. Without a hook, only asks for the restart.
    pub(super) async fn restart(
        &mut self,
        step: &str,
        servers: &[ServerStatus],
    ) -> Result<(), Failure> {
        // Stop if a server that was already replaced needs a restart again: an operator has started
        // the previous program on it to abort.
        if let Some(server) = servers.iter().find(|server| self.replaced.contains(&server.node)) {
            let target = self.target.name();
            return Err(Failure::new(format!("Stopped: {} no longer runs {target}", server.node)));
        }
        // Let the caller choose again, because the leader may have changed during the installation.
        if self.install().await? {
            return Ok(());
        }
        let Some(hook) = self.hook.clone() else {
            let step = format!("{step} (waiting for you to do so)");
            if self.printed != step {
                self.last_restart = Instant::now();
            }
            return self.wait(&step).await;
        };
        self.print(step);
        self.restart_began = Some(Instant::now());
        self.run_hook("-exec", &hook, servers).await?;
        self.client.disconnect();
        self.restarting = servers.to_vec();
        self.last_restart = Instant::now();
        self.problem_since = None;
        Ok(())
    }

    async fn run_hook(
        &mut self,
        flag: &str,
        hook: &str,
        servers: &[ServerStatus],
    ) -> Result<(), Failure> {
        let spawn = |server: &ServerStatus| {
            Command::new("/bin/sh")
                .args(["-c", hook])
                .current_dir(self.call.environment.resolve_path("."))
                .env("CONSUL_MIGRATE_NODE", &server.node)
                .env("CONSUL_MIGRATE_ADDRESS", server.address.ip().to_string())
                .stdin(Stdio::null())
                .spawn()
        };
        let children: Vec<_> = servers.iter().map(spawn).collect();
        // Wait for every hook, also after a failure, so that none overlaps with the next attempt.
        let mut failures = Vec::new();
        for (server, child) in servers.iter().zip(children) {
            match async { self.wait_for_hook(child?, flag, &server.node).await }.await {
                Ok(status) if status.success() => {}
                Ok(status) => failures.push(format!("{} ({status})", server.node)),
                Err(error) => failures.push(format!("{} ({error})", server.node)),
            }
        }
        if !failures.is_empty() {
            let servers = failures.join(" and ");
            return Err(Failure::new(format!(
                "The {flag} command failed for {servers}; if it left an agent stopped, start it now"
            )));
        }
        Ok(())
    }

    /// Waits for the hook to exit. A slow hook is reported but never killed, because that could
    /// leave a package half installed.
    async fn wait_for_hook(
        &mut self,
        mut hook: Child,
        flag: &str,
        node: &str,
    ) -> io::Result<ExitStatus> {
        if let Ok(status) = tokio::time::timeout(SLOW_HOOK, hook.wait()).await {
            return status;
        }
        self.print(&format!(
            "The {flag} command for {node} is still running; `consul migrate status` shows \
             whether writes have stopped"
        ));
        hook.wait().await
    }
}

pub(super) fn run_elsewhere(cause: &str, server: &str) -> Failure {
    Failure::new(format!("{cause}; run this command on {server}, or point -http-addr there"))
}

/// Excludes a second command on this host. An abstract socket leaves no file behind, and the
/// kernel releases it when the command dies.
fn lock(server: &ServerStatus) -> Result<Option<UnixDatagram>, Failure> {
    let name = format!("consul-migrate-{}", server.address);
    #[cfg(target_os = "linux")]
    let name = <SocketAddr as std::os::linux::net::SocketAddrExt>::from_abstract_name(name);
    #[cfg(not(target_os = "linux"))]
    let name = Err::<SocketAddr, _>(io::Error::other(name));
    match name.and_then(|name| UnixDatagram::bind_addr(&name)) {
        Err(error) if error.kind() == ErrorKind::AddrInUse => Err(Failure::new(
            "Another `consul migrate` command is running on this host; follow it with `consul \
             migrate status`, or stop it first",
        )),
        // Continue without the lock if a sandbox forbids it, because the lock only avoids needless
        // restarts.
        socket => Ok(socket.ok()),
    }
}
