//! The running agent: a shared handle to its cluster connection, local state and configuration.
//!
//! [`Agent::start`] binds the listeners, locks the data directory, opens the [`ClusterNode`] and
//! spawns the background tasks. [`Agent::reload`] applies reloadable settings, one reload at a
//! time. [`Agent::shutdown`] joins every task before it stops the server and releases the data
//! directory.

mod background;
mod cluster_node;
mod consul_agents;
mod coordinate;
mod damaged_files;
pub(crate) mod diagnosis;
mod dial_relay;
pub(crate) mod event_delivery;
mod file_checks;
mod followed_cluster;
pub(crate) mod https;
pub(crate) mod keyring;
pub(crate) mod member_calls;
mod options;
mod proxy_reports;
mod reload;
mod remote_exec;
pub(crate) mod removal;
mod shutdown;
mod start;
mod token_rotation;

use std::{
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use config::{AgentArgs, AgentConfig};
use futures_util::future::BoxFuture;
use local_state::Local;
use metrics::Metrics;
use model::{Caller, Timestamp};
use parking_lot::Mutex;
use pki::ListenerTls;
use proxy_config::{LeafCertCache, ProxyConfigs};
use server::{ClusterClient, Server};
use tokio::sync::{Mutex as AsyncMutex, OnceCell, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};

use self::cluster_node::ClusterNode;
use crate::{
    AgentTokens, AuditLog, Connections, Events, LanPool, LogFeed, WanPool,
    ads::StreamCounts,
    backups::Backups,
    cutover::coordinator::Coordinator,
    net::{
        dns::DnsServer, grpc::availability::Availability, rate_limiter::RateLimiter,
        socket_files::SocketFiles,
    },
    storage::lost_files::LostFiles,
    tls::loaded::Certificates,
    xds_access::XdsAccess,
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
    data_dir: Mutex<Option<LostFiles>>,
    /// Unix socket files of the API, removed on shutdown.
    socket_files: Mutex<Option<SocketFiles>>,
    node: ClusterNode,
    coordinator: Option<Coordinator>,
    metrics: Arc<Metrics>,
    local: Local,
    leaf_certs: LeafCertCache,
    proxy_configs: ProxyConfigs,
    xds_access: Arc<XdsAccess>,
    xds_streams: Arc<StreamCounts>,
    availability: Availability,
    agent_tokens: AgentTokens,
    dns: DnsServer,
    tls: Arc<ListenerTls>,
    /// Operator-supplied certificates, tracked for expiry warnings.
    certificates: Certificates,
    tasks: TaskTracker,
    stopping: CancellationToken,
    /// Cancelled when a graceful leave is requested.
    leaving: CancellationToken,
    /// Set once the agent has left the cluster.
    has_left: OnceCell<()>,
    connections: Connections,
    events: Events,
    rate_limiter: RateLimiter,
    audit: AuditLog,
    backups: Backups,
    started_at: Instant,
    log: OnceLock<LogFeed>,
}

impl Agent {
    /// Returns the client for cluster queries, commands and operations.
    pub fn cluster(&self) -> &ClusterClient {
        &self.shared.node.cluster
    }

    /// Returns the embedded server, for inspecting its local state; `None` on a client agent.
    /// Cluster requests go through [`Self::cluster`].
    pub fn server(&self) -> Option<&Server> {
        self.shared.node.server.as_ref()
    }

    /// Returns this server's part in a cutover from Consul; `None` on a client agent.
    pub fn coordinator(&self) -> Option<&Coordinator> {
        self.shared.coordinator.as_ref()
    }

    /// Returns the caller for requests that the agent makes on its own behalf.
    pub fn own_caller(&self) -> Caller {
        self.shared.agent_tokens.own_caller()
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

    /// Returns the source of the proxies' configuration and status.
    pub fn proxy_configs(&self) -> &ProxyConfigs {
        &self.shared.proxy_configs
    }

    pub fn xds_access(&self) -> &XdsAccess {
        &self.shared.xds_access
    }

    pub(crate) fn xds_streams(&self) -> &StreamCounts {
        &self.shared.xds_streams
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

    pub fn pool(&self) -> &LanPool {
        &self.shared.node.pool
    }

    pub fn wan_pool(&self) -> &WanPool {
        &self.shared.node.wan_pool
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
        self.spawn_boxed(Box::pin(task));
    }

    /// Spawns a boxed task. This is not generic, so that Tokio's task code is compiled once.
    fn spawn_boxed(&self, task: BoxFuture<'static, ()>) {
        self.shared.tasks.spawn(task);
    }
}
