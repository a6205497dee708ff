//! The plan of an API gateway, which serves the `http-route` and `tcp-route` entries that attach to
//! its listeners, and calls their backends under its own identity.
//!
//! The listeners of the config entry that share a port become one listener with one filter chain.
//! A problem with that port's TLS closes it, whereas a problem with a rule fails only its requests.

mod backends;
mod hosts;
mod router;
mod rule;
mod tls;

use std::collections::{BTreeMap, BTreeSet};

use model::{
    Str,
    config_entry::{
        ApiGateway, ApiGatewayListener, Entries, EntryKind, HttpRoute,
        permissions::required_to_read,
    },
    error_phrase::NEEDS_MESH_PERMISSION,
    mesh::config_graph::{GatewayRoute, RouteChecker, RouteVerdict, gateway_routes},
};

use self::{backends::Backends, hosts::Hosts};
use super::{
    builder::Builder,
    gateway::{self, Bind},
    names,
    proxy_ref::LocalProxy,
};
use crate::{
    builtin::API_GATEWAY,
    plan::{Direction, FilterChain, Forwarding, Protocol},
    request::route_problem,
    sidecar::HostPort,
};

/// A route, and `true` if it is accepted.
type CheckedRoute<'e> = (GatewayRoute<'e>, bool);

/// Returns the reasons that matches of a route cannot be evaluated, by the index of their rule.
pub fn invalid_matches(route: &HttpRoute) -> Vec<(usize, String)> {
    let problems = route.rules.iter().enumerate().filter_map(|(index, settings)| {
        Some((index, rule::matches(settings).iter().find_map(route_problem)?))
    });
    problems.collect()
}

pub(super) fn plan(builder: &mut Builder<'_>, proxy: &LocalProxy) {
    // Require permission to read routes, because the plan reveals them, and their header values may
    // be credentials.
    let required = required_to_read(&builder.plan.tenancy, HttpRoute::KIND, &Str::default());
    let missing = builder.reader.missing_permission(&required);
    let reason = format!(
        "the gateway's {NEEDS_MESH_PERMISSION}read; give it the policy builtin/api-gateway"
    );
    add_listeners(builder, proxy, missing.map(|_| reason.as_str()));
}

/// Plans only closed listeners, so that the built-in proxy's HTTP stream carries no private key.
pub(super) fn plan_for_built_in(builder: &mut Builder<'_>, proxy: &LocalProxy) {
    add_listeners(builder, proxy, Some(API_GATEWAY));
}

fn add_listeners(builder: &mut Builder<'_>, proxy: &LocalProxy, closed_reason: Option<&str>) {
    let reader = builder.reader;
    let own = builder.service();
    let Some(entry) = reader.entry_as::<ApiGateway>(&own.tenancy, &own.name) else {
        return builder.warn(format!(
            "the gateway has no listener: write an api-gateway config entry named {:?}",
            own.name
        ));
    };
    let routes = if closed_reason.is_none() { checked_routes(builder, entry) } else { Vec::new() };
    let binds = gateway::binds(builder, &proxy.service);
    let addresses: BTreeSet<Str> = binds.into_iter().map(|bind| bind.address.address).collect();
    let mut backends = Backends::new(builder, &proxy.service);
    let mut ports: BTreeMap<i64, Vec<&ApiGatewayListener>> = BTreeMap::new();
    for listener in entry.listeners.iter() {
        ports.entry(listener.port).or_default().push(listener);
    }
    let mut route_bytes = 0;
    for (port, listeners) in ports {
        // Validation ensures that the listeners of a port have the same protocol and hostname.
        let Some(first) = listeners.first() else { continue };
        let stat_prefix = names::stat_prefix("ingress_upstream_", &port.to_string());
        let tls = match closed_reason {
            Some(reason) => Err(reason.to_owned()),
            None => tls::of_port(builder, &listeners),
        };
        let planned = tls.and_then(|tls| {
            let forwarding = if Protocol::from(&first.protocol).is_http() {
                http(builder, &mut backends, first, &routes, &mut route_bytes)
            } else {
                tcp(builder, &mut backends, &listeners, &routes)
            };
            Ok(FilterChain { tls, ..FilterChain::plaintext(stat_prefix.clone(), forwarding?) })
        });
        let chain = planned.unwrap_or_else(|reason| {
            FilterChain::plaintext(stat_prefix, Forwarding::Closed { reason })
        });
        let port = u16::try_from(port).unwrap_or(0);
        for address in addresses.iter().cloned() {
            let name = first.protocol.as_str().into();
            let bind = Bind { name, address: HostPort { address, port } };
            let chains = vec![chain.clone()];
            gateway::add_listener(builder, &proxy.service, bind, Direction::Outbound, chains);
        }
    }
}

