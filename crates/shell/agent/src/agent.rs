//! A running agent: one handle to its server, its local services and its configuration.

mod coordinate;
pub(crate) mod https;

use std::{
    net::SocketAddr,
    path::Path,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use config::{AgentArgs, AgentConfig, FileDefinitions, ListenAddr};
use metrics::Metrics;
use model::{ConfigEntry, Node, Timestamp, release::COMPATIBLE_VERSION};
use parking_lot::Mutex;
use pki::ListenerTls;
use server::{ClusterClient, Server, ServerOptions};
use tokio::sync::{Mutex as AsyncMutex, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use crate::{
    ApiListeners, AuditLog, Connections, Events, Keyrings, Leaves, LoadError, LogFeed, OwnTokens,
    StartError,
    configuration::{auto_reload::FileWatcher, bootstrap_entries, load::load},
    leaf_certs,
    local::{Local, LocalError, Settings, cluster_catalog::ClusterCatalog},
    net::{
        dns::{self, Asking, Dns, DnsSockets},
        grpc::Grpc,
        listeners::Listeners,
        rate_limiter::RateLimiter,
        socket_files::SocketFiles,
    },
    storage::{
        data_dir::{DataDir, or_runs_already},
        node_id,
        partitions::Former,
    },
    tls::{
        expiry::{self, Certificates},
        files::TlsFiles,
    },
};

/// A running agent. Clones share it.
#[derive(Clone, Debug)]
pub struct Agent {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// What the agent was started with.
    first_config: Arc<AgentConfig>,
    /// The configuration as of the last reload.
    config: watch::Sender<Arc<AgentConfig>>,
    /// Stops the task that writes the files' configuration entries.
    entries: Mutex<CancellationToken>,
    /// Held during a reload, so that there is one at a time.
    reloading: AsyncMutex<()>,
    /// The command line, for reading the configuration again.
    args: AgentArgs,
    node_id: String,
    /// The lock on the data directory, until everything that writes there has ended.
    data_dir: Mutex<Option<DataDir>>,
    /// The files of the API's sockets, until it ends.
    socket_files: Mutex<Option<SocketFiles>>,
    server: Server,
    cluster: ClusterClient,
    metrics: Arc<Metrics>,
    local: Local,
    leaves: Leaves,
    own_tokens: OwnTokens,
    dns: Dns,
    tls: Arc<ListenerTls>,
    /// The operator's certificates, for warnings before they end.
    certificates: Certificates,
    tasks: TaskTracker,
    stopping: CancellationToken,
    /// Cancelled when somebody asks the agent to leave.
    leaving: CancellationToken,
    /// The connections of the HTTP API, on all its sockets.
    connections: Connections,
    /// What users have fired lately.
    events: Events,
    keyrings: Keyrings,
    rate_limiter: RateLimiter,
    audit: AuditLog,
    started: Instant,
    log: OnceLock<LogFeed>,
}

impl Agent {
    /// Binds every port, opens the store and starts everything but the HTTP API, whose sockets are
    /// returned.
    ///
    /// # Errors
    /// See [`StartError`]; nothing is left half started.
    pub async fn start(
        args: AgentArgs,
        config: AgentConfig,
    ) -> Result<(Self, ApiListeners), StartError> {
        if !config.server {
            return Err(StartError::ClientMode);
        }
        // Before the TLS files are read, so that no change of them is missed.
        let watcher = config.auto_reload.then(|| FileWatcher::new(&args, &config.tls));
        let definitions = FileDefinitions::read(&config)?;
        let tls = TlsFiles::read(&config.tls)?;
        let data_dir = config.data_dir.clone();
        let bound = Listeners::bind(&config);
        let Listeners { api, dns, grpc, grpc_tls } =
            bound.map_err(|error| or_runs_already(error, data_dir.as_deref()))?;
        let socket_files = SocketFiles::of(&config.listeners);
        let held = data_dir.as_deref().map(DataDir::take).transpose()?;
        let settled = node_id::settle(&config.node.id, data_dir.as_deref())?;
        let node_id = settled.id.clone();
        let former = Former::settle(&config.node.partition, data_dir.as_deref())?;
        let server = Server::open(server_options(&config, &node_id, Arc::default())).await?;
        settled.warn_of_missing_files(server.has_new_log(), data_dir.as_deref());
        match Self::start_around(&server, args, config, node_id, held, dns, tls).await {
            Ok((agent, services)) => {
                *agent.shared.socket_files.lock() = Some(socket_files);
                for listener in grpc {
                    services.serve(listener, false);
                }
                for listener in grpc_tls {
                    services.serve(listener, true);
                }
                if let Err(error) = agent.run_local(definitions).await {
                    agent.shutdown().await;
                    return Err(error);
                }
                agent.leave_former(former);
                agent.reload_on_changes(watcher);
                agent.watch_certificates();
                agent.renew_leaves();
                agent.tell_coordinate();
                agent.send_metrics();
                Ok((agent, api))
            }
            Err(error) => {
                server.shutdown().await;
                Err(error)
            }
        }
    }

    /// Starts everything that needs the server.
    async fn start_around(
        server: &Server,
        args: AgentArgs,
        config: AgentConfig,
        node_id: String,
        held: Option<DataDir>,
        dns: DnsSockets,
        tls: TlsFiles,
    ) -> Result<(Self, Grpc), StartError> {
        let local = Local::open(Settings {
            node: Node { partition: config.node.partition.as_str().into(), ..server.own_node() },
            data_dir: config.data_dir.clone(),
            checks: config.checks.clone(),
            sidecar_ports: config.ports.sidecar.clone(),
            central_config: config.central_service_config,
        })?;
        let cluster = server.cluster();
        let leaves = Leaves::new(cluster.clone(), config.node.datacenter.as_str().into());
        let (tasks, stopping) = (TaskTracker::new(), CancellationToken::new());
        for warning in &tls.warnings {
            tracing::warn!("{warning}");
        }
        let certificates = Certificates::default();
        certificates.replace(tls.certificates.clone());
        certificates.warn();
        let certificate = Arc::clone(server.certificate());
        let configs =
            tls.configs(&certificate).map_err(|error| StartError::Tls(error.to_string()))?;
        let tls = Arc::new(ListenerTls::new(certificate, configs));
        let services = Grpc::new(
            server.grpc_routes(),
            Arc::clone(&tls),
            &config.performance,
            tasks.clone(),
            stopping.clone(),
        );
        let own_tokens = OwnTokens::open(&config.own_tokens, config.data_dir.as_deref())?;
        let keyrings = Keyrings::open(&config.gossip_keys, config.data_dir.as_deref())?;
        let audit = AuditLog::open(&config.audit)?;
        let metrics = Arc::clone(&server.options().metrics);
        let rate_limiter = RateLimiter::new(Arc::clone(&metrics), config.limits.requests);
        let asking = Asking {
            cluster: cluster.clone(),
            tokens: own_tokens.clone(),
            limiter: rate_limiter.clone(),
            metrics: Arc::clone(&metrics),
        };
        let dns = dns::serve(dns, asking, dns_settings(&config), &tasks, &stopping)
            .map_err(StartError::Dns)?;
        let config = Arc::new(config);
        let agent = Self {
            shared: Arc::new(Shared {
                first_config: Arc::clone(&config),
                config: watch::Sender::new(config),
                entries: Mutex::default(),
                args,
                node_id,
                data_dir: Mutex::new(held),
                socket_files: Mutex::default(),
                server: server.clone(),
                cluster,
                metrics,
                local,
                leaves,
                own_tokens,
                dns,
                tls,
                certificates,
                tasks,
                stopping,
                leaving: CancellationToken::new(),
                connections: Connections::default(),
                events: Events::default(),
                keyrings,
                rate_limiter,
                audit,
                started: Instant::now(),
                log: OnceLock::new(),
                reloading: AsyncMutex::new(()),
            }),
        };
        Ok((agent, services))
    }

    /// Registers what files define, then runs checks and keeps the catalog in step.
    async fn run_local(&self, definitions: FileDefinitions) -> Result<(), StartError> {
        let FileDefinitions { services, checks, config_entries, warnings } = definitions;
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        for problem in self.local().load_files(services, checks).await {
            match problem.error {
                // A full disk prevents this one registration; the agent starts all the same.
                LocalError::Store(_) => tracing::error!("{problem}"),
                _ => return Err(problem.into()),
            }
        }
        let (agent, stop) = (self.clone(), self.stopping().child_token());
        self.spawn(async move {
            let partition = agent.local().node().partition.clone();
            let catalog = Arc::new(ClusterCatalog { cluster: agent.cluster().clone(), partition });
            agent.local().run(catalog, stop).await;
        });
        self.write_entries(config_entries);
        Ok(())
    }

    /// Writes the files' configuration entries that the store does not have. Entries from before a
    /// reload that still wait are given up.
    fn write_entries(&self, entries: Vec<ConfigEntry>) {
        let stop = self.stopping().child_token();
        let mut earlier = self.shared.entries.lock();
        std::mem::replace(&mut *earlier, stop.clone()).cancel();
        let agent = self.clone();
        self.spawn(async move {
            let writing = Box::pin(bootstrap_entries::write(entries, agent.cluster()));
            // Entries that are not written before the agent stops are written after the next start.
            stop.run_until_cancelled(writing).await;
        });
    }

    /// Takes this node out of the partitions that it was in before.
    fn leave_former(&self, former: Former) {
        let agent = self.clone();
        self.spawn(async move {
            let leaving = Box::pin(former.leave(agent.local().node(), agent.cluster()));
            // Partitions that are not left before the agent stops are left after the next start.
            agent.stopping().run_until_cancelled(leaving).await;
        });
    }

    /// Warns at intervals of the operator's certificates that end soon.
    fn watch_certificates(&self) {
        let agent = self.clone();
        self.spawn(async move {
            let sleep = || tokio::time::sleep(expiry::EVERY);
            while agent.stopping().run_until_cancelled(sleep()).await.is_some() {
                agent.shared.certificates.warn();
            }
        });
    }

    /// Reloads whenever the watcher reports a change; `None` without `auto_reload_config`.
    fn reload_on_changes(&self, watcher: Option<FileWatcher>) {
        let Some(mut watcher) = watcher else { return };
        let agent = self.clone();
        self.spawn(async move {
            let tls = || agent.config().tls.clone();
            while let Some(is_due) = agent.stopping().run_until_cancelled(watcher.poll(tls())).await
            {
                if is_due && let Err(error) = Box::pin(agent.reload()).await {
                    tracing::error!(%error, "automatic reload failed; the old configuration stays");
                }
            }
        });
    }

    /// Renews the certificates of services.
    fn renew_leaves(&self) {
        let agent = self.clone();
        self.spawn(async move {
            agent.stopping().run_until_cancelled(leaf_certs::keep(agent.leaves())).await;
        });
    }

    /// Tells the cluster where this node is in the network, unless it does without coordinates.
    fn tell_coordinate(&self) {
        if !self.first_config().coordinates {
            return;
        }
        let agent = self.clone();
        self.spawn(async move {
            let telling = coordinate::keep(agent.local().node(), agent.cluster());
            agent.stopping().run_until_cancelled(telling).await;
        });
    }

    /// The way into the cluster: for questions, commands and operations.
    pub fn cluster(&self) -> &ClusterClient {
        &self.shared.cluster
    }

    /// The server inside this agent, for facts about itself. Whoever wants something of the cluster
    /// goes through [`Self::cluster`].
    pub fn server(&self) -> &Server {
        &self.shared.server
    }

    /// The registry of counters and samples, shared with the server.
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// This node's services and checks.
    pub fn local(&self) -> &Local {
        &self.shared.local
    }

    /// The certificates of the services beside this agent.
    pub fn leaves(&self) -> &Leaves {
        &self.shared.leaves
    }

    /// The tokens that this agent has for itself, and for callers without one.
    pub fn own_tokens(&self) -> &OwnTokens {
        &self.shared.own_tokens
    }

    /// The TLS of the listeners.
    pub(crate) fn tls(&self) -> &ListenerTls {
        &self.shared.tls
    }

    /// The configuration that the agent was started with. Settings that a reload cannot change are
    /// in force as they stand here.
    pub fn first_config(&self) -> &AgentConfig {
        &self.shared.first_config
    }

    /// The configuration as of the last reload.
    pub fn config(&self) -> Arc<AgentConfig> {
        self.shared.config.borrow().clone()
    }

    /// The configuration, and every one that a reload brings.
    pub fn configs(&self) -> watch::Receiver<Arc<AgentConfig>> {
        self.shared.config.subscribe()
    }

    /// The node's UUID.
    pub fn node_id(&self) -> &str {
        &self.shared.node_id
    }

    /// Reads the configuration again and applies the settings that may change at run time. When it
    /// returns, the services and checks of the files are registered.
    ///
    /// # Errors
    /// When the new configuration cannot be used; the old one stays.
    pub async fn reload(&self) -> Result<(), LoadError> {
        // One reload at a time, or older files might win over newer ones.
        let _turn = self.shared.reloading.lock().await;
        let args = self.shared.args.clone();
        // Files are read, which may take a while.
        let loaded = tokio::task::spawn_blocking(move || {
            let (next, warnings) = load(&args)?;
            let tls = TlsFiles::read(&next.tls)?;
            Ok::<_, LoadError>((next, warnings, tls))
        });
        let (mut next, warnings, tls) = loaded.await.map_err(|_| LoadError::Stopping)??;
        let certificate = self.server().certificate();
        let configs =
            tls.configs(certificate).map_err(|error| LoadError::Tls(error.to_string()))?;
        // A change of partition needs a restart: services are registered in the old one, and reads
        // have to agree with that.
        next.node.partition.clone_from(&self.config().node.partition);
        let definitions = FileDefinitions::read(&next)?;
        let FileDefinitions { services, checks, config_entries, .. } = definitions;
        let warnings = warnings.iter().chain(&definitions.warnings).map(ToString::to_string);
        for warning in warnings.chain(tls.warnings) {
            tracing::warn!("{warning}");
        }
        for restart in config::needs_restart(&self.config(), &next) {
            tracing::warn!("{restart}");
        }
        self.shared
            .dns
            .reload(dns_settings(&next))
            .map_err(|error| LoadError::Dns(error.to_string()))?;
        // Certificates are replaced even if no setting has changed: their files may have.
        self.shared.tls.replace(configs);
        self.shared.certificates.replace(tls.certificates);
        self.shared.certificates.warn();
        self.shared.own_tokens.reload(&next.own_tokens);
        self.shared.rate_limiter.reload(next.limits.requests);
        self.shared.config.send_replace(Arc::new(next));
        let local = self.local().clone();
        // In a task, so that it is completed even if the client that asked for the reload hangs up.
        let registering = self.shared.tasks.spawn(async move {
            for problem in local.load_files(services, checks).await {
                tracing::error!("{problem}");
            }
        });
        registering.await.map_err(|_| LoadError::Stopping)?;
        self.write_entries(config_entries);
        tracing::info!("configuration reloaded");
        Ok(())
    }

    /// The connections of the HTTP API, on all its sockets together.
    pub fn connections(&self) -> &Connections {
        &self.shared.connections
    }

    /// The events that users have fired lately.
    pub fn events(&self) -> &Events {
        &self.shared.events
    }

    /// Enforces `limits.request_limits`.
    pub fn rate_limiter(&self) -> &RateLimiter {
        &self.shared.rate_limiter
    }

    /// The keys of gossip.
    pub fn keyrings(&self) -> &Keyrings {
        &self.shared.keyrings
    }

    /// Where requests are written down.
    pub fn audit(&self) -> &AuditLog {
        &self.shared.audit
    }

    /// When the first of the operator's certificates ends; `None` without any.
    pub(crate) fn first_end_of_certificates(&self) -> Option<Timestamp> {
        self.shared.certificates.first_end()
    }

    /// How long the agent has been running.
    pub fn uptime(&self) -> Duration {
        self.shared.started.elapsed()
    }

    /// Sets where the process publishes its log. Only the first call counts.
    pub fn publishes_log_to(&self, feed: LogFeed) {
        // An error means that this was set before. A process has one log, so there is nothing to
        // change.
        let _ = self.shared.log.set(feed);
    }

    /// The process's log, when it is published.
    pub fn log(&self) -> Option<&LogFeed> {
        self.shared.log.get()
    }

    /// Asks the process to leave the cluster and end.
    pub fn leave(&self) {
        self.shared.leaving.cancel();
    }

    /// Resolves when somebody asked for [`Self::leave`].
    pub async fn left(&self) {
        self.shared.leaving.cancelled().await;
    }

    /// Cancelled when the agent stops; listeners of others end with it.
    pub fn stopping(&self) -> &CancellationToken {
        &self.shared.stopping
    }

    /// Runs a task that [`Self::shutdown`] waits for.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.shared.tasks.spawn(task);
    }

    /// Ends listeners, checks and the server, in this order.
    pub async fn shutdown(&self) {
        // First: as long as somebody listens, the files are not another agent's.
        drop(self.shared.socket_files.lock().take());
        self.shared.stopping.cancel();
        self.shared.server.stop_streams();
        self.shared.tasks.close();
        self.shared.tasks.wait().await;
        self.shared.audit.close().await;
        self.shared.server.shutdown().await;
        *self.shared.data_dir.lock() = None;
    }
}

fn server_options(config: &AgentConfig, node_id: &str, metrics: Arc<Metrics>) -> ServerOptions {
    let meta =
        config.node.meta.iter().map(|(key, value)| (key.as_str().into(), value.as_str().into()));
    let tagged = config.node.tagged_addresses.iter();
    let tagged = tagged.map(|(tag, address)| (tag.as_str().into(), address.as_str().into()));
    ServerOptions {
        node_name: config.node.name.as_str().into(),
        node_id: node_id.into(),
        node_meta: meta.collect(),
        datacenter: config.node.datacenter.as_str().into(),
        partition: config.node.partition.as_str().into(),
        advertise: config.cluster.advertise_lan,
        tagged_addresses: tagged.collect(),
        server_port: config.ports.server,
        grpc_port: config.ports.grpc,
        grpc_tls_port: config.ports.grpc_tls,
        peering_listeners: peering_listeners(config),
        max_value_bytes: usize::try_from(config.limits.txn_max_req_len).unwrap_or(usize::MAX),
        session_ttl_min: config.limits.session_ttl_min,
        data_dir: config.state_dir().map(Path::to_owned),
        cluster_id: config.connect.cluster_id.clone(),
        ca: config.connect.ca.clone(),
        acl: config.acl.clone(),
        autopilot: config.autopilot.clone(),
        peering: config.peering,
        connect: config.connect.enabled,
        hold: config.performance.rpc_hold_timeout,
        version: COMPATIBLE_VERSION,
        metrics,
    }
}

/// The sockets on which peers can reach this server. The plain port takes TLS too.
fn peering_listeners(config: &AgentConfig) -> Vec<SocketAddr> {
    let config::Listeners { grpc, grpc_tls, .. } = &config.listeners;
    let socket = |listener: &ListenAddr| match listener {
        ListenAddr::Tcp(address) => Some(*address),
        ListenAddr::Unix(_) => None,
    };
    grpc_tls.iter().chain(grpc).filter_map(socket).collect()
}

fn dns_settings(config: &AgentConfig) -> dns::Settings {
    dns::Settings {
        config: Arc::new(config.dns.clone()),
        datacenter: config.node.datacenter.clone(),
        node: config.node.name.as_str().into(),
        partition: config.node.partition.clone(),
        translate_wan: config.translate_wan_addrs,
    }
}
