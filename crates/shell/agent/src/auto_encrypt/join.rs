//! The RPC method through which a host without a certificate presents a join token.

use std::{collections::BTreeMap, net::SocketAddr};

use config::AgentConfig;
use model::{
    Caller,
    join::{JoinError, JoinRequest, JoinResponse, JoinRole},
};
use server::ClusterClient;

/// Settings on which all agents of a cluster should agree.
const AGENT_SETTINGS: &[&str] = &["acl.default_policy", "acl.down_policy", "acl.token_ttl"];
/// Settings on which the servers should agree. Paths are omitted, because hosts differ in them.
const SERVER_SETTINGS: &[&str] =
    &["agent_ca.cert_ttl", "backup.interval", "backup.retain", "default_intention_policy"];

/// Passes join requests to the leader, and adds the settings with which this server started.
pub(super) struct JoinService {
    cluster: ClusterClient,
    settings: BTreeMap<String, String>,
}

impl JoinService {
    pub(super) fn new(cluster: ClusterClient, config: &AgentConfig) -> Self {
        let keys = AGENT_SETTINGS.iter().chain(SERVER_SETTINGS).copied();
        let explicit = keys.filter(|key| config.settings.is_explicit(key));
        let entry = |key: &str| (key.to_owned(), config.settings.display_value(key).to_string());
        Self { cluster, settings: explicit.map(entry).collect() }
    }

    pub(super) async fn join(&self, from: SocketAddr, request: JoinRequest) -> JoinResponse {
        let id = request.token_id.clone();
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
