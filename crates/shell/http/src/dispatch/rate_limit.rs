//! Maps requests to the Consul RPC names under which they count against `limits.request_limits`.

use agent::{RateLimited, Rpc};
use http::{Method, StatusCode};

use crate::{api::HttpApi, endpoint::Endpoint, error::HttpError};

/// Path prefixes that bypass the up-front rate limit: agent-local endpoints, and endpoints that an
/// operator needs during an overload. Transactions are counted later, once the body shows whether
/// the transaction writes.
const EXEMPT_PREFIXES: [&str; 8] = [
    "/debug/",
    "/v1/agent/",
    "/v1/event/list",
    "/v1/operator/autopilot/",
    "/v1/operator/raft/",
    "/v1/snapshot",
    "/v1/status/",
    "/v1/txn",
];

/// Maps path prefixes (relative to `/v1/`) to Consul RPC names. Each row lists up to three RPCs:
/// for `GET`, for `PUT` and `POST`, and for `DELETE`. If a row lists fewer, its last RPC applies to
/// the remaining methods. The first matching row is used.
#[rustfmt::skip]
const RPCS_BY_PREFIX: &[(&str, &[Rpc])] = {
    use Rpc::{Read as R, Write as W};
    &[
        ("acl/auth-methods", &[R("ACL.AuthMethodList")]),
        ("acl/auth-method", &[R("ACL.AuthMethodRead"), W("ACL.AuthMethodSet"), W("ACL.AuthMethodDelete")]),
        ("acl/binding-rules", &[R("ACL.BindingRuleList")]),
        ("acl/binding-rule", &[R("ACL.BindingRuleRead"), W("ACL.BindingRuleSet"), W("ACL.BindingRuleDelete")]),
        ("acl/bootstrap", &[R("ACL.BootstrapTokens")]),
        ("acl/login", &[W("ACL.Login")]),
        ("acl/logout", &[W("ACL.Logout")]),
        ("acl/oidc/auth-url", &[R("ACL.OIDCAuthURL")]),
        ("acl/oidc/callback", &[W("ACL.OIDCCallback")]),
        ("acl/policies", &[R("ACL.PolicyList")]),
        ("acl/policy", &[R("ACL.PolicyRead"), W("ACL.PolicySet"), W("ACL.PolicyDelete")]),
        ("acl/replication", &[R("ACL.ReplicationStatus")]),
        ("acl/roles", &[R("ACL.RoleList")]),
        ("acl/role", &[R("ACL.RoleRead"), W("ACL.RoleSet"), W("ACL.RoleDelete")]),
        ("acl/templated-polic", &[R("ACL.TemplatedPolicyRead")]),
        ("acl/tokens", &[R("ACL.TokenList")]),
        ("acl/token", &[R("ACL.TokenRead"), W("ACL.TokenSet"), W("ACL.TokenDelete")]),
        ("catalog/connect/", &[R("Catalog.ServiceNodes")]),
        ("catalog/datacenters", &[R("Catalog.ListDatacenters")]),
        ("catalog/deregister", &[W("Catalog.Deregister")]),
        ("catalog/gateway-services/", &[R("Catalog.GatewayServices")]),
        ("catalog/node-services/", &[R("Catalog.NodeServiceList")]),
        ("catalog/node/", &[R("Catalog.NodeServices")]),
        ("catalog/nodes", &[R("Catalog.ListNodes")]),
        ("catalog/register", &[W("Catalog.Register")]),
        ("catalog/service/", &[R("Catalog.ServiceNodes")]),
        ("catalog/services", &[R("Catalog.ListServices")]),
        ("config", &[R("ConfigEntry.Get"), W("ConfigEntry.Apply"), W("ConfigEntry.Delete")]),
        ("connect/ca/configuration", &[R("ConnectCA.ConfigurationGet"), W("ConnectCA.ConfigurationSet")]),
        ("connect/ca/roots", &[R("ConnectCA.Roots")]),
        ("connect/intentions/check", &[R("Intention.Check")]),
        ("connect/intentions/match", &[R("Intention.Match")]),
        ("connect/intentions/", &[R("Intention.Get"), W("Intention.Apply")]),
        ("connect/intentions", &[R("Intention.List"), W("Intention.Apply")]),
        ("coordinate/datacenters", &[R("Coordinate.ListDatacenters")]),
        ("coordinate/node/", &[R("Coordinate.Node")]),
        ("coordinate/nodes", &[R("Coordinate.ListNodes")]),
        ("coordinate/update", &[W("Coordinate.Update")]),
        ("discovery-chain/", &[R("DiscoveryChain.Get")]),
        ("event/fire/", &[W("Internal.EventFire")]),
        ("health/checks/", &[R("Health.ServiceChecks")]),
        ("health/node/", &[R("Health.NodeChecks")]),
        ("health/state/", &[R("Health.ChecksInState")]),
        ("health/", &[R("Health.ServiceNodes")]),
        ("internal/acl/authorize", &[R("ACL.Authorize")]),
        ("internal/ui/node/", &[R("Internal.NodeInfo")]),
        ("internal/ui/nodes", &[R("Internal.NodeDump")]),
        ("internal/ui/services", &[R("Internal.ServiceDump")]),
        ("kv/", &[R("KVS.Get"), W("KVS.Apply")]),
        ("namespaces", &[R("Namespace.List")]),
        ("namespace", &[R("Namespace.Read"), W("Namespace.Write"), W("Namespace.Delete")]),
        ("operator/keyring", &[R("Internal.KeyringOperation")]),
        ("partitions", &[R("Partition.List")]),
        ("partition", &[R("Partition.Read"), W("Partition.Write"), W("Partition.Delete")]),
        ("peering/establish", &[W("Peering.Establish")]),
        ("peering/token", &[W("Peering.GenerateToken")]),
        ("peering/", &[R("Peering.Read"), W("Peering.Write"), W("Peering.Delete")]),
        ("peerings", &[R("Peering.List")]),
        // The CLI previews each write, which must not use up the budget for that write.
        ("preview", &[R("Internal.Preview")]),
        ("query/", &[R("PreparedQuery.Get"), W("PreparedQuery.Apply")]),
        ("query", &[R("PreparedQuery.List"), W("PreparedQuery.Apply")]),
        ("session/info/", &[R("Session.Get")]),
        ("session/list", &[R("Session.List")]),
        ("session/node/", &[R("Session.NodeSessions")]),
        ("session/renew/", &[W("Session.Renew")]),
        ("session/", &[W("Session.Apply")]),
    ]
};

