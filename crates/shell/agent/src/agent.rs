//! The running agent: a shared handle to its server, local state and configuration.
//!
//! [`Agent::start`] binds the listeners, locks the data directory, opens the server and spawns the
//! background tasks. [`Agent::reload`] applies reloadable settings, one reload at a time.
//! [`Agent::shutdown`] joins every task before it stops the server and releases the data directory.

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
    AgentTokens, ApiListeners, AuditLog, Connections, Events, Keyrings, LeafCertCache, LoadError,
    LogFeed, StartError,
    configuration::{auto_reload::FileWatcher, bootstrap_entries, load::load},
    leaf_certs,
    local::{Local, LocalError, Settings, cluster_catalog::ClusterCatalog},
    net::{
        dns::{self, DnsContext, DnsServer, DnsSockets},
        grpc::Grpc,
        listeners::Listeners,
        rate_limiter::RateLimiter,
        socket_files::SocketFiles,
    },
    storage::{
        data_dir::{DataDir, explain_bind_error},
        node_id,
        partitions::FormerPartitions,
    },
    tls::{
        expiry::{self, Certificates},
        files::TlsFiles,
    },
};

/// Handle to a running agent. Clones share state.
#[derive(Clone, Debug)]
pub struct Agent {
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// Configuration at startup.
    startup_config: Arc<AgentConfig>,
    /// The configuration as of the last reload.
    config: watch::Sender<Arc<AgentConfig>>,
    /// Cancels the task that writes the bootstrap config entries.
    bootstrap_cancel: Mutex<CancellationToken>,
    /// Serializes reloads.
    reload_lock: AsyncMutex<()>,
    /// Command-line arguments, needed to reload the configuration.
    args: AgentArgs,
    node_id: String,
    /// Data directory lock, held until all writers have stopped.
    data_dir: Mutex<Option<DataDir>>,
    /// Unix socket files of the API, removed on shutdown.
    socket_files: Mutex<Option<SocketFiles>>,
    server: Server,
    cluster: ClusterClient,
    metrics: Arc<Metrics>,
    local: Local,
    leaf_certs: LeafCertCache,
    agent_tokens: AgentTokens,
    dns: DnsServer,
    tls: Arc<ListenerTls>,
    /// Operator-supplied certificates, tracked for expiry warnings.
    certificates: Certificates,
    tasks: TaskTracker,
    stopping: CancellationToken,
    /// Cancelled when a graceful leave is requested.
    leaving: CancellationToken,
    connections: Connections,
    events: Events,
    keyrings: Keyrings,
    rate_limiter: RateLimiter,
    audit: AuditLog,
    started_at: Instant,
    log: OnceLock<LogFeed>,
}

impl Agent {
    /// Binds all ports, opens the store and starts everything except the HTTP API, whose listeners
    /// are returned.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running on failure.
    pub async fn start(
        args: AgentArgs,
        config: AgentConfig,
    ) -> Result<(Self, ApiListeners), StartError> {
        if !config.server {
            return Err(StartError::ClientMode);
        }
        // Create the watcher before reading the TLS files, so that no change to them is missed.
        let watcher = config.auto_reload.then(|| FileWatcher::new(&args, &config.tls));
        let definitions = FileDefinitions::read(&config)?;
        let tls = TlsFiles::read(&config.tls)?;
        let data_dir = config.data_dir.clone();
        let bound = Listeners::bind(&config);
        let Listeners { api, dns, grpc, grpc_tls } =
            bound.map_err(|error| explain_bind_error(error, data_dir.as_deref()))?;
        let socket_files = SocketFiles::new(&config.listeners);
        let data_dir_lock = data_dir.as_deref().map(DataDir::acquire).transpose()?;
        let resolved_id = node_id::resolve(&config.node.id, data_dir.as_deref())?;
        let node_id = resolved_id.id.clone();
        let former = FormerPartitions::load(&config.node.partition, data_dir.as_deref())?;
        let server = Server::open(server_options(&config, &node_id, Arc::default())).await?;
        resolved_id.warn_of_missing_files(server.has_new_log(), data_dir.as_deref());
        match Self::start_with_server(&server, args, config, node_id, data_dir_lock, dns, tls).await
        {
            Ok((agent, services)) => {
                *agent.shared.socket_files.lock() = Some(socket_files);
                for listener in grpc {
                    services.serve(listener, false);
                }
                for listener in grpc_tls {
                    services.serve(listener, true);
                }
                if let Err(error) = agent.start_local_state(definitions).await {
                    agent.shutdown().await;
                    return Err(error);
                }
                agent.deregister_from_former_partitions(former);
                agent.spawn_auto_reload(watcher);
                agent.spawn_expiry_warnings();
                agent.spawn_leaf_cert_renewal();
                agent.spawn_coordinate_updates();
                agent.spawn_metric_sinks();
                Ok((agent, api))
            }
            Err(error) => {
                server.shutdown().await;
                Err(error)
            }
        }
    }

