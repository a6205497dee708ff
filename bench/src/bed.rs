//! The bed in which servers are started: folders, processes, and a profiler beside them if one is
//! wanted.

use std::cell::{Cell, RefCell};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use product_tests::agent::{Plan, consul};
use product_tests::keeper::Keeper;
use product_tests::ports;
use product_tests::process::Process;
use product_tests::scratch::Scratch;

use crate::case::Case;
use crate::catalog::register_all;
use crate::envoy::{self, Way};
use crate::sampler::Sampler;
use crate::server::{Ports, Server};

/// Configuration that every binary gets besides its names and ports, in HCL. With
/// `raft_multiplier = 1`, which official documentation advises for production, an election takes a
/// second or two there and not five to ten. Connections per client are not limited to 200, the
/// default of official builds, because thousands of readers come from one address here.
const SETTINGS: &str = "disable_update_check = true
performance { raft_multiplier = 1 }
limits { http_max_conns_per_client = 10000 }";

/// What a server holds beside the rows of a case, for each step of the size: services, and
/// instances of each.
const SERVICES: usize = 50;
const INSTANCES: usize = 20;

const SHORT: Duration = Duration::from_millis(500);

/// Whose server is started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Maker {
    /// A `consul` binary under the name of its column.
    Consul(String, PathBuf),
    /// An Envoy under the name of its column: it is a sidecar and no server.
    Envoy(String, PathBuf),
    /// What this machine allows: fixed answers, echoes and a bare log.
    Limit,
}

impl Maker {
    /// The heading of the column.
    pub fn name(&self) -> &str {
        match self {
            Self::Consul(name, _) | Self::Envoy(name, _) => name,
            Self::Limit => "limit",
        }
    }

    /// Whether the case can be run with it.
    pub fn runs(&self, case: Case) -> bool {
        !matches!(self, Self::Envoy(..)) || case == Case::Calls
    }
}

/// Folders of a run; they and the servers go when it is dropped.
#[derive(Debug)]
pub struct Bed {
    /// How long a load lasts.
    pub window: Duration,
    /// See [`crate::arguments::Plan::size`].
    size: usize,
    scratch: Scratch,
    data: PathBuf,
    // After `scratch`: the processes end before their data go.
    _data_keeper: Keeper,
    own: PathBuf,
    started: Cell<u32>,
    samples: RefCell<Option<PathBuf>>,
}

impl Bed {
    /// Data directories will be below `folder`, which should be on a real disk. `own` is this
    /// program, which is also the limit's server.
    pub fn new(folder: &Path, own: &Path, window: Duration, size: usize) -> Result<Self, String> {
        let data = folder.join(format!("run-{}", std::process::id()));
        let failed = |e: std::io::Error| format!("{}: {e}", data.display());
        std::fs::create_dir_all(&data).map_err(failed)?;
        let data_keeper = Keeper::start(Some(&data)).map_err(failed)?;
        let scratch = Scratch::new("bench").map_err(|e| format!("cannot make a folder: {e}"))?;
        allow_many_connections();
        Ok(Self {
            window,
            size,
            scratch,
            data,
            _data_keeper: data_keeper,
            own: own.to_path_buf(),
            started: Cell::new(0),
            samples: RefCell::new(None),
        })
    }

    /// Whether the loads are so short that the cases themselves are tried, and nothing is measured.
    pub fn is_short(&self) -> bool {
        self.window < SHORT
    }

    /// See [`crate::arguments::Plan::size`].
    pub const fn size(&self) -> usize {
        self.size
    }

    /// From now on every server gets a profiler, which leaves what it finds in `folder`.
    pub fn sample_into(&self, folder: &Path) {
        self.samples.replace(Some(folder.to_path_buf()));
    }

    /// Starts a server and waits until it acknowledges a write. The span is that between the two.
    pub async fn start_timed(&self, maker: &Maker) -> Result<(Server, Duration), String> {
        self.launch(maker, "").await
    }