/// Returns the gateway's routes, oldest first, and warns of those that are not served.
fn checked_routes<'r>(builder: &mut Builder<'r>, entry: &'r ApiGateway) -> Vec<CheckedRoute<'r>> {
    let reader = builder.reader;
    let mut checker = RouteChecker::new(reader);
    let mut routes = gateway_routes(reader, entry);
    routes.sort_by_key(|route| HttpRoute::of(route.entry).map(|it| it.create_index));
    let check = |route: GatewayRoute<'r>| {
        // If the leader has yet to store a verdict on the route, check the route here, so that it
        // keeps serving traffic meanwhile.
        let verdict = match RouteVerdict::stored(route.entry) {
            None | Some(RouteVerdict::Pending { .. }) => checker.check(route.entry),
            Some(verdict) => verdict,
        };
        let subject = format!("{} {:?} is not served", route.entry.kind(), route.id.to_string());
        if let RouteVerdict::Rejected { message, .. } = &verdict {
            builder.warn(format!("{subject}: {message}"));
        } else if route.listeners.is_empty() {
            builder.warn(format!(
                "{subject}: no listener has its SectionName, its protocol and one of its Hostnames"
            ));
        }
        (route, verdict.is_accepted())
    };
    routes.into_iter().map(check).collect()
}

fn http(
    builder: &mut Builder<'_>,
    backends: &mut Backends,
    listener: &ApiGatewayListener,
    routes: &[CheckedRoute<'_>],
    route_bytes: &mut usize,
) -> Result<Forwarding, String> {
    let mut hosts = Hosts::new(listener, *route_bytes);
    // A route that is not accepted keeps its rules, so that their requests reach no other route.
    for (route, _) in routes {
        hosts.add(builder, backends, route)?;
    }
    *route_bytes = hosts.bytes;
    Ok(Forwarding::Http(Box::new(hosts.into_http(builder))))
}

fn tcp(
    builder: &mut Builder<'_>,
    backends: &mut Backends,
    listeners: &[&ApiGatewayListener],
    routes: &[CheckedRoute<'_>],
) -> Result<Forwarding, String> {
    if listeners.iter().any(|listener| listener.jwt_requirements().next().is_some()) {
        return Err(
            "a TCP listener cannot verify JWTs; use the protocol http, or remove JWT".into()
        );
    }
    let mut attached = routes.iter().filter(|(route, is_accepted)| {
        *is_accepted && route.listeners.iter().any(|listener| listeners.contains(listener))
    });
    let Some((route, _)) = attached.next() else {
        return Err("it has no route; write a tcp-route that names it in Parents".into());
    };
    if let Some((other, _)) = attached.next() {
        return Err(format!(
            "the tcp-routes {:?} and {:?} both attach to it; remove one",
            route.id.to_string(),
            other.id.to_string()
        ));
    }
    let targets = route.services.iter().map(|id| backends.tcp(builder, id)).collect();
    Ok(builder.forwarding(Protocol::Tcp, &Str::default(), targets))
}
