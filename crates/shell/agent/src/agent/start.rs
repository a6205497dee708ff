//! Starts an agent. Files are read and ports are bound before the data directory is modified.

use std::{
    sync::{Arc, OnceLock},
    time::Instant,
};

use config::{AgentArgs, AgentConfig, FileDefinitions};
use failures::Failure;
use futures_util::future::BoxFuture;
use local_state::{Local, LocalError};
use metrics::Metrics;
use parking_lot::Mutex;
use pki::ListenerTls;
use proxy_config::{LeafCertCache, ProxyConfigs};
use server::Server;
use throttle::KeyedLogThrottle;
use tls_files::TlsFiles;
use tokio::sync::{Mutex as AsyncMutex, OnceCell, watch};
use tokio_util::{sync::CancellationToken, task::TaskTracker};
use tonic::service::Routes;

use super::{
    Agent, Shared, background,
    cluster_node::ClusterNode,
    damaged_files, file_checks,
    options::{dns_settings, local_settings},
};
use crate::{
    AgentTokens, ApiListeners, AuditLog, Connections, Events, StartError,
    ads::{AdsContext, AdsService, exposure::exposure_warning},
    cluster_catalog::ClusterCatalog,
    configuration::auto_reload::FileWatcher,
    cutover::coordinator::Coordinator,
    dataplane::Dataplane,
    identity::{agent_ca::ManagedFiles, auto_config},
    net::{
        dns::{self, DnsContext, DnsSockets},
        grpc::{Grpc, admission::Admission, availability::Availability},
        listeners::{Listener, Listeners},
        rate_limiter::RateLimiter,
        socket_files::SocketFiles,
    },
    node_partitions::FormerPartitions,
    storage::{
        data_dir::{DataDir, explain_bind_error},
        last_seen,
        lost_files::LostFiles,
        node_id,
    },
    tls::{loaded::Certificates, rpc::RpcTls},
    xds_access::XdsAccess,
};

/// Everything that exists before the [`ClusterNode`] is opened.
struct Prepared {
    args: AgentArgs,
    config: AgentConfig,
    node_id: String,
    metrics: Arc<Metrics>,
    agent_tokens: AgentTokens,
    dns: DnsSockets,
    tls: TlsFiles,
}

impl Agent {
    /// Binds all ports, opens the store and starts everything except the HTTP API, whose listeners
    /// are returned. A server with damaged Raft files first waits until the other servers of its
    /// cluster can replace them.
    ///
    /// # Errors
    /// See [`StartError`]. Nothing is left running on failure.
    pub fn start(
        args: AgentArgs,
        config: AgentConfig,
    ) -> BoxFuture<'static, Result<(Self, ApiListeners), StartError>> {
        Box::pin(async move {
            let error = match start_once(args.clone(), config.clone()).await {
                Ok(started) => return Ok(started),
                Err(error) => error,
            };
            Box::pin(damaged_files::recover(&config, error)).await?;
            start_once(args, config).await
        })
    }
}

