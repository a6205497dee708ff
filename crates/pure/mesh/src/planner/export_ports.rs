//! The filter chains for the named ports of an HTTP export, at which a mesh gateway terminates TLS.
//!
//! A port's chain goes straight to the exported service. The exporter's routing rules may keep a
//! peer away from some instances or paths, so a port is closed if it would lead around them.

use std::{cmp::Reverse, collections::BTreeMap};

use model::{
    Scope, Str,
    config_entry::{HeaderModifiers, HttpRouteMatch},
    mesh::{
        discovery_chain::ServiceId,
        port::{self, MAX_PORTS},
    },
};
use state::{Reader, exports::older_gateway};

use super::{
    builder::Builder,
    clusters::UpstreamOptions,
    gateway,
    named_ports::LocalPort,
    names,
    protections::{UPGRADE_PROXY, unsupported},
};
use crate::plan::{
    Discovery, EndpointsQuery, FilterChain, Forwarding, Http, Identity, Plan, Route,
    WeightedCluster, local_end,
};

/// Maximum number of port chains for one export and peer. It leaves capacity for an old and a new
/// list during a deployment.
const MAX_CHAINS: usize = 2 * MAX_PORTS;

/// Start of the statistics prefix of an export's chains.
pub(super) const STAT_PREFIX: &str = "mesh_gateway_local_peered.";

/// Adds the clusters of an export's ports, and returns their chains, which still lack a peer's
/// server name, TLS and limits. `default` is the export's forwarding for callers that name no port.
pub(super) fn add(
    builder: &mut Builder<'_>,
    id: &ServiceId,
    identity: &Identity,
    default: &mut Forwarding,
) -> Vec<FilterChain> {
    let Forwarding::Http(http) = &*default else { return Vec::new() };
    let ports = listed_ports(builder.reader, id);
    if ports.is_empty() {
        return Vec::new();
    }
    if !builder.supports_named_ports {
        // The earlier built-in gateway fails a handshake that offers only a port's protocols. Envoy
        // would serve the default port instead, which is safe only while peers are offered none.
        let reason = unsupported(&format!("the named ports of export {id}"), UPGRADE_PROXY);
        if builder.is_built_in || older_gateway(builder.reader, &id.tenancy.partition).is_some() {
            builder.warn(reason);
        } else {
            *default = Forwarding::Closed { reason };
        }
        return Vec::new();
    }
    let ServiceId { tenancy, name } = id;
    let routes = reachable_routes(http);
    let plan = &builder.plan;
    let reaches_service =
        routes.iter().flat_map(|route| &route.clusters).any(|to| is_whole_service(plan, id, to));
    let is_transparent = routes.iter().all(|route| forwards_unchanged(plan, id, route));
    let options = UpstreamOptions { limits: gateway::limits(builder), ..Default::default() };
    let mut chains = Vec::new();
    for (port, is_default) in ports {
        let forwarding = if reaches_service && (is_transparent || !is_default) {
            let target = LocalPort { tenancy, name, port: &port, protocol: http.protocol };
            let route = builder.add_port_route(identity, &target, "exported~", &options);
            let route_name = Str::from(format!("{}?port={port}", http.route_name));
            let own = Http::new(http.protocol, route_name.clone(), route_name, vec![route]);
            let Http { route_name, virtual_hosts, .. } = own;
            Forwarding::Http(Box::new(Http { route_name, virtual_hosts, ..Http::clone(http) }))
        } else {
            let fix = if reaches_service {
                "peers must call the default port without its name"
            } else {
                "let a route lead to all of its instances"
            };
            let reason = format!(
                "port {port} of export {id} is not forwarded, because it would bypass the \
                 export's routing rules; {fix}"
            );
            builder.warn(reason.clone());
            Forwarding::Closed { reason }
        };
        let stat_name = names::with_port(name, &port);
        let prefix = gateway::stat_prefix(builder, STAT_PREFIX, tenancy, &stat_name);
        builder.count_calls(|it| &mut it.chains, &prefix, local_end(tenancy, name));
        builder.count_port(&prefix, &port);
        chains.push(FilterChain { port: Some(port), ..FilterChain::plaintext(prefix, forwarding) });
    }
    chains
}

