//! The default intention policy of an agent, for the API and the UI.

use agent::Agent;
use mesh::DefaultPolicy;
use model::acl;

/// Returns `default_intention_policy` if set, or else the policy implied by `acl.default_policy`.
pub(crate) fn effective_default(agent: &Agent) -> DefaultPolicy {
    let (config, acl) = (agent.config(), &agent.startup_config().acl);
    let is_default_deny = acl.enabled && acl.default_policy == acl::DefaultPolicy::Deny;
    let policy = config.default_intention_policy;
    policy.map_or(DefaultPolicy::Implied(!is_default_deny), |policy| {
        DefaultPolicy::Explicit(policy.is_allow())
    })
}
