//! Builds the request that diagnoses peerings, for the API and the web UI.

use agent::Agent;
use mesh::DefaultPolicy;
use model::{
    NodeName, PeerName, Scope, ServiceName, Str, Tenancy,
    acl::{Access, Names, Permission, Resource},
    tenancy::default_name,
};
use server::{DiagnosePeerings, RpcError};

use crate::intention_policy::effective_default;

/// The access of the agent's DNS token to imported services. It depends on neither the peer nor
/// the name.
#[derive(Clone, Copy, PartialEq, Eq)]
enum DnsAccess {
    Allowed,
    /// The token reads only some services, which is presumably intended.
    Restricted,
    None,
}

/// Adds the agent's own settings. An empty `name` selects all peerings of the partition.
pub(crate) async fn request(agent: &Agent, partition: Str, name: PeerName) -> DiagnosePeerings {
    let config = agent.config();
    let dns = if config.listeners.dns.is_empty() {
        DnsAccess::Allowed
    } else {
        dns_access(agent, &partition).await
    };
    DiagnosePeerings {
        is_dns_denied: dns != DnsAccess::Allowed,
        // The DNS port is open by default, but many clusters never use it.
        is_dns_required: dns == DnsAccess::None && agent::has_served_dns(agent.metrics()),
        hides_imports: false,
        skips_export_dials: false,
        time_limit_ms: None,
        requester: None,
        partition,
        name,
        domain: config.dns.domain.trim_end_matches('.').into(),
        default_allow: effective_default(agent) == DefaultPolicy::Explicit(true),
    }
}

async fn dns_access(agent: &Agent, partition: &str) -> DnsAccess {
    let (cluster, dns) = (agent.cluster(), agent.agent_tokens().dns_caller());
    cluster.prepare(&dns).await;
    let token = match cluster.identify(&dns) {
        Ok(token) if !token.is_unresolved() => token,
        Err(RpcError::TokenNotFound { .. }) => return DnsAccess::None,
        // The diagnosis itself fails if the servers cannot be reached.
        _ => return DnsAccess::Allowed,
    };
    let (scope, any) = (Scope::peer(partition, "peer"), default_name());
    if token.can_read_service(&scope, &any, &ServiceName::from(&any))
        && token.can_read_node(&scope, &NodeName::from(&any))
    {
        return DnsAccess::Allowed;
    }
    let (resource, tenancy) = (Resource::Service, Tenancy::all_namespaces(partition));
    if token.allows(&Permission { resource, access: Access::Read, names: Names::Any, tenancy }) {
        DnsAccess::Restricted
    } else {
        DnsAccess::None
    }
}