fn start_once(
    args: AgentArgs,
    config: AgentConfig,
) -> BoxFuture<'static, Result<(Agent, ApiListeners), StartError>> {
    Box::pin(async move {
        let config = Box::pin(auto_config::complete(&args, config)).await?;
        // Create the watcher before reading the TLS files, so that no change to them is missed.
        let watcher = config.auto_reload.then(|| FileWatcher::new(&args, &config.tls));
        let definitions = FileDefinitions::read(&config)?;
        let tls = TlsFiles::read(&config)?;
        let rpc_tls =
            RpcTls::open(&config, &tls).map_err(|error| StartError::Tls(error.to_string()))?;
        let mut managed = ManagedFiles::read(&config, &rpc_tls)?;
        let data_dir = config.data_dir.clone();
        let bound = Listeners::bind(&config);
        let Listeners { api, dns, grpc, grpc_tls, cluster } =
            bound.map_err(|error| explain_bind_error(error, data_dir.as_deref()))?;
        let socket_files = SocketFiles::new(&config.listeners);
        let data_dir_lock = data_dir.as_deref().map(DataDir::acquire).transpose()?;
        if let Some(directory) = config.state_dir().filter(|_| config.server) {
            last_seen::check(directory, config.raft.rejoin_age_max, background::unix_seconds())?;
        }
        let resolved_id = node_id::resolve(&config.node.id, data_dir.as_deref())?;
        let node_id = resolved_id.id.clone();
        let former = FormerPartitions::load(&config.node.partition, data_dir.as_deref())?;
        let metrics = Arc::default();
        let agent_tokens =
            AgentTokens::open(&config.agent_tokens, data_dir.as_deref(), config.server)?;
        let node = ClusterNode::open(
            &config,
            &node_id,
            cluster,
            rpc_tls,
            managed.as_mut(),
            &agent_tokens,
            &metrics,
        );
        let node = Box::pin(node).await?;
        if let Some(server) = node.server.as_ref().filter(|it| it.standby().is_serving()) {
            resolved_id.warn_of_missing_files(server, data_dir.as_deref());
        }
        let agent = match assemble(
            &node,
            Prepared { args, config, node_id, metrics, agent_tokens, dns, tls },
        ) {
            Ok(agent) => agent,
            Err(error) => {
                node.shutdown().await;
                return Err(error);
            }
        };
        node.doctor.attach(&agent);
        background::spawn_agent_ca(&agent, managed);
        super::diagnosis::doctor::stored_data::check_at_startup(&agent);
        *agent.shared.data_dir.lock() =
            data_dir_lock.map(|it| LostFiles::new(it, agent.startup_config()));
        *agent.shared.socket_files.lock() = Some(socket_files);
        if let Err(error) = start_local_state(&agent, definitions).await {
            agent.shutdown().await;
            return Err(error);
        }
        // Serve gRPC only after the local state is loaded, because a running Envoy reconnects
        // at once and must find its proxy, which a configuration file may define.
        serve_grpc(&agent, grpc, grpc_tls);
        background::deregister_from_former_partitions(&agent, former);
        background::spawn_auto_reload(&agent, watcher);
        background::spawn_sync_triggers(&agent);
        background::spawn_auto_encrypt(&agent);
        background::spawn_auto_config_rejoin(&agent);
        background::spawn_cluster_choice(&agent);
        background::spawn_expiry_warnings(&agent);
        background::spawn_leaf_cert_renewal(&agent);
        background::spawn_token_rotation(&agent);
        background::spawn_last_seen_updates(&agent);
        damaged_files::spawn_voter_updates(&agent);
        file_checks::spawn(&agent);
        background::spawn_coordinate_updates(&agent);
        background::spawn_proxy_reports(&agent);
        background::spawn_backups(&agent);
        background::spawn_cutover(&agent);
        background::spawn_event_delivery(&agent);
        agent.pool().start_joining(leads_alone(&agent));
        agent.spawn_metric_sinks();
        Ok((agent, api))
    })
}

/// Returns `true` for a server that needs no other server to become the leader.
fn leads_alone(agent: &Agent) -> bool {
    let Some(server) = agent.server() else { return false };
    let mut voters = server.local_status().cluster.servers;
    voters.retain(|it| it.is_voter);
    match voters.as_slice() {
        [] => agent.startup_config().can_self_elect(),
        [only] => *only.id == *agent.node_id(),
        _ => false,
    }
}

/// Creates the components that depend on the cluster node, and starts DNS.
fn assemble(node: &ClusterNode, prepared: Prepared) -> Result<Agent, StartError> {
    let Prepared { args, config, node_id, metrics, agent_tokens, dns, tls } = prepared;
    let local = Local::open(local_settings(&config, &node_id, node.rpc_tls.clone()))?;
    let proxies = local.proxies();
    let leaf_certs =
        LeafCertCache::new(node.cluster.clone(), &config, move || proxies.identities());
    let tasks = TaskTracker::new();
    let stopping = CancellationToken::new();
    for warning in &tls.warnings {
        tracing::warn!("{warning}");
    }
    let certificates = Certificates::new(&tls, &config);
    certificates.warn_of_problems();
    let tls_configs = tls
        .build_listener_configs(&node.certificate)
        .map_err(|error| StartError::Tls(error.to_string()))?;
    let tls = Arc::new(ListenerTls::new(Arc::clone(&node.certificate), tls_configs));
    let audit = AuditLog::open(&config.audit)?;
    let rate_limiter = RateLimiter::new(Arc::clone(&metrics), config.limits.requests);
    let dns_context = DnsContext {
        cluster: node.cluster.clone(),
        is_server: config.server,
        tokens: agent_tokens.clone(),
        caller: None,
        limiter: rate_limiter.clone(),
        metrics: Arc::clone(&metrics),
    };
    let dns = dns::serve(dns, dns_context, dns_settings(&config), &tasks, &stopping)
        .map_err(StartError::Dns)?;
    let config = Arc::new(config);
    let startup_config = Arc::clone(&config);
    let config = watch::Sender::new(config);
    let current = config.subscribe();
    node.links.set_default_allow(move || {
        current.borrow().default_intention_policy.is_some_and(|policy| policy.is_allow())
    });
    let proxy_configs = ProxyConfigs::new(
        node.cluster.clone(),
        leaf_certs.clone(),
        Arc::new(local.proxies()),
        config.subscribe(),
        tasks.clone(),
        stopping.clone(),
    );
    let shared = Shared {
        xds_access: Arc::new(XdsAccess::new(&startup_config)),
        startup_config,
        config,
        proxy_configs,
        coordinator: node.server.as_ref().map(|server| Coordinator::new(server, &node.links)),
        xds_streams: Arc::default(),
        availability: Availability::new(node.server.clone(), node.links.gossip.members()),
        backups: Default::default(),
        bootstrap_cancel: Mutex::default(),
        args,
        node_id,
        data_dir: Mutex::default(),
        socket_files: Mutex::default(),
        node: node.clone(),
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
        has_left: OnceCell::new(),
        connections: Connections::default(),
        events: Events::new(node.pool.serf().events()),
        rate_limiter,
        audit,
        started_at: Instant::now(),
        log: OnceLock::new(),
        reload_lock: AsyncMutex::new(()),
    };
    Ok(Agent { shared: Arc::new(shared) })
}