    /// Starts the components that depend on the server.
    async fn start_with_server(
        server: &Server,
        args: AgentArgs,
        config: AgentConfig,
        node_id: String,
        data_dir_lock: Option<DataDir>,
        dns: DnsSockets,
        tls: TlsFiles,
    ) -> Result<(Self, Grpc), StartError> {
        let local = Local::open(Settings {
            node: Node { partition: config.node.partition.as_str().into(), ..server.local_node() },
            data_dir: config.data_dir.clone(),
            checks: config.checks.clone(),
            sidecar_ports: config.ports.sidecar.clone(),
            central_config: config.central_service_config,
        })?;
        let cluster = server.cluster();
        let leaf_certs =
            LeafCertCache::new(cluster.clone(), config.node.datacenter.as_str().into());
        let (tasks, stopping) = (TaskTracker::new(), CancellationToken::new());
        for warning in &tls.warnings {
            tracing::warn!("{warning}");
        }
        let certificates = Certificates::default();
        certificates.replace(tls.certificates.clone());
        certificates.warn_of_expiry();
        let certificate = Arc::clone(server.certificate());
        let tls_configs = tls
            .build_listener_configs(&certificate)
            .map_err(|error| StartError::Tls(error.to_string()))?;
        let tls = Arc::new(ListenerTls::new(certificate, tls_configs));
        let services = Grpc::new(
            server.grpc_routes(),
            Arc::clone(&tls),
            &config.performance,
            tasks.clone(),
            stopping.clone(),
        );
        let agent_tokens = AgentTokens::open(&config.agent_tokens, config.data_dir.as_deref())?;
        let keyrings = Keyrings::open(&config.gossip_keys, config.data_dir.as_deref())?;
        let audit = AuditLog::open(&config.audit)?;
        let metrics = Arc::clone(&server.options().metrics);
        let rate_limiter = RateLimiter::new(Arc::clone(&metrics), config.limits.requests);
        let dns_context = DnsContext {
            cluster: cluster.clone(),
            tokens: agent_tokens.clone(),
            limiter: rate_limiter.clone(),
            metrics: Arc::clone(&metrics),
        };
        let dns = dns::serve(dns, dns_context, dns_settings(&config), &tasks, &stopping)
            .map_err(StartError::Dns)?;
        let config = Arc::new(config);
        let agent = Self {
            shared: Arc::new(Shared {
                startup_config: Arc::clone(&config),
                config: watch::Sender::new(config),
                bootstrap_cancel: Mutex::default(),
                args,
                node_id,
                data_dir: Mutex::new(data_dir_lock),
                socket_files: Mutex::default(),
                server: server.clone(),
                cluster,
                metrics,
                local,
                leaf_certs,
                agent_tokens,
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
                started_at: Instant::now(),
                log: OnceLock::new(),
                reload_lock: AsyncMutex::new(()),
            }),
        };
        Ok((agent, services))
    }