impl HttpApi {
    /// Applies the rate limit, before the token is resolved or the body is read.
    pub(crate) fn check_rate_limit(
        &self,
        endpoint: &Endpoint,
        method: &Method,
        path_suffix: &str,
    ) -> Result<(), HttpError> {
        let limiter = self.agent().rate_limiter();
        if limiter.is_enabled()
            && let Some(rpc) = rpc_for(endpoint.path, method, path_suffix)
        {
            limiter.admit(rpc)?;
        }
        Ok(())
    }
}

/// Returns the RPC that a request counts as, or `None` if it is exempt. An endpoint missing from
/// the table uses its path as the name.
fn rpc_for(path: &'static str, method: &Method, path_suffix: &str) -> Option<Rpc> {
    if path == "/" || EXEMPT_PREFIXES.iter().any(|prefix| path.starts_with(prefix)) {
        return None;
    }
    let (column, fallback) = match *method {
        Method::GET | Method::HEAD => (0, Rpc::Read(path)),
        Method::DELETE => (2, Rpc::Write(path)),
        _ => (1, Rpc::Write(path)),
    };
    if (path, column) == ("/v1/query/", 0) && path_suffix.ends_with("/execute") {
        return Some(Rpc::Read("PreparedQuery.Execute"));
    }
    let relative = path.strip_prefix("/v1/").unwrap_or(path);
    let row = RPCS_BY_PREFIX.iter().find(|(prefix, _)| relative.starts_with(prefix));
    Some(
        row.and_then(|(_, rpcs)| rpcs.get(column).or_else(|| rpcs.last()))
            .copied()
            .unwrap_or(fallback),
    )
}

impl From<RateLimited> for HttpError {
    fn from(error: RateLimited) -> Self {
        let status = match error {
            RateLimited::Read => StatusCode::TOO_MANY_REQUESTS,
            RateLimited::Write => StatusCode::SERVICE_UNAVAILABLE,
        };
        Self::new(status, error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::routes::endpoints;

    #[test]
    fn gets_are_reads_and_other_methods_are_mostly_writes() {
        let mut reads = Vec::new();
        for (path, methods) in endpoints() {
            for method in methods {
                match (*method, rpc_for(path, &method.parse().unwrap(), "")) {
                    ("GET", rpc) => assert!(!matches!(rpc, Some(Rpc::Write(_))), "{path}"),
                    (_, Some(Rpc::Read(_))) => reads.push(path),
                    _ => {}
                }
            }
        }
        reads.sort_unstable();
        reads.dedup();
        let expected = [
            "/v1/acl/bootstrap",
            "/v1/acl/oidc/auth-url",
            "/v1/acl/templated-policy/preview/",
            "/v1/discovery-chain/",
            "/v1/internal/acl/authorize",
            "/v1/operator/keyring",
            "/v1/preview",
        ];
        assert_eq!(reads, expected);
    }

    #[test]
    fn every_row_matches_an_endpoint() {
        let row_of = |path: &str| {
            let relative = path.strip_prefix("/v1/")?;
            RPCS_BY_PREFIX.iter().position(|(prefix, _)| relative.starts_with(prefix))
        };
        for (row, (prefix, _)) in RPCS_BY_PREFIX.iter().enumerate() {
            assert!(endpoints().any(|(path, _)| row_of(path) == Some(row)), "{prefix}");
        }
    }
}
