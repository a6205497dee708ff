//! The steps that `cluster init` and `cluster join` share.
//!
//! A command first checks everything that needs no change. It then saves the generated files in the
//! [`Record`], with one atomic write, and copies them to their paths. Every later step can be
//! repeated, so a command that was killed continues with the same keys and tokens.

use std::fs::{File, TryLockError};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::net::IpAddr;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::time::Duration;

use config::AgentConfig;
use connector::forward::ProxySettings;
use model::agent_ca::REMOVED_FILE;
use model::join::{TokenPurpose, validate_node_name};
use syntax::duration::GoDuration;
use troubleshoot::report::{Code, Finding};

use super::local_agent::LocalAgent;
use super::{https, network, settings};
use crate::commands::connect::HostGateway;
use crate::environment::Environment;
use crate::goflag::FlagSet;
use crate::host::record::{Differences, Identity, LOCK_FILE, RECORD_FILE, Record, SetupFile};
use crate::host::{GatewayProxy, Host, Processes, SavedTokens, check_agent_unit};
use crate::outcome::{Outcome, OutcomeFlags};
use crate::report::{Failure, Report, ResultExt};
use crate::subcommand::Invocation;

const DEFAULT_TIMEOUT: GoDuration = GoDuration::from_secs(60);
const CONCURRENT: &str = "Another `consul cluster init` or `join` is setting up this host; wait \
                          for its report, and repeat the command if it fails";

#[derive(Default)]
pub(super) struct SetupFlags {
    node: String,
    bind: String,
    gateway: String,
    https: bool,
    foreground: bool,
    timeout: Option<GoDuration>,
    output: OutcomeFlags,
}

impl SetupFlags {
    pub(super) fn bind<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        set.string(
            &mut self.node,
            "node",
            "Name of this node. Default: the host name, up to its first dot.",
        );
        set.string(
            &mut self.bind,
            "bind",
            "IP address or interface at which the other agents reach this host. By default, \
             `cluster init` uses the host's only address, and `cluster join` uses the address that \
             has a route to the servers. On a host that is set up, it changes the address.",
        );
        set.string(&mut self.gateway, "gateway", HostGateway::FLAG_HELP);
        set.switch(&mut self.https, "https", https::FLAG_HELP);
        set.switch(
            &mut self.foreground,
            "foreground",
            "Run the agent in the foreground, with its files in the home directory, even if the \
             systemd service is installed.",
        );
        set.duration_with_days(
            &mut self.timeout,
            "timeout",
            "Maximum time to wait for the cluster in each step. Default: 60s.",
        );
        self.output.bind(set);
    }

    /// Binds only the flags that select the host and the output.
    pub(super) fn bind_host<'a>(&'a mut self, set: &mut FlagSet<'a>) {
        let doc = "Use the files in the home directory, even if the systemd service is installed.";
        set.switch(&mut self.foreground, "foreground", doc);
        self.output.bind(set);
    }

    pub(super) fn host(&self, environment: &Environment) -> Result<Host, Failure> {
        Host::detect(environment, self.foreground)
    }

    pub(super) fn outcome(&self) -> Result<Outcome, Failure> {
        self.output.start()
    }

    /// Returns the address that `-gateway` gives, or `saved` from an earlier run if the flag is
    /// omitted. The result is empty if the host runs no gateway.
    pub(super) fn gateway(&self, saved: &str) -> String {
        match self.gateway.as_str() {
            "" => saved.to_owned(),
            "none" => String::new(),
            "outbound" => HostGateway::OUTBOUND.to_owned(),
            address => address.to_owned(),
        }
    }

    pub(super) fn node_name(&self) -> Result<String, Failure> {
        let system = rustix::system::uname();
        let host_name = system.nodename().to_string_lossy();
        let label = host_name.split('.').next().unwrap_or_default();
        let name = if self.node.is_empty() { label } else { &self.node };
        validate_node_name(name).context(&format!("Cannot use -node {name:?}"))?;
        Ok(name.to_owned())
    }
}

