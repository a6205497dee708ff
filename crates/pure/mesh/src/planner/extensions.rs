//! Adds Envoy extensions to a plan whose listeners are already planned.
//!
//! If an optional extension cannot be applied, the plan gets a warning. If a protective extension
//! cannot be applied, the filter chains that it should protect are closed.

mod scope;
mod selection;

use model::{
    Str,
    catalog::{ConnectProxy, EnvoyExtension, Upstream},
    envoy_extension::{Action, Change, Server, ServerAddress, Traffic},
};

use self::{scope::Scope, selection::Candidate};
use super::{
    builder::Builder,
    upstreams::{Destination, has_virtual_address},
};
use crate::{
    plan::{Cluster, Discovery, Extension, FilterChain, Forwarding, Protocol, ProxyKind},
    sidecar::{ApplicationAddress, HostPort},
};

/// The program that will run the plan, as far as extensions depend on it.
pub(super) struct Runtime<'q> {
    pub(super) is_built_in: bool,
    /// `false` if the proxy's agent would ignore the plan's extensions.
    pub(super) applies_extensions: bool,
    pub(super) envoy_version: Option<&'q str>,
}

/// Adds the proxy's extensions to the plan. `merged` is the `registered` proxy after merging
/// central configuration.
pub(super) fn add(
    builder: &mut Builder<'_>,
    registered: &ConnectProxy,
    merged: &ConnectProxy,
    runtime: &Runtime<'_>,
) {
    if builder.plan.kind == ProxyKind::TerminatingGateway {
        close_linked_services(builder);
    }
    let candidates = selection::candidates(builder, registered, runtime.envoy_version);
    let unavailable = if runtime.is_built_in {
        Some("the built-in proxy has no extensions; use `consul connect envoy`")
    } else if runtime.applies_extensions {
        None
    } else {
        Some("the proxy's agent is too old; upgrade it")
    };
    for Candidate { extension, actions, problem } in &candidates {
        let Some(problem) = problem.as_deref().or(unavailable) else {
            for action in actions {
                apply(builder, merged, extension, action, &candidates);
            }
            continue;
        };
        let mut scopes: Vec<Scope> = actions.iter().map(|it| Scope::of(builder, it)).collect();
        if scopes.is_empty() {
            let both = [Traffic::Inbound, Traffic::Outbound].into_iter();
            scopes.extend(both.filter(|it| extension.may_cover(*it)).map(Scope::all));
        }
        for scope in scopes {
            fail(builder, extension, problem, &scope, &|_| true);
        }
    }
}