/// Serves the gRPC ports. Every agent serves xDS, and a server also serves peering and the calls of
/// `consul-dataplane`.
fn serve_grpc(agent: &Agent, plaintext: Vec<Listener>, tls: Vec<Listener>) {
    let shared = &agent.shared;
    if let Some(warning) = exposure_warning(&shared.startup_config) {
        tracing::warn!("{warning}");
    }
    let admission = Admission {
        cluster: agent.cluster().clone(),
        tokens: shared.agent_tokens.clone(),
        availability: shared.availability.clone(),
    };
    let routes = agent.server().map(|server| server_routes(agent, server, admission.clone()));
    let ads = AdsService::new(AdsContext {
        configs: shared.proxy_configs.clone(),
        access: Arc::clone(&shared.xds_access),
        local: shared.local.clone(),
        admission,
        metrics: Arc::clone(&shared.metrics),
        counts: Arc::clone(&shared.xds_streams),
        opening: Connections::default(),
        report_keys: Arc::default(),
        tls: Arc::clone(&shared.tls),
        is_connect_enabled: shared.startup_config.connect.enabled,
        has_acls: shared.startup_config.acl.enabled,
        server: agent.server().cloned(),
        warnings: KeyedLogThrottle::default(),
        ack_timeout: shared.startup_config.performance.grpc_keepalive_timeout,
        tasks: shared.tasks.clone(),
        stopping: shared.stopping.clone(),
    });
    ads.start_balancing(shared.startup_config.performance.enable_xds_load_balancing);
    let services = Grpc::new(
        ads.add_to(routes.unwrap_or_default()),
        Arc::clone(&agent.shared.tls),
        &shared.startup_config,
        shared.node.budget.clone(),
        agent.shared.tasks.clone(),
        agent.stopping().clone(),
    )
    .with_server(agent.server());
    for listener in plaintext {
        services.serve(listener, false);
    }
    for listener in tls {
        services.serve(listener, true);
    }
}

fn server_routes(agent: &Agent, server: &Server, admission: Admission) -> Routes {
    let availability = admission.availability.clone();
    let stopping = agent.stopping().clone();
    agent.spawn(async move {
        stopping.run_until_cancelled(availability.monitor()).await;
    });
    let dataplane = Dataplane {
        admission,
        server: server.clone(),
        dns: agent.shared.dns.clone(),
        limiter: agent.rate_limiter().clone(),
        metrics: Arc::clone(&agent.shared.metrics),
        watches: Connections::default(),
    };
    dataplane.add_to(server.grpc_routes())
}

/// Registers the definitions from configuration files, then starts checks and anti-entropy.
async fn start_local_state(agent: &Agent, definitions: FileDefinitions) -> Result<(), StartError> {
    let FileDefinitions { services, checks, config_entries, warnings } = definitions;
    for warning in warnings {
        tracing::warn!("{warning}");
    }
    for problem in agent.local().register_file_definitions(services, checks).await {
        match problem.error {
            // A storage error, such as a full disk, fails only this registration and does not
            // prevent startup.
            LocalError::Store(_) => {
                failures::raise!(error, Failure::Definition, problem, "{problem}")
            }
            _ => return Err(problem.into()),
        }
    }
    let local = agent.local().clone();
    let stop = agent.stopping().child_token();
    let catalog = Arc::new(ClusterCatalog::new(
        agent.cluster().clone(),
        agent.agent_tokens().clone(),
        local.clone(),
    ));
    agent.spawn(async move { Box::pin(local.run(catalog, stop)).await });
    background::write_bootstrap_entries(agent, config_entries);
    Ok(())
}
