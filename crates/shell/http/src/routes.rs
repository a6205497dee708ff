//! The route table. Handlers translate requests into queries, commands and operations, and their
//! results into JSON.

pub(crate) mod acl;
mod agent;
mod agent_ca;
mod agent_checks;
mod agent_health;
mod agent_metrics;
mod agent_monitor;
mod agent_services;
mod authorize;
mod autopilot;
mod ca;
pub(crate) mod catalog;
mod changes;
mod cluster_login;
mod config;
mod config_history;
mod coordinate;
mod cutover;
pub(crate) mod debug;
mod discovery_chain;
mod event;
mod exports;
mod federation;
pub(crate) mod gateways;
mod health;
mod import_quota;
mod intention_names;
mod intention_writes;
mod intentions;
mod join;
mod keyring;
mod kv;
mod leaf;
mod membership;
mod metrics_proxy;
pub(crate) mod operator;
mod own_host;
mod peering;
mod peering_diagnostics;
mod peering_group;
mod peering_terms;
mod plan;
mod prepared_query;
mod preview;
mod proxy_config;
pub(crate) mod query_counters;
mod removal;
mod rollback;
pub(crate) mod root;
mod service_exports;
mod session;
mod snapshot;
mod status;
mod tenancy;
mod token_rotation;
mod traffic;
mod troubleshoot_call;
mod txn;
mod ui;
mod ui_rows;
pub(crate) mod ui_topology;
mod virtual_addresses;

use std::sync::LazyLock;

use crate::endpoint::{BodyType, Endpoint, RouteMatch, RouteTable};

/// All endpoints, indexed by path.
pub(crate) static ROUTE_TABLE: LazyLock<RouteTable> = LazyLock::new(|| RouteTable::new(ENDPOINTS));

/// Defines an endpoint with its handler: `endpoint!("/v1/path", [GET, PUT], handler)`.
macro_rules! endpoint {
    ($path:literal, [$($method:ident),+], $handler:path) => {
        Endpoint {
            path: $path,
            methods: &[$(stringify!($method)),+],
            body_type: BodyType::Object,
            skips_token_check: false,
            handler: |call| Box::pin($handler(call)),
        }
    };
}

/// Defines an endpoint that skips the up-front token check.
macro_rules! open {
    ($($endpoint:tt)+) => {
        Endpoint { skips_token_check: true, ..endpoint!($($endpoint)+) }
    };
}

/// Returns the path and methods of every endpoint, for generating the Consul compatibility
/// documentation.
pub fn endpoints() -> impl Iterator<Item = (&'static str, &'static [&'static str])> {
    ENDPOINTS.iter().map(|endpoint| (endpoint.path, endpoint.methods))
}

/// Returns the path of the endpoint that serves a request path. Use the result for grouping
/// requests, because raw paths may contain secrets and have too many distinct values.
pub(crate) fn endpoint_path(path: &str) -> &'static str {
    match ROUTE_TABLE.find(path) {
        RouteMatch::Endpoint(endpoint, _) => endpoint.path,
        RouteMatch::MissingSlash(path) => path,
        RouteMatch::NotFound => "(unknown path)",
    }
}