fn apply(
    builder: &mut Builder<'_>,
    proxy: &ConnectProxy,
    extension: &EnvoyExtension,
    action: &Action,
    candidates: &[Candidate<'_>],
) {
    let scope = Scope::of(builder, action);
    for (is_http, protocol) in [(true, "HTTP"), (false, "TCP")] {
        if !selection::covers_protocol(candidates, extension, action, is_http) {
            let problem = format!(
                "it cannot filter {protocol} traffic; change its arguments or the Protocol"
            );
            let is_affected =
                |it: &FilterChain| matches!(it.forwarding, Forwarding::Http(_)) == is_http;
            fail(builder, extension, &problem, &scope, &is_affected);
        }
    }
    let resources = scope.resources(&builder.plan, &action.change);
    if resources.is_empty() {
        return;
    }
    let mut change = action.change.clone();
    if let Some(server) = &action.server {
        let is_log = matches!(change, Change::AccessLog(_));
        let local_name = if is_log { "local_access_log" } else { "local_ext_authz" };
        match add_server(builder, proxy, server, local_name) {
            Some(cluster) => change.set_cluster(&cluster),
            None => return fail(builder, extension, "its Service has no route", &scope, &|_| true),
        }
    }
    let name = extension.name.clone();
    let is_protective = extension.is_protective();
    builder.plan.extensions.push(Extension { name, is_protective, resources, change });
}

/// Adds the cluster of an extension's server, and returns its name.
fn add_server(
    builder: &mut Builder<'_>,
    proxy: &ConnectProxy,
    server: &Server,
    local_name: &str,
) -> Option<Str> {
    let (tenancy, name) = match &server.address {
        ServerAddress::Service(tenancy, name) => (tenancy, name),
        ServerAddress::Loopback { host, port } => {
            let address = ApplicationAddress::Tcp(HostPort { address: host.clone(), port: *port });
            let description = format!("the extension's server at {address}").into();
            let cluster = Cluster::new(description, Discovery::Application(address));
            let protocol = if server.is_grpc { Protocol::Grpc } else { Protocol::Http };
            return Some(builder.add_cluster(local_name, Cluster { protocol, ..cluster }));
        }
    };
    let listed = proxy.upstreams.iter().find(|it| {
        it.destination_name == *name
            && it.destination_peer.is_local()
            && has_virtual_address(it)
            && Destination::new(it, proxy, &builder.plan.tenancy).tenancy == *tenancy
    });
    let mut upstream =
        Upstream { destination_name: name.clone(), ..listed.cloned().unwrap_or_default() };
    if server.is_grpc {
        upstream.config.insert("protocol".into(), "grpc".into());
    }
    // A filter names one cluster, so it can follow a resolver, but not a router or a splitter.
    match Destination::new(&upstream, proxy, tenancy).plan(builder).filter_chain.forwarding {
        Forwarding::Tcp { cluster, .. } => Some(cluster),
        Forwarding::Http(http) => {
            let default_route = http.virtual_hosts.first()?.routes.last()?;
            Some(default_route.clusters.iter().max_by_key(|it| it.weight)?.cluster.clone())
        }
        Forwarding::Closed { .. } => None,
    }
}

/// Handles an extension that cannot be applied to the affected filter chains of `scope`. Closes
/// those chains if the extension is protective, and only warns otherwise.
fn fail(
    builder: &mut Builder<'_>,
    extension: &EnvoyExtension,
    problem: &str,
    scope: &Scope,
    is_affected: &dyn Fn(&FilterChain) -> bool,
) {
    let name = &extension.name;
    let kind = builder.plan.kind;
    let reason = format!("Envoy extension {name:?} cannot be applied: {problem}");
    let mut warning = None;
    let mut has_closed = false;
    for listener in builder.plan.all_listeners_mut().filter(|it| scope.has_listener(kind, it)) {
        let is_public = kind == ProxyKind::Sidecar && scope.traffic == Traffic::Inbound;
        listener.filter_chains.retain_mut(|chain| {
            if !scope.has_chain(chain) || !is_affected(chain) {
                return true;
            }
            if !extension.is_protective() {
                warning = Some(format!("Envoy extension {name:?} is skipped: {problem}"));
            } else if is_public && chain.tls.is_none() {
                // Remove the plain-text chain instead of closing it, because a closed inbound chain
                // would take the instance out of service for all callers.
                warning = (!has_closed)
                    .then(|| format!("MutualTLSMode=permissive has no effect: {reason}"));
                return false;
            } else {
                chain.forwarding = Forwarding::Closed { reason: reason.clone() };
                has_closed = true;
            }
            true
        });
    }
    if let Some(warning) = warning {
        builder.warn(warning);
    }
}

/// Closes the services behind a terminating gateway whose sidecars would filter inbound calls. The
/// gateway is shared, so it runs no extension of a service.
fn close_linked_services(builder: &mut Builder<'_>) {
    let reader = builder.reader;
    let filters_callers = |extension: &EnvoyExtension| match extension.actions() {
        Ok(parsed) => parsed.actions.iter().any(|it| matches!(it.change, Change::Filter(_))),
        Err(_) => true,
    };
    for chain in builder.plan.listeners.iter_mut().flat_map(|it| &mut it.filter_chains) {
        let Some(authorization) = &chain.authorization else { continue };
        let mut extensions =
            selection::central(reader, &authorization.destination).into_iter().flatten();
        let found = extensions.find(|it| {
            it.is_protective()
                && !it.is_for_api_gateways()
                && it.may_cover(Traffic::Inbound)
                && filters_callers(it)
        });
        if let Some(EnvoyExtension { name, .. }) = found {
            let reason = format!(
                "Envoy extension {name:?} cannot be applied by a terminating gateway; give the \
                 service a sidecar, or remove the extension"
            );
            chain.forwarding = Forwarding::Closed { reason };
        }
    }
}