    /// `settings` are added to those of every server.
    async fn launch(&self, maker: &Maker, settings: &str) -> Result<(Server, Duration), String> {
        let number = self.started.get() + 1;
        self.started.set(number);
        let node = format!("{}-{number}", maker.name());
        let data = self.data.join(&node);
        std::fs::create_dir_all(&data).map_err(|e| format!("{}: {e}", data.display()))?;
        let ports = Ports { http: ports::one(), dns: ports::one() };
        let (command, plan) = match maker {
            Maker::Consul(_, binary) => {
                // Each server is a cluster of its own; datacenters of peers may not have the same
                // name.
                let mut plan = Plan::new(binary, &node, &format!("dc-{node}"));
                (plan.http, plan.dns) = (ports.http, Some(ports.dns));
                plan.more = format!("{SETTINGS}\n{settings}");
                (plan.complete(consul(binary), &self.scratch, &data)?, Some(plan))
            }
            Maker::Envoy(name, _) => return Err(format!("{name} is an Envoy and no server")),
            Maker::Limit => {
                let mut command = Command::new(&self.own);
                let ports = [ports.http.to_string(), ports.dns.to_string()];
                command.arg("serve").args(ports).arg(&data);
                (command, None)
            }
        };
        let failed = |e| format!("cannot start {node}: {e}");
        if !self.is_short() {
            // What a build or the last server has left to write would hold up this one's syncs.
            rustix::fs::sync();
        }
        let start = Instant::now();
        let process = self.scratch.spawn(&node, command).map_err(failed)?;
        let mut server = Server::new(process, ports, data, plan);
        server.first_write().await?;
        let took = start.elapsed();
        if let Some(folder) = self.samples.borrow().as_deref() {
            server.sampler = Some(Sampler::start(&self.scratch, folder, &node, server.id())?);
        }
        Ok((server, took))
    }

    /// Ends a server and starts it again with its configuration and data. The span is that from
    /// the start to the first acknowledged write.
    pub async fn restart(&self, server: &mut Server) -> Result<Duration, String> {
        let plan = server.plan.as_ref().ok_or("the limit's server cannot be started again")?;
        let command = plan.complete(consul(&plan.binary), &self.scratch, &server.data)?;
        server.end()?;
        let start = Instant::now();
        server.process = self.spawn(server.process.name(), command)?;
        server.first_write().await?;
        Ok(start.elapsed())
    }

    /// Starts a process that is no server; it ends with this run at the latest.
    pub fn spawn(&self, name: &str, command: Command) -> Result<Process, String> {
        self.scratch.spawn(name, command).map_err(|e| format!("cannot start {name}: {e}"))
    }

    /// Writes what two Envoys are told, the callee's first.
    pub(crate) fn configure_envoys(&self, name: &str, way: Way) -> Result<[PathBuf; 2], String> {
        envoy::configure(&self.scratch, name, way)
    }

    /// Starts a server and waits until it acknowledges a write and is at rest.
    pub async fn start(&self, maker: &Maker) -> Result<Server, String> {
        let (server, _) = self.start_timed(maker).await?;
        if !server.is_limit() {
            let others: Vec<String> =
                (SERVICES..self.size * SERVICES).map(|number| format!("other-{number}")).collect();
            register_all(&server, &others, INSTANCES).await?;
        }
        server.rest().await?;
        Ok(server)
    }

    /// The same with more settings, and nothing in it whatever the size.
    pub async fn start_empty(&self, maker: &Maker, settings: &str) -> Result<Server, String> {
        let (server, _) = self.launch(maker, settings).await?;
        server.rest().await?;
        Ok(server)
    }
}

/// Raises the limit of open files for this process and the servers that it starts: each of
/// thousands of readers takes one.
fn allow_many_connections() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    // If the system refuses, the case that needs so many files fails and says so.
    let _ = setrlimit(Resource::Nofile, limit);
}