/// Returns the ports that any sidecar of the service lists, each with `true` if it is a default.
///
/// Peers are offered only the ports that all sidecars list, but learn of a change later than the
/// gateway. ACLs do not filter the result: without any port chain, Envoy serves the default port
/// to a caller that names another.
fn listed_ports(reader: &Reader<'_>, ServiceId { tenancy, name }: &ServiceId) -> Vec<(Str, bool)> {
    let scope = Scope::local(&tenancy.partition);
    // This read records the dependency.
    let mut sidecars = reader.mesh_registrations(&scope, &tenancy.namespace, name);
    if reader.filtered_by_acls() {
        sidecars = Reader::new(reader.store()).mesh_registrations(&scope, &tenancy.namespace, name);
    }
    let mut found = BTreeMap::<Str, (usize, bool)>::new();
    for proxy in sidecars.iter().map(|sidecar| &sidecar.service.proxy) {
        for listed in proxy.local_service_ports.iter().filter(|it| port::is_valid_name(&it.name)) {
            let (count, is_default) =
                found.entry(listed.name.to_ascii_lowercase().into()).or_default();
            *count += 1;
            *is_default |= listed.default || listed.port == proxy.local_service_port;
        }
    }
    // Keep the most common ports, which include all that peers are offered.
    let mut ports = Vec::from_iter(found);
    ports.sort_by_key(|(_, (count, _))| Reverse(*count));
    ports.truncate(MAX_CHAINS);
    ports.sort();
    ports.into_iter().map(|(port, (_, is_default))| (port, is_default)).collect()
}

/// Returns the routes up to the first that matches every request.
fn reachable_routes(http: &Http) -> &[Route] {
    let routes = http.virtual_hosts.first().map_or(&[][..], |host| &host.routes[..]);
    let matches_all = |route: &Route| {
        let HttpRouteMatch { path_exact, path_prefix, path_regex, .. } = &route.matching;
        let HttpRouteMatch { header, query_param, methods, .. } = &route.matching;
        path_exact.is_empty()
            && matches!(&**path_prefix, "" | "/")
            && matches!(&**path_regex, "" | ".*" | "/.*")
            && header.is_empty()
            && query_param.is_empty()
            && methods.is_empty()
    };
    routes.split_inclusive(matches_all).next().unwrap_or_default()
}

/// Returns `true` if calls to `to` may reach any instance of the service without a failover.
fn is_whole_service(plan: &Plan, id: &ServiceId, to: &WeightedCluster) -> bool {
    let discovery = |name: &Str| plan.clusters.get(name).map(|cluster| &cluster.discovery);
    let primary = match discovery(&to.cluster) {
        Some(Discovery::Failover(members)) => members.first().and_then(discovery),
        other => other,
    };
    matches!(
        primary,
        Some(Discovery::Query(EndpointsQuery::Connect { namespace, name, filter, .. }))
            if *namespace == id.tenancy.namespace && name.matches(&id.name) && filter.is_empty()
    )
}

/// Returns `true` if the route's requests can reach the service, and their responses the peer, as
/// they were sent.
fn forwards_unchanged(plan: &Plan, id: &ServiceId, route: &Route) -> bool {
    let none = HeaderModifiers::default();
    let is_unchanged = |headers: [&HeaderModifiers; 2]| headers == [&none; 2];
    route.prefix_rewrite.is_empty()
        && is_unchanged([&route.request_headers, &route.response_headers])
        && route.clusters.iter().any(|to| {
            is_whole_service(plan, id, to)
                && is_unchanged([&to.request_headers, &to.response_headers])
        })
}
