//! Starts the agent and the mesh gateway: as systemd units, or as children of this command.

use std::future::pending;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::pin::Pin;
use std::time::Duration;

use rustix::process::Signal;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::timeout;

use super::child::Child;
use super::gateway_proxy::GatewayProxy;
use super::layout::Host;
use super::systemd::{GATEWAY_UNIT, Unit};
use crate::report::{Console, Failure, Report, ResultExt};
use crate::system::interrupt::Interrupt;

const READY_TIMEOUT: Duration = Duration::from_secs(60);

enum Process {
    /// Not started, or run by another command.
    Absent,
    Unit(Unit),
    Child(Box<Child>),
}

impl Process {
    async fn start_unit(name: &str) -> Result<Self, Failure> {
        let unit = Unit::new(name);
        unit.start().await?;
        Ok(Self::Unit(unit))
    }

    async fn exited(&mut self) -> Failure {
        match self {
            Self::Absent => pending().await,
            Self::Unit(unit) => unit.exited().await,
            Self::Child(child) => child.exited().await,
        }
    }

    fn child(&mut self) -> Option<&mut Child> {
        if let Self::Child(child) = self { Some(child) } else { None }
    }
}

/// The processes of one host. Children get SIGTERM when this command exits, however it does.
pub(crate) struct Processes {
    host: Host,
    agent: Process,
    gateway: Process,
    notice: Pin<Box<dyn Future<Output = &'static str>>>,
}

impl Processes {
    pub(crate) fn new(host: &Host) -> Self {
        let notice = Box::pin(pending());
        Self { host: host.clone(), agent: Process::Absent, gateway: Process::Absent, notice }
    }

    /// Prints the output of `notice`, if it completes while the command stays in the foreground.
    pub(crate) fn print_later(&mut self, notice: impl Future<Output = &'static str> + 'static) {
        self.notice = Box::pin(notice);
    }

    /// Starts the agent and waits until it serves, unless systemd or another command runs it.
    pub(crate) async fn start_agent(&mut self) -> Result<(), Failure> {
        let Some(logs) = &self.host.logs else {
            self.agent = Process::start_unit("consul.service").await?;
            return Ok(());
        };
        // The agent reports its readiness as it does to systemd. An open HTTP port would not show
        // it, because the port may belong to another program.
        let name = format!("consul-{:032x}", rand::random::<u128>());
        let socket = bind_abstract(&name).context("Error starting the agent")?;
        let mut command = Child::command()?;
        command.args(["agent", "-config-dir"]).arg(self.host.config.path());
        command.env("NOTIFY_SOCKET", format!("@{name}"));
        let Some(mut child) = Child::start("agent", command, logs).await? else { return Ok(()) };
        let (sender, ready) = tokio::sync::oneshot::channel();
        child.tasks.spawn(async move {
            // Keep reading after `READY=1`, or the agent would log that its later notifications
            // fail.
            let mut sender = Some(sender);
            let mut message = [0; 7];
            while socket.recv(&mut message).await.is_ok() {
                if let Some(sender) = sender.take_if(|_| &message == b"READY=1") {
                    let _ = sender.send(());
                }
            }
        });
        let result = tokio::select! {
            failure = child.exited() => Err(failure),
            ready = timeout(READY_TIMEOUT, ready) => {
                ready.map(drop).map_err(|_| child.failure("is not ready after a minute"))
            }
        };
        self.agent = Process::Child(Box::new(child));
        result
    }

    /// Starts the gateway. `arguments` are those of `consul` that the unit has in `ExecStart`, and
    /// `proxy` has the settings that it reads from the gateway's files.
    pub(crate) async fn start_gateway(
        &mut self,
        arguments: &[&str],
        proxy: &GatewayProxy,
    ) -> Result<(), Failure> {
        let Some(logs) = &self.host.logs else {
            self.gateway = Process::start_unit(GATEWAY_UNIT).await?;
            return Ok(());
        };
        let mut command = Child::command()?;
        command.args(arguments);
        for (name, value) in proxy.settings.expose_variables() {
            command.env(name, value).env_remove(name.to_ascii_lowercase());
        }
        if let Some(child) = Child::start("gateway", command, logs).await? {
            self.gateway = Process::Child(Box::new(child));
        }
        Ok(())
    }

    /// Runs `work`, and fails with the cause if a process exits first.
    pub(crate) async fn watch<T>(
        &mut self,
        work: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        tokio::select! {
            biased;
            failure = self.agent.exited() => Err(failure),
            failure = self.gateway.exited() => Err(failure),
            result = Box::pin(work) => result,
        }
    }

    /// Ends a command. With children, it prints the report and stays in the foreground until it is
    /// interrupted or a child exits; a failure stops them at once.
    pub(crate) async fn finish(
        mut self,
        console: &mut Console,
        outcome: Result<Report, Failure>,
    ) -> Result<Report, Failure> {
        if self.children().next().is_none() {
            return outcome;
        }
        let mut interrupt = Interrupt::listen().context("Error installing signal handlers")?;
        let outcome = match outcome {
            Ok(report) => self.stay_in_foreground(console, &report, &mut interrupt).await,
            Err(failure) => Err(failure),
        };
        for child in self.children() {
            // Signal the child again at each further interrupt, which makes it skip its graceful
            // shutdown.
            while interrupt.run_until_interrupted(child.stop()).await.is_none() {}
        }
        outcome
    }

    async fn stay_in_foreground(
        &mut self,
        console: &mut Console,
        report: &Report,
        interrupt: &mut Interrupt,
    ) -> Result<Report, Failure> {
        let mut hangup =
            signal(SignalKind::hangup()).context("Error installing signal handlers")?;
        console.print(report);
        for Child { name, log_path, .. } in self.children() {
            console.print_stderr(&format!("The {name} logs to {}", log_path.display()));
        }
        console.print_stderr(
            "Running in the foreground; continue in another terminal. Ctrl-C stops it, and the \
             same command starts it again.",
        );
        loop {
            tokio::select! {
                biased;
                () = interrupt.wait() => return Ok(Report::silent()),
                failure = self.agent.exited() => {
                    if self.agent.child().is_some_and(Child::has_succeeded) {
                        return Ok(Report::silent().notice("The agent has left the cluster."));
                    }
                    return Err(failure);
                }
                failure = self.gateway.exited() => {
                    if self.agent.child().is_none() {
                        return Err(failure);
                    }
                    // Keep the agent running after the gateway exits, because it may be a voter.
                    console.print_stderr(&failure.to_string());
                    self.gateway = Process::Absent;
                }
                notice = &mut self.notice => {
                    console.print_stderr(notice);
                    self.notice = Box::pin(pending());
                }
                _ = hangup.recv() => {
                    if let Some(agent) = self.agent.child() {
                        agent.signal(Signal::HUP);
                    }
                }
            }
        }
    }

    /// Returns the children in the order in which they stop.
    fn children(&mut self) -> impl Iterator<Item = &mut Child> {
        [self.gateway.child(), self.agent.child()].into_iter().flatten()
    }
}

fn bind_abstract(name: &str) -> io::Result<tokio::net::UnixDatagram> {
    let socket = UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(name)?)?;
    socket.set_nonblocking(true)?;
    tokio::net::UnixDatagram::from_std(socket)
}
