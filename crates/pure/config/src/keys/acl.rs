//! ACL keys.

use crate::key::Kind::{Blocks, Bool, Duration, Secret, String};
use crate::key::{Key, key};

/// Reason why policies and roles have no cache time of their own.
const CACHED_WITH_TOKEN_REASON: &str =
    "a client agent caches policies and roles with their token, for `acl.token_ttl`";

pub(super) const KEYS: &[Key] = &[
    key("acl.enabled", Bool, "Enables ACLs.").default("false"),
    key(
        "acl.default_policy",
        String,
        "Action for requests that match no ACL rule: `allow` or `deny`.",
    )
    .default("allow"),
    key(
        "acl.down_policy",
        String,
        "Behavior of a client agent that cannot reach a server to resolve a token: `allow`, \
         `deny`, `extend-cache` or `async-cache`.",
    )
    .default("extend-cache"),
    key("acl.enable_key_list_policy", Bool, "Requires the `list` permission to list KV keys."),
    key(
        "acl.enable_token_persistence",
        Bool,
        "Persists agent tokens set through the API across restarts.",
    ),
    key("acl.enable_token_replication", Bool, "Replicates tokens from the primary datacenter.")
        .unimplemented("ACL replication; create the tokens in each peered cluster"),
    key(
        "acl.enforce_export_permission",
        Bool,
        "On servers, makes writing or deleting a `multicluster.v2.ExportedServices` resource also \
         require `mesh:write`.",
    )
    .default("true"),
    key(
        "acl.enforce_host_node",
        Bool,
        "On servers, lets the ACL tokens of a joined host register and deregister only on its own \
         node.",
    )
    .default("true"),
    key(
        "acl.enforce_mesh_gateway_permission",
        Bool,
        "On servers, uses a mesh gateway only if it was registered with `mesh:write`, or its proxy \
         has `mesh:read`.",
    )
    .default("true"),
    key(
        "acl.enforce_name_spelling",
        Bool,
        "On servers, makes a write to a service or node also require permission on stored names \
         that differ only in letter case.",
    )
    .default("true"),
    key(
        "acl.infer_tenancy",
        Bool,
        "On servers, lets a token supply the partition and namespace that a request omits even if \
         `acl.default_policy` is `allow`. On a client agent, rejects such a request if no server \
         has resolved its token.",
    ),
    key("acl.policy_ttl", Duration, "Time to cache ACL policies.")
        .default("30s")
        .no_op(CACHED_WITH_TOKEN_REASON),
    key("acl.role_ttl", Duration, "Time to cache ACL roles.").no_op(CACHED_WITH_TOKEN_REASON),
    key("acl.token_ttl", Duration, "Time for which a client agent caches a token's permissions.")
        .default("30s"),
    key(
        "acl.disabled_ttl",
        Duration,
        "Obsolete; accepted because Consul's test harness may set it.",
    )
    .ignored(),
    key(
        "acl.tokens.initial_management",
        Secret,
        "Secret ID of the initial management token, which is created when a server becomes the \
         leader.",
    ),
    key("acl.tokens.default", Secret, "Token used for requests that do not provide one.")
        .reloadable(),
    key(
        "acl.tokens.agent",
        Secret,
        "Token used for the agent's internal operations; needs `node:write` on its node. A single \
         server does not need it.",
    )
    .reloadable(),
    key(
        "acl.tokens.agent_recovery",
        Secret,
        "Token that grants access to this agent when the servers are unreachable.",
    )
    .reloadable(),
    key(
        "acl.tokens.replication",
        Secret,
        "Token used to replicate data from the primary datacenter.",
    )
    .reloadable()
    .unimplemented("ACL replication; create the tokens in each peered cluster"),
    key(
        "acl.tokens.config_file_service_registration",
        Secret,
        "Token used to register services and checks defined in configuration files.",
    )
    .reloadable(),
    key("acl.tokens.dns", Secret, "Token used for DNS queries.").reloadable(),
    key("acl.tokens.managed_service_provider", Blocks, "Tokens of a managed service provider.")
        .enterprise("acl.tokens.managed_service_provider"),
    key(
        "acl.msp_disable_bootstrap",
        Bool,
        "Disables ACL bootstrapping by a managed service provider.",
    )
    .enterprise("acl.msp_disable_bootstrap"),
];