/// Lets a test kill the command between two steps.
pub(super) fn failpoint() {
    fail::fail_point!("cluster-setup", |_| {
        let _ =
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
    });
}

/// One run of `init` or `join`.
pub(super) struct Setup {
    pub(super) host: Host,
    pub(super) saved_tokens: SavedTokens,
    pub(super) record: Record,
    pub(super) outcome: Outcome,
    pub(super) bind: Option<IpAddr>,
    pub(super) timeout: Duration,
    https: bool,
    /// The forward proxy that replaces the saved one of an outbound-only gateway.
    proxy: Option<ProxySettings>,
    lock: Option<File>,
    /// The socket that excludes other runs; see [`Self::lock_without_file`].
    socket_lock: Option<UnixDatagram>,
}

impl Setup {
    /// Validates the flags and reads the record. Writes nothing.
    pub(super) fn open(flags: &SetupFlags, environment: &mut Environment) -> Result<Self, Failure> {
        let setup = Self::open_any(flags, environment)?;
        if setup.record.has_left || setup.host.data.path().join(REMOVED_FILE).exists() {
            return Err(Failure::new(
                "This host has left its cluster or was removed, and still has its files; run \
                 `consul cluster leave` to delete them, and then join with a new token",
            ));
        }
        if setup.record.identity.is_none() {
            setup.require_empty_host()?;
            if setup.host.uses_systemd() {
                check_agent_unit()?;
            }
        }
        Ok(setup)
    }

    /// Like [`Self::open`], but accepts a host in any state.
    pub(super) fn open_any(
        flags: &SetupFlags,
        environment: &mut Environment,
    ) -> Result<Self, Failure> {
        // Ignore the `CONSUL_*` variables. They may point to another cluster, which must not
        // receive this cluster's tokens.
        environment.variables.retain(|name, _| !name.starts_with("CONSUL_"));
        let interfaces = (environment.list_interfaces)();
        HostGateway::parse(&flags.gateway(""), &interfaces)?;
        // Read the proxy only with the flag, so that a plain restart from an operator's shell does
        // not replace the gateway's credentials.
        let is_outbound = flags.gateway("") == HostGateway::OUTBOUND;
        let proxy = if is_outbound { GatewayProxy::given(environment)? } else { None };
        let timeout = flags.timeout.unwrap_or(DEFAULT_TIMEOUT).to_std().filter(|it| !it.is_zero());
        let mut setup = Self {
            outcome: flags.output.start()?,
            bind: network::parse_bind(&flags.bind, &interfaces)?,
            timeout: timeout
                .ok_or_else(|| Failure::new("-timeout must be positive, such as 60s"))?,
            host: Host::detect(environment, flags.foreground)?,
            saved_tokens: SavedTokens::locate(environment)?,
            record: Record::default(),
            https: flags.https,
            proxy,
            lock: None,
            socket_lock: None,
        };
        if setup.host.data.read(LOCK_FILE)?.is_some() {
            setup.acquire_lock()?;
        } else {
            setup.lock_without_file()?;
        }
        let record = Record::load(&setup.host);
        if let Some(record) =
            record.map_err(|it| it.append(&format!(", or {}", setup.start_over())))?
        {
            setup.record = record;
            if setup.lock.is_none() && !setup.outcome.is_dry_run() {
                setup.host.data.create(LOCK_FILE, "", 0o600)?;
                setup.acquire_lock()?;
            }
        }
        Ok(setup)
    }

    /// Excludes other runs during the checks, which must create no file. Two runs would otherwise
    /// report each other's test of the ports as a port in use.
    fn lock_without_file(&mut self) -> Result<(), Failure> {
        let hash = BuildHasherDefault::<DefaultHasher>::default().hash_one(self.host.data.path());
        let address = SocketAddr::from_abstract_name(format!("consul-setup-{hash:x}"));
        self.socket_lock = match address.and_then(|address| UnixDatagram::bind_addr(&address)) {
            Err(error) if error.kind() == std::io::ErrorKind::AddrInUse => {
                return Err(Failure::new(CONCURRENT));
            }
            result => Some(result.context("Error locking the data directory")?),
        };
        Ok(())
    }

