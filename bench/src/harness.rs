//! Starts the servers under test and manages their directories, processes and optional profiler.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::agent::{AgentSpec, Role, consul_command};
use product_tests::ports;
use product_tests::process::Process;
use product_tests::reaper::Reaper;
use product_tests::scratch::Scratch;

use crate::case::Case;
use crate::catalog::register_all;
use crate::envoy::{self, SidecarPorts};
use crate::sampler::Sampler;
use crate::server::{Ports, Server};

/// HCL configuration shared by all binaries.
///
/// `raft_multiplier = 1` is Consul's production recommendation. It reduces Consul's election time
/// from 5-10 s to 1-2 s. The per-client connection limits are raised because thousands of readers
/// and agents connect from one address.
const COMMON_SETTINGS: &str = "disable_update_check = true
performance { raft_multiplier = 1 }
limits { http_max_conns_per_client = 10000  rpc_max_conns_per_client = 10000 }";

/// Number of background services preloaded per unit of `--size`.
const SERVICES: usize = 50;
const INSTANCES: usize = 20;

const SMOKE_TEST_WINDOW: Duration = Duration::from_millis(500);

/// The implementation being measured.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// A `consul` binary, with its column name in the result table and its path.
    Consul(String, PathBuf),
    /// An Envoy binary, with its column name in the result table and its path. Envoy is measured
    /// only as a proxy.
    Envoy(String, PathBuf),
    /// The baseline server, which has no application logic and shows the best result achievable on
    /// this machine.
    Baseline,
}

impl Target {
    pub fn name(&self) -> &str {
        match self {
            Self::Consul(name, _) | Self::Envoy(name, _) => name,
            Self::Baseline => "limit",
        }
    }

    /// Returns `true` if this target can run `case`.
    pub fn supports(&self, case: Case) -> bool {
        match self {
            Self::Consul(..) => true,
            Self::Envoy(..) => matches!(case, Case::SidecarCalls | Case::Gateways),
            Self::Baseline => {
                !case.needs_cluster()
                    && !case.needs_large_import()
                    && !matches!(
                        case,
                        Case::Gateways
                            | Case::Tunnels
                            | Case::Xds
                            | Case::Dataplanes
                            | Case::Reports
                            | Case::ConsulQueries
                    )
            }
        }
    }
}

/// Benchmark harness. Owns the directories and processes of a run and cleans them up on drop.
#[derive(Debug)]
pub struct Harness {
    /// Duration of each load phase.
    pub window: Duration,
    /// Amount of preloaded data; see [`crate::arguments::BenchPlan::size`].
    size: usize,
    scratch: Scratch,
    pub(crate) data: PathBuf,
    // Fields drop in declaration order: `scratch` kills the processes, then this removes their
    // data.
    _data_reaper: Reaper,
    pub(crate) bench_binary: PathBuf,
    servers_started: Cell<u32>,
    profile_dir: RefCell<Option<PathBuf>>,
    /// The `consul` binary whose agents configure Envoy in the `gateways` case.
    pub(crate) control_plane: RefCell<Option<Target>>,
    /// The Envoy that the `reporting` and `removals` cases measure with each `consul` binary.
    pub(crate) envoy: RefCell<Option<PathBuf>>,
}

impl Harness {
    /// Creates a harness with data directories under `dir`, which should be on a real disk.
    /// `bench_binary` is this executable, which also runs the baseline server.
    pub fn new(
        dir: &Path,
        bench_binary: &Path,
        window: Duration,
        size: usize,
    ) -> Result<Self, String> {
        let data = dir.join(format!("run-{}", std::process::id()));
        let describe_error = |e: std::io::Error| format!("{}: {e}", data.display());
        std::fs::create_dir_all(&data).map_err(describe_error)?;
        let data_reaper = Reaper::start(Some(&data)).map_err(describe_error)?;
        let scratch = Scratch::new("bench")
            .map_err(|e| format!("cannot create a temporary directory: {e}"))?;
        raise_open_file_limit();
        Ok(Self {
            window,
            size,
            scratch,
            data,
            _data_reaper: data_reaper,
            bench_binary: bench_binary.to_path_buf(),
            servers_started: Cell::new(0),
            profile_dir: RefCell::new(None),
            control_plane: RefCell::new(None),
            envoy: RefCell::new(None),
        })
    }

