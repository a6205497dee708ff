//! The agent's part in the cluster: gossip, internal RPC, and either a server or a client of the
//! servers.

use std::sync::Arc;

use config::AgentConfig;
use metrics::Metrics;
use pki::PeeringCertificate;
use rpc::budget::{Budget, MAX_UNAUTHORIZED_BYTES};
use server::{ClusterClient, ClusterLinks, Server};

use super::diagnosis::doctor::{DoctorState, ReportService};
use super::followed_cluster;
use super::options::{client_options, server_options};
use crate::{
    AgentTokens, LanPool, StartError, WanPool,
    backups::upgrade::UpgradeBackup,
    identity::{
        agent_ca::{self, ManagedFiles},
        connect_roots::trust_stored_roots,
        enrollment::Enrollment,
    },
    net::{listeners::ClusterSockets, rpc::RpcListener},
    storage::cluster_secret::SecretFile,
    tls::rpc::RpcTls,
};

/// The components that connect an agent to its cluster.
#[derive(Clone, Debug)]
pub(super) struct ClusterNode {
    /// `None` on a client agent.
    pub(super) server: Option<Server>,
    pub(super) cluster: ClusterClient,
    /// The certificate for peers. On a client agent, it holds the one from `auto_encrypt`.
    pub(super) certificate: Arc<PeeringCertificate>,
    pub(super) rpc_tls: RpcTls,
    pub(super) pool: LanPool,
    pub(super) wan_pool: WanPool,
    pub(super) links: ClusterLinks,
    pub(super) doctor: Arc<DoctorState>,
    pub(super) upgrade_backup: Arc<UpgradeBackup>,
    pub(super) tickets: Arc<super::member_calls::Tickets>,
    /// `None` on a client agent.
    pub(super) rpc_listener: Option<RpcListener>,
    /// Memory for the unauthorized requests of the RPC and gRPC ports together.
    pub(super) budget: Budget,
}

impl ClusterNode {
    /// Starts the components. Nothing is left running on failure.
    pub(super) async fn open(
        config: &AgentConfig,
        node_id: &str,
        sockets: ClusterSockets,
        rpc_tls: RpcTls,
        managed: Option<&mut ManagedFiles>,
        tokens: &AgentTokens,
        metrics: &Arc<Metrics>,
    ) -> Result<Self, StartError> {
        let ClusterSockets { rpc: rpc_socket, gossip_udp, gossip_tcp, wan, is_isolated } = sockets;
        let followed = followed_cluster::load(config)?;
        let agent_ca = agent_ca::link(config)?;
        // Without its secret a server accepts any other, unless TLS verifies them.
        let verifies_servers =
            config.tls.internal_rpc.verify_incoming && config.tls.verify_server_hostname;
        if let Some(data_dir) = config.state_dir().filter(|_| config.server && verifies_servers) {
            SecretFile::new(data_dir).set_aside_if_damaged()?;
        }
        let pool = LanPool::start(config, node_id, gossip_udp, gossip_tcp, is_isolated, metrics)?;
        let wan_pool = WanPool::start(config, node_id, wan, pool.serf());
        let gossip = Arc::new(pool.clone());
        let hello = rpc::Hello {
            datacenter: config.node.datacenter.as_str().into(),
            node_id: node_id.into(),
            node_name: config.node.name.as_str().into(),
            is_server: config.server,
        };
        let rpc = rpc::Client::new(hello.clone(), Arc::new(rpc::TcpDial), rpc_tls.handle());
        let shared = tokens.clone();
        let agent_token = Arc::new(move || shared.agent_caller().token().cloned());
        if let Some(cluster) = followed {
            rpc.trust().follow(cluster);
        }
        let mut links = ClusterLinks::new(rpc, gossip).with_agent_token(agent_token);
        links.secret_store = config.state_dir().map(|path| Arc::new(SecretFile::new(path)) as _);
        links.agent_ca = agent_ca;
        let upgrade_backup = Arc::new(UpgradeBackup::new(config, node_id));
        links.upgrade_hook = Some(Arc::clone(&upgrade_backup) as _);
        links.admits_any_server = config.raft.admits_any_server;
        if !config.connect.dials_peers_through_proxy {
            links.dial_peers_directly();
        }
        let doctor = DoctorState::new();
        pool.serf().set_responder(Arc::clone(&doctor) as _);
        let Some(rpc_socket) = rpc_socket else {
            let cluster = ClusterClient::remote(client_options(config, &links, metrics));
            let certificate = Arc::default();
            return Ok(Self {
                server: None,
                cluster,
                certificate,
                rpc_tls,
                pool,
                wan_pool,
                links,
                doctor,
                upgrade_backup,
                tickets: Arc::default(),
                rpc_listener: None,
                budget: Budget::default(),
            });
        };
        let server = match Server::open(server_options(config, node_id, &links, metrics)).await {
            Ok(server) => server,
            Err(error) => {
                wan_pool.shutdown().await;
                pool.shutdown().await;
                return Err(error.into());
            }
        };
        // Renew the certificate now if it is due, because it may have expired while this server was
        // off.
        if let Some(files) = managed {
            Box::pin(files.refresh(&server, tokens)).await;
            tokens.record_stored(&server);
        }
        // Trust the stored roots before the listener starts. Client agents reconnect at once, and
        // would conclude from a rejection that their certificate is invalid.
        if config.tls.auto_encrypt.issues_certificates {
            trust_stored_roots(&server, &rpc_tls);
        }
        let enrollment = Enrollment::new(&server, pool.serf().clone(), config);
        let handler = ReportService { next: Arc::new(enrollment), state: Arc::clone(&doctor) };
        // Size the budget so that the largest write that the configuration permits fits in it.
        let write_bytes = server.options().max_value_bytes.min(rpc::MAX_REQUEST_BYTES);
        let budget = Budget::new(MAX_UNAUTHORIZED_BYTES.max(2 * write_bytes));
        let acceptor =
            rpc::Acceptor::with_budget(hello, rpc_tls.handle(), Arc::new(handler), budget.clone());
        let rpc_listener = Some(RpcListener::start(rpc_socket, acceptor, &config.limits));
        let cluster = server.cluster();
        let certificate = Arc::clone(server.certificate());
        Ok(Self {
            server: Some(server),
            cluster,
            certificate,
            rpc_tls,
            pool,
            wan_pool,
            links,
            doctor,
            upgrade_backup,
            tickets: Arc::default(),
            rpc_listener,
            budget,
        })
    }

    pub(super) fn reload(&self, config: &AgentConfig) {
        self.upgrade_backup.reload(config);
        if let Some(listener) = &self.rpc_listener {
            listener.reload(&config.limits);
        }
    }

    /// Closes peering streams, so that the listeners can drain.
    pub(super) fn stop_streams(&self) {
        if let Some(server) = &self.server {
            server.stop_streams();
        }
    }

    pub(super) async fn shutdown(&self) {
        if let Some(listener) = &self.rpc_listener {
            listener.shutdown().await;
        }
        if let Some(server) = &self.server {
            server.shutdown().await;
        }
        self.cluster.shutdown().await;
        self.links.rpc.shutdown().await;
        self.wan_pool.shutdown().await;
        self.pool.shutdown().await;
    }
}