    fn acquire_lock(&mut self) -> Result<(), Failure> {
        let context = "Error locking the data directory";
        let file = File::open(self.host.data.path().join(LOCK_FILE)).context(context)?;
        match file.try_lock() {
            Err(TryLockError::WouldBlock) => return Err(Failure::new(CONCURRENT)),
            result => result.context(context)?,
        }
        self.lock = Some(file);
        Ok(())
    }

    fn require_empty_host(&self) -> Result<(), Failure> {
        let data = self.host.data.path();
        let state = ["raft", "serf", "node-id", "services", model::agent_ca::DIRECTORY];
        if let Some(name) = state.iter().find(|name| data.join(name).exists()) {
            return Err(Failure::new(format!(
                "{} has the data of another agent ({name}), and was not changed; if that agent is \
                 no longer needed, stop it and move the directory away",
                data.display()
            )));
        }
        let files = [SetupFile::Settings, SetupFile::Secrets];
        if files.iter().any(|file| self.host.config.path().join(file.name()).exists()) {
            let [settings, secrets] = files.map(|file| file.path(&self.host));
            return Err(Failure::new(format!(
                "This host has the configuration of a cluster, but no data in {}; move {settings} \
                 and {secrets} away. If that cluster still runs, use `consul cluster remove NODE` \
                 on a server and join with a new token, because init would create a \
                 second cluster",
                data.display()
            )));
        }
        Ok(())
    }

    pub(super) fn start_over(&self) -> String {
        format!(
            "start over: stop the agent, and move {}/cluster*.hcl, {} and {} away; keep them, \
             because they may hold the only backups and management token",
            self.host.config.path().display(),
            self.host.data.path().display(),
            self.saved_tokens.path().display()
        )
    }

    /// Compares the shared flags with an earlier run.
    pub(super) fn differences(&self, flags: &SetupFlags, identity: &Identity) -> Differences {
        let mut differences = Differences::default();
        differences.compare("-node", &identity.node, &flags.node);
        differences
    }

    /// Writes the record, except in a dry run.
    pub(super) fn save(&mut self) -> Result<(), Failure> {
        if self.outcome.is_dry_run() {
            return Ok(());
        }
        failpoint();
        if self.lock.is_none() {
            self.host.data.create(LOCK_FILE, "", 0o600)?;
            self.acquire_lock()?;
            if self.host.data.read(RECORD_FILE)?.is_some() {
                return Err(Failure::new(CONCURRENT));
            }
        }
        self.record.save(&self.host)
    }

    /// Returns the configuration that the agent has once the pending files are written.
    pub(super) fn config(&self, environment: &Environment) -> Result<AgentConfig, Failure> {
        let config = settings::load(environment, &self.host, &self.record.pending);
        // Fail if the generated settings are gone, because the server could then start without TLS
        // or ACLs.
        let path = SetupFile::Settings.path(&self.host);
        let is_missing = self.record.pending.is_empty() && !std::path::Path::new(&path).exists();
        if is_missing && !config.as_ref().is_ok_and(|config| config.agent_ca.is_some()) {
            let remedy = self.start_over();
            return Err(Failure::new(format!("{path} is missing; restore it, or {remedy}")));
        }
        config
    }

    /// Writes the pending files in their order.
    pub(super) fn write_files(&mut self, config: &AgentConfig) -> Result<(), Failure> {
        let path = SetupFile::Settings.path(&self.host);
        let is_needed = !self.record.pending.is_empty();
        let certificates = SetupFile::Ca.directory(&self.host).path();
        self.outcome
            .step(is_needed, format!("Write the certificates to {}", certificates.display()));
        if self.outcome.step(is_needed, format!("Write {path} and {}", SetupFile::Secrets.name())) {
            for (file, text) in std::mem::take(&mut self.record.pending) {
                failpoint();
                file.directory(&self.host).create(file.name(), &text, file.mode())?;
            }
            self.save()?;
        }
        let role = if config.server { "server" } else { "client" };
        let fields = [
            ("Datacenter", config.node.datacenter.clone()),
            ("Node", config.node.name.clone()),
            ("Address", config.cluster.advertise_lan.to_string()),
            ("Role", role.to_owned()),
            ("ConfigDir", self.host.config.path().display().to_string()),
            ("DataDir", self.host.data.path().display().to_string()),
        ];
        for (name, value) in fields {
            self.outcome.field(name, value);
        }
        Ok(())
    }

