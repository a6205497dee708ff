//! The RPC method through which a host without a certificate presents a join token.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

use config::AgentConfig;
use model::{
    Caller,
    join::{JoinError, JoinRequest, JoinResponse, JoinRole},
};
use serf::Serf;
use server::ClusterClient;
use tokio::{net::TcpStream, time::timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// The gossip port and a server's RPC port.
const MAX_LISTENERS: usize = 2;
/// Settings on which all agents of a cluster should agree.
const AGENT_SETTINGS: &[&str] = &["acl.default_policy", "acl.down_policy", "acl.token_ttl"];
/// Settings on which the servers should agree. Paths are omitted, because hosts differ in them.
const SERVER_SETTINGS: &[&str] =
    &["agent_ca.cert_ttl", "backup.interval", "backup.retain", "default_intention_policy"];

/// Passes join requests to the leader, and adds the settings with which this server started.
pub(super) struct JoinService {
    cluster: ClusterClient,
    serf: Serf,
    settings: BTreeMap<String, String>,
}

impl JoinService {
    pub(super) fn new(cluster: ClusterClient, serf: Serf, config: &AgentConfig) -> Self {
        let keys = AGENT_SETTINGS.iter().chain(SERVER_SETTINGS).copied();
        let explicit = keys.filter(|key| config.settings.is_explicit(key));
        let entry = |key: &str| (key.to_owned(), config.settings.display_value(key).to_string());
        Self { cluster, serf, settings: explicit.map(entry).collect() }
    }

    pub(super) async fn join(&self, from: SocketAddr, request: JoinRequest) -> JoinResponse {
        let id = request.token_id.clone();
        let listeners = if request.check_only { request.listeners.clone() } else { Vec::new() };
        let response = self.cluster.operate(&Caller::ANONYMOUS, request).await;
        let response = *response.map_err(|error| JoinError::Unavailable(error.to_string()))?;
        let mut accepted = response.inspect_err(|error| {
            // A caller without a token must not be able to fill the log.
            if *error == JoinError::UnknownToken {
                tracing::debug!(%from, "rejected an unknown join token");
            } else {
                tracing::info!(%from, join_token = %id, "rejected a new host: {error}");
            }
        })?;
        check_listeners(&self.serf, from, &listeners).await?;
        if accepted.grant.is_some() {
            tracing::info!(%from, join_token = %id, "accepted a join token");
        }
        accepted.settings.clone_from(&self.settings);
        if accepted.token.role == JoinRole::Client {
            accepted.settings.retain(|key, _| AGENT_SETTINGS.contains(&key.as_str()));
        }
        Ok(accepted)
    }
}

/// Connects back to a host whose token is valid, and tests UDP. Only the caller's own address
/// is tried, so that it cannot use this server to probe other hosts or the server's loopback.
async fn check_listeners(
    serf: &Serf,
    from: SocketAddr,
    listeners: &[SocketAddr],
) -> Result<(), JoinError> {
    let caller = from.ip().to_canonical();
    let own = listeners.iter().filter(|it| it.ip() == caller && !caller.is_loopback());
    for address in own.take(MAX_LISTENERS).copied().collect::<Vec<_>>() {
        if !matches!(timeout(CONNECT_TIMEOUT, TcpStream::connect(address)).await, Ok(Ok(_))) {
            return Err(JoinError::PortBlocked(address));
        }
        if listeners.first() == Some(&address) && !serf.test_udp(address).await {
            return Err(JoinError::UdpBlocked(address));
        }
    }
    Ok(())
}
