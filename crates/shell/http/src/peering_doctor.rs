//! Builds the request that diagnoses peerings, for the API and the web UI.

use agent::Agent;
use mesh::DefaultPolicy;
use model::{Scope, Str, tenancy::default_name};
use server::{DiagnosePeerings, RpcError};

use crate::intention_policy::effective_default;

/// Adds the agent's own settings. An empty `name` selects all peerings of the partition.
pub(crate) async fn request(agent: &Agent, partition: Str, name: Str) -> DiagnosePeerings {
    let config = agent.config();
    DiagnosePeerings {
        is_dns_denied: !config.listeners.dns.is_empty() && is_dns_denied(agent, &partition).await,
        partition,
        name,
        domain: config.dns.domain.trim_end_matches('.').into(),
        default_allow: effective_default(agent) == DefaultPolicy::Explicit(true),
    }
}

/// Returns `true` if the agent's DNS token is unknown or may not read imported services. That
/// permission depends on neither the peer nor the name.
async fn is_dns_denied(agent: &Agent, partition: &str) -> bool {
    let (cluster, dns) = (agent.cluster(), agent.agent_tokens().dns_caller());
    cluster.prepare(&dns).await;
    let (scope, any) = (Scope::peer(partition, "peer"), default_name());
    match cluster.identify(&dns) {
        Ok(token) => {
            !token.can_read_service(&scope, &any, &any) || !token.can_read_node(&scope, &any)
        }
        Err(error) => matches!(error, RpcError::TokenNotFound { .. }),
    }
}