    /// Returns `true` if this run is a smoke test: the load phases are too short for meaningful
    /// measurements, so the cases use small data sets.
    pub fn is_smoke_test(&self) -> bool {
        self.window < SMOKE_TEST_WINDOW
    }

    /// Returns the amount of preloaded data; see [`crate::arguments::BenchPlan::size`].
    pub const fn size(&self) -> usize {
        self.size
    }

    /// Attaches a profiler to every server started from now on, writing its output to `dir`.
    pub fn enable_profiling(&self, dir: &Path) {
        self.profile_dir.replace(Some(dir.to_path_buf()));
    }

    /// Starts a server. Returns the server and the time from its start to its first acknowledged
    /// write.
    pub async fn start_timed(&self, target: &Target) -> Result<(Server, Duration), String> {
        self.launch(target, "").await
    }

    /// Starts a server with `settings` appended to the shared configuration.
    async fn launch(&self, target: &Target, settings: &str) -> Result<(Server, Duration), String> {
        self.flush_disk();
        let (start, mut server) = match target {
            Target::Baseline => self.spawn_baseline()?,
            _ => self.spawn_agent(self.define_agent(target, settings)?)?,
        };
        server.wait_for_first_write().await?;
        let elapsed = start.elapsed();
        self.attach_profiler(&mut server)?;
        Ok((server, elapsed))
    }

    /// Flushes dirty pages from a build or an earlier server, which would slow the next fsyncs.
    pub(crate) fn flush_disk(&self) {
        if !self.is_smoke_test() {
            rustix::fs::sync();
        }
    }

    /// Defines a single server with `settings` appended to the shared configuration.
    pub(crate) fn define_agent(
        &self,
        target: &Target,
        settings: &str,
    ) -> Result<AgentSpec, String> {
        let Target::Consul(name, binary) = target else {
            return Err(format!("{} cannot run as an agent", target.name()));
        };
        let node = self.next_node_name(name);
        Ok(AgentSpec {
            dns_port: Some(ports::free_port()),
            extra_hcl: format!("{COMMON_SETTINGS}\n{settings}"),
            // Each server is its own cluster, and peers need distinct datacenter names.
            ..AgentSpec::new(binary, &node, &format!("dc-{node}"))
        })
    }

    /// Starts an agent without waiting for it. Also returns the time of the start.
    pub(crate) fn spawn_agent(&self, spec: AgentSpec) -> Result<(Instant, Server), String> {
        let data = self.create_data_dir(&spec.node)?;
        let ports = Ports { http: spec.http_port, dns: spec.dns_port.unwrap_or(0) };
        let command = spec.prepare_command(consul_command(&spec.binary), &self.scratch, &data)?;
        Ok((Instant::now(), Server::new(self.spawn(&spec.node, command)?, ports, data, Some(spec))))
    }

    /// Starts the baseline server without waiting for it. Also returns the time of the start.
    fn spawn_baseline(&self) -> Result<(Instant, Server), String> {
        let node = self.next_node_name(Target::Baseline.name());
        let data = self.create_data_dir(&node)?;
        let ports = Ports { http: ports::free_port(), dns: ports::free_port() };
        let mut command = Command::new(&self.bench_binary);
        command.arg("serve").args([ports.http.to_string(), ports.dns.to_string()]).arg(&data);
        Ok((Instant::now(), Server::new(self.spawn(&node, command)?, ports, data, None)))
    }

