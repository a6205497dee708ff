//! Starts the servers under test and manages their directories, processes and optional profiler.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::agent::{AgentSpec, consul_command};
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
/// from 5-10 s to 1-2 s. The per-client connection limit is raised from 200 because thousands of
/// readers connect from one address.
const COMMON_SETTINGS: &str = "disable_update_check = true
performance { raft_multiplier = 1 }
limits { http_max_conns_per_client = 10000 }";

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
    /// only as a sidecar.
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
        !matches!(self, Self::Envoy(..)) || case == Case::SidecarCalls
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
    data: PathBuf,
    // Fields drop in declaration order: `scratch` kills the processes, then this removes their
    // data.
    _data_reaper: Reaper,
    bench_binary: PathBuf,
    servers_started: Cell<u32>,
    profile_dir: RefCell<Option<PathBuf>>,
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
        let number = self.servers_started.get() + 1;
        self.servers_started.set(number);
        let node = format!("{}-{number}", target.name());
        let data = self.data.join(&node);
        std::fs::create_dir_all(&data).map_err(|e| format!("{}: {e}", data.display()))?;
        let ports = Ports { http: ports::free_port(), dns: ports::free_port() };
        let (command, spec) = match target {
            Target::Consul(_, binary) => {
                // Each server is its own cluster, and peers need distinct datacenter names.
                let mut spec = AgentSpec::new(binary, &node, &format!("dc-{node}"));
                (spec.http_port, spec.dns_port) = (ports.http, Some(ports.dns));
                spec.extra_hcl = format!("{COMMON_SETTINGS}\n{settings}");
                (spec.prepare_command(consul_command(binary), &self.scratch, &data)?, Some(spec))
            }
            Target::Envoy(name, _) => {
                return Err(format!("{name} is an Envoy binary and cannot run as a server"));
            }
            Target::Baseline => {
                let mut command = Command::new(&self.bench_binary);
                let ports = [ports.http.to_string(), ports.dns.to_string()];
                command.arg("serve").args(ports).arg(&data);
                (command, None)
            }
        };
        let describe_error = |e| format!("cannot start {node}: {e}");
        if !self.is_smoke_test() {
            // Flush dirty pages from a build or an earlier server, which would slow this server's
            // fsyncs.
            rustix::fs::sync();
        }
        let start = Instant::now();
        let process = self.scratch.spawn(&node, command).map_err(describe_error)?;
        let mut server = Server::new(process, ports, data, spec);
        server.wait_for_first_write().await?;
        let elapsed = start.elapsed();
        if let Some(dir) = self.profile_dir.borrow().as_deref() {
            server.sampler = Some(Sampler::start(&self.scratch, dir, &node, server.pid())?);
        }
        Ok((server, elapsed))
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