    /// Registers the definitions from configuration files, then starts checks and anti-entropy.
    async fn start_local_state(&self, definitions: FileDefinitions) -> Result<(), StartError> {
        let FileDefinitions { services, checks, config_entries, warnings } = definitions;
        for warning in warnings {
            tracing::warn!("{warning}");
        }
        for problem in self.local().register_file_definitions(services, checks).await {
            match problem.error {
                // A storage error, such as a full disk, fails only this registration and does not
                // prevent startup.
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
        self.write_bootstrap_entries(config_entries);
        Ok(())
    }

    /// Writes the bootstrap config entries that are missing from the store. Cancels writes still
    /// pending from before a reload.
    fn write_bootstrap_entries(&self, entries: Vec<ConfigEntry>) {
        let stop = self.stopping().child_token();
        let mut previous = self.shared.bootstrap_cancel.lock();
        std::mem::replace(&mut *previous, stop.clone()).cancel();
        let agent = self.clone();
        self.spawn(async move {
            let writing = Box::pin(bootstrap_entries::write(entries, agent.cluster()));
            // Entries that are not written before the agent stops are written after the next start.
            stop.run_until_cancelled(writing).await;
        });
    }

    /// Deregisters this node from its previous partitions.
    fn deregister_from_former_partitions(&self, former: FormerPartitions) {
        let agent = self.clone();
        self.spawn(async move {
            let leaving = Box::pin(former.leave(agent.local().node(), agent.cluster()));
            // Cleanup that is interrupted by shutdown resumes after the next start.
            agent.stopping().run_until_cancelled(leaving).await;
        });
    }

    /// Warns periodically about operator-supplied certificates that expire soon.
    fn spawn_expiry_warnings(&self) {
        let agent = self.clone();
        self.spawn(async move {
            let sleep = || tokio::time::sleep(expiry::WARNING_INTERVAL);
            while agent.stopping().run_until_cancelled(sleep()).await.is_some() {
                agent.shared.certificates.warn_of_expiry();
            }
        });
    }

    /// Reloads the configuration whenever `watcher` reports a change. `watcher` is `None` unless
    /// `auto_reload_config` is set.
    fn spawn_auto_reload(&self, watcher: Option<FileWatcher>) {
        let Some(mut watcher) = watcher else { return };
        let agent = self.clone();
        self.spawn(async move {
            let tls = || agent.config().tls.clone();
            while let Some(is_due) = agent.stopping().run_until_cancelled(watcher.poll(tls())).await
            {
                if is_due && let Err(error) = Box::pin(agent.reload()).await {
                    tracing::error!(%error, "automatic reload failed; keeping the previous configuration");
                }
            }
        });
    }

    /// Spawns the leaf certificate renewal task.
    fn spawn_leaf_cert_renewal(&self) {
        let agent = self.clone();
        self.spawn(async move {
            agent
                .stopping()
                .run_until_cancelled(leaf_certs::run_renewals(agent.leaf_certs()))
                .await;
        });
    }

    /// Spawns the task that publishes this node's network coordinate, unless coordinates are
    /// disabled.
    fn spawn_coordinate_updates(&self) {
        if !self.startup_config().coordinates {
            return;
        }
        let agent = self.clone();
        self.spawn(async move {
            let publish = coordinate::run(agent.local().node(), agent.cluster());
            agent.stopping().run_until_cancelled(publish).await;
        });
    }

    /// Returns the client for cluster queries, commands and operations.
    pub fn cluster(&self) -> &ClusterClient {
        &self.shared.cluster
    }

    /// Returns the embedded server, for inspecting its local state. Cluster requests go through
    /// [`Self::cluster`].
    pub fn server(&self) -> &Server {
        &self.shared.server
    }

    /// Returns the metrics registry, which is shared with the server.
    pub fn metrics(&self) -> &Metrics {
        &self.shared.metrics
    }

    /// Returns this node's services and checks.
    pub fn local(&self) -> &Local {
        &self.shared.local
    }

    /// Returns the leaf certificate cache.
    pub fn leaf_certs(&self) -> &LeafCertCache {
        &self.shared.leaf_certs
    }

    /// Returns the agent tokens, including the default token.
    pub fn agent_tokens(&self) -> &AgentTokens {
        &self.shared.agent_tokens
    }

    /// Returns the listeners' TLS configuration.
    pub(crate) fn tls(&self) -> &ListenerTls {
        &self.shared.tls
    }

    /// Returns the startup configuration, which is authoritative for non-reloadable settings.
    pub fn startup_config(&self) -> &AgentConfig {
        &self.shared.startup_config
    }

    /// Returns the configuration as of the last reload.
    pub fn config(&self) -> Arc<AgentConfig> {
        self.shared.config.borrow().clone()
    }

    /// Subscribes to configuration reloads.
    pub fn subscribe_config(&self) -> watch::Receiver<Arc<AgentConfig>> {
        self.shared.config.subscribe()
    }

    pub fn node_id(&self) -> &str {
        &self.shared.node_id
    }

    /// Rereads the configuration and applies the reloadable settings. Services and checks from
    /// files are registered before this returns.
    ///
    /// # Errors
    /// Fails if the new configuration is invalid; the old one stays in effect.
    pub async fn reload(&self) -> Result<(), LoadError> {
        // Serialize reloads. Otherwise a slower reload could apply an older configuration over a
        // newer one.
        let _guard = self.shared.reload_lock.lock().await;
        let args = self.shared.args.clone();
        // Reading files blocks, so do it on a blocking thread.
        let loaded = tokio::task::spawn_blocking(move || {
            let (next, warnings) = load(&args)?;
            let tls = TlsFiles::read(&next.tls)?;
            Ok::<_, LoadError>((next, warnings, tls))
        });
        let (mut next, warnings, tls) = loaded.await.map_err(|_| LoadError::Stopping)??;
        let certificate = self.server().certificate();
        let tls_configs = tls
            .build_listener_configs(certificate)
            .map_err(|error| LoadError::Tls(error.to_string()))?;
        // Keep the current partition until a restart: services are registered in it, so reads must
        // use it too.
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
        // Replace the certificates even if no setting has changed, because the contents of their
        // files may have changed.
        self.shared.tls.replace(tls_configs);
        self.shared.certificates.replace(tls.certificates);
        self.shared.certificates.warn_of_expiry();
        self.shared.agent_tokens.reload(&next.agent_tokens);
        self.shared.rate_limiter.reload(next.limits.requests);
        self.shared.config.send_replace(Arc::new(next));
        let local = self.local().clone();
        // Register in a separate task, so that the registration completes even if the client that
        // requested the reload disconnects.
        let registering = self.shared.tasks.spawn(async move {
            for problem in local.register_file_definitions(services, checks).await {
                tracing::error!("{problem}");
            }
        });
        registering.await.map_err(|_| LoadError::Stopping)?;
        self.write_bootstrap_entries(config_entries);
        tracing::info!("configuration reloaded");
        Ok(())
    }

    /// Returns the HTTP API's connection tracker, shared by all listeners.
    pub fn connections(&self) -> &Connections {
        &self.shared.connections
    }

    /// Returns the buffer of recent user events.
    pub fn events(&self) -> &Events {
        &self.shared.events
    }

    /// Returns the limiter that enforces `limits.request_limits`.
    pub fn rate_limiter(&self) -> &RateLimiter {
        &self.shared.rate_limiter
    }

    /// Returns the gossip keyrings.
    pub fn keyrings(&self) -> &Keyrings {
        &self.shared.keyrings
    }

    /// Returns the audit log.
    pub fn audit(&self) -> &AuditLog {
        &self.shared.audit
    }

    /// Returns the earliest expiry of the operator-supplied certificates, if there are any.
    pub(crate) fn earliest_certificate_expiry(&self) -> Option<Timestamp> {
        self.shared.certificates.earliest_expiry()
    }

    pub fn uptime(&self) -> Duration {
        self.shared.started_at.elapsed()
    }

    /// Sets the process's log feed. Only the first call has an effect.
    pub fn set_log_feed(&self, feed: LogFeed) {
        // `set` fails only if a feed is already set. A process has a single log, so the error is
        // harmless.
        let _ = self.shared.log.set(feed);
    }

    /// Returns the process's log feed, if set.
    pub fn log(&self) -> Option<&LogFeed> {
        self.shared.log.get()
    }

    /// Requests a graceful leave and shutdown.
    pub fn leave(&self) {
        self.shared.leaving.cancel();
    }

    /// Resolves once [`Self::leave`] has been called.
    pub async fn leave_requested(&self) {
        self.shared.leaving.cancelled().await;
    }

    /// Returns the token that is cancelled on shutdown. Listeners in other crates stop with it.
    pub fn stopping(&self) -> &CancellationToken {
        &self.shared.stopping
    }

    /// Runs a task that [`Self::shutdown`] waits for.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.shared.tasks.spawn(task);
    }

    /// Stops listeners, checks and the server, in that order.
    pub async fn shutdown(&self) {
        // Remove the socket files first: while the listeners are open, the paths cannot belong to
        // another agent.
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
        rpc_hold_timeout: config.performance.rpc_hold_timeout,
        version: COMPATIBLE_VERSION,
        metrics,
    }
}

/// Returns the addresses at which peers can reach this server. The plaintext port also accepts TLS.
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