    fn next_node_name(&self, prefix: &str) -> String {
        self.servers_started.update(|count| count + 1);
        format!("{prefix}-{}", self.servers_started.get())
    }

    fn create_data_dir(&self, node: &str) -> Result<PathBuf, String> {
        let data = self.data.join(node);
        std::fs::create_dir_all(&data).map_err(|e| format!("{}: {e}", data.display()))?;
        Ok(data)
    }

    /// Attaches a profiler to `server` if profiling is enabled.
    pub(crate) fn attach_profiler(&self, server: &mut Server) -> Result<(), String> {
        if let Some(dir) = self.profile_dir.borrow().as_deref() {
            let sampler = Sampler::start(&self.scratch, dir, server.process.name(), server.pid())?;
            server.sampler = Some(sampler);
        }
        Ok(())
    }

    /// Restarts a server with the same configuration and data. Returns the time from start to the
    /// first acknowledged write.
    pub async fn restart(&self, server: &mut Server) -> Result<Duration, String> {
        let spec = server.spec.as_ref().ok_or("the baseline server cannot be restarted")?;
        let command =
            spec.prepare_command(consul_command(&spec.binary), &self.scratch, &server.data_dir)?;
        server.stop()?;
        let start = Instant::now();
        server.process = self.spawn(server.process.name(), command)?;
        server.wait_for_first_write().await?;
        Ok(start.elapsed())
    }

    /// Spawns a helper process that is killed at the end of the run.
    pub fn spawn(&self, name: &str, command: Command) -> Result<Process, String> {
        self.scratch.spawn(name, command).map_err(|e| format!("cannot start {name}: {e}"))
    }

    /// Writes the configuration files of two Envoys. Returns the path for the callee's Envoy,
    /// followed by the path for the caller's.
    pub(crate) fn configure_envoys(
        &self,
        name: &str,
        route: SidecarPorts,
    ) -> Result<[PathBuf; 2], String> {
        envoy::write_configs(&self.scratch, name, route)
    }

    /// Starts a server, preloads it according to `--size` and waits until it is idle.
    pub async fn start(&self, target: &Target) -> Result<Server, String> {
        let (server, _) = self.start_timed(target).await?;
        if !server.is_baseline() {
            let background_services: Vec<String> =
                (SERVICES..self.size * SERVICES).map(|number| format!("other-{number}")).collect();
            register_all(&server, &background_services, INSTANCES).await?;
        }
        server.wait_until_idle().await?;
        Ok(server)
    }

    /// Defines a client agent that joins `server`.
    pub(crate) fn define_client(
        &self,
        target: &Target,
        server: &Server,
        settings: &str,
    ) -> Result<AgentSpec, String> {
        let server = server.agent_spec()?;
        Ok(AgentSpec {
            role: Role::Client,
            datacenter: server.datacenter.clone(),
            join_ports: vec![server.serf_lan_port],
            ..self.define_agent(target, settings)?
        })
    }

    /// Starts a client agent with additional `settings`, and waits until it can write to `server`.
    pub(crate) async fn start_client(
        &self,
        target: &Target,
        server: &Server,
        settings: &str,
    ) -> Result<Server, String> {
        let (_, mut client) = self.spawn_agent(self.define_client(target, server, settings)?)?;
        client.wait_for_first_write().await?;
        self.attach_profiler(&mut client)?;
        Ok(client)
    }

    /// Starts an empty server with additional `settings` and waits until it is idle.
    pub async fn start_empty(&self, target: &Target, settings: &str) -> Result<Server, String> {
        let (server, _) = self.launch(target, settings).await?;
        server.wait_until_idle().await?;
        Ok(server)
    }
}

/// Raises the open file limit for this process and its children, since each of thousands of readers
/// needs a descriptor.
fn raise_open_file_limit() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // Ignore a failure. A benchmark case that runs out of file descriptors reports the error
    // itself.
    let _ = setrlimit(Resource::Nofile, limit);
}
