//! The default intention policy of an agent, for the API and the UI.

use agent::Agent;
use mesh::DefaultPolicy;

/// Returns the policy that the agent's proxies apply.
pub(crate) fn effective_default(agent: &Agent) -> DefaultPolicy {
    agent.proxy_configs().default_policy()
}
