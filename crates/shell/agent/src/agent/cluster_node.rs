//! The agent's part in the cluster: gossip, internal RPC, and either a server or a client of the
//! servers.

use std::sync::Arc;

use config::AgentConfig;
use metrics::Metrics;
use pki::PeeringCertificate;
use server::{ClusterClient, Server};

use super::options::server_options;
use crate::{StartError, net::listeners::ClusterSockets, tls::rpc::RpcTls};

/// The components that connect an agent to its cluster.
#[derive(Clone, Debug)]
pub(super) struct ClusterNode {
    /// `None` on a client agent.
    pub(super) server: Option<Server>,
    pub(super) cluster: ClusterClient,
    /// The certificate for peers. It stays empty on a client agent.
    pub(super) certificate: Arc<PeeringCertificate>,
    pub(super) rpc_tls: RpcTls,
}

impl ClusterNode {
    /// Starts the components. Nothing is left running on failure.
    pub(super) async fn open(
        config: &AgentConfig,
        node_id: &str,
        sockets: ClusterSockets,
        rpc_tls: RpcTls,
        metrics: &Arc<Metrics>,
    ) -> Result<Self, StartError> {
        let ClusterSockets { rpc, gossip_udp, gossip_tcp } = sockets;
        drop((rpc, gossip_udp, gossip_tcp));
        if !config.server {
            return Err(StartError::ClientMode);
        }
        let server = Server::open(server_options(config, node_id, Arc::clone(metrics))).await?;
        let (cluster, certificate) = (server.cluster(), Arc::clone(server.certificate()));
        Ok(Self { server: Some(server), cluster, certificate, rpc_tls })
    }

    /// Closes peering streams, so that the listeners can drain.
    pub(super) fn stop_streams(&self) {
        if let Some(server) = &self.server {
            server.stop_streams();
        }
    }

    pub(super) async fn shutdown(&self) {
        if let Some(server) = &self.server {
            server.shutdown().await;
        }
    }
}