    /// Starts the agent unless it runs, or this is a dry run.
    pub(super) async fn start_agent(
        &mut self,
        call: &mut Invocation<'_>,
        processes: &mut Processes,
        agent: &LocalAgent,
    ) -> Result<(), Failure> {
        let config = Box::new(self.config(call.environment)?);
        Box::pin(https::configure(&self.host, &config, self.https, &mut self.outcome)).await?;
        let is_stopped = network::connect(agent.http.ip(), agent.http).await.is_err();
        let how = if self.host.uses_systemd() { "with systemd" } else { "in the foreground" };
        self.outcome.step(is_stopped, format!("Start {agent} {how}"));
        if !self.outcome.is_dry_run() {
            failpoint();
            if is_stopped && self.record.is_complete {
                call.print_stderr(&format!(
                    "Starting {agent}. If other servers are stopped, start them now: the cluster \
                     needs a majority of them."
                ));
            }
            processes.start_agent().await?;
        }
        Ok(())
    }

    pub(super) async fn start_gateway(
        &mut self,
        call: &Invocation<'_>,
        processes: &mut Processes,
        agent: &LocalAgent,
    ) -> Result<(), Failure> {
        let interfaces = (call.environment.list_interfaces)();
        let Some(mut gateway) = HostGateway::parse(&self.record.gateway, &interfaces)? else {
            if let Some(token) = self.record.acl_token(&TokenPurpose::Gateway)
                && !self.outcome.is_dry_run()
                && let Some(finding) =
                    HostGateway::left_behind(&call.client(&agent.flags(&token))?).await
            {
                self.outcome.finding(finding);
            }
            return Ok(());
        };
        if self.record.gateway == HostGateway::OUTBOUND {
            let given = self.proxy.take();
            let proxy = GatewayProxy::save_or_load(&self.host, given, &mut self.outcome);
            gateway.proxy = Box::pin(proxy).await?;
        }
        let started = if self.outcome.is_dry_run() {
            HostGateway::plan(&self.host)?
        } else {
            let token = self.record.acl_token(&TokenPurpose::Gateway).ok_or_else(|| {
                Failure::new("This host has no ACL token for a mesh gateway; omit -gateway")
            })?;
            let http = agent.flags(&token);
            let start = gateway.start(call, &self.host, processes, &http, &token, agent.address);
            Box::pin(start).await?
        };
        gateway.report(started, &mut self.outcome);
        Ok(())
    }

    /// Ends the set-up with the result of the steps that followed the agent's start, and releases
    /// the lock.
    pub(super) fn conclude(mut self, result: Result<(), Failure>) -> Result<Report, Failure> {
        match result {
            Ok(()) => {
                self.record.is_complete = true;
                self.save()?;
                if self.record.gateway != HostGateway::OUTBOUND && !self.outcome.is_dry_run() {
                    GatewayProxy::delete(&self.host)?;
                }
            }
            // If the agent has joined before, report the failure as a finding and keep the agent
            // running, because the other servers may need it to elect a leader.
            Err(failure) if self.record.is_complete => {
                let finding = Finding::new(Code::SetupNotReady, failure.to_string());
                self.outcome.finding(finding.fix(
                    "A running agent keeps trying. Repeating this command, also in another \
                     terminal, checks it again and starts its gateway, if any.",
                ));
                self.outcome.next("Read the agent's log", self.host.log_command());
            }
            Err(failure) => {
                return Err(failure.append(&format!(
                    "\nThe same command continues the set-up. The agent's log: {}",
                    self.host.log_command()
                )));
            }
        }
        Ok(self.outcome.report())
    }
}