/// All endpoints of the HTTP API.
pub(crate) const ENDPOINTS: &[Endpoint] = &[
    open!("/", [GET, HEAD], root::redirect_to_ui),
    // ACL endpoints
    open!("/v1/acl/bootstrap", [PUT], acl::bootstrap),
    open!("/v1/acl/login", [POST], acl::log_in),
    open!("/v1/acl/logout", [POST], acl::log_out),
    open!("/v1/acl/oidc/auth-url", [POST], acl::oidc_auth_url),
    open!("/v1/acl/oidc/callback", [POST], acl::oidc_callback),
    open!("/v1/acl/replication", [GET], acl::replication_status),
    endpoint!("/v1/acl/policies", [GET], acl::list_policies),
    endpoint!("/v1/acl/policy", [PUT], acl::create_policy),
    endpoint!("/v1/acl/policy/", [GET, PUT, DELETE], acl::policy),
    endpoint!("/v1/acl/policy/name/", [GET], acl::policy_by_name),
    endpoint!("/v1/acl/roles", [GET], acl::list_roles),
    endpoint!("/v1/acl/role", [PUT], acl::create_role),
    endpoint!("/v1/acl/role/name/", [GET], acl::role_by_name),
    endpoint!("/v1/acl/role/", [GET, PUT, DELETE], acl::role),
    endpoint!("/v1/acl/binding-rules", [GET], acl::list_binding_rules),
    endpoint!("/v1/acl/binding-rule", [PUT], acl::create_binding_rule),
    endpoint!("/v1/acl/binding-rule/", [GET, PUT, DELETE], acl::binding_rule),
    endpoint!("/v1/acl/auth-methods", [GET], acl::list_auth_methods),
    endpoint!("/v1/acl/auth-method", [PUT], acl::create_auth_method),
    endpoint!("/v1/acl/auth-method/", [GET, PUT, DELETE], acl::auth_method),
    endpoint!("/v1/acl/tokens", [GET], acl::list_tokens),
    endpoint!("/v1/acl/token", [PUT], acl::create_token),
    open!("/v1/acl/token/self", [GET], acl::self_token),
    endpoint!("/v1/acl/token/", [GET, PUT, DELETE], acl::token),
    endpoint!("/v1/acl/templated-policies", [GET], acl::list_templates),
    endpoint!("/v1/acl/templated-policy/name/", [GET], acl::get_template),
    endpoint!("/v1/acl/templated-policy/preview/", [POST], acl::preview),
    endpoint!("/v1/internal/acl/authorize", [POST], acl::authorize),
    endpoint!("/v1/agent/token/", [PUT], agent::set_token),
    // Agent endpoints
    endpoint!("/v1/agent/self", [GET], agent::agent_self),
    endpoint!("/v1/agent/host", [GET], agent::host_info),
    open!("/v1/agent/version", [GET], agent::version),
    endpoint!("/v1/agent/maintenance", [PUT], agent::maintenance),
    endpoint!("/v1/agent/reload", [PUT], agent::reload),
    endpoint!("/v1/agent/join/", [PUT], membership::join),
    endpoint!("/v1/agent/leave", [PUT], membership::leave),
    endpoint!("/v1/agent/force-leave/", [PUT], membership::force_leave),
    endpoint!("/v1/agent/members", [GET], membership::members),
    endpoint!("/v1/agent/monitor", [GET], agent_monitor::monitor),
    endpoint!("/v1/agent/metrics", [GET], agent_metrics::metrics),
    endpoint!("/v1/agent/metrics/stream", [GET], agent_metrics::stream),
    endpoint!("/v1/agent/services", [GET], agent_services::list),
    endpoint!("/v1/agent/service/", [GET], agent_services::get),
    endpoint!("/v1/agent/service/register", [PUT], agent_services::register),
    endpoint!("/v1/agent/service/deregister/", [PUT], agent_services::deregister),
    endpoint!("/v1/agent/service/maintenance/", [PUT], agent_services::maintenance),
    endpoint!("/v1/agent/health/service/id/", [GET], agent_health::by_id),
    endpoint!("/v1/agent/health/service/name/", [GET], agent_health::by_name),
    endpoint!("/v1/agent/checks", [GET], agent_checks::list),
    endpoint!("/v1/agent/check/register", [PUT], agent_checks::register),
    endpoint!("/v1/agent/check/deregister/", [PUT], agent_checks::deregister),
    endpoint!("/v1/agent/check/pass/", [PUT], agent_checks::pass),
    endpoint!("/v1/agent/check/warn/", [PUT], agent_checks::warn),
    endpoint!("/v1/agent/check/fail/", [PUT], agent_checks::fail),
    endpoint!("/v1/agent/check/update/", [PUT], agent_checks::update),
    open!("/v1/agent/connect/authorize", [POST], authorize::authorize),
    open!("/v1/agent/connect/ca/roots", [GET], ca::agent_roots),
    endpoint!("/v1/agent/connect/ca/leaf/", [GET], leaf::leaf),
    endpoint!("/v1/agent/connect/plan", [POST], plan::get_unregistered_plan),
    endpoint!("/v1/agent/connect/plan/", [GET], plan::get_registered_plan),
    endpoint!("/v1/agent/connect/proxy-config", [POST], proxy_config::stream_unregistered),
    endpoint!("/v1/agent/connect/proxy-config/", [GET], proxy_config::stream_registered),
    endpoint!("/v1/agent/connect/proxy-status/", [GET], proxy_config::status),
    endpoint!("/v1/agent/troubleshoot/call", [GET, PUT], troubleshoot_call::trace),
    endpoint!("/v1/agent/connect/proxy-upstreams/", [GET], proxy_config::upstreams),
    endpoint!("/v1/agent/connect/proxy-ack/", [PUT], proxy_config::acknowledge),
    endpoint!("/v1/agent/connect/proxy-traffic/", [PUT], proxy_config::record_traffic),
    endpoint!("/v1/agent/connect/proxy-tunnels/", [PUT], proxy_config::record_tunnels),
    endpoint!("/v1/agent/connect/xds-credential/", [GET], proxy_config::xds_credential),
    endpoint!("/v1/connect/proxy-status", [GET], proxy_config::list),
    endpoint!("/v1/connect/traffic", [GET], traffic::list),
    // Catalog, config entry and health endpoints
    endpoint!("/v1/catalog/register", [PUT], catalog::register),
    endpoint!("/v1/catalog/deregister", [PUT], catalog::deregister),
    open!("/v1/catalog/datacenters", [GET], catalog::datacenters),
    endpoint!("/v1/catalog/nodes", [GET], catalog::nodes),
    endpoint!("/v1/catalog/services", [GET], catalog::services),
    endpoint!("/v1/catalog/service/", [GET], catalog::service),
    endpoint!("/v1/catalog/connect/", [GET], catalog::connect),
    endpoint!("/v1/catalog/node/", [GET], catalog::node),
    endpoint!("/v1/catalog/node-services/", [GET], catalog::node_services),
    endpoint!("/v1/catalog/gateway-services/", [GET], gateways::services),
    endpoint!("/v1/config", [PUT], config::put),
    endpoint!("/v1/config/", [GET, DELETE], config::entry),
    endpoint!("/v1/config-history/", [GET, DELETE], config_history::entry),
    endpoint!("/v1/preview", [POST], preview::preview),
    endpoint!("/v1/discovery-chain/", [GET, POST], discovery_chain::chain),
    endpoint!("/v1/exported-services", [GET], exports::list_exported),
    endpoint!("/v1/imported-services", [GET], exports::list_imported),
    endpoint!("/api/multicluster/v2/exportedservices", [GET], service_exports::list),
    endpoint!(
        "/api/multicluster/v2/exportedservices/",
        [GET, PUT, DELETE],
        service_exports::by_name
    ),
    endpoint!("/v1/internal/ui/exported-services", [GET], exports::list_exported_to_peer),
    endpoint!("/v1/health/node/", [GET], health::node),
    endpoint!("/v1/health/checks/", [GET], health::checks),
    endpoint!("/v1/health/state/", [GET], health::state),
    endpoint!("/v1/health/service/", [GET], health::service),
    endpoint!("/v1/health/connect/", [GET], health::connect),
    endpoint!("/v1/health/ingress/", [GET], health::ingress),
    endpoint!("/v1/internal/service-virtual-ip", [PUT], virtual_addresses::assign),
    endpoint!("/v1/internal/federation-states", [GET], federation::list),
    endpoint!("/v1/internal/federation-states/mesh-gateways", [GET], federation::gateways),
    endpoint!("/v1/internal/federation-state/", [GET], federation::get),
    // Service mesh endpoints
    open!("/v1/connect/ca/roots", [GET], ca::roots),
    endpoint!("/v1/connect/ca/configuration", [GET, PUT], ca::configuration),
    endpoint!("/v1/connect/intentions", [GET, POST], intentions::list_or_create),
    endpoint!("/v1/connect/intentions/", [GET, PUT, DELETE], intention_writes::by_id),
    endpoint!(
        "/v1/connect/intentions/exact",
        [GET, PUT, DELETE],
        intention_writes::by_source_and_destination
    ),
    endpoint!("/v1/connect/intentions/match", [GET], intentions::match_intentions),
    endpoint!("/v1/connect/intentions/check", [GET], intentions::check),
    // Tenancy, peering, KV, sessions, prepared queries, coordinates, UI and operator endpoints
    endpoint!("/v1/partition", [PUT], tenancy::create_partition),
    endpoint!("/v1/partition/", [GET, PUT, DELETE], tenancy::partition),
    endpoint!("/v1/partitions", [GET], tenancy::list_partitions),
    endpoint!("/v1/namespace", [PUT], tenancy::create_namespace),
    endpoint!("/v1/namespace/", [GET, PUT, DELETE], tenancy::namespace),
    endpoint!("/v1/namespaces", [GET], tenancy::list_namespaces),
    endpoint!("/v1/peering/token", [POST], peering::generate_token),
    endpoint!("/v1/peering/establish", [POST], peering::establish),
    endpoint!("/v1/peering/", [GET, DELETE], peering::get_or_delete),
    endpoint!("/v1/peering/doctor/", [GET], peering_diagnostics::diagnose),
    endpoint!("/v1/peering/retry/", [PUT], peering_diagnostics::retry),
    endpoint!("/v1/peerings", [GET], peering::list),
    endpoint!("/v1/peerings/", [GET], peering::list),
    Endpoint { body_type: BodyType::Value, ..endpoint!("/v1/kv/", [GET, PUT, DELETE], kv::key) },
    endpoint!("/v1/session/create", [PUT], session::create),
    endpoint!("/v1/session/destroy/", [PUT], session::destroy),
    endpoint!("/v1/session/renew/", [PUT], session::renew),
    endpoint!("/v1/session/info/", [GET], session::info),
    endpoint!("/v1/session/node/", [GET], session::by_node),
    endpoint!("/v1/session/list", [GET], session::list),
    endpoint!("/v1/query", [GET, POST], prepared_query::list_or_create),
    open!("/v1/query/", [GET, PUT, DELETE], prepared_query::by_id_or_name),
    open!("/v1/coordinate/datacenters", [GET], coordinate::datacenters),
    endpoint!("/v1/coordinate/nodes", [GET], coordinate::nodes),
    endpoint!("/v1/coordinate/node/", [GET], coordinate::node),
    endpoint!("/v1/coordinate/update", [PUT], coordinate::update),
    Endpoint { body_type: BodyType::Transaction, ..endpoint!("/v1/txn", [PUT], txn::transact) },
    Endpoint {
        body_type: BodyType::Archive,
        ..endpoint!("/v1/snapshot", [GET, PUT], snapshot::save_or_restore)
    },
    Endpoint {
        body_type: BodyType::Archive,
        ..endpoint!("/v1/snapshot/dry-run", [PUT], snapshot::dry_run)
    },
    open!("/v1/status/leader", [GET], status::leader),
    open!("/v1/status/peers", [GET], status::peers),
    endpoint!("/v1/internal/ui/services", [GET], ui::services),
    endpoint!("/v1/internal/ui/nodes", [GET], ui::nodes),
    endpoint!("/v1/internal/ui/node/", [GET], ui::node),
    endpoint!("/v1/internal/ui/catalog-overview", [GET], ui::catalog_overview),
    endpoint!("/v1/internal/ui/gateway-services-nodes/", [GET], gateways::service_rows),
    endpoint!("/v1/internal/ui/gateway-intentions/", [GET], gateways::intentions),
    open!("/v1/internal/ui/metrics-proxy/", [GET], metrics_proxy::proxy_metrics),
    endpoint!("/v1/internal/ui/service-topology/", [GET], ui_topology::service),
    open!("/v1/operator/migration", [GET], cutover::status),
    open!("/v1/operator/migration/prepare", [PUT], cutover::prepare),
    open!("/v1/operator/migration/rollback", [GET, PUT, DELETE], rollback::handle),
    open!("/v1/operator/doctor", [GET], operator::doctor),
    endpoint!("/v1/operator/agent-ca", [GET], agent_ca::status),
    endpoint!("/v1/operator/agent-ca/rotate", [PUT], agent_ca::rotate),
    endpoint!("/v1/operator/usage", [GET], operator::usage),
    endpoint!("/v1/operator/raft/approve-peer", [POST], operator::approve_peer),
    endpoint!("/v1/operator/raft/compare", [PUT], operator::compare_state),
    endpoint!("/v1/operator/raft/configuration", [GET], operator::raft_configuration),
    endpoint!("/v1/operator/raft/peer", [DELETE], operator::remove_peer),
    endpoint!("/v1/operator/raft/transfer-leader", [POST], operator::transfer_leader),
    endpoint!("/v1/operator/autopilot/configuration", [GET, PUT], autopilot::configuration),
    endpoint!("/v1/operator/autopilot/health", [GET], autopilot::health),
    endpoint!("/v1/operator/autopilot/state", [GET], autopilot::state),
    endpoint!("/v1/operator/changes", [GET], changes::list),
    endpoint!("/v1/operator/import-quota", [GET, PUT], import_quota::configuration),
    endpoint!("/v1/operator/peering-group/", [GET, PUT, DELETE], peering_group::handle),
    endpoint!("/v1/operator/peering-terms", [GET], peering_terms::list),
    endpoint!("/v1/operator/peering-terms/", [GET, PUT, PATCH, DELETE], peering_terms::handle),
    endpoint!("/v1/operator/keyring", [GET, POST, PUT, DELETE], keyring::keyring),
    // Join tokens and joined hosts
    endpoint!("/v1/cluster/join-token", [PUT], join::create_token),
    endpoint!("/v1/cluster/token-rotation/", [GET, PUT], token_rotation::rotate),
    endpoint!("/v1/cluster/join-token/", [DELETE], join::revoke_token),
    endpoint!("/v1/cluster/join-tokens", [GET], join::list_tokens),
    endpoint!("/v1/cluster/hosts", [GET], join::list_hosts),
    endpoint!("/v1/cluster/removal/", [GET], removal::report),
    open!("/v1/cluster/login", [PUT], cluster_login::log_in),
    endpoint!("/v1/cluster/host/", [PUT, DELETE], join::host),
    endpoint!("/v1/cluster/own-host/service/", [PUT, DELETE], own_host::service),
    endpoint!("/v1/cluster/own-host/leave", [PUT], own_host::leave),
    // User event endpoints
    endpoint!("/v1/event/fire/", [PUT], event::fire),
    endpoint!("/v1/event/list", [GET], event::list),
    // Profiling endpoints
    open!("/debug/pprof/", [GET, POST], debug::profile),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn permission_table_covers_every_endpoint() {
        let table = include_str!("../tests/data/rights.txt");
        let lines: Vec<&str> =
            table.lines().filter(|line| !line.starts_with("    first: ")).collect();
        // A request without expected outcomes is only setup, and does not count as coverage.
        let rows =
            lines.windows(2).filter(|pair| !pair[0].starts_with(' ') && pair[1].starts_with(' '));
        let covered: BTreeSet<(&str, &str)> = rows
            .map(|pair| pair[0])
            .filter_map(|row| {
                let (method, rest) = row.split_once(' ')?;
                match ROUTE_TABLE.find(rest.split(['?', ' ']).next()?) {
                    RouteMatch::Endpoint(endpoint, _) => Some((method, endpoint.path)),
                    _ => None,
                }
            })
            .collect();
        for endpoint in ENDPOINTS {
            for method in endpoint.methods.iter().filter(|method| **method != "HEAD") {
                let row = (*method, endpoint.path);
                assert!(covered.contains(&row), "tests/data/rights.txt has no row for {row:?}");
            }
        }
    }
}
