//! The software of an agent: a server or a remote cluster client, its listeners and its clients.

use std::{
    net::SocketAddr,
    path::PathBuf,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use metrics::Metrics;
use model::{
    AutopilotConfig, acl::AclSettings, connect::CaSettings, peering::PeeringEnabled,
    tenancy::default_name,
};
use raft::{OpenError, SimulatedDisk, recovery::damaged, rt};
use server::{
    Bootstrap, ClientOptions, ClusterClient, ClusterLinks, RpcLimits, Server, ServerOptions,
};
use syntax::duration::GoDuration;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

use crate::{
    files::DataDir,
    gossip::FakeGossip,
    history::{Check, History},
    load::{Clients, Phase},
    network::{GRPC_TLS_PORT, Network, RPC_PORT},
    peering,
    plan::{AgentId, Plan, VERSION},
    process,
    register::Register,
    sessions, watches,
};

const RPC_HOLD_TIMEOUT: Duration = Duration::from_secs(7);

/// The parts of an agent's machine that outlive its process.
#[derive(Clone, Debug)]
pub(crate) struct Machine {
    pub(crate) id: AgentId,
    pub(crate) plan: Plan,
    pub(crate) bootstrap: Bootstrap,
    pub(crate) acl: AclSettings,
    pub(crate) metrics: Arc<Metrics>,
    /// Unix time at the start of the simulation.
    pub(crate) epoch: Duration,
    pub(crate) disk: SimulatedDisk,
    /// Real files, which take the place of `disk`.
    pub(crate) files: Option<Arc<DataDir>>,
    pub(crate) is_disk_full: Arc<AtomicBool>,
    pub(crate) network: Network,
    pub(crate) gossip: Arc<FakeGossip>,
    pub(crate) history: History,
    pub(crate) phase: watch::Receiver<Phase>,
}

/// The handles of an agent that has started.
#[derive(Debug)]
pub(crate) struct Started {
    pub(crate) clients: Clients,
    pub(crate) server: Option<Server>,
}

impl Machine {
    /// Starts the agent, publishes it in `started`, and starts its clients after the setup.
    pub(crate) async fn run(mut self, started: Arc<OnceLock<Started>>) {
        let id = self.id;
        let hello = rpc::Hello {
            datacenter: id.datacenter(),
            node_id: id.node_id(),
            node_name: id.name(),
            is_server: id.is_server,
        };
        let dialer = self.network.dialer(id.ip());
        let rpc = rpc::Client::new(hello, dialer.clone(), rpc::Tls::disabled());
        let mut links = ClusterLinks::new(rpc, self.gossip.clone()).with_peer_dial(dialer);
        // The simulated disk has no file for the cluster secret.
        links.admits_any_server = self.acl.enabled;
        let (server, cluster) = if id.is_server {
            let Some(server) = self.open_server(links).await else { return };
            self.listen(&server);
            (Some(server.clone()), server.cluster())
        } else {
            (None, ClusterClient::remote(self.client_options(links)))
        };
        let (history, phase) = (self.history.clone(), self.phase.clone());
        let clients = Clients { agent: id, started_at: process::now(), cluster, history, phase };
        started.get_or_init(|| Started { clients: clients.clone(), server: server.clone() });

        drop(self.phase.wait_for(|phase| *phase != Phase::Setup).await);
        if self.plan.is_peered {
            tokio::spawn(peering::change_catalog(clients.clone()));
        }
        if id.cluster == 1 {
            for register in Register::WATCHED {
                tokio::spawn(watches::watch(clients.clone(), server.clone(), register));
            }
            tokio::spawn(sessions::hold_sessions(clients.clone()));
            tokio::spawn(clients.send_requests());
        }
    }

    /// Returns the data directory.
    pub(crate) fn mount_disk(&self) -> PathBuf {
        let data_dir = PathBuf::from(format!("/simulated/{}", self.id));
        self.disk.mount(&data_dir);
        data_dir
    }

    /// Opens the server. Only a full disk or a power failure may prevent that.
    async fn open_server(&self, links: ClusterLinks) -> Option<Server> {
        let data_dir = self.files.as_ref().map_or_else(|| self.mount_disk(), |it| it.path().into());
        let (options, crashes) = (self.server_options(links, data_dir), self.disk.crash_count());
        loop {
            let was_full = self.is_disk_full.load(Ordering::Relaxed);
            let error = match Server::open(options.clone()).await {
                Ok(server) => return Some(server),
                Err(error) => error,
            };
            if matches!(error, OpenError::Damaged { .. })
                && self.replace_damaged_files(&options.links.rpc).await.is_some()
            {
                continue;
            }
            let is_full = was_full || self.is_disk_full.load(Ordering::Relaxed);
            if !is_full && self.disk.crash_count() == crashes {
                self.history.fail(Check::Durability, format!("{} cannot start: {error}", self.id));
                return None;
            }
            rt::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Waits for a quorum of the other servers, as the agent does, and sets the files aside.
    async fn replace_damaged_files(&self, rpc: &rpc::Client) -> Option<PathBuf> {
        let files = self.files.as_ref()?;
        let cluster_id = *files.cluster_id.get()?;
        let mut others = self.plan.clusters().concat();
        others.retain(|id| id.is_server && *id != self.id);
        let addresses: Vec<_> =
            others.iter().map(|id| SocketAddr::new(id.ip(), RPC_PORT)).collect();
        while server::confirm_quorum(rpc, cluster_id, &addresses).await.is_err() {
            rt::sleep(Duration::from_secs(1)).await;
        }
        self.history.note("recoveries from damaged files", self.id);
        damaged::set_aside(files.path(), cluster_id).ok()
    }

    fn listen(&self, server: &Server) {
        let hello = server.options().links.rpc.hello().clone();
        let acceptor = rpc::Acceptor::new(hello, rpc::Tls::disabled(), server.rpc_handler());
        let listen = |port| self.network.listen(SocketAddr::new(self.id.ip(), port));
        let mut listener = listen(RPC_PORT);
        tokio::spawn(async move {
            while let Some((socket, remote)) = listener.recv().await {
                tokio::spawn(acceptor.serve(socket, remote, CancellationToken::new()));
            }
        });
        if self.plan.is_peered {
            tokio::spawn(peering::serve(server.clone(), listen(GRPC_TLS_PORT)));
        }
    }

    fn server_options(&self, links: ClusterLinks, data_dir: PathBuf) -> ServerOptions {
        let (id, is_peered) = (self.id, self.plan.is_peered);
        ServerOptions {
            node_name: id.name(),
            node_id: id.node_id(),
            locality: None,
            node_meta: Default::default(),
            datacenter: id.datacenter(),
            partition: default_name(),
            advertise: id.ip(),
            tagged_addresses: Default::default(),
            server_port: RPC_PORT,
            grpc_port: None,
            grpc_tls_port: Some(GRPC_TLS_PORT),
            peering_listeners: vec![SocketAddr::new(id.ip(), GRPC_TLS_PORT)],
            container_addresses: Vec::new(),
            data_dir: Some(data_dir),
            max_value_bytes: 512 << 10,
            kv_max_value_size: 512 << 10,
            max_write_cost: Some(32 << 20),
            session_ttl_min: sessions::TTL,
            denies_calls_by_default: false,
            cluster_id: Some(peering::cluster_id(id.cluster)),
            ca: if is_peered {
                peering::ca_settings(id.cluster, self.epoch)
            } else {
                CaSettings::default()
            },
            acl: self.acl.clone(),
            // Short, so that a server can be removed, added and promoted within one run.
            autopilot: AutopilotConfig {
                server_stabilization_time: GoDuration::from_secs(2),
                ..AutopilotConfig::default()
            },
            peering: PeeringEnabled::On,
            connect: is_peered,
            rpc_hold_timeout: RPC_HOLD_TIMEOUT,
            version: VERSION,
            metrics: self.metrics.clone(),
            links,
            bootstrap: self.bootstrap,
            raft_multiplier: 1,
            snapshot_schedule: Default::default(),
            auto_config: None,
            read_replica: false,
            reconnect_timeout: Duration::from_secs(72 * 3_600),
            max_apply_version: None,
        }
    }

    fn client_options(&self, links: ClusterLinks) -> ClientOptions {
        ClientOptions {
            links,
            node_name: self.id.name(),
            datacenter: self.id.datacenter(),
            acl: self.acl.clone(),
            token_ttl: Duration::from_secs(30),
            rpc_hold_timeout: RPC_HOLD_TIMEOUT,
            limits: RpcLimits::default(),
            metrics: self.metrics.clone(),
        }
    }
}
